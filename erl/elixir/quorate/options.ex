# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Options do
  @moduledoc false
  # Converts options and checks ids. For a registry or a supervisor it raises an ArgumentError that says
  # what is wrong. For options of Elixir's and Horde's modules that don't exist here, the
  # message names the replacement.

  @members "not needed; nodes join by `config :quorate`"
  @placement "use :profile and :resources of each child instead"
  @registry_hints %{
    members: @members,
    partitions: "not needed; there is no local table to partition",
    listeners: "not supported; monitor the processes instead",
    delta_crdt_options: "not needed; Quorate uses no CRDT",
    meta: "not supported"
  }
  @supervisor_hints %{
    members: @members,
    distribution_strategy: @placement,
    process_redistribution: @placement,
    delta_crdt_options: "not needed; Quorate uses no CRDT",
    strategy: "only :one_for_one is supported",
    max_children: "only :infinity is supported; :capacity limits the sandboxes of a worker",
    restarts: "expected a map %{max: n, period: ms}",
    registry: "expected the name of a Quorate.Tree.Registry",
    prefix: "expected a string such as \"room:\"",
    key: "expected a function from a child's start argument to its key",
    context: "expected a boolean",
    tree: "expected a boolean, or the options of a tree, such as :children and :save_calls"
  }

  # An option whose value is nil counts as not given.
  @spec to_map(Enumerable.t()) :: map()
  def to_map(options) when is_number(options) or is_atom(options) do
    raise ArgumentError, "expected options as a keyword list or a map, got: #{inspect(options)}"
  end

  def to_map(options) do
    for {key, value} <- :quorate_input.options(Map.new(options)), value != nil, into: %{} do
      if key in [:checkpoint, :restarts, :resources, :placement, :history, :budget] and
           is_map(value),
         do: {key, Map.reject(value, &(elem(&1, 1) == nil))},
         else: {key, value}
    end
  end

  # Other libraries take a duration in this place, for either of two purposes.
  @spec of_lock(Enumerable.t()) :: map()
  def of_lock(ms) when is_integer(ms) do
    raise ArgumentError,
          "expected options as a keyword list or a map, got: #{ms}. For how long the lock lasts, " <>
            "pass ttl: #{ms}, in milliseconds from 1,000 to 60,000. For how long to wait for " <>
            "it, pass wait: #{ms}, in milliseconds too"
  end

  def of_lock(options), do: to_map(options)

  # Elsewhere `timeout: :infinity` stands for an hour.
  @spec of_function(Enumerable.t()) :: map()
  def of_function(options) do
    map = of_lock(options)
    if Map.new(options)[:timeout] == :infinity, do: Map.delete(map, :timeout), else: map
  end

  defguardp is_module_spec(spec) when is_atom(spec) or tuple_size(spec) == 2

  # The argument of change_sandbox. A new specification starts under the present policy.
  @spec changes(term(), Enumerable.t()) :: {:ok, map()} | {:error, term()}
  def changes(id, options) do
    case to_map(options) do
      %{spec: spec} = changes when is_module_spec(spec) ->
        given = Map.put_new_lazy(changes, :tree, fn -> :quorate_tree_change.is_tree(id) end)

        with {:ok, present} <- explained(id),
             {:ok, child} <- child(spec, Map.merge(given, Map.take(present, [:isolation]))),
             do: {:ok, %{changes | spec: child}}

      changes ->
        {:ok, changes}
    end
  end

  defp explained(id) do
    case :quorate.explain(id) do
      {:error, reason} when reason not in [:timeout, :no_quorum] -> {:ok, %{}}
      answer -> answer
    end
  end

  # A module or {module, argument} means the module's own child_spec/1, which runs in the caller.
  # For a tree, :quorate_tree_spec decides where it runs.
  @spec child(term(), map()) :: {:ok, term()} | {:error, term()}
  def child(spec, %{tree: tree}) when tree != false, do: {:ok, spec}

  def child(spec, %{isolation: policy})
      when is_module_spec(spec) and policy not in [nil, false] do
    why =
      "child_spec/1 would run outside the isolation; give {module, function, args} " <>
        "or a map with :start instead of a module or {module, arg}"

    {:error, {:badarg, {:isolation, {:spec, why}}}}
  end

  def child(spec, _options) when is_module_spec(spec), do: {:ok, Supervisor.child_spec(spec, [])}
  def child(spec, _options), do: {:ok, spec}

  # As an id, nil would be the sandbox "nil", shared by all callers that lack an id.
  @spec check_id(term()) :: :ok | {:error, {:badarg, :id}}
  def check_id(nil), do: {:error, {:badarg, :id}}
  def check_id(_id), do: :ok

  @spec check_registry(keyword()) :: :ok
  def check_registry(options) do
    for key <- Keyword.keys(options), key not in [:name, :keys], do: unknown(key, @registry_hints)
    check_name(options)

    unless Keyword.get(options, :keys, :unique) == :unique,
      do: raise(ArgumentError, "keys: only :unique is supported; use :pg for groups of processes")

    :ok
  end

  @spec check_name(keyword()) :: :ok
  def check_name(options) do
    name = options[:name]

    unless is_atom(name) and name != nil,
      do: raise(ArgumentError, "name: expected an atom, got: #{inspect(name)}")

    :ok
  end

  # Raises the error for an option that :quorate_supervisor.start_link/1 refused.
  @spec explain(term()) :: no_return()
  def explain({:unknown_option, key}), do: unknown(key, @supervisor_hints)
  def explain({key, remedy}), do: raise(ArgumentError, "#{inspect(key)}: #{remedy}")

  def explain(key) do
    hint = Map.get(@supervisor_hints, key, "invalid value")
    raise ArgumentError, "#{inspect(key)}: #{hint}"
  end

  defp unknown(key, hints) do
    hint = Map.get(hints, key, "no such option")
    raise ArgumentError, "unknown option #{inspect(key)}: #{hint}"
  end
end
