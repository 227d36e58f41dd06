# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Ledger do
  @moduledoc """
  A file for each round, to which all nodes append what their mocks and pages see. Appends are atomic
  and survive SIGKILL, so their order is the real order. Keys begin with the round, as in "3-chat-7".
  """

  @wait_ms 60_000

  def record(key, entry) do
    line = [Base.encode64(:erlang.term_to_binary(entry)), ?\n]
    File.write!(path(key, "ledger"), IO.iodata_to_binary(line), [:append, :raw])
  end

  def read(key) do
    # The last line is empty, or is still being written.
    lines = path(key, "ledger") |> File.read!() |> String.split("\n") |> Enum.drop(-1)
    for line <- lines, do: :erlang.binary_to_term(Base.decode64!(line))
  end

  @doc "Lets the jobs of a round continue, which wait in the mock."
  def release(key), do: File.touch!(path(key, "released"))
  def released?(key), do: File.exists?(path(key, "released"), [:raw])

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
    {seconds, _} = Float.parse(File.read!("/proc/uptime"))
    round(1000 * seconds)
  end

  def work(name), do: Path.join(System.fetch_env!("CHAOS_WORK"), name)

  defp path(key, kind), do: work("#{kind}#{hd(String.split(key, "-"))}")
end
