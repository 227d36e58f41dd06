# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.Local do
  @moduledoc false
  # The paths that the views of servers and trees need, in local mode.

  @spec get(String.t(), map()) :: {:ok, term()} | {:badarg, String.t()} | :not_found
  def get("status", _) do
    {uptime, _} = :erlang.statistics(:wall_clock)
    version = to_string(Application.spec(:quorate, :vsn))
    {:ok, %{name: :local, version: version, quorum: true, uptime_ms: uptime}}
  end

  def get("health", _), do: {:ok, %{verdict: :ok, findings: [], more: 0, notes: []}}
  def get("partitions", _), do: {:ok, %{quorum: true, missing: []}}
  def get(name, _) when name in ["members", "violations", "traces"], do: {:ok, []}

  def get("servers", params) do
    selected = if params["module"] in [nil, ""], do: :all, else: params["module"]
    servers = for s <- servers(), do: {:quorate_server_metrics.module(s.id), asleep?(s)}
    window = :quorate_server_reporter.local_window()
    {:ok, :quorate_server_window.view(selected, servers, :quorate_deadline.now_ms(), window)}
  end

  def get("server-keys", params) do
    case Integer.parse(params["limit"] || "100") do
      {limit, ""} when limit in 1..1000 ->
        {page, rest} = servers() |> Enum.filter(&selected?(&1, params)) |> Enum.split(limit)
        rows = Enum.map(page, &row/1)
        {:ok, %{servers: rows, next: if(rest != [], do: List.last(rows).key)}}

      _ ->
        {:badarg, "limit must be a number from 1 to 1000"}
    end
  end

  def get("sandbox", params), do: {:ok, %{sandbox: find(params) || tree(params["id"])}}
  def get("tree", params), do: {:ok, :quorate_tree_details.ask(params["id"] || "", :atoms)}

  def get("server", params) do
    case find(params) do
      nil -> {:ok, %{status: :not_found}}
      %{id: id} -> {:ok, %{status: :ok, age_ms: 0, details: :quorate_server_details.read(id)}}
    end
  end

  def get(_, _), do: :not_found

  defp servers, do: :quorate_client.read(:quorate, :servers, [])

  defp find(params), do: Enum.find_value(servers(), &(&1.id == params["id"] && row(&1)))

  defp tree(id) do
    with true <- :quorate_tree_change.is_tree(id), {:ok, sandbox} <- :quorate.sandbox(id) do
      Map.put(row(sandbox), :tree, true)
    else
      _ -> nil
    end
  end

  defp asleep?(server), do: server.status == :sleeping

  defp selected?(server, params) do
    String.starts_with?(server.id, params["prefix"] || "") and
      server.id > (params["after"] || "") and
      params["status"] in [nil, if(asleep?(server), do: "asleep", else: "awake")]
  end

  # The reason of a failure may contain the state.
  defp row(server) do
    status = with {:failed, _} <- server.status, do: :failed
    key = URI.encode(server.id, &URI.char_unreserved?/1)
    %{id: server.id, key: key, status: status, epoch: server.epoch, worker: nil}
  end
end
