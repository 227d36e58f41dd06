%% SPDX-License-Identifier: Apache-2.0
%% What a dead or hanging receiver of alerts costs the callers of a member:
%%   QUORATE_BENCH_ONLY=alerts make bench
-module(alerts_bench_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(ROUNDS, 7).

all() -> [dead_and_hanging_receivers].

%% Each member is a cluster of its own with the same twelve findings. One caller asks them in
%% turn, so that all have the same machine. Two have no receiver, which shows the noise.
dead_and_hanging_receivers(Config) ->
    Context = quorate_ct:start(alerts_bench),
    Receiver = ct_alert_receiver:start(),
    [ok = ct_alert_receiver:answer(Receiver, Path, hang) || Path <- ["/", "/api/v2/alerts"]],
    [Closed] = quorate_ct:free_ports(1),
    Urls = [{"none", none}, {"none2", none}, {"hanging", ct_alert_receiver:url(Receiver, "/")},
            {"dead", "http://127.0.0.1:" ++ integer_to_list(Closed) ++ "/"}],
    Members = [hd(quorate_ct:members(Context, [Name], options(Context, Name, Url)))
               || {Name, Url} <- Urls],
    Client = quorate_ct:node(Context, "client"),
    Missing = [list_to_atom([$m, C | "@127.0.0.1"]) || C <- "abcdefghijkl"],
    [begin
         M = quorate_ct:await_leader(Client, [M]),
         ok = quorate_ct:ask(Client, M, {partition_detector, set_expected_nodes}, [Missing])
     end || M <- Members],
    Nodes = [Node || #{node := Node} <- Members],
    Memory = fun() ->
        [maps:get(memory_bytes, quorate_ct:ask(Client, M, {quorate, status}, [])) div 1024
         || M <- Members]
    end,
    [_WarmUp | Rounds] = [{quorate_ct:call(Client, ct_latency, p99s, [Nodes]), Memory()}
                          || _ <- lists:seq(0, ?ROUNDS)],
    [begin
         Ratios = lists:sort([lists:nth(N, P99s) / hd(P99s) || {P99s, _} <- Rounds]),
         ct:pal("~s: p99 of each round in us: ~w~nratio to none: median ~.3f, ~.3f to ~.3f~n"
                "memory in KiB: ~w",
                [Name, [lists:nth(N, P99s) div 1000 || {P99s, _} <- Rounds],
                 lists:nth(?ROUNDS div 2 + 1, Ratios), hd(Ratios), lists:last(Ratios),
                 [lists:nth(N, KiB) || {_, KiB} <- Rounds]])
     end || {N, {Name, _}} <- lists:enumerate(Urls)],
    [?assertMatch(#{receivers := [#{failing := true}, #{failing := true}, #{failing := true}]},
                  quorate_ct:ask(Client, M, {quorate, alerts}, []))
     || M <- lists:nthtail(2, Members)],
    ok = ct_alert_receiver:stop(Receiver),
    quorate_ct:stop(Context, proplists:get_value(priv_dir, Config)).

options(_, _, none) ->
    ["--busy-poll-us", "0"];
options(Context, Name, Url) ->
    File = ct_alert_receiver:url_file(Context, Name, Url),
    ["--alertmanager-url-file", File, "--alert-webhook-url-file", File,
     "--alert-slack-url-file", File, "--alert-warning-after-ms", "0"
     | options(Context, Name, none)].
