# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.API do
  @moduledoc false
  # The JSON API of the Plug. A member answers the paths that it also serves by HTTP. States and the
  # messages of exceptions are read by this node.

  alias Quorate.Dashboard.{JSON, Local, States}

  @batch_max 16
  @timeout 1500
  @statuses %{badarg: 400, forbidden: 403, not_found: 404}

  @spec local?() :: boolean()
  def local?, do: :quorate_node_table.members() == [:local]

  # A target is a path below /api/, with its query.
  @spec get(String.t(), states? :: boolean()) :: {pos_integer(), iodata()}
  def get(target, states?) do
    {[status, body], _} = answer(target, members(nil), states?)
    {status, JSON.encode(body)}
  end

  # Each request passes the application's pipeline and its log, so the page sends several targets
  # at once. It also names the member that has answered before: graphs, events and the slices of a
  # search are those of one member, and a load balancer may choose another node each time.
  @spec batch(query :: String.t(), states? :: boolean()) :: iodata()
  def batch(query, states?) do
    pairs = query |> URI.query_decoder() |> Enum.to_list()
    targets = Enum.take(for({"get[]", target} <- pairs, do: target), @batch_max)
    members = members(Map.new(pairs)["member"])
    {answers, members} = Enum.map_reduce(targets, members, &answer(&1, &2, states?))
    JSON.encode(%{member: List.first(members), answers: answers})
  end

  # The parameters are a query within the query, because Plug refuses ids that are not UTF-8.
  @spec act(query :: String.t(), states? :: boolean()) :: iodata()
  def act(query, states?) do
    JSON.encode(jobs(:change, URI.decode_query(query)["jobs"] || "", states?))
  end

  defp members(wanted),
    do: Enum.sort_by(:quorate_node_table.members(), &(Atom.to_string(&1) != wanted))

  defp answer(target, members, states?) do
    [name | query] = String.split(target, "?", parts: 2)
    params = URI.decode_query(Enum.join(query))

    cond do
      name in ["state", "message", "tree-terms"] and not states? ->
        {refuse(403, :forbidden, "This needs the option states: true."), members}

      name in ["state", "message", "tree-terms"] ->
        {outcome(States.get(name, params)), members}

      name == "jobs" ->
        {jobs(:read, Enum.join(query), states?), members}

      members == [:local] ->
        {outcome(Local.get(name, params)), members}

      true ->
        ask(target, members, "Quorate doesn't run on this node.")
    end
  end

  defp ask(_, [], why), do: {refuse(503, :unavailable, why), []}

  defp ask(target, [member | others] = members, _) do
    case :quorate_call.at(member, :quorate, :dashboard, [target], @timeout) do
      {:error, reason} -> ask(target, others, "No member answers: #{inspect(reason)}.")
      {status, json} -> {[status, {:json, json}], members}
    end
  end

  defp jobs(right, query, states?) do
    with {:ok, params} <- :quorate_job_params.decode(query, :blank),
         {:ok, body} <- :quorate_job_console.call(right, Map.put(params, "details", states?)) do
      [200, body]
    else
      {:error, {kind, message}} -> refuse(Map.get(@statuses, kind, 503), kind, message)
    end
  end

  defp outcome({:ok, body}), do: [200, body]
  defp outcome({:badarg, message}), do: refuse(400, :badarg, message)
  defp outcome(:not_found), do: refuse(404, :not_found, "Local mode shows only servers.")

  defp refuse(status, error, message), do: [status, %{error: error, message: message}]
end
