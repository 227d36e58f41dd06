# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.WithLockTest do
  # What is particular to Elixir. with_lock_SUITE has the rest.
  use ExUnit.Case

  test "the function has the caller's $callers and Logger metadata" do
    Logger.metadata(request_id: "r1")
    seen = fn -> {Process.get(:"$callers"), Logger.metadata()} end
    assert Quorate.with_lock("inherits", seen) == {:ok, {[self()], [request_id: "r1"]}}
  end

  test "an exception is raised in the caller, after the release" do
    assert_raise ArgumentError, "no", fn ->
      Quorate.with_lock("raises", fn -> raise ArgumentError, "no" end)
    end

    assert Quorate.with_lock("raises", fn -> :free end, wait: 0) == {:ok, :free}
  end

  test "a number in place of the options is explained" do
    usage = ~r/got: 5000.*ttl: 5000.*milliseconds from 1,000 to 60,000.*wait: 5000/

    assert_raise ArgumentError, usage, fn -> Quorate.QuorumManager.acquire_lock("n", 5000) end
    assert_raise ArgumentError, usage, fn -> Quorate.with_lock("n", fn -> :ok end, 5000) end

    assert_raise ArgumentError, ~r/keyword list or a map, got: 5000/, fn ->
      Quorate.QuorumManager.renew_lock("n", 1, 5000)
    end
  end

  test "a ttl in seconds is explained" do
    assert {:error, {:badarg, :ttl} = reason} = Quorate.QuorumManager.acquire_lock("n", ttl: 30)
    assert :quorate_server.format_error(reason) =~ "milliseconds from 1,000 to 60,000"
  end

  test "a registry outlives the function, and its tasks and supervisors don't" do
    start_supervised!({Registry, keys: :unique, name: __MODULE__})
    registry = Process.whereis(__MODULE__.PIDPartition0)

    {:ok, started} =
      Quorate.with_lock("tasks", fn ->
        {:ok, _} = Registry.register(__MODULE__, :key, 1)
        {:ok, supervisor} = Task.Supervisor.start_link()
        {:ok, child} = Task.Supervisor.start_child(supervisor, &sleep_trapping/0)
        [supervisor, child, Task.async(&sleep_trapping/0).pid]
      end)

    assert Enum.filter(started, &Process.alive?/1) == []
    assert Process.alive?(registry)
  end

  test "a supervised task and the program of a task end with a function that raises" do
    supervisor = start_supervised!(Task.Supervisor)
    file = Path.join(System.tmp_dir!(), "pid-#{System.unique_integer([:positive])}")
    text = "echo $$ >$0.new; mv $0.new $0; exec sleep 100"
    script = fn -> System.cmd("sh", ["-c", text, file]) end
    test = self()

    assert_raise RuntimeError, fn ->
      Quorate.with_lock("supervised", fn ->
        send(test, Task.Supervisor.async(supervisor, script))
        Stream.interval(5) |> Enum.find(fn _ -> File.exists?(file) end)
        raise "failed"
      end)
    end

    assert_received %Task{pid: task}
    refute Process.alive?(task)
    refute file |> File.read!() |> String.trim() |> String.to_integer() |> :quorate_os.is_alive()
    assert Process.alive?(supervisor)
    File.rm!(file)
  end

  test "timeout: :infinity is no limit, and not the hour of other calls" do
    assert Quorate.Options.of_function(timeout: :infinity, wait: 1) == %{wait: 1}
  end

  test "a task of the function can't wait for the same lock" do
    again = fn -> Quorate.with_lock("again", fn -> :never end, wait: :infinity) end
    in_task = fn fun -> fn -> fun |> Task.async() |> Task.await(:infinity) end end

    assert Quorate.with_lock("again", in_task.(in_task.(again))) ==
             {:ok, {:error, :already_held}}
  end

  test "nil is no id" do
    assert Quorate.with_lock(nil, fn -> :never end) == {:error, {:badarg, :id}}
  end

  defp sleep_trapping do
    Process.flag(:trap_exit, true)
    Process.sleep(:infinity)
  end
end

defmodule Quorate.WithLockCaseTest do
  use ExUnit.Case, async: true
  use Quorate.Case

  for name <- ["one", "another"] do
    test "#{name} test has its own lock and state" do
      count = &{Map.get(&1, :state), Quorate.save_lock_state(&1, :used)}
      assert Quorate.with_lock("monthly", count, state: true) == {:ok, {nil, :ok}}
      assert Quorate.with_lock("monthly", count, state: true) == {:ok, {:used, :ok}}
    end
  end
end
