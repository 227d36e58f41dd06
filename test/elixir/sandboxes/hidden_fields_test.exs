# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.HiddenFieldsTest do
  # No text that Quorate makes of a reason shows a field that Inspect hides.
  use ExUnit.Case

  import ExUnit.CaptureLog
  import Quorate.Eventually

  defmodule Client do
    defstruct [:api_key, :body]
  end

  # `@derive` would only warn here, since the protocol is consolidated. This is the module it makes.
  defmodule Module.concat(Inspect, Client) do
    def inspect(_client, _options), do: "#Client<...>"
  end

  defmodule Declined do
    defexception [:code]
    def message(error), do: "declined with #{error.code}"
  end

  def fail(error, _context), do: :erlang.raise(:error, error, [])
  def client(size), do: %Client{api_key: "HIDDEN", body: String.duplicate("x", size)}
  def refuse(size, _context), do: {:error, {:refused, client(size)}}
  def checkpoint(_pid), do: exit(client(3000))
  def agent(_context \\ nil), do: Agent.start_link(fn -> nil end)

  defp assert_hidden(text) do
    assert text =~ "Client"
    refute text =~ "HIDDEN"
  end

  defp command(words) do
    env = [{"RELEASE_NODE", "#{node()}"}, {"RELEASE_COOKIE", "#{Node.get_cookie()}"}]
    {text, 0} = System.cmd(Application.app_dir(:quorate, "priv/quorate"), words, env: env)
    text
  end

  setup do
    on_exit(fn -> Quorate.stop_sandbox("hidden") end)
  end

  for size <- [10, 3000] do
    test "a failed start with #{size} bytes, in the log and on the command line" do
      spec = {__MODULE__, :refuse, [unquote(size)]}

      {{:error, {:start_failed, reason}}, log} =
        with_log(fn -> Quorate.create_sandbox("hidden", spec, timeout: 30_000) end)

      if reason != {:refused, client(10)}, do: assert_hidden(reason)
      assert_hidden(log)
      assert_hidden(command(~w(sandbox show hidden -o json)))
    end
  end

  test "the command line says what an exception was about" do
    for {error, expected} <- [
          {%File.Error{path: "rates.csv", reason: :enoent}, ~s("path":"rates.csv")},
          {%KeyError{key: :token, term: client(1)}, ~s("key":"token")},
          {%Declined{code: 402}, "code: 402"}
        ] do
      capture_log(fn ->
        assert {:error, {:start_failed, _}} =
                 Quorate.create_sandbox("hidden", {__MODULE__, :fail, [error]}, timeout: 30_000)

        eventually(fn -> command(~w(sandbox show hidden -o json)) =~ expected end)
        refute command(~w(sandbox show hidden -o json)) =~ "HIDDEN"
        :ok = Quorate.stop_sandbox("hidden")
      end)
    end
  end

  for tree <- [false, true] do
    test "an exit during a call, with tree: #{tree}" do
      {:ok, _} = Quorate.create_sandbox("hidden", {__MODULE__, :agent, []}, tree: unquote(tree))
      request = {:get, fn _ -> exit({:shutdown, client(3000)}) end}

      log =
        capture_log(fn ->
          assert {:error, {:ended, text}} = Quorate.call("hidden", request)
          assert_hidden(text)
          eventually(fn -> Quorate.sandbox("hidden") == {:error, :not_found} end)
        end)

      assert_hidden(log)
    end
  end

  test "a failed checkpoint" do
    options = [checkpoint: [callback: {__MODULE__, :checkpoint}]]
    {:ok, _} = Quorate.create_sandbox("hidden", {__MODULE__, :agent, []}, options)

    {{:error, {:checkpoint_failed, text}}, log} =
      with_log(fn -> :quorate.checkpoint_now("hidden") end)

    assert_hidden(text)
    assert_hidden(log)
  end

  test "the reasons of trees and of isolated sandboxes" do
    error = KeyError.exception(key: :token, term: client(3000))

    for print <- [
          &:quorate_reason.short/1,
          &:quorate_untrusted.exit_reason/1,
          &:quorate_inside.text/1
        ] do
      text = print.({:cannot_restore, [:leaf], error})
      assert_hidden(text)
      assert text =~ "token"
      assert_hidden(print.(%{client(3000) | __struct__: Unknown.Client}))
    end
  end
end
