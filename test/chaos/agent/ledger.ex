# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Ledger do
  @moduledoc """
  A file for each round, to which all nodes append what their mocks and pages see. Appends are atomic
  and survive SIGKILL, so their order is the real order. Keys begin with the round, as in "3-chat-7".
  An isolated server can't write files, so its node does that for it.
  """

  @wait_ms 60_000

  def record(key, entry), do: outside({:record, key, :erlang.term_to_binary(entry)})

  @doc "The node on which the caller runs, or that of its isolated virtual machine."
  def host, do: String.to_atom(outside(:host))

  def read(key) do
    File.write!(path(key, "ledger"), "", [:append, :raw])
    # The last line is empty, or is still being written.
    lines = path(key, "ledger") |> File.read!() |> String.split("\n") |> Enum.drop(-1)
    for line <- lines, do: :erlang.binary_to_term(Base.decode64!(line))
  end

  @doc "Lets the jobs of a round continue, which wait in the mock."
  def release(key), do: File.touch!(path(key, "released"))
  def released?(key), do: outside({:released?, key})

  @doc "The function of the isolation policy."
  def serve({:record, key, bytes}, _sandbox),
    do: File.write!(path(key, "ledger"), Base.encode64(bytes) <> "\n", [:append, :raw])

  def serve({:released?, key}, _sandbox), do: File.exists?(path(key, "released"), [:raw])
  def serve(:host, _sandbox), do: Atom.to_string(node())

  @doc "Waits until `missing` returns an empty list."
  def await(what, missing, until \\ now() + @wait_ms) do
    case {missing.(), now() < until} do
      {[], _} -> :ok
      {_, true} -> Process.sleep(100) && await(what, missing, until)
      {left, false} -> throw({:violations, ["#{what}: still missing: #{inspect(left)}"]})
    end
  end

  @doc "Milliseconds of a clock that all nodes share, and that is never set."
  def now do
    time = Keyword.fetch!(:erlang.system_info(:os_monotonic_time_source), :time)
    System.convert_time_unit(time, :native, :millisecond)
  end

  def work(name), do: Path.join(System.fetch_env!("CHAOS_WORK"), name)

  defp outside(request) do
    if Node.alive?() do
      serve(request, nil)
    else
      {:ok, result} = Quorate.IsolationEnforcer.call_function(:ledger, request, @wait_ms)
      result
    end
  end

  defp path(key, kind), do: work("#{kind}#{hd(String.split(key, "-"))}")
end
