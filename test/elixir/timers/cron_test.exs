# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.CronTest do
  # It changes Elixir's time zone database.
  use Quorate.Case, async: false, clock: :manual
  import Quorate.Eventually

  @zone "Europe/Berlin"

  defmodule Digest do
    @moduledoc false
    use Quorate.Server
    def init(_user), do: {:ok, []}

    def handle_call(time, _from, sent), do: {:reply, :ok, sent, [{:timer, :digest, time, nil}]}
    def handle_timer(:digest, nil, sent), do: {:noreply, [Quorate.Server.now() | sent]}
  end

  setup do
    source = Path.expand("../../erl/timers/ct_tzdata.erl", __DIR__)
    {:ok, database, beam} = :compile.file(to_charlist(source), [:binary])
    {:module, _} = :code.load_binary(database, to_charlist(source), beam)
    before = Calendar.get_time_zone_database()
    Calendar.put_time_zone_database(database)
    on_exit(fn -> Calendar.put_time_zone_database(before) end)
  end

  test "a cron timer keeps its local time for a year, by Elixir's database" do
    # A new cluster has yet to raise its version.
    eventually(fn -> Digest.call(1, {:cron, "30 8 1 */3 *", @zone}, 30_000) == {:ok, :ok} end)
    {:ok, [%{at: first, cron: "30 8 1 */3 *", zone: @zone}]} = Quorate.Server.timers({Digest, 1})
    sleep!(Digest, 1)
    advance(first - DateTime.to_unix(Quorate.Server.now(), :millisecond))
    crash!(Digest, 1)
    advance(:timer.hours(24 * 300))

    times = for time <- saved(Digest, 1), do: DateTime.shift_zone!(time, @zone)

    assert times |> Enum.map(&Calendar.strftime(&1, "%m-%d %H:%M")) |> Enum.sort() ==
             ["01-01 08:30", "04-01 08:30", "07-01 08:30", "10-01 08:30"]
  end
end
