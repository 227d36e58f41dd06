# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.ExploreTest do
  # This node has a member, so the explored tests run in another virtual machine. explore_SUITE
  # tests the schedules themselves.
  use ExUnit.Case, async: true

  @guide File.read!("docs/guides/exploring.md")

  @others """
  defmodule OthersTest do
    use ExUnit.Case, async: true
    import Quorate.Explore

    setup context do
      assert Map.get(context, :test_pid, self()) == self()
      on_exit(fn -> if context[:unmet], do: raise("unmet expectation") end)
      %{order: System.unique_integer([:positive])}
    end

    explore "allowed", [allow: [FunctionClauseError]], %{order: order} do
      assert {:error, _} = Shop.Order.call(order, :unknown)
    end

    explore "not allowed", %{order: order} do
      Shop.Order.call(order, :unknown)
    end

    @tag :unmet
    explore "on_exit", do: :ok

    explore "typo", fault: 1 do
      :ok
    end

    test "outside", %{order: _} do
      assert_raise RuntimeError, ~r/only in the body/, fn -> concurrently([]) end
    end
  end
  """

  @tag timeout: 180_000
  test "the guide's bug is found, replayed and fixed, with setup and on_exit for each schedule" do
    [order, test, report] = for name <- ~w(order test report), do: example("explored_" <> name)
    [_, plan] = Regex.run(~r/replay: (".*")/, report)

    fixed =
      String.replace(order, ~r/def charge\(amount\), do: Quorate.*/, example("explored_fix"))

    output =
      run([
        [order, test, @others],
        String.replace(test, "faults: 2", "replay: " <> plan),
        [fixed, test]
      ])

    assert [first, replay, last] = String.split(output, "Finished in") |> Enum.take(3)
    assert lines(first) =~ lines(report)
    assert first =~ ~r/explore "allowed": .* pass(es)?; without the option extended/
    assert first =~ "The callback handle_call of Shop.Order"
    assert first =~ "unmet expectation"
    assert first =~ "explore/3 has no option :fault"
    assert replay =~ "6 tests, 4 failures"
    assert lines(replay) =~ lines(String.replace(report, ~r/^Schedule \d+/, "Schedule 1"))
    assert last =~ example("explored_coverage") |> String.trim()
  end

  test "in a cluster it names the remedy" do
    assert_raise RuntimeError, ~r/needs Quorate in local mode.*--exclude explore/, fn ->
      Quorate.Explore.__run__(%{module: __MODULE__}, [], fn _ -> :ok end)
    end
  end

  defp example(name) do
    [_, code] = Regex.run(~r/<!-- example: #{name} -->\n\n```\w+\n(.*?)```/s, @guide)
    code
  end

  defp lines(text), do: String.replace(text, ~r/\s+/, " ")

  defp run(rounds) do
    script = """
    Application.put_all_env(quorate: [member: :local, data_dir: :temporary])
    {:ok, _} = Application.ensure_all_started(:quorate)
    Code.put_compiler_option(:ignore_module_conflict, true)
    ExUnit.start(autorun: false, seed: 0, colors: [enabled: false])
    for code <- System.argv(), do: Code.compile_string(code) && ExUnit.run()
    """

    ebin = Application.app_dir(:quorate, "ebin")
    arguments = ["-pa", ebin, "-e", script, "--" | Enum.map(rounds, &IO.iodata_to_binary/1)]
    {output, 0} = System.cmd("elixir", arguments, stderr_to_stdout: true)
    output
  end
end
