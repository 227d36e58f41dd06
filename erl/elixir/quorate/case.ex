# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Case do
  @moduledoc """
  An ExUnit case for code that uses `Quorate.Server`.

      defmodule Shop.CartTest do
        use Quorate.Case, async: true

        test "a cart outlives a crash" do
          Shop.Cart.add(1, :apples)
          crash!(Shop.Cart, 1)
          assert Shop.Cart.items(1) == [:apples]
        end
      end

  Each test has keys of its own, so tests may use the same keys at the same time. Its servers are
  deleted when it ends. The keys are shared with the servers that the test calls, with its tasks,
  with processes from `start_supervised/2`, and with those given to `allow/1`.

  The options are those of `ExUnit.Case`. After `use MyApp.DataCase` or another case template,
  write `use Quorate.Case` without options. Plain sandboxes and names are not isolated.
  """

  @wait_ms 15_000

  defmacro __using__(options) do
    is_case = Keyword.has_key?(__CALLER__.macros, ExUnit.Case)

    quote do
      unquote(unless is_case, do: quote(do: use(ExUnit.Case, unquote(options))))
      import Quorate.Case

      setup do
        on_exit(Quorate.Case.__isolate__())
      end
    end
  end

  @doc false
  @spec __isolate__() :: (() -> :ok)
  def __isolate__ do
    # Waits for the member after a Node.start/1 in test_helper.exs.
    with {:error, reason} <- Quorate.version() do
      raise "Quorate.Case needs a running Quorate, but calls answer #{inspect(reason)}; " <>
              "start the application :quorate, and don't set autostart: false"
    end

    scope = "test-#{System.os_time(:second)}-#{System.unique_integer([:positive])}:"
    :ok = :quorate_server_table.put_scope(self(), scope)

    fn ->
      :ok = :quorate_server_table.delete_scope(scope)
      delete_all(scope, scope)
    end
  end

  @doc "Lets another process of this node, given by pid or name, use the keys of this test."
  @spec allow(GenServer.server()) :: :ok
  def allow(process) do
    pid = GenServer.whereis(process) || raise ArgumentError, "no process #{inspect(process)}"
    :quorate_server_table.put_scope(pid, :quorate_server_table.scope())
  end

  @doc "Kills the process of a server, and waits until it has been restarted from its saved state."
  @spec crash!(module(), Quorate.Server.key()) :: :ok
  def crash!(module, key) do
    id = Quorate.Server.id({module, key})
    %{pid: pid} = running!(id)
    Process.exit(pid, :kill)
    await(id, "restart", fn -> running!(id).pid != pid end)
  end

  @doc "Puts a server to sleep, and waits until it sleeps. The next call loads its saved state."
  @spec sleep!(module(), Quorate.Server.key()) :: :ok
  def sleep!(module, key) do
    id = Quorate.Server.id({module, key})

    await(id, "sleep", fn ->
      case ok!(Quorate.sandbox(id), id) do
        %{status: :sleeping} -> true
        %{moving: true} -> false
        %{} -> Quorate.sleep(id) && false
      end
    end)
  end

  @doc """
  Advances the clock of this test's servers by `ms` milliseconds. Their timers fire in order, also
  those that are set on the way, and their effects are saved when this returns. `:delete_after` and
  `Quorate.Server.now/0` follow that clock; `:sleep_after` doesn't.
  """
  @spec advance(non_neg_integer()) :: :ok
  def advance(ms) do
    with {:error, reason} <- :quorate_server_clock.advance(ms),
         do: raise("the clock of the servers could not be advanced: #{inspect(reason)}")
  end

  @doc """
  Returns the saved state of a server, as `c:Quorate.Server.save/1` made it. Raises if there is
  none.
  """
  @spec saved(module(), Quorate.Server.key()) :: term()
  def saved(module, key) do
    id = Quorate.Server.id({module, key})

    with {:ok, value, _version} <- Quorate.recover_state(id),
         {:ok, saved} <- :quorate_server_value.saved(value) do
      saved
    else
      none when none in [:error, {:error, :not_found}] -> raise "server #{id} has no saved state"
      error -> ok!(error, id)
    end
  end

  @doc """
  Replaces a server by a sleeping one with this saved state, for example to test
  `c:Quorate.Server.load/2`. The option `:vsn` is by default that of the module.
  """
  @spec put_saved(module(), Quorate.Server.key(), term(), keyword()) :: :ok
  def put_saved(module, key, saved, options \\ []) do
    id = Quorate.Server.id({module, key})
    {:ok, address} = :quorate_server_options.address({module, key})
    given = ok!(:quorate_server_options.read(module), id)
    {spec, sandbox_options} = :quorate_server_options.sandbox(address, given)
    value = :quorate_server_value.wrap(Keyword.get(options, :vsn, given.vsn), saved)

    _ = Quorate.stop_sandbox(id)
    # With these options only the server could write. It adds them when it needs them.
    plain = sandbox_options |> Map.drop([:history, :timers]) |> Map.put(:timeout, @wait_ms)
    ok!(:quorate.create_sandbox(id, spec, plain), id)
    sleep!(module, key)
    # A sleeping sandbox takes writes of its last epoch.
    ok!(Quorate.replicate_state(id, ok!(Quorate.sandbox(id), id).epoch, value), id)
    :ok
  end

  defp running!(id), do: ok!(Quorate.await_sandbox(id, timeout: @wait_ms), id)

  defp ok!({:ok, value}, _), do: value
  defp ok!({:error, :not_found}, id), do: raise("server #{id} doesn't exist; call it first")
  defp ok!({:error, reason}, id), do: raise("server #{id}: #{inspect(reason)}")

  defp await(id, what, check, until \\ System.monotonic_time(:millisecond) + @wait_ms) do
    cond do
      check.() -> :ok
      System.monotonic_time(:millisecond) > until -> raise "server #{id} did not #{what} in time"
      true -> Process.sleep(2) && await(id, what, check, until)
    end
  end

  defp delete_all(scope, after_id) do
    options = [prefix: scope, after: after_id, consistency: :linearizable]

    case Quorate.sandboxes(options) do
      [_ | _] = sandboxes ->
        sandboxes
        |> Task.async_stream(&Quorate.stop_sandbox(&1.id), max_concurrency: 32, timeout: :infinity)
        |> Stream.run()

        delete_all(scope, List.last(sandboxes).id)

      _ ->
        :ok
    end
  end
end
