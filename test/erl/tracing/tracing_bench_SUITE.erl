%% SPDX-License-Identifier: Apache-2.0
%% What a dead or hanging collector costs the callers of a member:
%%   QUORATE_BENCH_ONLY=tracing make bench
-module(tracing_bench_SUITE).
-compile([export_all, nowarn_export_all]).

-define(ROUNDS, 7).

all() -> [dead_and_hanging_collectors].

%% Each member is a cluster of its own that samples 1 % of its calls. One caller asks them in
%% turn, so that all have the same machine. Two have no collector, which shows the noise.
dead_and_hanging_collectors(Config) ->
    Context = quorate_ct:start(tracing_bench),
    Collector = ct_alert_receiver:start(),
    ok = ct_alert_receiver:answer(Collector, "/hanging/v1/traces", hang),
    [Closed] = quorate_ct:free_ports(1),
    Urls = [{"none", "off"}, {"none2", "off"},
            {"hanging", ct_alert_receiver:url(Collector, "/hanging")},
            {"dead", "http://127.0.0.1:" ++ integer_to_list(Closed)}],
    Members = [hd(quorate_ct:members(Context, [Name],
                                     ["--busy-poll-us", "0", "--trace-sample-one-in", "100",
                                      "--trace-export-url", Url]))
               || {Name, Url} <- Urls],
    Client = quorate_ct:node(Context, "client"),
    [M = quorate_ct:await_leader(Client, [M]) || M <- Members],
    Nodes = [Node || #{node := Node} <- Members],
    Memory = fun() ->
        [maps:get(memory_bytes, quorate_ct:ask(Client, M, {quorate, status}, [])) div 1024
         || M <- Members]
    end,
    [_WarmUp | Rounds] = [quorate_ct:call(Client, ct_latency, p99s, [Nodes])
                          || _ <- lists:seq(0, ?ROUNDS)],
    Floods = [begin ok = quorate_ct:call(Client, ?MODULE, flood, [Nodes]), Memory() end
              || _ <- lists:seq(1, 5)],
    [begin
         Ratios = lists:sort([lists:nth(N, P99s) / hd(P99s) || P99s <- Rounds]),
         ct:pal("~s: p99 of each round in us: ~w~nratio to none: median ~.3f, ~.3f to ~.3f~n"
                "memory in KiB after each flood: ~w",
                [Name, [lists:nth(N, P99s) div 1000 || P99s <- Rounds],
                 lists:nth(?ROUNDS div 2 + 1, Ratios), hd(Ratios), lists:last(Ratios),
                 [lists:nth(N, KiB) || KiB <- Floods]])
     end || {N, {Name, _}} <- lists:enumerate(Urls)],
    ok = ct_alert_receiver:stop(Collector),
    quorate_ct:stop(Context, proplists:get_value(priv_dir, Config)).

%% On the client: 8 MB of events for each member.
flood(Nodes) ->
    Request = {tracing, trace_operation, [<<"flood">>, event, binary:copy(<<"x">>, 4000)]},
    _ = [gen_server:call({quorate, Node}, Request) || _ <- lists:seq(1, 2000), Node <- Nodes],
    ok.
