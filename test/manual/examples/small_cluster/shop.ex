# SPDX-License-Identifier: Apache-2.0
defmodule Shop.Payment do
  @moduledoc "A charge waits for the file `open`, and adds its key to the file `charges`."
  use Quorate.Server

  def init(key), do: {:ok, key}

  def handle_call(:pay, _from, key),
    do: {:reply, :ok, key, [{:job, :charge, {__MODULE__, :charge, [key]}}]}

  def handle_call(:get, _from, state), do: {:reply, state, state}
  def handle_async(:charge, {:ok, :ok}, _key), do: {:noreply, :paid}

  def charge(key) do
    directory = System.fetch_env!("SHOP_DIR")
    Enum.find(Stream.interval(100), fn _ -> File.exists?(Path.join(directory, "open")) end)
    File.write!(Path.join(directory, "charges"), key <> "\n", [:append])
  end
end

defmodule Shop.Application do
  @moduledoc "Stands for a web server: puts the line of each connection into one of eight carts."
  use Application

  def start(_type, _arguments) do
    Supervisor.start_link([{Task, &listen/0}], strategy: :one_for_one)
  end

  defp listen do
    port = String.to_integer(System.get_env("PORT", "0"))
    options = [:binary, ip: {127, 0, 0, 1}, packet: :line, active: false, reuseaddr: true]
    {:ok, listener} = :gen_tcp.listen(port, options)
    serve(listener)
  end

  defp serve(listener) do
    {:ok, socket} = :gen_tcp.accept(listener)
    {:ok, line} = :gen_tcp.recv(socket, 0)
    key = "load-#{:erlang.phash2(line, 8)}"
    result = Shop.Cart.call(key, {:add, line}, request_id: true, timeout: 20_000)
    :gen_tcp.send(socket, inspect(result) <> "\n")
    :gen_tcp.close(socket)
    serve(listener)
  end
end
