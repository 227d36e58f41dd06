# SPDX-License-Identifier: Apache-2.0
# A worker of three standalone members. It writes while the x86-64 member leads, kills that member,
# whose process id is the argument, and wakes the servers from the two arm64 members.
defmodule Counter do
  use Quorate.Server
  def init(_), do: {:ok, 0}
  def handle_call(amount, _, sum), do: {:reply, sum + amount, sum + amount}
end

[x86 | _] = members = for n <- 1..3, do: :"q#{n}@127.0.0.1"
patiently = [idempotent: true, timeout: 60_000]

await = fn is_done ->
  Stream.repeatedly(is_done) |> Enum.find(&(&1 or Process.sleep(200) != :ok))
end

await.(fn ->
  Enum.all?(members, &match?(%{quorum: true}, :rpc.call(&1, :quorate, :status, [])))
end)

Application.put_env(:quorate, :member, {:existing, Enum.reverse(members)})
{:ok, _} = Application.ensure_all_started(:quorate)

await.(fn ->
  :rpc.call(x86, :quorum_manager, :transfer_leadership, [x86])
  match?(%{role: :leader}, :rpc.call(x86, :quorate, :status, []))
end)

for key <- 1..300, _ <- 1..10, do: Counter.call!(key, key, timeout: 60_000)
for key <- 1..300, do: :ok = Quorate.sleep("Counter/#{key}")
{_, 0} = System.cmd("kill", ["-9" | System.argv()])
for key <- 1..300, do: true = Counter.call!(key, 0, patiently) == key * 10
for key <- 1..300, do: true = Counter.call!(key, 1, timeout: 60_000) == key * 10 + 1
