# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Deployment do
  @moduledoc """
  Canary and blue-green deployments, which roll back with their state.

  Name the application in the configuration, and give its sandboxes and servers the option `:app`:

      config :quorate, releases: [shop: [schema: 2]]

      use Quorate.Server, app: :shop

  Then start workers with the new release beside the old workers, and deploy it:

      {:ok, _} = Quorate.Deployment.start(:shop, canary: 5, auto_promote: true, drop_writes: true)
      {:ok, %{status: :finished}} = Quorate.Deployment.await(:shop, :timer.minutes(10))

  Where a function takes an application, it means its latest deployment; a number names a
  deployment exactly. See [the guide](releases.md), and `:quorate_deployment` for all statuses,
  results and errors.
  """

  alias Quorate.Options

  @type app :: :quorate_deployment.app()
  @type target :: :quorate_deployment.target()
  @type reason :: :quorate_deployment.reason()
  @type result :: {:ok, :quorate_deployment.status()} | {:error, reason()}

  @doc """
  Returns what `start/2` would do, and changes nothing. `:limit` (10) limits the list of ids.

      iex> Quorate.Deployment.plan(:shop, canary: 101)
      {:error, {:badarg, :canary}}
  """
  @spec plan(app(), Quorate.options()) :: {:ok, map()} | {:error, reason()}
  def plan(app, options \\ []), do: :quorate_deployment.plan(app, Options.to_map(options))

  @doc """
  Starts a deployment.

  ## Options

    * `:canary`: percent of the sandboxes (5); 100 is blue-green
    * `:to`: the version or digest of the new release, if workers have several
    * `:auto_revert`: roll an unhealthy deployment back (`true`), or else pause it
    * `:drop_writes`: confirms that such a rollback may drop writes, if the schemas differ
    * `:auto_promote`: promote and finish a healthy deployment (`false`)
    * `:max_parallel`: moves at a time (128)
    * `:min_healthy_time` (10,000 ms), `:healthy_deadline` (5 minutes), `:progress_deadline`
      (10 minutes)
    * `:tolerance`: percent of the canary that may fail, beyond the rate of the other sandboxes (1)

  ## Example

      iex> Quorate.Deployment.start(:shop, canary: 2.5)
      {:error, :unknown_app}
  """
  @spec start(app(), Quorate.options()) :: result()
  def start(app, options \\ []), do: :quorate_deployment.start(app, Options.to_map(options))

  @doc "Returns the progress of a deployment, and the failures on both releases."
  @spec status(target()) :: result()
  defdelegate status(target), to: :quorate_deployment

  @doc """
  Waits until a deployment is `:finished`, `:rolled_back` or `:paused`; or, without
  `:auto_promote`, until it is `:healthy`.
  """
  @spec await(target(), timeout()) :: result()
  defdelegate await(target, timeout), to: :quorate_deployment

  @doc "Raises the share to `:canary` percent (100), and ends a pause."
  @spec promote(target(), Quorate.options()) :: result()
  def promote(target, options \\ []),
    do: :quorate_deployment.promote(target, Options.to_map(options))

  @doc "Stops the moves and the automatic promotion, until `promote/2`."
  @spec pause(target()) :: result()
  defdelegate pause(target), to: :quorate_deployment

  @doc """
  Moves all sandboxes back to the old release.

  If the schemas differ, or with `revert_state: true`, each sandbox restarts with the last state that
  the old release wrote. `force: true` rolls back even if no worker has the old release.
  """
  @spec rollback(target(), Quorate.options()) :: result()
  def rollback(target, options \\ []),
    do: :quorate_deployment.rollback(target, Options.to_map(options))

  @doc "Makes the new release the current release. There is no rollback after that."
  @spec finish(target()) :: result()
  defdelegate finish(target), to: :quorate_deployment

  @doc "Lets the sandboxes delete the states that a rollback has dropped, with their next writes."
  @spec discard(target()) :: result()
  defdelegate discard(target), to: :quorate_deployment

  @doc "Forgets the current release, so that any worker may run the application's sandboxes."
  @spec forget(app()) :: :ok | {:error, reason()}
  defdelegate forget(app), to: :quorate_deployment

  @doc """
  Returns the applications with their releases, and the last 64 deployments.

      iex> Quorate.Deployment.list()
      %{apps: [], deployments: []}
  """
  @spec list() :: %{apps: [map()], deployments: [map()]} | {:error, reason()}
  defdelegate list(), to: :quorate_deployment
end
