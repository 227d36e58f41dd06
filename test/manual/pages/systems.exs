# SPDX-License-Identifier: Apache-2.0
# Calls each function in the table of docs/start/systems.md, by rpc and in Elixir. None may fail.
[page] = System.argv()
{:ok, _} = Application.ensure_all_started(:quorate)

rows = Regex.scan(~r/^\| `(\w+)`, `([\w.]+)` \| (.*?) \|/m, File.read!(page))
13 = length(rows)

for way <- [:rpc, :elixir] do
  {:ok, sandbox} = Quorate.create_sandbox(way, {:my_cart, :start_link, []}, timeout: 30_000)

  values = [
    id: sandbox.id,
    epoch: sandbox.epoch,
    state: [],
    mfa: {:erlang, :node, []},
    options: %{interval: 30_000},
    resources: %{memory: 1},
    type: :paid,
    metadata: %{},
    node: node(),
    policy: %{priority: :normal},
    name: way,
    pid: self(),
    values: %{way: way}
  ]

  for [_, module, wrapper, calls] <- rows,
      [call, name, arguments] <- Regex.scan(~r/(\w+)\((.*?)\)/, calls) do
    {arguments, _} = Code.eval_string("[#{arguments}]", values)

    result =
      case way do
        :rpc -> :erpc.call(:"quorate-#{node()}", :"#{module}", :"#{name}", arguments)
        :elixir -> apply(Module.concat([wrapper]), :"#{name}", arguments)
      end

    if match?({:error, _}, result), do: raise("#{module}:#{call} by #{way}: #{inspect(result)}")
  end
end
