# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TreeHintsTest do
  # How hints reach an Elixir developer, in a virtual machine of its own, and the manual's cures.
  use ExUnit.Case, async: true

  @page File.read!(Path.expand("../../../docs/reference/tree-hints.md", __DIR__))

  @trees ~S"""
  defmodule Trees do
    def start(module, argument) do
      id = "#{module}#{System.unique_integer([:positive])}"
      spec = {GenServer, :start_link, [module, argument]}
      {:ok, _} = Quorate.create_sandbox(id, spec, tree: [durable: true], timeout: 60_000)
      id
    end

    def call(id, request), do: {:ok, _} = Quorate.call(id, request, 60_000)
  end

  for name <- [InShell, InTest, InStrict] do
    defmodule name do
      def init(_), do: {:ok, %{ends_at: System.monotonic_time()}}
    end
  end

  defmodule Loader do
    def init(_), do: {:ok, send(self(), :load)}
    def handle_info(:load, state), do: Task.async(Process, :sleep, [:infinity]) && {:noreply, state}
    def handle_info(_, state), do: {:noreply, state}
  end

  defmodule Game.Meter, do: def(read, do: 7)

  defmodule Game.Bank do
    def balance(_id), do: Agent.get(Game.Bank, & &1)
    def deposit(_id, sum), do: Agent.get_and_update(Game.Bank, &{&1 + sum, &1 + sum})
  end

  defmodule Game.Traders, do: def(start_trader, do: :started)
  """

  @shell ~S"""
  {:ok, _} = InShell |> Trees.start(nil) |> Quorate.Tree.info()
  # The hints of a module are collected for a moment.
  :quorate_tree_hint_table.log("Elixir.InShell")
  Logger.flush()
  IO.puts("The suite begins.")
  """

  @suite ~S"""
  defmodule LenientTest do
    use Quorate.Case

    test "has an empty log" do
      log = ExUnit.CaptureLog.capture_log([level: :warning], fn ->
        id = Trees.start(InTest, nil)
        sleep!(Quorate.Tree, id)
        crash!(Quorate.Tree, id)
      end)

      assert log == ""
    end

    # A wait for the watcher would take 2 s before the crash, and as long after it.
    test "interrupts a task of the start" do
      id = Trees.start(Loader, nil)
      wait = {:quorate_tree_watcher, :await, 0}
      assert :erlang.trace_pattern(wait, true, [:call_count]) == 1
      crash!(Quorate.Tree, id)
      assert :erlang.trace_info(wait, :call_count) == {:call_count, 0}
    end

    @tag strict_trees: true
    test "fails by its tag", do: Trees.start(InStrict, nil)
  end

  defmodule StrictTest do
    use Quorate.Case, strict_trees: true

    test "fails by the option", do: Trees.start(InStrict, nil)

    @tag strict_trees: false
    test "is excused", do: Trees.start(InStrict, nil)

    test "has no tree of its own", do: :ok

    test "runs the cures of the manual" do
      {:ok, lobby} = GenServer.start_link(Game.Lobby, nil, name: Game.Lobby)
      {:ok, _} = Agent.start_link(fn -> 0 end, name: Game.Bank)
      founder = spawn(fn -> Process.sleep(:infinity) end)

      for {module, argument, request} <- [
            {:start_effect, 7, nil},
            {:duplicate_child, nil, nil},
            {:founder, founder, nil},
            {:pid_handed_out, 7, :join},
            {:monotonic_time, nil, :left},
            {:anonymous_function, nil, :begin},
            {:outside_table, nil, {:score, :ann}},
            {:local_registry, 7, {:say, "hello"}},
            {:pg_monitor, :players, nil},
            {:ignored_down, nil, :poll},
            {:state_from_database, :ann, {:deposit, 5}},
            {:terminate_effect, 5, nil}
          ] do
        id = Trees.start(Module.concat(Cure, module), argument)
        if request, do: Trees.call(id, request)
        if module == :founder, do: Process.exit(founder, :kill)
        sleep!(Quorate.Tree, id)
        crash!(Quorate.Tree, id)
      end

      assert :sys.get_state(lobby) == [{:opened, 7}]
    end
  end

  defmodule Game.Lobby do
    def init(_), do: {:ok, []}
    def handle_cast(news, earlier), do: {:noreply, [news | earlier]}
  end

  {:ok, _} = :pg.start_link()
  ExUnit.run()
  """

  setup_all do
    script = """
    Application.put_all_env(quorate: [member: :local, data_dir: :temporary])
    {:ok, _} = Application.ensure_all_started(:logger)
    {:ok, _} = Application.ensure_all_started(:quorate)
    ExUnit.start(autorun: false, colors: [enabled: false], timeout: 180_000)
    [dir, trees, cures | rest] = System.argv()

    for {module, beam} <- Code.compile_string(trees <> cures, "cures.ex"),
        do: File.write!(Path.join(dir, "\#{module}.beam"), beam)

    for code <- rest, do: Code.eval_string(code)
    """

    dir = Path.join(System.tmp_dir!(), "quorate-cures-#{System.pid()}")
    File.mkdir_p!(dir)
    on_exit(fn -> File.rm_rf!(dir) end)

    cures =
      for hint <- :quorate_tree_config.all_hints(), @page =~ "example: #{hint} ", into: "" do
        "defmodule Module.concat(Cure, :#{hint}) do\nuse GenServer\n#{example(hint)}end\n"
      end

    ebin = Application.app_dir(:quorate, "ebin")
    arguments = ["-pa", ebin, "-pa", dir, "-e", script, "--", dir, @trees, cures, @shell, @suite]
    {output, _} = System.cmd("elixir", arguments, stderr_to_stdout: true)
    assert [shell, suite] = String.split(output, "The suite begins.")
    %{shell: shell, suite: suite}
  end

  test "a hint is logged if no suite runs, although ExUnit has been started", %{shell: shell} do
    [_, sample] = Regex.run(~r/"game:7": (.*?)\n```/s, @page)
    assert shell =~ ~r/\[warn(ing)?\] +quorate: hint for tree/
    sample = sample |> String.replace("\n", " ") |> String.replace("Game.Turn", "InShell")
    assert shell =~ String.replace(sample, "lib/game/turn.ex:12", "cures.ex:14")
  end

  test "only strict tests with a hint of their own fail", %{suite: suite} do
    assert suite =~ ~r/7 tests, 2 failures|5\/7 passed/
    assert suite =~ ~r/\d\) test fails by its tag/
    assert suite =~ ~r/\d\) test fails by the option/
    assert suite =~ ~r/strict_trees: a move would break a tree of this test\s+InStrict keeps/
  end

  test "each hint is printed once after the suite", %{suite: suite} do
    printed = for [_, module] <- Regex.scan(~r/hint for a tree: (\S+)/, suite), do: module
    assert printed -- ["InShell"] == ["InStrict", "InTest"], suite
    refute suite =~ "hint for tree"
  end

  test "the manual's setting is valid" do
    config = Config.Reader.eval!("nofile", "import Config\n" <> example(:accepts))
    assert {:ok, _} = :quorate_tree_config.check_accepts(config[:quorate][:tree_accepts])
  end

  defp example(name) do
    [_, code] = Regex.run(~r/<!-- example: #{name} -->\n\n```\w+\n(.*?)```/s, @page)
    code
  end
end
