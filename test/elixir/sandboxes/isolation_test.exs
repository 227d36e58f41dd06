# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.IsolationTest do
  use ExUnit.Case
  import Quorate.Eventually
  alias Quorate.IsolationEnforcer

  defmodule Untrusted do
    def child_spec(_), do: raise("it has run on the caller")
  end

  # An isolated virtual machine loads modules from files.
  @source ~S'''
  defmodule Tenant.Item do
    defstruct [:name, count: 1]
  end

  defmodule Tenant.Cart do
    use Quorate.Server,
      history: true,
      isolation: [
        priority: :normal,
        functions: [price: {Tenant.Prices, :get, [10]}],
        send: [Tenant.Cart]
      ]

    require Logger

    def init(_key), do: {:ok, []}

    def handle_call({:add, name}, _from, items) do
      {:ok, price} = Quorate.IsolationEnforcer.call_function(:price, name, 60_000)
      Logger.debug("added")
      {:reply, price, [%Tenant.Item{name: name} | items], [{:timer, :check, {:in, 10}, name}]}
    end

    def handle_call({:send, key}, _from, items),
      do: {:reply, :ok, items, [{:send, {Tenant.Cart, key}, %Tenant.Item{name: "gift"}}]}

    def handle_call(:items, _from, items), do: {:reply, items, items}
    def handle_call({:eval, code}, _from, items),
      do: {:reply, elem(Code.eval_string(code), 0), items}

    def handle_cast(item, items), do: {:noreply, [item | items]}
    def handle_timer(:check, name, items), do: {:noreply, items ++ [{:checked, name}]}
  end

  defmodule Tenant.Prices do
    def get(factor, name, %{id: "Tenant.Cart/" <> _}), do: factor * byte_size(name)
  end
  '''

  setup_all do
    dir = Path.join(System.tmp_dir!(), "quorate-tenant-#{System.pid()}/ebin")
    File.mkdir_p!(dir)

    for {module, beam} <- Code.compile_string(@source),
        do: File.write!(Path.join(dir, "#{module}.beam"), beam)

    true = Code.append_path(dir)

    on_exit(fn ->
      Code.delete_path(dir)
      File.rm_rf!(Path.dirname(dir))
    end)
  end

  test "a server with timers, a history and a function runs isolated" do
    server = {Tenant.Cart, "alice"}
    id = Quorate.Server.id(server)
    call = &Quorate.Server.call(server, &1, 60_000)

    assert eventually(fn -> call.({:add, "pear"}) == {:ok, 40} end)
    assert eventually(fn -> match?({:ok, [_, {:checked, "pear"}]}, call.(:items)) end)
    assert {:ok, stored, _} = Quorate.Server.state_at(server, :latest)
    assert {:ok, [%{__struct__: Tenant.Item, count: 1}, _]} = IsolationEnforcer.decode(stored)

    assert call.({:eval, "{node(), Enum.sum(1..4), Task.await(Task.async(fn -> :done end))}"}) ==
             {:ok, {:nonode@nohost, 10, :done}}

    assert call.({:send, "alice"}) == {:ok, :ok}
    assert eventually(fn -> match?({:ok, [%{name: "gift"}, _, _]}, call.(:items)) end)

    assert {:error, {:exception, :error, _, _}} = call.({:eval, "raise \"no\""})

    assert_raise Quorate.Error, ~r/can't leave the isolated server: :pid/, fn ->
      Quorate.Server.call!(server, {:eval, "self()"}, 60_000)
    end

    assert call.({:eval, "Quorate.stop_sandbox(\"other\")"}) == {:ok, {:error, :forbidden}}
    assert call.({:eval, ":gen_udp.open(0)"}) == {:ok, {:error, :eacces}}
    eventually(fn -> Enum.any?(IsolationEnforcer.violations(id), &(&1.kind == :socket)) end)

    assert IsolationEnforcer.violations(id) |> Enum.map(&{&1.kind, &1.object}) |> Enum.sort() ==
             [api: "quorate:stop_sandbox", socket: "udp"]

    assert {:ok, %{isolation: %{memory: 256}, enforcement: _}} = IsolationEnforcer.explain(id)
    assert_refused(Quorate.change_sandbox(id, spec: {Untrusted, 1}))
    assert Quorate.stop_sandbox(id) == :ok
  end

  test "a server compiles a module, logs, and asks for the host's name without a violation" do
    server = {Tenant.Cart, "script"}
    id = Quorate.Server.id(server)
    eval = &Quorate.Server.call(server, {:eval, &1}, 60_000)

    script = ~S"""
    defmodule Script do
      require Logger
      defstruct total: 42

      def run do
        {:ok, host} = :inet.gethostname()
        Logger.debug("#{inspect(%Script{})} on #{host} at #{DateTime.utc_now()}", total: 42)
        Regex.replace(~r/\d+/, inspect(%Script{}), "many")
      end
    end

    Script.run()
    """

    assert eventually(fn -> eval.("1") == {:ok, 1} end)
    assert eval.(script) == {:ok, "%Script{total: many}"}
    assert eval.(~S|Quorate.ConfigSync.get("key")|) == {:ok, {:error, :forbidden}}
    assert eval.(":gen_tcp.listen(0, [])") == {:ok, {:error, :eacces}}
    eventually(fn -> Enum.any?(IsolationEnforcer.violations(id), &(&1.object == "tcp")) end)

    assert IsolationEnforcer.violations(id) |> Enum.map(&{&1.kind, &1.object}) |> Enum.sort() ==
             [api: "config_sync:get", socket: "tcp"]

    assert Quorate.stop_sandbox(id) == :ok
  end

  test "the dashboard shows no message of an exception, which may quote the state" do
    server = {Tenant.Cart, "private"}
    id = Quorate.Server.id(server)
    eval = &Quorate.Server.call(server, {:eval, &1}, 60_000)
    assert eventually(fn -> eval.("1") == {:ok, 1} end)
    assert {:error, {:exception, _, _, _}} = eval.(~S|Map.fetch!(%{card: "4111"}, :coupon)|)

    {{group, ^id}, kept} =
      eventually(fn ->
        {:state, _, _, messages, _} = :sys.get_state(:quorate_server_reporter)
        Enum.find(messages, &match?({{_, ^id}, _}, &1))
      end)

    assert kept == ""
    params = %{"id" => id, "worker" => "#{node()}", "group" => "#{group}"}
    assert Quorate.Dashboard.States.get("message", params) == {:ok, %{message: ""}}
    assert Quorate.stop_sandbox(id) == :ok
  end

  test "child_spec/1 of code that is to be isolated doesn't run on the caller" do
    start_supervised!({Quorate.Supervisor, name: Tenant.Scripts, isolation: []})

    for spec <- [Untrusted, {Untrusted, 1}] do
      assert_refused(Quorate.create_sandbox("script", spec, isolation: []))
      assert_refused(Quorate.ensure_sandbox("script", spec, isolation: true))
      assert_refused(Quorate.change_sandbox("script", spec: spec, isolation: []))
      assert_refused(Quorate.Supervisor.start_child(Tenant.Scripts, spec))
    end
  end

  defp assert_refused(result) do
    assert {:error, {:badarg, {:isolation, {:spec, "child_spec/1 would run" <> _}}}} = result
  end

  test "a wrong policy of a server is a compile error" do
    assert_raise ArgumentError, ~r/:isolation, :netwrok: unknown key/, fn ->
      Code.compile_string("""
      defmodule Tenant.Wrong do
        use Quorate.Server, isolation: [netwrok: []]
        def init(_), do: {:ok, 0}
        def handle_call(_, _, state), do: {:reply, :ok, state}
      end
      """)
    end
  end
end
