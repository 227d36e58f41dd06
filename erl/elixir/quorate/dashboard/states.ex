# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.States do
  @moduledoc false
  # What the option `states: true` adds.

  @timeout 3000
  @bytes_max 200_000
  @inspect [pretty: true, width: 110, limit: 200, printable_limit: 2000, safe: false]

  @spec get(String.t(), map()) :: {:ok, map()} | {:badarg, String.t()}
  def get("state", %{"id" => id} = params) do
    case params["version"] && Enum.map(String.split(params["version"], "."), &Integer.parse/1) do
      nil -> {:ok, in_process(id, :latest)}
      [{epoch, ""}, {seq, ""}] -> {:ok, in_process(id, {epoch, seq})}
      _ -> {:badarg, "version must be EPOCH.SEQ"}
    end
  end

  def get("message", %{"id" => id, "worker" => worker, "group" => group}) do
    with {group, ""} <- Integer.parse(group),
         workers when is_list(workers) <- :quorate.workers(),
         %{name: node} <- Enum.find(workers, &(Atom.to_string(&1.name) == worker)) do
      {:ok, %{message: :quorate_server_reporter.message(node, {group, id})}}
    else
      _ -> {:ok, %{message: ""}}
    end
  end

  def get("tree-terms", %{"id" => id}) do
    case :quorate_tree_details.ask(id, :terms) do
      %{details: %{states: rows}} = tree -> {:ok, put_in(tree.details.states, show_rows(rows))}
      tree -> {:ok, tree}
    end
  end

  def get(_, _), do: {:badarg, "a parameter is missing"}

  # An implementation of Inspect may hang too.
  defp show_rows(rows) do
    case :quorate_bounded.run(fn -> Enum.map(rows, &show_row/1) end, @timeout, []) do
      {:ok, shown} -> shown
      _ -> for row <- rows, do: row |> Map.delete(:state) |> Map.put(:hidden, :failed)
    end
  end

  defp show_row(%{state: state} = row), do: Map.merge(Map.delete(row, :state), show_term(state))
  defp show_row(row), do: row

  # load/2 may hang, link, or leave tables and messages behind.
  defp in_process(id, at) do
    case :quorate_bounded.run(fn -> show(id, at) end, @timeout, []) do
      {:ok, answer} -> answer
      {:exit, _} -> %{hidden: :failed}
      :timeout -> %{hidden: :timeout}
    end
  end

  defp show(id, at) do
    case :quorate_server_details.state(id, at) do
      {:ok, state} -> show_term(state)
      {:error, reason} -> %{hidden: :quorate_reason.kind(reason)}
    end
  catch
    _, _ -> %{hidden: :failed}
  end

  # Also for the terms of jobs, in quorate_job_rows.
  @spec show_term(term()) :: %{text: String.t()} | %{hidden: atom()}
  def show_term(term) do
    if known?(term), do: text(term), else: %{hidden: :unknown_struct}
  catch
    _, _ -> %{hidden: :failed}
  end

  # An implementation of Inspect may call inspect/1, whose failures show all fields.
  defp text(state) do
    text = inspect(state, @inspect)

    cond do
      text =~ "Inspect.Error" ->
        %{hidden: :failed}

      byte_size(text) > @bytes_max ->
        %{text: :quorate_untrusted.text(text, @bytes_max) <> "\n..."}

      true ->
        %{text: text}
    end
  end

  # Inspect shows all fields of a struct that doesn't fit its module.
  defp known?(%module{} = struct) do
    Code.ensure_loaded?(module) and function_exported?(module, :__struct__, 0) and
      Enum.sort(Map.keys(module.__struct__())) == Enum.sort(Map.keys(struct)) and
      known?(Map.values(struct))
  end

  defp known?(%{} = map), do: known?(Map.to_list(map))
  defp known?([head | tail]), do: known?(head) and known?(tail)
  defp known?(tuple) when is_tuple(tuple), do: known?(Tuple.to_list(tuple))
  defp known?(_), do: true
end
