# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.JobErrorsTest do
  use Quorate.Case, async: false
  @moduletag :capture_log
  alias Quorate.Server

  defmodule Response, do: defstruct([:body, status: 502, at: ~U[2020-01-01 00:00:00Z]])

  defmodule ApiError do
    defexception [:response, problems: [], counts: %{}]

    def message(%{response: %Response{status: status, at: at}} = error) do
      "status #{status} at #{at}: #{Enum.map_join(error.problems, & &1.field)}" <>
        "#{Enum.sum(Map.values(error.counts))}"
    end
  end

  defmodule Flow do
    use Quorate.Server, on_failure: :keep
    def init(_key), do: {:ok, :new}
    def handle_call({:raise, text}, _from, _state), do: raise(text)
    def handle_call(actions, _from, state), do: {:reply, :ok, state, actions}

    def handle_async(_name, {:exit, {%ApiError{} = error, _}}, _state),
      do: {:noreply, ApiError.message(error)}
  end

  test "a shortened error still fits its type" do
    many = Enum.to_list(1..20_000)

    bodies = [
      many,
      List.to_tuple(many),
      MapSet.new(many),
      :gb_sets.from_list(many),
      fn -> many end,
      Map.new(many, &{"key #{&1}", [&1]}),
      Enum.reduce(1..500, nil, fn _, inner -> %Response{body: inner} end)
    ]

    errors = [
      %ApiError{response: %Response{}, problems: Enum.map(many, &%{field: &1})},
      %ApiError{response: %Response{}, counts: Map.new(many, &{&1, 1})}
      | Enum.map(bodies, &%ApiError{response: %Response{body: &1}})
    ]

    for {error, key} <- Enum.with_index(errors) do
      assert %{error: {short, _}} = fail(key, error)
      assert :erlang.external_size(short) <= 16_384
      assert "status 502 at 2020" <> _ = ApiError.message(short)
      assert {:ok, %{changed: 1}} = Server.fail_jobs({Flow, key})
      await_tasks()
      assert Flow.peek!(key) == ApiError.message(short)
    end
  end

  test "a struct that may lose the names of its hidden fields loses its strings too" do
    version = %Version{major: 1, minor: 0, patch: 0, build: "secret"}
    error = %MatchError{term: %{version | pre: List.duplicate("name", 9000)}}
    assert {%MatchError{term: %Version{build: "..."}}, _} = fail(1, error).error
  end

  test "bytes that aren't UTF-8 are escaped in a message" do
    text = "M" <> <<0xFC>> <> "ller in Köln"
    job = fail(1, %RuntimeError{message: text})
    assert :quorate_job_rows.job(job, true).message == "M\\xFCller in Köln"
    error = assert_raise Quorate.Error, fn -> Flow.call!(1, {:raise, text}) end
    assert Exception.message(error) =~ "M\\xFCller in Köln"
  end

  test "a waiting job is found by its printed wait, and keeps its name" do
    job = {:job, :j, {Server, :await, [{:approval, 7}]}, if_exists: :error}
    Flow.call!(1, [job])
    await_tasks()
    assert {:ok, %{jobs: [_]}} = Server.jobs(Flow, wait: "{:approval, 7}")
    error = assert_raise Quorate.Error, ~r/job :j is unfinished/, fn -> Flow.call!(1, [job]) end
    assert %{outcome: :no_effect, plug_status: 409} = error
  end

  defp fail(key, error) do
    Flow.call!(key, [{:job, :j, {:erlang, :error, [error]}, max_attempts: 1}], 60_000)
    await_tasks()
    {:ok, %{jobs: [job]}} = Server.jobs({Flow, key})
    job
  end
end
