# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.EvictionTest do
  # The other tests share a member that never evicts, so this test has a node of its own.
  use ExUnit.Case, async: false

  @script ~S"""
  defmodule Order do
    use Quorate.Server, history: true, sleep_after: 100
    def init(_key), do: {:ok, []}
    def handle_call({item, actions}, _from, log), do: {:reply, :ok, [item | log], actions}
    def handle_cast(item, log), do: {:noreply, [item | log]}
    def handle_async(:charge, {:ok, result}, log), do: {:noreply, [result | log]}
    def handle_timer(name, _payload, log), do: {:noreply, [name | log]}
    def charge, do: :persistent_term.get(:payment)
  end

  defmodule Steps do
    import ExUnit.Assertions
    alias Quorate.Server

    def run do
      call(1, :a, [{:timer, :late, {:in, 3_600_000}, nil}])
      call(2, :b, [{:job, :charge, {Order, :charge, []}, max_attempts: 100}])
      # The job fails until its pause is long enough for an eviction.
      await_evicted()
      :persistent_term.put(:payment, :paid)
      await(fn -> Server.peek({Order, 2}) == {:ok, [:paid, :b]} end)

      await_evicted()
      assert Server.subscribe({Order, 1}) == {:ok, [:a]}
      assert Enum.to_list(Server.stream(Order)) == [{"1", [:a]}, {"2", [:paid, :b]}]
      assert {:ok, [_]} = Server.timers({Order, 1})
      assert {:ok, [%{version: first} | _]} = Server.history({Order, 1})
      assert evicted?()

      call(2, :c, [{:send, {Order, 1}, :sent}])
      assert_receive {:quorate_server, {Order, "1"}, {:changed, [:sent, :a]}}, 30_000
      await_evicted()
      assert Server.revert({Order, 1}, first, timeout: 30_000) == :ok
      assert_receive {:quorate_server, {Order, "1"}, {:changed, [:a]}}, 30_000
      await_evicted()
      assert Order.delete(1, timeout: 30_000) == :ok
      assert_receive {:quorate_server, {Order, "1"}, :deleted}, 30_000
      assert Server.peek({Order, 1}) == {:error, :not_found}
      :passed
    end

    defp call(key, item, actions), do: Order.call!(key, {item, actions}, 30_000)
    defp evicted?, do: match?(%{sandboxes_evicted: 2}, :quorate.status())
    defp await_evicted, do: await(&evicted?/0)
    defp await(check), do: assert(Enum.find(1..2000, fn _ -> Process.sleep(20) && check.() end))
  end

  Steps.run()
  """

  @tag timeout: 180_000
  test "jobs, messages, subscriptions and reverts reach an evicted server" do
    name = :"evicting_#{System.pid()}"
    data_dir = Path.join(System.tmp_dir!(), "quorate-#{name}")
    on_exit(fn -> File.rm_rf(data_dir) end)

    {:ok, peer, _} =
      :peer.start_link(%{
        name: name,
        host: ~c"127.0.0.1",
        longnames: true,
        connection: :standard_io,
        args: [~c"-setcookie", ~c"#{name}", ~c"-pa" | :code.get_path()]
      })

    call = &:peer.call(peer, &1, &2, &3, :infinity)
    settings = Map.put(Application.fetch_env!(:quorate, :settings), :sleeping_max, 0)
    :ok = call.(:logger, :set_primary_config, [:level, :critical])

    :ok =
      call.(:application, :set_env, [
        [quorate: [data_dir: data_dir, settings: settings]],
        [persistent: true]
      ])

    for app <- [:elixir, :quorate], do: {:ok, _} = call.(:application, :ensure_all_started, [app])
    assert {:passed, _} = call.(Code, :eval_string, [@script])
    :ok = call.(:application, :stop, [:quorate])
    :peer.stop(peer)
  end
end
