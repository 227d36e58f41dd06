# SPDX-License-Identifier: Apache-2.0
# Quorate doesn't depend on Plug. This stands in for what the dashboard calls.
defmodule Plug.Conn do
  @moduledoc false
  def put_resp_header(conn, _name, _value), do: conn
  def put_private(conn, _key, _value), do: conn
  def send_resp(conn, status, _body), do: Map.put(conn, :status, status)
  def halt(conn), do: conn
end

defmodule Quorate.PhoenixTest do
  # What a Phoenix application relies on: the status of errors, and `import Ecto.Changeset`.
  use ExUnit.Case, async: false
  import ExUnit.CaptureIO

  defmodule Changeset do
    @moduledoc false
    def cast(_data, params, permitted, _options \\ []), do: Map.take(params, permitted)
    def change(data), do: data
  end

  @import "import Quorate.PhoenixTest.Changeset"
  @use "use Quorate.Server"

  def admits(conn), do: conn.assigns.verdict

  test "in production the dashboard needs the option :auth" do
    status = fn options, verdict ->
      conn = %{method: "GET", path_info: ["missing"], assigns: %{verdict: verdict}}
      Quorate.Dashboard.call(conn, Quorate.Dashboard.init(options)).status
    end

    assert status.([], nil) == 404
    assert status.([auth: {__MODULE__, :admits}], false) == 403
    env = Mix.env()
    on_exit(fn -> Mix.env(env) end)
    Mix.env(:prod)
    assert status.([], nil) == 403
    assert status.([auth: :pipeline], nil) == 404
    assert status.([auth: {__MODULE__, :admits}], true) == 404
    assert status.([auth: {__MODULE__, :admits}], %{halted: true}) == 403
    assert_raise ArgumentError, fn -> Quorate.Dashboard.init(auth: true) end
  end

  test "an error has the status that Plug answers with" do
    error = &Quorate.Error.exception(reason: &1, server: {__MODULE__, 1})
    raised = &{:exception, :error, &1, []}

    for {status, reasons} <- [
          {404, [:not_found]},
          {503, [:no_quorum, :no_member, :timeout, :busy, :store_unavailable, {:ended, :killed}]},
          {503, [{:no_capacity, %{}}, {:newer_state, 2, 1}, {:not_saved, :code_changed}]},
          {503, [raised.(error.(:no_quorum))]},
          {500, [raised.(:badarith), raised.(error.(:not_found)), {:deadlock, []}, :reply_lost]},
          {500, [{:not_saved, {:limit, :size}}, {:not_saved, raised.(:no)}, {:older_state, 1, 2}]}
        ],
        reason <- reasons,
        do: assert({reason, error.(reason).plug_status} == {reason, status})
  end

  test "a server can call an imported cast/3" do
    for lines <- [
          [@use, @import, "def f(p), do: cast(%{}, p, [:a])"],
          [@import, @use, "def f(p), do: %{} |> change() |> cast(p, [:a]) |> change()"],
          [@use, "def f(p) do", @import, "apply(&cast/3, [%{}, p, [:a]]) end"],
          [@use, @import, "def f(p), do: g(p)", "defp g(p), do: then(p, &cast(%{}, &1, [:a]))"]
        ] do
      assert {module, ""} = with_io(:stderr, fn -> compile(lines) end)
      assert module.f(%{a: 1, b: 2}) == %{a: 1}
      assert function_exported?(module, :cast, 2)
    end
  end

  test "every other server keeps its cast/3" do
    qualified = "Quorate.PhoenixTest.Changeset.cast(%{}, p, [])"

    for lines <- [
          [@use],
          [@use, @import, "def f(p), do: change(p)"],
          [@import, @use, "def f(p), do: %{} |> cast(p, [:a], [])"],
          [@use, @import, "def f(p), do: change(#{qualified})"],
          [@use, @import <> ", except: [cast: 3]", "def f(p), do: cast(1, change(p), 5)"],
          [@use, "def f(p), do: cast(1, #{qualified}, 5)"],
          [@use, "def f(p), do: {&cast/3, #{qualified}}"],
          [@use, "def f, do: quote(do: cast(1, 2, 3))"],
          [@use, "def cast(key, request, options), do: super(key, request, options)"]
        ] do
      module = compile(lines)
      assert_raise ArgumentError, ~r/unknown option :no/, fn -> module.cast(1, :a, no: 1) end
    end
  end

  test "a cast/3 that the module defines still conflicts with an import" do
    lines = [@use, @import, "def cast(_, _, _), do: :own", "def f(p), do: cast(%{}, p, [])"]
    capture_io(:stderr, fn -> assert_raise CompileError, fn -> compile(lines) end end)
  end

  defp compile(lines) do
    [{module, _}] =
      Code.compile_string("""
      defmodule Quorate.PhoenixTest.Server#{System.unique_integer([:positive])} do
        #{Enum.join(lines, "\n")}
        def init(_key), do: {:ok, nil}
        def handle_call(_request, _from, state), do: {:reply, :ok, state}
      end
      """)

    module
  end
end
