# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TreeLimitsTest do
  # Where a limit decides the result of a restore, the log says so.
  use ExUnit.Case

  import ExUnit.CaptureLog
  import Quorate.Eventually

  @moduletag :capture_log
  @wait [timeout: 30_000]

  defmodule Loading do
    use Supervisor
    def start_link(_), do: Supervisor.start_link(__MODULE__, nil)
    def init(nil), do: Supervisor.init([{Task, &__MODULE__.load/0}], strategy: :one_for_one)
    def load, do: Process.sleep(:persistent_term.get(__MODULE__, 0))
  end

  test "a task of init that outlasts the wait for it" do
    on_exit(fn ->
      Quorate.stop_sandbox("loading")
      :persistent_term.erase(Loading)
      eventually(fn -> Quorate.sandbox("loading") == {:error, :not_found} end)
    end)

    {:ok, _} = Quorate.create_sandbox("loading", Loading, [tree: true] ++ @wait)

    eventually(fn ->
      Quorate.sleep("loading")
      match?({:ok, %{status: :sleeping}}, Quorate.sandbox("loading"))
    end)

    :persistent_term.put(Loading, :infinity)

    assert capture_log(fn -> {:ok, _} = Quorate.wake("loading", @wait) end) =~
             ~r/loading.* gets its saved states while a task of .*Loading/
  end

  test "a flood that overtakes restored messages" do
    mail = Enum.to_list(1..20_000)

    restore = fn ->
      receiver = self()
      sender = spawn(fn -> flood(receiver) end)
      :ok = :quorate_tree_mailbox.put_first(mail)
      Process.exit(sender, :kill)
      assert Enum.filter(:quorate_tree_mailbox.messages(), &is_integer/1) == mail
    end

    # With one scheduler, the sender gets a turn each time that the receiver is preempted.
    online = :erlang.system_flag(:schedulers_online, 1)
    on_exit(fn -> :erlang.system_flag(:schedulers_online, online) end)
    log = capture_log(fn -> restore |> Task.async() |> Task.await(60_000) end)
    assert log =~ "have overtaken older ones"
  end

  test "a message counts although its receiver hasn't looked for it" do
    {receiver, sent} = {self(), :atomics.new(1, [])}
    before = :quorate_tree_mailbox.count()
    spawn(fn -> :atomics.put(sent, 1, send(receiver, 1)) end)
    spin(sent)
    assert :quorate_tree_mailbox.count() == before + 1
  end

  defp spin(sent), do: :atomics.get(sent, 1) == 1 or spin(sent)

  defp flood(receiver) do
    send(receiver, :new)
    :erlang.yield()
    flood(receiver)
  end
end
