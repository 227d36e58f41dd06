# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Tasks.Quorate.Gen.Server do
  @shortdoc "Generates a Quorate.Server and its test"
  @moduledoc """
  Generates a `Quorate.Server` and its test.

      mix quorate.gen.server Shop.Cart

  This writes `lib/shop/cart.ex` and `test/shop/cart_test.exs`, and asks before it replaces a file.
  """
  use Mix.Task

  @impl true
  def run(args) do
    if Mix.Project.umbrella?(),
      do: Mix.raise("mix quorate.gen.server must run inside an application of the umbrella")

    module = module_name(args)
    path = Macro.underscore(module)
    Mix.Generator.create_file("lib/#{path}.ex", server(module))
    Mix.Generator.create_file("test/#{path}_test.exs", test(module))
    :ok
  end

  defp module_name(args) do
    with [name] <- args, true <- name =~ ~r/\A[A-Z]\w*(\.[A-Z]\w*)*\z/ do
      name
    else
      _ -> Mix.raise("expected one module name, as in: mix quorate.gen.server Shop.Cart")
    end
  end

  defp server(module) do
    """
    defmodule #{module} do
      @moduledoc \"""
      A durable process for each key. See `Quorate.Server`.
      \"""
      # A job that gives up is kept, so that Quorate.Server.retry_jobs/2 can continue it.
      use Quorate.Server, on_failure: :keep

      def add(key, item), do: call!(key, {:add, item})
      def items(key), do: call!(key, :items)

      @impl true
      def init(_key), do: {:ok, %{items: []}}

      @impl true
      def handle_call({:add, item}, _from, state) do
        {:reply, :ok, %{state | items: [item | state.items]}}
      end

      def handle_call(:items, _from, state), do: {:reply, state.items, state}
    end
    """
  end

  defp test(module) do
    """
    defmodule #{module}Test do
      use Quorate.Case, async: true, repeat_projections: true, skip_pauses: true, await_jobs: true

      test "keeps its state across a crash" do
        #{module}.add("key", :first)
        crash!(#{module}, "key")
        assert #{module}.items("key") == [:first]
      end
    end
    """
  end
end
