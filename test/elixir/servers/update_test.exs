# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.UpdateTest do
  use Quorate.Case, async: false

  alias Quorate.Server

  @moduletag :capture_log
  @options [timeout: 30_000]

  defmodule Cart do
    @moduledoc false
    use Quorate.Server, vsn: 2
    defstruct tax: 19, notes: []

    @impl true
    def init(_key), do: {:ok, %Cart{}}

    @impl true
    def load(1, tax), do: %Cart{tax: tax}

    @impl true
    def handle_call(:get, _from, cart), do: {:reply, cart, cart}

    @impl true
    def handle_cast(note, cart), do: {:noreply, %{cart | notes: [note | cart.notes]}}

    def fix(key, %{tax: 91} = cart, tax), do: {:ok, %{cart | tax: tax}, [{:send, {Cart, 2}, key}]}
    def fix(_key, _cart, _tax), do: :same
  end

  test "a repair and an upgrade see the keys of this test" do
    for {key, tax} <- [{1, 91}, {2, 19}, {3, 7}], do: put_saved(Cart, key, tax, vsn: 1)
    fix = {Cart, :fix, [19]}

    assert {:ok, %{same: 2, changed: 1, samples: [{"1", %Cart{tax: 91}, %Cart{tax: 19}}]}} =
             Server.update_all(Cart, fix, [dry_run: true] ++ @options)

    assert Server.versions(Cart) == {:ok, %{1 => 3}}
    assert {:ok, %{changed: 1, failed: []}} = Server.update_all(Cart, fix, @options)
    assert Server.await_work(Cart) == :ok
    assert Cart.peek!(2).notes == ["1"]

    assert Server.upgrade(Cart, @options) ==
             {:ok, %{same: 2, changed: 1, failed: [], failed_count: 0, samples: []}}

    assert Server.versions(Cart) == {:ok, %{2 => 3}}
  end

  test "mistakes are explained" do
    assert_raise ArgumentError, ~r/takes a function of the key and the state/, fn ->
      Server.update_all(Cart, {Cart, :fix, []})
    end

    assert_raise ArgumentError, ~r/did you mean :dry_run\?/, fn ->
      Server.upgrade(Cart, dryrun: true)
    end

    assert_raise ArgumentError, ~r/:concurrency; expected an integer from 1/, fn ->
      Server.upgrade(Cart, concurrency: 0)
    end
  end
end
