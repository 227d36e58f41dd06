# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.NodeSelector do
  @moduledoc """
  Selects the worker for a sandbox, with the reasons, without starting anything.

  A member offers the same functions in its module `node_selector`.
  """
  alias Quorate.Options

  @doc """
  Returns the worker on which a sandbox with these resources would be placed. Errors:
  `:no_capacity`.

      iex> Quorate.NodeSelector.select_optimal_node(%{cpu: 10, memory: 1}) == {:ok, node()}
      true
      iex> Quorate.NodeSelector.select_optimal_node(%{cpu: 100_000_000})
      {:error, :no_capacity}
  """
  @spec select_optimal_node(map()) :: {:ok, node()} | {:error, Quorate.reason()}
  defdelegate select_optimal_node(resources), to: :quorate

  @doc """
  Like `select_optimal_node/1`, with the score of every candidate.

  Options: `:profile` and `:placement`, as in `Quorate.create_sandbox/3`. Errors: `{:no_capacity,
  %{reason => count}}`.

      iex> {:ok, %{node: chosen, candidates: [candidate]}} = Quorate.NodeSelector.select(%{})
      iex> {chosen == node(), candidate.verdict}
      {true, :chosen}
  """
  @spec select(map(), Quorate.options()) :: {:ok, map()} | {:error, Quorate.reason()}
  def select(resources, options \\ %{}), do: :quorate.select(resources, Options.to_map(options))

  @doc """
  Explains why a sandbox was placed on its worker, or why no worker accepts it now.

  Errors: `:not_found`, which may mean that the placement is too old or was made by an earlier
  leader.

  Each worker has one of these verdicts:

    * `:chosen`, `:fits` - it has capacity.
    * `:busy`, `:refused` - it has too much measured load.
    * `:not_ready`, `:down`, `:cordoned`, `:draining` - it accepts no sandboxes now.
    * `:no_cpu`, `:no_memory`, `:no_slot`, `:no_resource` - it lacks that capacity.
    * `:excluded` - it has failed the last start.
    * `:no_code`, `:release` - it lacks the module or release.
    * `:label`, `:no_domain` - it has the wrong labels.
    * `:affinity`, `:anti_affinity` - it violates `near` or `apart`.
    * `:group_full`, `:unavailable`, `:skew` - it violates `max_per_worker`, `max_unavailable` or
      `max_skew`.

  With `close_to` it also shows each worker's `round_trip_us`, and the resulting points as
  `closeness`.

  ## Examples

      iex> Quorate.NodeSelector.explain("nobody")
      {:error, :not_found}
  """
  @spec explain(Quorate.id()) :: {:ok, map()} | {:error, Quorate.reason()}
  def explain(id) do
    with :ok <- Options.check_id(id), do: :quorate.explain(id)
  end
end
