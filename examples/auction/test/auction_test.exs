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

  test "the highest bidder is billed" do
    Auction.watch(1)
    :ok = Auction.bid(1, "ann", 10)
    sleep!(Lot, 1)
    :ok = Auction.bid(1, "bob", 12)
    :ok = Auction.close(1)
    assert_receive {:lot, %{status: :sold, bidder: "bob"}}
    assert {Auction.invoices("ann"), Auction.invoices("bob")} == {%{}, %{"1" => 12}}
    assert Auction.bid(1, "ann", 99) == {:error, {:status, :sold}}
  end

  test "billing continues after a crash" do
    Auction.watch(2)
    put_saved(Lot, 2, %Lot{key: "2", status: :billing, bidder: "ann", price: 30})
    assert %Lot{} = Auction.lot(2)
    assert_receive {:lot, %{key: "2", status: :sold}}
    assert Auction.invoices("ann") == %{"2" => 30}
  end

  test "looking at an unknown lot creates none" do
    assert Auction.lot(3) == nil
    assert Auction.lots() == ["1"]
  end
end
