# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LikeOtpTest do
  # The same random commands on DynamicSupervisor with Registry, and on Quorate's two. ExUnit seeds
  # :rand. Each difference names its row in the manual.
  use ExUnit.Case

  import Quorate.Eventually

  @moduletag capture_log: true, timeout: 180_000
  @manual ~w(registry supervisor)
          |> Enum.map_join(&File.read!("erl/elixir/quorate/#{&1}.ex"))
          |> String.replace(~r/\s+/, " ")

  @otp %{sup: DynamicSupervisor, reg: Registry, children: OtpChildren, names: OtpNames}
  @ours %{sup: Quorate.Supervisor, reg: Quorate.Registry, children: OurChildren, names: OurNames}

  test "both give the same answers" do
    start_supervised!({Registry, keys: :unique, name: OtpNames})
    start_supervised!({DynamicSupervisor, name: OtpChildren, max_restarts: 1000})
    start_supervised!({Quorate.Registry, keys: :unique, name: OurNames})
    options = [context: false, await_start: true, max_restarts: 1000, timeout: 30_000]
    start_supervised!({Quorate.Supervisor, [name: OurChildren] ++ options})
    on_exit(fn -> for id <- 1..3, do: Quorate.Supervisor.terminate_child(OurChildren, id) end)

    for step <- 1..300 do
      {id, command} = {Enum.random(1..3), command()}
      expected = translate(command, run(@otp, id, command))
      assert {step, command, run(@ours, id, command)} == {step, command, expected}
      documented("an exit shows a moment later")
      eventually(fn -> view(@ours) == view(@otp) end)
    end

    for command <- [{:fail, :ignore}, {:fail, {:error, :refused}}] do
      assert run(@ours, 4, command) == translate(command, run(@otp, 4, command))
      assert Quorate.Supervisor.terminate_child(OurChildren, 4) == :ok
    end
  end

  defp command do
    restart = Enum.random([:permanent, :transient, :temporary])
    reason = Enum.random([:normal, :shutdown, {:shutdown, :done}, :crash])
    {key, value} = {Enum.random([:a, "a", {:b, 1}]), Enum.random(1..2)}

    Enum.random([
      {:start, restart, 1},
      {:start, restart, 3},
      {:exit, reason},
      {:exit_and_start, reason, restart},
      :terminate,
      :count_up,
      {:registry, :register, [key, value]},
      {:registry, :register, [key, value]},
      {:registry, :unregister, [key]},
      {:registry, :unregister_match, [key, value]},
      {:registry, :update_value, [key, &(&1 + 1)]},
      {:registry, :lookup, [key]},
      {:registry, :match, [key, value]},
      {:registry, :count_match, [key, value]}
    ])
  end

  defp documented(row), do: assert(String.contains?(@manual, row), "the manual lacks: #{row}")

  defp translate({:registry, :register, _}, {:error, {:already_registered, :self}}) do
    documented("a second `register` by the same process")
    :registered
  end

  defp translate({:fail, _}, :ignore) do
    documented("a start function may return `:ignore`")
    {:error, {:start_failed, :ignore}}
  end

  defp translate({:fail, _}, {:error, reason}) do
    documented("a failed start leaves nothing")
    {:error, {:start_failed, reason}}
  end

  defp translate(_command, answer), do: answer

  defp run(side, id, {:start, restart, callers}) do
    start = {Agent, :start_link, [Function, :identity, [{id, 0}], [name: via(side, id)]]}
    spec = %{id: id, start: start, restart: restart}

    1..callers
    |> Enum.map(fn _ -> Task.async(fn -> named(side.sup.start_child(side.children, spec)) end) end)
    |> Task.await_many(:infinity)
    |> Enum.sort()
  end

  defp run(side, id, {:fail, result}),
    do: side.sup.start_child(side.children, %{id: id, start: {Function, :identity, [result]}})

  defp run(side, id, {:exit_and_start, reason, restart}),
    do: {run(side, id, {:exit, reason}), run(side, id, {:start, restart, 1})}

  defp run(side, id, command) do
    with pid when is_pid(pid) <- GenServer.whereis(via(side, id)), do: act(side, pid, command)
  end

  defp act(@otp, pid, {:exit, :shutdown}) do
    documented("a linked process's `:shutdown`")
    act(@otp, pid, {:exit, :crash})
  end

  # The supervisor of OTP, too, may get a request before the exit signal.
  defp act(@otp, pid, {:exit, reason}) do
    :ok = Agent.stop(pid, reason)

    eventually(fn ->
      not List.keymember?(DynamicSupervisor.which_children(OtpChildren), pid, 1)
    end)

    :ok
  end

  defp act(_side, pid, {:exit, reason}), do: Agent.stop(pid, reason)

  defp act(side, pid, :terminate),
    do: for(_ <- 1..2, do: {side.sup.terminate_child(side.children, pid), Process.alive?(pid)})

  defp act(_side, pid, :count_up), do: Agent.update(pid, fn {id, count} -> {id, count + 1} end)

  defp act(side, pid, {:registry, function, args}) do
    case Agent.get(pid, fn _ -> apply(side.reg, function, [side.names | args]) end, :infinity) do
      {:ok, owner} when is_pid(owner) -> :registered
      {:error, {:already_registered, ^pid}} -> {:error, {:already_registered, :self}}
      answer -> named(answer)
    end
  end

  defp via(side, id), do: {:via, side.reg, {side.names, id}}

  defp view(side) do
    documented("children have no ids")
    documented("`which_children` returns the type and the modules")
    pids = for {_, pid, _, _} <- side.sup.which_children(side.children), do: pid
    keys = side.reg.select(side.names, [{{:"$1", :"$2", :"$3"}, [], [{{:"$1", :"$2", :"$3"}}]}])

    {Enum.sort(named(pids)), side.sup.count_children(side.children), Enum.sort(named(keys)),
     side.reg.count(side.names)}
  end

  # A process is known by its state. A dead one equals no other.
  defp named(pid) when is_pid(pid) do
    Agent.get(pid, & &1)
  catch
    :exit, _ -> {:dead, pid}
  end

  defp named(list) when is_list(list), do: Enum.map(list, &named/1)
  defp named(tuple) when is_tuple(tuple), do: List.to_tuple(named(Tuple.to_list(tuple)))
  defp named(other), do: other
end
