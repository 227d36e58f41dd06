# SPDX-License-Identifier: Apache-2.0
Code.require_file("../postgres_helper.exs", __DIR__)
Code.require_file("repo_helper.exs", __DIR__)

defmodule Quorate.EctoTest do
  # Runs the SQL of Quorate.Ecto in a real PostgreSQL, on the table of the generator.
  use Quorate.Case, async: false
  import ExUnit.{CaptureIO, CaptureLog}
  import Quorate.Ecto
  import Quorate.Eventually
  alias Mix.Tasks.Quorate.Gen.Steps, as: Generator
  alias Quorate.Server
  alias Quorate.TestRepo, as: Repo

  defmodule Order do
    @moduledoc "Each run of its job executes the functions that the test sends."
    use Quorate.Server, on_failure: :keep, history: true
    def init(_key), do: {:ok, 0}

    def handle_call(:start, _from, count) do
      job = {:job, :work, {__MODULE__, :run, []}, max_attempts: 2, if_exists: :replace}
      {:reply, :ok, count + 1, [job]}
    end

    def handle_call(:count, _from, count), do: {:reply, count, count}
    def handle_call({:add, n}, _from, count), do: {:reply, :ok, count + n}
    def handle_call({:ask, key, request}, _, count), do: {:reply, call!(key, request), count}
    def handle_call(:tell, _, count), do: {:reply, :ok, count, [{:send, {__MODULE__, 3}, :add}]}
    def handle_cast(:add, count), do: {:noreply, count + 1}
    def handle_async(:work, _result, count), do: {:noreply, count + 1}

    def run do
      send(Quorate.EctoTest, {:run, self()})
      serve()
    end

    defp serve do
      receive do
        {:execute, fun} -> send(Quorate.EctoTest, {:result, attempt(fun)}) && serve()
        :finish -> :ok
      end
    end

    defp attempt(fun) do
      fun.()
    rescue
      error -> {:raised, Exception.message(error)}
    end
  end

  @moduletag :capture_log

  setup_all do
    server = Quorate.TestPostgres.start()
    generate(server.top)
    [migration] = Path.wildcard(Path.join(server.top, "*_create_quorate_steps.exs"))
    Repo.start([Quorate.TestPostgres.script() | server.psql])
    Repo.query!(Quorate.TestPostgres.table(File.read!(migration), "quorate_steps"))
    Repo.query!("CREATE TABLE credits (note text NOT NULL)")
    server
  end

  setup do
    Process.register(self(), __MODULE__)
    Repo.query!("TRUNCATE credits, quorate_steps")
    :ok
  end

  test "a step that is killed between its commit and its save writes one row" do
    commit_and_crash(1, &step(Repo, :credit, &1))
    assert credit(next_run(), "second") == "first"
    assert credits() == ["first"]
  end

  test "an ordinary step that is killed there writes two rows" do
    commit_and_crash(1, &Server.step(:credit, &1))
    execute(next_run(), fn -> Server.step(:credit, fn -> insert("second") end) end)
    assert credits() == ["first", "second"]
  end

  for {ending, winner} <- [commit: "other", rollback: "own"] do
    test "an attempt waits for the #{ending} of an overlapping attempt" do
      job = start(1)
      other = overlap(job, [])
      send(job, {:execute, fn -> step(Repo, :credit, fn -> insert("own") end) end})
      eventually(fn -> column("SELECT 1 FROM pg_locks WHERE NOT granted") != [] end)
      send(other, unquote(ending))
      assert_receive {:result, unquote(winner)}
      assert credits() == [unquote(winner)]
    end
  end

  test "the transaction of a frozen attempt ends after its timeout" do
    job = start(1)
    other = overlap(job, timeout: 2000)
    assert credit(job, "own") == "own"
    assert credits() == ["own"]
    Process.exit(other, :kill)
  end

  test "a failed step commits nothing, and can run again" do
    job = start(1)

    for {text, fail} <- [
          {"declined", fn -> raise "declined" end},
          {"exceeds 1 MiB", fn -> :binary.copy("x", 1024 * 1024) end},
          {"call Repo.rollback(reason)", fn -> catch_error(Repo.query!("SELECT 1 / 0")) end},
          {"inner rollback", fn -> Repo.transaction(fn -> Repo.rollback(:inner) end) end},
          {"inside a transaction", fn -> step(Repo, :inner, fn -> :ok end) end}
        ] do
      write = fn -> insert("failed") && fail.() end
      assert {:raised, message} = execute(job, fn -> step(Repo, :credit, write) end)
      assert message =~ text
    end

    assert credit(job, "good") == "good"
    assert credits() == ["good"]
  end

  test "a rollback is the result of every run" do
    decline = fn -> insert("declined") && Repo.rollback(:no_funds) end
    job = start(1)
    assert execute(job, fn -> step(Repo, :credit, decline) end) == {:error, :no_funds}
    assert credit(forget(job), "late") == {:error, :no_funds}
    assert credits() == []
  end

  test "a rollback with a transient error of the database is not final" do
    job = start(1)
    closed = %{__struct__: DBConnection.ConnectionError, message: "closed"}
    [deadlock, duplicate] = for code <- ~w(40P01 23505), do: %{postgres: %{pg_code: code}}
    roll_back = &step(Repo, :credit, fn -> insert("failed") && Repo.rollback(&1) end)

    for {reason, error} <- [{closed, closed}, {{:error, :debit, deadlock, %{}}, deadlock}],
        do: assert(execute(job, fn -> catch_error(roll_back.(reason)) end) == error)

    assert execute(job, fn -> roll_back.(duplicate) end) == {:error, duplicate}
    assert credits() == []
  end

  test "an inner step is refused, so that a rollback can't lose its row" do
    job = start(1)
    inner = fn -> Server.step(:inner, fn -> insert("inner") end, save_error: true) end
    outer = fn -> step(Repo, :outer, fn -> inner.() && raise "failed" end) end
    assert execute(job, fn -> catch_error(outer.()) end) == {:step_in_transaction, :inner}
    assert execute(job, inner) == "inner"
    assert credits() == ["inner"]
  end

  test "an ordinary step inside the job's own transaction runs, and is logged" do
    job = start(1)
    write = fn -> Repo.transaction(fn -> Server.step(:own, fn -> insert("own") end) end) end
    log = capture_log(fn -> assert execute(job, write) == {:ok, "own"} end)
    assert log =~ ~r/step :?own .* inside Repo.transaction.*Quorate.Ecto.step/
    refute capture_log(fn -> credit(job, "good") end) =~ "inside Repo.transaction"
  end

  test "forget repeats a step only after delete_step/3, and the log says so" do
    job = start(1)
    refute capture_log(fn -> credit(job, "first") end) =~ "already committed"
    job = forget(job)
    log = capture_log(fn -> assert credit(job, "second") == "first" end)
    assert log =~ ~r/step :?credit .* is not repeated.* forget .*delete_step/

    %{id: id} = execute(job, &Server.job/0)
    assert delete_step(Repo, id, :credit) == :ok
    assert delete_step(Repo, id, :credit) == {:error, :not_found}
    assert credit(forget(job), "third") == "third"
    assert credits() == ["first", "third"]
  end

  test "an ended job that comes back is not pruned while it is held, and repeats no step" do
    job = start(1)
    {:ok, _, version} = Quorate.recover_state(Server.id({Order, 1}))
    credit(job, "first")
    finish(1, job)
    assert Server.revert({Order, 1}, version) == :ok
    assert prune(Repo, older_than: 0) == {:ok, 0}
    assert Server.release_work({Order, 1}) == {:ok, 1}
    assert credit(next_run(), "second") == "first"
    assert credits() == ["first"]
  end

  test "a new job has new steps, even after its server was deleted" do
    credit(start(1), "a")
    :ok = Server.delete({Order, 1})
    credit(start(1), "b")
    credit(start(1), "c")
    assert credits() == ~w(a b c)
  end

  test "erasure clears the results of one server, whose steps still don't repeat" do
    key = "jörg's 100%41"
    credit(start(2), "kept")
    commit_and_crash(key, &step(Repo, :credit, &1))
    assert erase(Repo, {Order, key}) == {:ok, 1}
    assert erase(Repo, Server.id({Order, key})) == {:ok, 0}
    assert prune(Repo, older_than: 0) == {:ok, 0}
    assert {:raised, message} = credit(next_run(), "second")
    assert message =~ "was erased"
    assert credits() == ["first", "kept"]
  end

  test "pruning takes the old steps of ended jobs, and spares unfinished jobs" do
    jobs = Map.new(~w(ended failed replaced running waiting), &{&1, start(&1)})
    for {key, job} <- jobs, do: credit(job, key)
    finish("ended", jobs["ended"])
    fail("failed", jobs["failed"])
    start("replaced")
    send(jobs["waiting"], {:execute, fn -> Server.await(:approval) end})
    await_status("waiting", :awaiting)

    Repo.query!("""
    INSERT INTO quorate_steps SELECT n, 'Gone/' || n % 7, n, NULL, now() - interval '2 hours'
    FROM generate_series(1, 150) n\
    """)

    assert prune(Repo, older_than: :timer.hours(3)) == {:ok, 0}
    assert prune(Repo, older_than: :timer.hours(1)) == {:ok, 150}
    assert prune(Repo, older_than: 0) == {:ok, 2}

    assert column("SELECT split_part(server, '/', 2) FROM quorate_steps ORDER BY 1") ==
             ~w(failed running waiting)
  end

  test "pruning spares a server whose state is corrupt, and continues" do
    put_saved(Order, 1, 0)
    {:ok, %{id: id, epoch: epoch}} = Quorate.sandbox(Server.id({Order, 1}))
    {:ok, _} = Quorate.replicate_state(id, epoch, {:quorate_server, 1, %{returned: :damaged}})

    for server <- [id, "Gone/1"],
        do: Repo.query!("INSERT INTO quorate_steps VALUES ($1, $1, 'j', NULL, now())", [server])

    assert capture_log(fn -> assert prune(Repo, older_than: 0) == {:ok, 1} end) =~ "not pruned"
    assert column("SELECT server FROM quorate_steps") == [id]
  end

  test "nothing is pruned without a cluster, or before its restore", context do
    Repo.query!("INSERT INTO quorate_steps VALUES ('k', 'Gone/1', 'j', NULL, now())")

    script = """
    prune = &IO.inspect(Quorate.Ecto.prune(Quorate.TestRepo, older_than: 0), label: &1)
    prune.("stopped")
    {:ok, _} = Node.start(:"quorate_prune_#{System.pid()}@127.0.0.1")
    Application.put_env(:quorate, :data_dir, #{inspect(Path.join(context.top, "member"))})
    Application.put_env(:quorate, :settings, %{await_restore: true})
    {:ok, _} = Application.ensure_all_started(:quorate)
    %{} = :quorate.status(%{consistency: :linearizable, timeout: 30_000})
    prune.("empty")
    Application.stop(:quorate)
    """

    assert elixir(script, context) =~ ~r/stopped: \{:error, .*empty: \{:error, :busy\}/s
    assert column("SELECT key FROM quorate_steps") == ["k"]
  end

  test "a step takes a prefix and an isolation level, and its function gets the key" do
    job = start(1)
    options = [prefix: ~s(a"b), isolation_level: :serializable]
    show = fn -> step(Repo, :show, &[&1 | column("SHOW transaction_isolation")], options) end
    assert {:raised, message} = execute(job, show)
    assert message =~ "mix quorate.gen.steps"

    Repo.query!(~s(CREATE SCHEMA "a""b"))
    Repo.query!(~s[CREATE TABLE "a""b".quorate_steps (LIKE quorate_steps INCLUDING ALL)])
    assert [key, "serializable"] = execute(job, show)
    assert column(~s(SELECT key FROM "a""b".quorate_steps)) == [key]
  end

  test "mistakes name their remedy", %{top: top} do
    for {error, message, mistake} <- [
          {ArgumentError, ~r/repository for PostgreSQL/, fn -> step(:a, Repo, & &1) end},
          {ArgumentError, ~r/and a function/, fn -> step(Repo, :a, :b) end},
          {ArgumentError, ~r/unknown keys/, fn -> step(Repo, :a, & &1, save_error: true) end},
          {ArgumentError, ~r/:serializable/, fn -> step(Repo, :a, & &1, isolation_level: 1) end},
          {ErlangError, ~r/not_in_job|only in a job/, fn -> step(Repo, :a, & &1) end},
          {ArgumentError, ~r/needs :older_than/, fn -> prune(Repo, []) end},
          {ArgumentError, ~r/needs :older_than/, fn -> prune(Repo, older_than: -1) end},
          {Mix.Error, ~r/exists already/, fn -> generate(top) end},
          {Mix.Error, ~r/takes only --repo/, fn -> Generator.run(["steps"]) end}
        ],
        do: assert_raise(error, message, mistake)
  end

  test "a request that writes inside a transaction is logged once" do
    for {text, request} <- [
          {"the call add to", fn -> Order.call!(1, {:add, 1}) end},
          {"the call tell to", fn -> Order.call!(1, :tell) end},
          {"the call add to", fn -> Order.call!(1, {:ask, 2, {:add, 1}}) end},
          {"the cast add to", fn -> Order.cast(1, :add) && Order.call!(1, :count) end},
          {"the call start to", fn -> finish(1, start(1)) end},
          {"a deletion of", fn -> Server.delete({Order, 1}) end}
        ] do
      assert [before, _] = String.split(log(fn -> Repo.transaction(request) end), "writes inside")
      assert before =~ "#{text} #{inspect(Order)}"
      refute log(request) =~ "writes inside"
    end
  end

  test "reads, failed calls and callers outside a test are not logged" do
    requests = fn ->
      Order.call!(1, :count)
      Order.call!(1, :count, request_id: true)
      Order.call!(1, {:ask, 2, :count})
      {:error, _} = Order.call(1, :unknown)
      :quorate_server_table.adopt_scope("")
      Order.call!(1, {:add, 1})
      Server.delete({Order, 1})
    end

    refute capture_log(fn -> Repo.transaction(requests) end) =~ "writes inside"
  end

  test "explore reports a write inside a transaction, and fails no test for it", context do
    script = """
    Application.put_all_env(quorate: [member: :local, data_dir: :temporary])
    {:ok, _} = Application.ensure_all_started(:quorate)

    defmodule Order do
      use Quorate.Server
      def init(_key), do: {:ok, 0}
      def handle_call(:add, _from, count), do: {:reply, :ok, count + 1}
    end

    # Without a query, whose duration could make the schedules differ.
    add = fn ->
      Process.put({Ecto.Adapters.SQL, self()}, %{conn_mode: :transaction})
      Order.call!(1, :add, request_id: true)
    end

    for body <- [add, fn -> add.() && raise("charged") end] do
      report = :quorate_explore.format(:quorate_explore.run(body, []))
      Logger.flush()
      IO.puts(report <> "-----")
    end
    """

    [passing, failing, _] = String.split(elixir(script, context), "-----")
    assert passing =~ ~r/all \d+ schedules.*\nWarning: the call add to Order writes inside/
    assert length(Regex.scan(~r/quorate: the call add/, passing)) == 1
    assert failing =~ ~r/Schedule 1 fails.*\nWarning: the call add to Order writes inside/s
  end

  defp start(key) do
    :ok = Order.call!(key, :start)
    next_run()
  end

  defp next_run do
    assert_receive {:run, job}
    job
  end

  defp execute(job, fun) do
    send(job, {:execute, fun})
    assert_receive {:result, result}
    result
  end

  defp credit(job, note), do: execute(job, fn -> step(Repo, :credit, fn -> insert(note) end) end)
  defp insert(note), do: Repo.query!("INSERT INTO credits VALUES ($1)", [note]) && note
  defp credits, do: column("SELECT note FROM credits ORDER BY 1")
  defp column(sql), do: Enum.concat(Repo.query!(sql).rows)
  defp log(fun), do: capture_log(fn -> fun.() && await_tasks() end)

  defp finish(key, job) do
    send(job, :finish)
    :ok = Server.await_work({Order, key})
  end

  # Kills each run until the job has no attempts left.
  defp fail(key, job) do
    Process.exit(job, :kill)

    eventually(fn ->
      receive do
        {:run, next} -> Process.exit(next, :kill) && false
      after
        0 -> status(key) == :failed
      end
    end)
  end

  defp forget(job) do
    fail(1, job)
    assert {:ok, _} = Server.retry_jobs({Order, 1}, forget: [:credit])
    next_run()
  end

  defp await_status(key, status), do: eventually(fn -> status(key) == status end)
  defp status(key), do: with({:ok, [job]} <- Server.work({Order, key}), do: job.status)

  # The suspended server can't save the step.
  defp commit_and_crash(key, step) do
    job = start(key)
    {:ok, %{pid: server}} = Quorate.sandbox(Server.id({Order, key}))
    send(job, {:execute, fn -> step.(fn -> :sys.suspend(server) && insert("first") end) end})
    eventually(fn -> "first" in credits() end)
    Process.exit(server, :kill)
  end

  # Does what an attempt of the same step does on a former owner, and stops before the commit.
  defp overlap(job, options) do
    alias Quorate.Ecto.Table
    %{id: id} = execute(job, &Server.job/0)
    step = %{key: Server.idempotency_key(id, :credit), server: Server.id({Order, 1}), job: id}
    table = Table.new(Repo, options)

    write = fn ->
      true = Table.claim(table, step)
      :ok = Table.put_result(table, step.key, :erlang.term_to_binary(insert("other")))
      send(__MODULE__, :written)
      receive do: (ending -> ending == :commit or Repo.rollback(:killed))
    end

    other = spawn(fn -> Table.transaction(table, write) end)
    assert_receive :written
    other
  end

  defp generate(top),
    do: capture_io(fn -> Generator.run(~w(-r Shop.Repo --migrations-path) ++ [top]) end)

  # Runs a script in another virtual machine.
  defp elixir(script, %{psql: psql}) do
    connect = "Quorate.TestRepo.start(#{inspect([Quorate.TestPostgres.script() | psql])})"
    code = ["-pa", Application.app_dir(:quorate, "ebin"), "-r", "#{__DIR__}/repo_helper.exs"]
    arguments = code ++ ["--cookie", "ecto_test", "-e", connect, "-e", script]
    assert {output, 0} = System.cmd("elixir", arguments, stderr_to_stdout: true)
    output
  end
end
