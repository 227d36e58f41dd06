# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Host do
  @moduledoc "What runs on each node beside the example: its start, pages, and time zones."
  alias AgentChaos.Ledger

  def boot do
    {:ok, _} = Application.ensure_all_started(:elixir)
    Application.put_all_env(Config.Reader.read!(System.fetch_env!("CHAOS_CONFIG")))

    Application.put_all_env(
      quorate: [
        data_dir: Ledger.work("#{node()}"),
        cluster_size: 3,
        peers: ["127.0.0.1"],
        time_zone_database: __MODULE__
      ]
    )

    # An isolated server may send out only the atoms that its node has.
    for module <- [Assistant.Account, Assistant.Chat, AgentChaos.Worker, Shop.Order, Ledger],
        do: Code.ensure_loaded!(module)

    {:ok, _} = Application.ensure_all_started(:quorate, :permanent)
  end

  @doc "Subscribes after `ms`, and records each notice."
  def page({chat, _node, _number} = page, ms) do
    Process.sleep(ms)
    subscribe(chat)
    Ledger.record(chat, {:page, page, :joined})
    follow(page)
  end

  # The zone "Offset/N" is N seconds ahead of UTC, so a round can choose when it is 8:00.
  def time_zone_period_from_utc_iso_days(_days, "Offset/" <> seconds),
    do: {:ok, %{utc_offset: String.to_integer(seconds), std_offset: 0}}

  # As a browser does, which loads the page again after an error.
  defp subscribe(chat) do
    Assistant.watch(chat)
  rescue
    Quorate.Error -> Process.sleep(100) && subscribe(chat)
  end

  defp follow({chat, _, _} = page) do
    receive do: ({:quorate_server, _, notice} -> Ledger.record(chat, {:page, page, notice}))
    follow(page)
  end
end
