# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Case.Finisher do
  @moduledoc false
  # Lets the projections of a test finish before Ecto's SQL sandbox is closed. That happens in an
  # `on_exit`, which may run before the cleanup of Quorate.Case. But ExUnit stops the supervised
  # processes of a test, such as this one, before it runs any `on_exit`.
  use GenServer, restart: :temporary, shutdown: 3000
  @compile {:no_warn_undefined, ExUnit.Callbacks}

  @spec start() :: pid()
  def start,
    do:
      ExUnit.Callbacks.start_supervised!({__MODULE__, :quorate_server_table.scope()},
        id: make_ref()
      )

  @spec start_link(String.t()) :: GenServer.on_start()
  def start_link(scope), do: GenServer.start_link(__MODULE__, scope)

  @impl true
  def init(scope) do
    Process.flag(:trap_exit, true)
    :ok = :quorate_server_table.adopt_scope(scope)
    {:ok, scope}
  end

  # The time for the shutdown limits this wait.
  @impl true
  def terminate(reason, scope) do
    if projecting?(scope) do
      Process.sleep(5)
      terminate(reason, scope)
    end
  end

  # A message may still cause a projection.
  defp projecting?(scope) do
    case Quorate.sandboxes(prefix: scope, consistency: :linearizable) do
      {:error, _} -> false
      sandboxes -> Enum.any?(sandboxes, &active?(Quorate.Server.work(&1.id)))
    end
  end

  defp active?({:ok, work}),
    do: Enum.any?(work, &(&1.kind != :job and &1.status in [:running, :queued]))

  defp active?({:error, _}), do: false
end
