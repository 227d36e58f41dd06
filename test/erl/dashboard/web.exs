# SPDX-License-Identifier: Apache-2.0
# Stand-ins for Plug and for a Phoenix endpoint.
defmodule Plug.CSRFProtection do
  def get_csrf_token, do: "a/token+"
end

defmodule Plug.Conn do
  defstruct [:method, :request_path, :path_info, :query_string, :req_headers, :socket] ++
              [
                host: "127.0.0.1",
                resp_headers: [],
                assigns: %{},
                private: %{},
                state: :unset,
                halted: false
              ]

  def put_private(conn, key, value), do: put_in(conn.private[key], value)

  def halt(conn), do: %{conn | halted: true}

  def put_resp_header(%{state: :unset} = conn, name, value) when is_binary(value) do
    ^name = String.downcase(name)
    %{conn | resp_headers: List.keystore(conn.resp_headers, name, 0, {name, value})}
  end

  def send_resp(%{state: :unset} = conn, status, body) do
    conn = conn.private.before_send.(conn)
    headers = [{"content-length", "#{IO.iodata_length(body)}"} | conn.resp_headers]
    lines = for {name, value} <- headers, do: [name, ": ", value, "\r\n"]
    {transport, socket} = conn.socket
    transport.send(socket, ["HTTP/1.1 #{status} -\r\n", lines, "\r\n", body])
    %{conn | state: :sent}
  end
end

defmodule Web do
  import Plug.Conn

  @nonce "c2VjcmV0"
  @policy "default-src 'none'; connect-src 'self'; img-src 'self'; " <>
            "script-src 'nonce-#{@nonce}'; style-src 'nonce-#{@nonce}'"

  # With the options of a certificate it speaks HTTPS.
  def start(port, tls \\ []) do
    options = [:binary, active: false, ip: {127, 0, 0, 1}, backlog: 64]
    {:ok, _} = Application.ensure_all_started(:ssl)
    {:ok, listener} = :gen_tcp.listen(port, options)
    :gen_tcp.controlling_process(listener, spawn(fn -> accept(listener, tls) end))
  end

  def sign_in(signed_in?), do: Application.put_env(:web, :signed_in?, signed_in?)

  defp accept(listener, tls) do
    {:ok, socket} = :gen_tcp.accept(listener)
    :gen_tcp.controlling_process(listener, spawn(fn -> accept(listener, tls) end))
    with {:ok, socket} <- open(socket, tls), do: serve(socket)
  end

  defp open(socket, []) do
    with :ok <- :inet.setopts(socket, packet: :http_bin), do: {:ok, {:gen_tcp, socket}}
  end

  defp open(socket, tls) do
    with {:ok, socket} <- :ssl.handshake(socket, [packet: :http_bin] ++ tls),
         do: {:ok, {:ssl, socket}}
  end

  defp receive_line({transport, socket}), do: transport.recv(socket, 0)

  defp serve(socket) do
    with {:ok, {:http_request, method, {:abs_path, target}, _}} <- receive_line(socket) do
      [path | query] = String.split(target, "?", parts: 2)
      # Plug refuses other queries.
      true = String.valid?(URI.decode(Enum.join(query)))

      conn = %Plug.Conn{
        method: to_string(method),
        request_path: path,
        path_info: String.split(path, "/", trim: true),
        query_string: Enum.join(query),
        req_headers: headers(socket),
        socket: socket,
        private: %{before_send: &before_send/1}
      }

      %{state: :sent, halted: true} = route(conn, Application.get_env(:web, :signed_in?, true))
      serve(socket)
    end
  end

  defp headers(socket) do
    case receive_line(socket) do
      {:ok, {:http_header, _, _, name, value}} ->
        [{String.downcase(name), value} | headers(socket)]

      _ ->
        []
    end
  end

  defp route(%{path_info: ["admin", _ | rest]} = conn, true), do: forward(conn, rest, [])

  defp route(%{path_info: ["states" | rest]} = conn, true),
    do:
      forward(put_in(conn.assigns[:nonce], @nonce), rest,
        states: true,
        csp_nonce_assign_key: :nonce
      )

  # A pipeline with `protect_from_forgery`.
  defp route(%{path_info: ["actions" | rest]} = conn, true) do
    if conn.method == "GET" or
         {"x-csrf-token", Plug.CSRFProtection.get_csrf_token()} in conn.req_headers,
       do: forward(conn, rest, actions: true, states: true),
       else: conn |> send_resp(403, "Invalid CSRF token") |> halt()
  end

  defp route(%{path_info: ["unprotected" | rest]} = conn, true),
    do: forward(conn, rest, actions: true)

  defp route(conn, _),
    do: conn |> put_resp_header("location", "/login") |> send_resp(302, "Sign in") |> halt()

  defp forward(conn, path, options),
    do: Quorate.Dashboard.call(%{conn | path_info: path}, Quorate.Dashboard.init(options))

  # The rule of Plug.CSRFProtection, and a second policy that allows only nonces.
  defp before_send(conn) do
    script? = Enum.any?(conn.resp_headers, &match?({"content-type", "text/javascript" <> _}, &1))
    if script? and !conn.private[:plug_skip_csrf_protection], do: raise("a script for a GET")

    if conn.assigns[:nonce],
      do: update_in(conn.resp_headers, &[{"content-security-policy", @policy} | &1]),
      else: conn
  end
end
