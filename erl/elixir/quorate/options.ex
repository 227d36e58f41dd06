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
    context: "expected a boolean"
  }

  # An option whose value is nil counts as not given.
  @spec to_map(Enumerable.t()) :: map()
  def to_map(options) do
    for {key, value} <- :quorate_input.options(Map.new(options)), value != nil, into: %{} do
      if key in [:checkpoint, :restarts, :resources, :placement, :history, :budget] and
           is_map(value),
         do: {key, Map.reject(value, &(elem(&1, 1) == nil))},
         else: {key, value}
    end
  end

  # The argument of change_sandbox.
  @spec changes(Enumerable.t()) :: map()
  def changes(options), do: Map.replace_lazy(to_map(options), :spec, &child/1)

  # A module or {module, argument} means the module's own child_spec/1.
  @spec child(term()) :: term()
  def child({module, function, args} = mfa)
      when is_atom(module) and is_atom(function) and is_list(args),
      do: mfa

  def child(spec) when is_atom(spec) or tuple_size(spec) == 2,
    do: Supervisor.child_spec(spec, [])

  def child(spec), do: spec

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

  def explain(key) do
    hint = Map.get(@supervisor_hints, key, "invalid value")
    raise ArgumentError, "#{inspect(key)}: #{hint}"
  end

  defp unknown(key, hints) do
    hint = Map.get(hints, key, "no such option")
    raise ArgumentError, "unknown option #{inspect(key)}: #{hint}"
  end
end
