# SPDX-License-Identifier: Apache-2.0
# `write DIR` saves the same terms in each place where a server or a tree can keep them.
# `open DIR` uses them, and then saves them anew.
defmodule Terms do
  def new do
    {_, dice} = :rand.uniform_s(:rand.seed_s(:exro928ss, 7))

    %{
      filter: Regex.compile!("sp.m", "iu"),
      dice: dice,
      sets: %{MapSet.new([MapSet.new([1])]) => 1}
    }
  end

  def try_out(terms) do
    {"a SPÄM" =~ terms.filter, elem(:rand.uniform_s(1_000_000, terms.dice), 0), terms.sets}
  end

  def report(place, terms), do: send(:script, {place, try_out(terms)})
end

defmodule Room do
  use Quorate.Server
  alias Quorate.Server

  def init(_), do: {:ok, nil}
  def load(1, terms), do: tap(terms, &Terms.report(:load, &1))

  def handle_call(:fill, _, _) do
    terms = Terms.new()
    job = {:job, :work, {Room, :work, [terms]}}
    timer = {:timer, :ring, {:every, 200}, terms}
    {:reply, terms, terms, [job, timer, {:signal, :work, :early, terms}]}
  end

  def handle_call(:continue, _, terms) do
    Terms.report(:state, terms)
    {:reply, :ok, terms, [{:signal, :work, :go, nil}]}
  end

  def handle_timer(:ring, payload, terms) do
    Terms.report(:timer, payload)
    {:noreply, terms}
  end

  def handle_async(:work, _, terms), do: {:noreply, terms}

  def work(argument) do
    step = Server.step(:make, &Terms.new/0)
    {:ok, _} = Server.await(:go)
    {:ok, signal} = Server.await(:early)

    for {place, terms} <- [job: argument, step: step, signal: signal],
        do: Terms.report(place, terms)

    :ok
  end
end

defmodule Game do
  use GenServer

  def start_link(terms), do: GenServer.start_link(Game, terms)

  def init(terms) do
    Terms.report(:start_arguments, terms)
    {:ok, %{terms: nil, table: :ets.new(:rows, []), dice: :rand.seed_s(:exsss)}}
  end

  def handle_call(:fill, _, game) do
    :ets.insert(game.table, {:terms, Terms.new()})
    Process.put(:terms, Terms.new())
    {:reply, :ok, %{game | terms: Terms.new(), dice: Terms.new().dice}}
  end

  def handle_call(:continue, _, game) do
    Terms.report(:tree, %{game.terms | dice: game.dice})
    Terms.report(:table, :ets.lookup_element(game.table, :terms, 2))
    Terms.report(:dictionary, Process.get(:terms))
    {:reply, :ok, game}
  end
end

# As "Upgrading OTP and Elixir" advises.
defmodule Board do
  use GenServer

  def start_link(_), do: GenServer.start_link(Board, nil)
  def init(nil), do: {:ok, :array.new()}
  def handle_call(:fill, _, cells), do: {:reply, :ok, :array.set(0, Terms.new(), cells)}

  def handle_call(:continue, _, cells),
    do: {:reply, Terms.report(:array, :array.get(0, cells)), cells}

  def save(cells), do: :array.to_list(cells)
  def restore(list, _), do: :array.from_list(list)
end

defmodule Script do
  @wait [timeout: 30_000]
  @saved [save: true] ++ @wait
  @places ~w(load state timer job step signal reply tree table dictionary start_arguments array)a

  def write(key) do
    _ = fill(key)
    await_job(key)
    root = {Supervisor, :start_link, [[Board], [strategy: :one_for_one]]}
    {:ok, _} = Quorate.create_sandbox(key, root, [tree: true] ++ @wait)

    {:ok, {:ok, _}} =
      Quorate.call({key, []}, {:start_child, Game.child_spec(Terms.new())}, @saved)

    for child <- [Game, Board], do: {:ok, :ok} = Quorate.call({key, child}, :fill, @saved)
  end

  def open(key) do
    Terms.report(:reply, fill(key))
    :ok = Room.call!(key, :continue, @wait)
    for child <- [Game, Board], do: {:ok, _} = Quorate.call({key, child}, :continue, @wait)
    expected = Terms.try_out(Terms.new())

    for place <- @places do
      receive do
        {^place, found} -> {_, ^expected} = {place, found}
      after
        30_000 -> raise "nothing has come from #{place}"
      end
    end

    :ok = Quorate.Server.delete({Room, key})
    :ok = Quorate.stop_sandbox(key)
  end

  defp fill(key), do: Room.call!(key, :fill, [request_id: "fill", keep_for: 3_600_000] ++ @wait)

  defp await_job(key) do
    unless match?({:ok, [%{status: :awaiting}]}, Quorate.Server.work({Room, key})) do
      Process.sleep(10)
      await_job(key)
    end
  end
end

[step, dir] = System.argv()
IO.puts("#{step} on OTP #{System.otp_release()} with Elixir #{System.version()}")
Process.register(self(), :script)
rules = %{Board => Board}
Application.put_all_env(quorate: [member: :local, data_dir: "#{dir}/data", tree_rules: rules])
{:ok, _} = Application.ensure_all_started(:quorate)
if step == "open", do: Script.open(File.read!("#{dir}/key"))
Script.write(System.pid())
File.write!("#{dir}/key", System.pid())
:ok = Application.stop(:quorate)
