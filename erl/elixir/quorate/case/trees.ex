# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Case.Trees do
  @moduledoc false
  # What the helpers of Quorate.Case do differently for a tree.

  # The hints of `Quorate.Tree.info/1` that name something which a restore leaves out.
  @left_out ~w(absent_process callback_module generator heir hidden_timeouts left_out registry_key
               timer_for_other timer_module too_large too_many untracked_timer key_refused
               spawned_holder timer_starts_over node_monitor timer_from_task)a

  @doc "Returns the sandbox that a helper's arguments name, or `nil` if they name a server."
  @spec id(atom(), term()) :: binary() | nil
  def id(Quorate.Tree, id), do: to_string(id)

  def id(supervisor, child) do
    with {:ok, naming} <- :quorate_supervisor_naming.find(supervisor),
         {:ok, id} <- :quorate_supervisor_naming.sandbox_id(child, naming) do
      id
    else
      :none -> nil
      {:error, _} -> raise ArgumentError, "expected the id of a child, got: #{inspect(child)}"
    end
  end

  @doc "Raises unless all of the tree is carried."
  @spec carried!(binary()) :: :ok
  def carried!(id) do
    case Quorate.Tree.info(id) do
      {:ok, info} ->
        left_out = Enum.filter(Map.get(info, :hints, []), &(&1.reason in @left_out))
        report!(id, info.not_carried ++ left_out)

      {:error, :not_found} ->
        raise "tree #{id} doesn't exist; start it with Quorate.Supervisor.start_child/2, " <>
                "since a process that the test starts itself is no tree"

      {:error, reason} ->
        raise "tree #{id}: #{inspect(reason)}"
    end
  end

  @doc "Returns the end of the message about a tree that has refused to sleep."
  @spec why_awake(binary(), timeout()) :: String.t()
  def why_awake(id, timeout) do
    with {:ok, %{status: :running, worker: node}} <- Quorate.sandbox(id),
         true <- :rpc.call(node, :quorate_node_table, :flag, [id, :has_work], timeout) do
      ", because a task or a request of it is still running; let that end first, " <>
        "or interrupt it with crash!/2"
    else
      _ -> ""
    end
  end

  @doc "Returns the hints about the trees of a test. A reading shows what no save has seen yet."
  @spec hints(binary()) :: [String.t()]
  def hints(scope) do
    for id <- :quorate_test_trees.created_in(scope),
        match?({:ok, %{status: :running}}, Quorate.sandbox(id)),
        do: Quorate.Tree.info(id)

    :ok = :quorate_tree_watcher.await()
    :quorate_test_trees.hints(scope)
  end

  @doc "Fails a test with `strict_trees`."
  @spec refuse!([String.t()]) :: :ok
  def refuse!([]), do: :ok

  def refuse!(hints) do
    raise Enum.join(["strict_trees: a move would break a tree of this test" | hints], "\n\n")
  end

  defp report!(_id, []), do: :ok

  defp report!(id, problems) do
    lines =
      for it <- problems, do: "\n  #{inspect(it.module)}, #{inspect(it.field)}: #{it.remedy}"

    raise "tree #{id} is not carried whole:#{lines}"
  end
end
