# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.MistakesTest do
  # What users of GenServer and Oban write by habit. Each message has the remedy, and no state.
  use Quorate.Case, async: false
  import ExUnit.CaptureLog

  @moduletag :capture_log
  @state %{card: "secret"}
  @call {Kernel, :abs, [1]}
  @ms 30_000

  defmodule Order do
    @moduledoc false
    use Quorate.Server
    def init("continue"), do: {:ok, %{card: "secret"}, {:continue, :load}}
    def init("ignore"), do: :ignore
    def init(_key), do: {:ok, %{card: "secret"}}
    def resume(state, %{key: "stop"}), do: {:stop, :normal, state}

    def resume(state, %{key: "zero"}),
      do: {:ok, state, [{:timer, :now, 0, {:return, {:noreply, :fired}}}]}

    def resume(state, _context), do: {:ok, state}
    def handle_call({:return, result}, _from, _state), do: result
    def handle_cast({:return, result}, _state), do: result
    def handle_timer(_name, {:return, result}, _state), do: result
    def handle_async(_name, _result, state), do: {:noreply, state}
  end

  defmodule Bare do
    @moduledoc false
    use Quorate.Server
    def init(_key), do: {:ok, %{card: "secret"}}
    def handle_call({:return, result}, _from, _state), do: result
  end

  defmodule Row do
    @moduledoc false
    use Quorate.Server, project: true
    def init(_key), do: {:ok, nil}
    def handle_call(state, _from, _state), do: {:reply, :ok, state}
    def project(_key, {:changed, view}, _version), do: {:ok, view}
    def project(_key, :deleted, _version), do: :ok
  end

  defmodule Ported do
    @moduledoc false
    use Quorate.Server, vsn: 3, project: true
    def init("1"), do: {:ok, %{card: "secret"}}
    def handle_call(:get, _from, state), do: {:reply, :ok, state}
    def handle_call(:pay, _from, _state), do: {:reply, :ok, %{total: 1}}
    def load(2, saved), do: saved
    def view(%{total: total}), do: total
    def project(_key, {:changed, _view}, _version), do: :ok
    def code_change(_old, state, _extra), do: {:ok, state}
  end

  defmodule Saving do
    @moduledoc false
    use Quorate.Server
    def init(_key), do: {:ok, []}
    def handle_call(state, _from, _state), do: {:reply, :ok, state}
    def save(items) when is_list(items), do: items
    def load(1, items), do: items
  end

  defmodule Renamed do
    @moduledoc false
    def options, do: [name: "former-name"]
    use Quorate.Server, name: "present-name"
    def init(_key), do: {:ok, nil}
    def handle_call(_request, _from, state), do: {:reply, :ok, state}
  end

  defmodule Menu do
    @moduledoc false
    use Quorate.Server
    def options, do: Process.sleep(:infinity)
    def init(_key), do: {:ok, nil}
    def handle_call(_request, _from, state), do: {:reply, :ok, state}
  end

  test "a module's own options/0 is ignored" do
    assert Menu.call!(1, :get, @ms) == :ok
    assert Quorate.Server.id({Renamed, 1}) =~ "present-name/1"
  end

  test "the time 0 is no mistake" do
    assert Order.call!("zero", {:return, {:reply, :ok, :called}}, @ms) == :ok
    act(Order, [{:timer, :now, 0, {:return, {:noreply, :fired}}}])
    advance(1)
    assert saved(Order, 1) == :fired
  end

  test "results of handle_call/3" do
    for {result, remedy} <- [
          {{:ok, @state}, "it must return {:reply, reply, state}, {:noreply, state}"},
          {{:reply, @state}, "got {:reply, _}"},
          {@state, "got a map"},
          {:secret, "got an atom"},
          {{:no_reply, @state}, "did you mean :noreply?"},
          {:delete, "{:delete, reply}"},
          {{:reply, :ok, @state, 5000}, "[{:timer, name, {:in, ms}, payload}]"},
          {{:reply, :ok, @state, :hibernate}, "leave out :hibernate"},
          {{:reply, :ok, @state, {:continue, :more}}, "[{:async, name, fun}]"},
          {{:reply, :ok, @state, {:publish, @state}}, "also a single action: [{:publish, _}]"},
          {{:reply, :ok, [], @state}, "its last element must be a list of actions"},
          {{:delete, :ok, [{:job, :mail, @call}]}, "the action :job can't go with a deletion"}
        ] do
      explains(remedy, fn -> Order.call!(1, {:return, result}, @ms) end)
    end
  end

  test "actions" do
    for {action, remedy} <- [
          {{:timer, :pay, :timer.minutes(15), nil}, "for a delay write {:in, 900000}"},
          {{:timer, :pay, {:at, 1_800_000_000}, nil}, "looks like seconds"},
          {{:timer, :pay, {:at, ~N[2030-01-01 00:00:00]}, nil}, "got a struct NaiveDateTime"},
          {{:timer, :pay, {15, :minutes}, nil}, "its time is {:in, ms}, {:at, time} or"},
          {{:timer, :pay, {:in, 1.5}, nil}, "{:in, ms} takes an integer"},
          {{:timer, :pay, {:every, "@daily"}, nil}, "{:every, ms} takes a positive integer"},
          {{:timer, :pay, {:cron, "@daily"}, nil}, "expected {:cron, expression, zone}"},
          {{:timer, :pay, {:cron, "0 25 * * *", "UTC"}, nil}, ~s(from 0 to 23; got "25")},
          {{:timer, :pay, {:cron, "0 0 30 2 *", "UTC"}, nil}, ~s("0 0 30 2 *" never fires)},
          {{:timer, :pay, {:cron, "@daily", "Asia/Tokyo"}, nil}, "set :time_zone_database"},
          {{:timer, :pay, {:in, 5}}, "expected {:timer, name, {:in, ms}, payload}"},
          {{:send_after, :pay, 5}, "use {:timer, name, {:in, ms}, payload}"},
          {{:cancel_job, :mail}, "use {:cancel_task, name}"},
          {{:pubish, @state}, "unknown action :pubish; did you mean :publish?"},
          {nil, "an action is a tuple such as {:publish, event}; got nil"},
          {{:async, :mail, @call}, "with a function of arity 0"},
          {{:reply, self(), @state}, "with the second argument of handle_call/3"},
          {{:job, :mail, fn -> :ok end}, "it can't be an anonymous function"},
          {{:job, :mail, {Mailer, :perform, @state}}, "with a list of arguments"},
          {job(max_attempts: :infinity),
           "{:job, :mail, ...} is invalid: :max_attempts is a posi"},
          {job(max_atempts: 3), "unknown option :max_atempts; did you mean :max_attempts?"},
          {job(%{"timeout" => 5}), ~s(unknown option "timeout"; did you mean :timeout?)},
          {job(queue: :mailers), "may name a :limit"},
          {job(unique: [period: 60]), "one job of each name"},
          {job(schedule_in: 60), "return the job from handle_timer/3"},
          {job(tags: ["a"]), "expected one of :max_attempts, :timeout, :backoff, :limit"},
          {job(backoff: & &1), ":backoff is a pause in milliseconds, or {first, longest}"},
          {job(timeout: {5, :seconds}), ":timeout is a positive number of milliseconds"},
          {{:send, self(), @state}, "to send to a process, use {:after_save, fun}"},
          {{:send, {Order, 2}, @state, delay: 5}, "to send later, set a timer"},
          {{:send, {Order, :alice}, @state}, "a key is an integer or a non-empty string"},
          {{:send, {Ordr, 2}, @state}, "to {Ordr, 2}: there is no such module"},
          {{:send, {Bare, "a\n"}, @state}, ~S("a\x0A"}: the receiver must be a server with)}
        ] do
      explains(remedy, fn -> act(Order, [action]) end)
    end
  end

  test "callbacks" do
    explains("a job needs handle_async/3", fn -> act(Bare, [job([])]) end)
    explains("a timer needs handle_timer/3", fn -> act(Bare, [{:timer, :a, {:in, 1}, nil}]) end)
    explains("no clause of handle_call/3 matches :other", fn -> Bare.call!(1, :other, @ms) end)
    explains("return actions from resume/2", fn -> Order.call!("continue", :get, @ms) end)
    explains("To refuse a key, raise an exception", fn -> Order.call!("ignore", :get, @ms) end)
    explains("stop or delete in handle_timer/3", fn -> Order.call!("stop", :get, @ms) end)

    logs("Only handle_call/3 has a caller", fn ->
      Order.cast(1, {:return, {:reply, :ok, @state}}, @ms)
    end)

    logs("project/3 must return :ok; got {:ok, _}", fn -> Row.call!(1, @state, @ms) end)
  end

  test "missing clauses" do
    logs("never call code_change/3; raise the option :vsn", fn -> Ported.call!(1, :get, @ms) end)
    explains(~s(no clause of init/1 matches "2"), fn -> Ported.call!(2, :get, @ms) end)
    put_saved(Ported, 3, @state, vsn: 1)

    explains("load/2 matches the state that was saved with :vsn 1", fn ->
      Ported.call!(3, :get, @ms)
    end)

    explains("Saving.save/1", fn -> Saving.call!(1, @state, @ms) end)
    error = assert_raise(Quorate.Error, fn -> Ported.subscribe!(1, @ms) end)
    assert Exception.message(error) =~ "Ported.view/1"
    refute Exception.message(error) =~ "secret"
    Ported.call!(1, :pay, @ms)
    logs("no clause of project/3 matches :deleted", fn -> Ported.delete(1, @ms) end)
  end

  test "the wrong kind of cancellation" do
    act(Order, [
      {:job, :mail, {Process, :sleep, [:infinity]}},
      {:timer, :pay, {:in, 600_000}, nil}
    ])

    cancel = fn actions -> capture_log(fn -> act(Order, actions) end) end
    refute cancel.([{:cancel, :other}, {:cancel_task, :other}]) =~ "has no effect"
    assert cancel.([{:cancel, :mail}]) =~ "no effect on the job or task :mail; use :cancel_task"
    assert cancel.([{:cancel_task, :pay}]) =~ "no effect on the timer :pay; use :cancel"
    act(Order, [{:cancel_task, :mail}])
  end

  test "a failure names its work, and what follows" do
    log =
      capture_log(fn ->
        act(Order, [{:job, :mail, {Kernel, :hd, [[]]}, max_attempts: 2, backoff: 1000}])
        act(Order, [{:async, :fetch, fn -> raise "down" end}])
        act(Order, [{:timer, :pay, {:in, 1}, {:return, :ok}}])
        await_tasks(@ms)
        advance(2000)
        await_tasks(@ms)
      end)

    assert log =~ "failed (mail, attempt 1 of 2); it is repeated after a pause"
    assert log =~ "failed (mail, attempt 2 of 2); that was its last attempt, and handle_async/3"
    assert log =~ "failed (fetch); it is not repeated"
    assert log =~ "the timer pay is repeated after a pause"
  end

  test "options" do
    for {options, remedy} <- [
          {"priority: :high", ":priority; expected an integer from 0 to 9"},
          {"priority: -1", ":priority; expected an integer from 0 to 9"},
          {"rf: 99", ":rf; expected a number of replicas from 1 to 7"},
          {"store: :redis", ":store; expected :members or :postgres"},
          {"profile: :even", ":profile; expected :spread"},
          {"restarts: 3", ":restarts; expected the keys :max"},
          {"max_queue: :infinity", ":max_queue; expected a positive integer"},
          {~s(vsn: "1.0"), ":vsn; expected an integer"},
          {"sleep_afer: 1000", "did you mean :sleep_after?"},
          {"restart: :transient", "a server is always restarted"},
          {"hibernate_after: 1000", ":sleep_after says when"},
          {"queue: :mailers", "give the action :job the option :limit"},
          {"max_attempts: 3", "an option of the actions :job and :send"},
          {"limit: :model", "an option of the action :job"},
          {"timeout: 1000", "it is an option of call/3"}
        ] do
      assert assert_raise(ArgumentError, fn -> compile(options) end).message =~ remedy
    end

    assert_raise ArgumentError, ~r/did you mean :request_id\?/, fn ->
      Order.call(1, :get, requestid: true)
    end

    assert_raise ArgumentError, ~r/did you mean :limit\?/, fn -> Order.keys(limt: 1) end
    assert_raise ArgumentError, ~r/:limit; expected a positive/, fn -> Order.keys(limit: 0) end
  end

  test "an option that is no literal is checked when it is used" do
    module = compile("rf: Application.get_env(:quorate, :no_such_setting, 99)")
    assert_raise ArgumentError, ~r/:rf; expected a number/, fn -> module.call(1, :get, @ms) end
  end

  defp job(options), do: {:job, :mail, @call, options}

  defp act(module, actions), do: module.call!(1, {:return, {:reply, :ok, @state, actions}}, @ms)

  # In the caller's error, and in the log.
  defp explains(remedy, fun) do
    {error, log} = with_log(fn -> assert_raise(Quorate.Error, fun) end)

    for text <- [Exception.message(error), log] do
      assert text =~ remedy
      refute text =~ "secret"
    end
  end

  defp logs(remedy, fun) do
    log = capture_log(fn -> fun.() && await_tasks(@ms) end)
    assert log =~ remedy
    refute log =~ "secret"
  end

  defp compile(options) do
    {{:module, module, _, _}, _} =
      Code.eval_string("""
      defmodule Quorate.MistakesTest.M#{System.unique_integer([:positive])} do
        use Quorate.Server, #{options}
        def init(_), do: {:ok, 0}
        def handle_call(_, _, state), do: {:reply, state, state}
      end
      """)

    module
  end
end
