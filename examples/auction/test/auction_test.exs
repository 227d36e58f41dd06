# SPDX-License-Identifier: Apache-2.0
defmodule AuctionTest do
  use Quorate.Case, async: true
  alias Auction.Lot

  setup do
    :ok = Auction.open(1, "A clock", 10)
  end

  test "of equal bids at the same time, one is accepted" do
    bids = for n <- 1..20, do: Task.async(fn -> Auction.bid(1, "bidder-#{n}", 50) end)
    answers = Enum.frequencies(Task.await_many(bids, 30_000))
    assert answers == %{:ok => 1, {:error, {:at_least, 51}} => 19}
  end

  test "a form that is submitted twice gets the same answer, also after a crash" do
    id = Quorate.Server.request_id()
    assert Auction.bid(1, "ann", 10, id) == :ok
    crash!(Lot, 1)
    assert Auction.bid(1, "ann", 10, id) == :ok
    assert Auction.bid(1, "ann", 10) == {:error, {:at_least, 11}}
  end

  test "the highest bidder is billed, also after a crash" do
    Auction.watch(1)
    :ok = Auction.bid(1, "ann", 10)
    sleep!(Lot, 1)
    :ok = Auction.bid(1, "bob", 12)
    :ok = Auction.close(1)
    assert_received {:quorate_server, {Lot, "1"}, {:changed, %{status: :sold, bidder: "bob"}}}
    crash!(Lot, 1)
    await_tasks()
    assert {Auction.invoices("ann"), Auction.invoices("bob")} == {%{}, %{"1" => 12}}
    assert Auction.bid(1, "ann", 99) == {:error, {:status, :sold}}
  end

  test "looking at an unknown lot creates none" do
    assert {:ok, %Lot{status: :new}} = Auction.watch(3)
    assert [%Lot{title: "A clock"}] = Auction.lots()
  end
end
