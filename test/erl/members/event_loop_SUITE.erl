%% SPDX-License-Identifier: Apache-2.0
%% No piece of work on a member's event loop is long, however much it has: it
%% would miss elections and keep-alives. Measured is what the thread used of a
%% CPU (test/lib/turns), so the load of the machine does not count.
-module(event_loop_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(HALF, 500000).
%% As many as a node takes that says nothing else.
-define(COMES_BACK, 100000).
-define(LONGEST_MS, 20).
-define(SCRAPES, 50).
-define(SCRAPE_MS, 10).
-define(SCRAPE_SIZE, 150000).
-define(INCARNATION, <<"0123456789abcdef">>).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [worker_with_a_million_is_lost, worker_with_very_many_comes_back, a_scrape_is_cheap].

init_per_suite(Config) ->
    [{context, quorate_ct:start(loop)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Its sandboxes find no capacity elsewhere: then it is looked at all of them.
worker_with_a_million_is_lost(Config) ->
    Context = ?config(context, Config),
    {Member, Turns} = given_member(Config, "a", {?HALF, ?HALF}),
    Worker = quorate_ct:worker(Context, "aworker", [Member], #{sandboxes => 10}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    Named = quorate_ct:call(Worker, erlang, spawn, [timer, sleep, [infinity]]),
    yes = quorate_ct:call(Worker, quorate, register_name, [there, Named]),
    ?assertMatch(#{names := Names} when Names > ?HALF, status(Worker, Member)),
    true = quorate_ct:await(names_gone, fun() ->
        1 =:= maps:get(names, status(Worker, Member))
    end),
    %% Those that fit run elsewhere, the others wait.
    true = quorate_ct:await(placed, fun() ->
        [Row] = [R || #{up := true} = R <- quorate_ct:ask(Worker, Member, {quorate, workers}, [])],
        10 =:= maps:get(sandboxes, Row)
    end),
    timer:sleep(500),
    ?assertMatch(#{sandboxes := ?HALF, names := 1}, status(Worker, Member)),
    %% This worker has kept its lease meanwhile.
    ?assert(quorate_ct:call(Worker, erlang, is_process_alive, [Named])),
    ?assertWithin(?LONGEST_MS, longest_ms(Turns)).

%% It was attached to the member that was started again, and says what it runs; a part of it
%% has to be started.
worker_with_very_many_comes_back(Config) ->
    {Member, Turns} = given_member(Config, "b", {?COMES_BACK, 0}, ct_cluster:long_leases()),
    Worker = quorate_ct:node(?config(context, Config), "worker"),
    Runs = ?COMES_BACK - 1000,
    ok = quorate_ct:load(Worker, [?MODULE, quorate_ct]),
    Wanted = lists:seq(Runs, ?COMES_BACK - 1),
    {TookMs, Wanted} = quorate_ct:call(Worker, ?MODULE, attach, [maps:get(node, Member), Runs]),
    ct:pal("all orders after ~b ms", [TookMs]),
    ?assertMatch(#{sandboxes := ?COMES_BACK}, status(Worker, Member)),
    ?assertWithin(?LONGEST_MS, longest_ms(Turns)).

%% With a hundred thousand sandboxes, and without a look at each of them.
a_scrape_is_cheap(Config) ->
    {ok, _} = application:ensure_all_started(inets),
    [Port] = quorate_ct:free_ports(1),
    Url = lists:flatten(io_lib:format("http://127.0.0.1:~b/metrics", [Port])),
    {Member, _} = given_member(Config, "c", {?COMES_BACK, 0},
                               ["--http-listen", "127.0.0.1:" ++ integer_to_list(Port)]),
    Client = quorate_ct:node(?config(context, Config), "client"),
    %% Their worker is given up.
    true = quorate_ct:await(settled, fun() ->
        case status(Client, Member) of
            #{sandboxes := ?COMES_BACK, workers := 0} -> true;
            _ -> false
        end
    end),
    timer:sleep(1000),
    Scrape = fun() ->
        {ok, {{_, 200, _}, _, Page}} = httpc:request(get, {Url, []}, [], [{body_format, binary}]),
        {match, [Seconds]} = re:run(Page, "^quorate_cpu_seconds_total ([0-9.]+)$",
                                    [multiline, {capture, all_but_first, list}]),
        {byte_size(Page), list_to_float(Seconds) * 1000}
    end,
    {Size, Before} = Scrape(),
    {TookMs, _} = quorate_ct:take_time(fun() -> [Scrape() || _ <- lists:seq(1, ?SCRAPES)] end),
    {_, Between} = Scrape(),
    timer:sleep(TookMs),
    {_, After} = Scrape(),
    Each = (Between - Before - (After - Between)) / ?SCRAPES,
    ct:pal("a scrape: ~b bytes, ~.3f ms of the processor (~b in ~b ms)",
           [Size, Each, ?SCRAPES, TookMs]),
    ?assert(Size < ?SCRAPE_SIZE),
    ?assertWithin(?SCRAPE_MS, Each).

%% As an agent does, for the run that snapshot_bench made: the first so many run here.
%% Gives the numbers of those that are to be started, and how long it took.
attach(Member, Runs) ->
    quorate_ct:take_time(fun() -> attach_and_wait(Member, Runs) end).

attach_and_wait(Member, Runs) ->
    Clock = quorate_os:clock(),
    Running = [{id(N), N + 2, self()} || N <- lists:seq(0, Runs - 1)],
    Body = #{pid => self(), incarnation => ?INCARNATION, clock => Clock,
             capacity => #{cpu => 1000, memory => 1000, sandboxes => 0}, os => #{},
             running => Running, provisional => [], serves => all, connects_manually => false},
    {quorate, Member} ! {quorate, 1, attach, Body},
    receive
        {quorate, 1, attached, _} -> ordered(Member, Runs, [])
    after 20000 ->
        error(not_attached)
    end.

ordered(Member, Runs, Numbers) when length(Numbers) < ?COMES_BACK - Runs ->
    receive
        {quorate, 1, start, #{id := <<"sandbox-", Digits/binary>>}} ->
            %% Orders are repeated, since none is answered here.
            ordered(Member, Runs, ordsets:add_element(binary_to_integer(Digits), Numbers));
        {quorate, 1, confirm, #{id := Id}} ->
            error({runs_here, Id})
    after 400 ->
        Body = #{incarnation => ?INCARNATION, clock => quorate_os:clock(), load => #{}},
        {quorate, Member} ! {quorate, 1, keepalive, Body},
        ordered(Member, Runs, Numbers)
    end;
ordered(_, _, Numbers) ->
    Numbers.

id(Number) ->
    iolist_to_binary(io_lib:format("sandbox-~8..0b", [Number])).

status(Client, Member) ->
    quorate_ct:ask(Client, Member, {quorate, status}, []).

%% A member alone whose only worker had so many sandboxes and names, and went
%% away with it; and the file that has the longest piece of its work.
given_member(Config, Name, Counts) ->
    given_member(Config, Name, Counts, []).

given_member(Config, Name, {Sandboxes, Names}, Args) ->
    #{work := Work} = Context = ?config(context, Config),
    [Port] = quorate_ct:free_ports(1),
    Member = quorate_ct:member(Context, Name, [{Name, Port}], Args),
    #{node := Node, dir := Dir} = quorate_ct:start_member(Context, Member),
    Log = filename:join(Work, Name ++ ".log"),
    true = quorate_ct:await(ready, fun() ->
        filelib:is_regular(Log) andalso
            binary:match(quorate_ct:log_of(Context, Member), <<"event=ready">>) =/= nomatch
    end),
    ok = quorate_ct:kill_member(Context, Member),
    {0, _, _} = quorate_ct:run(Context, built("bench/snapshot_bench"),
                               [Dir, integer_to_list(Sandboxes), atom_to_list(Node),
                                integer_to_list(Names)], #{timeout => 60000}),
    Turns = filename:join(Work, Name ++ ".turns"),
    ok = file:write_file(Turns, <<0:64>>),
    Measured = filename:join(Work, Name ++ ".sh"),
    ok = file:write_file(Measured, ["#!/bin/sh\nTURNS_FILE='", Turns, "' LD_PRELOAD='",
                                    built("turns/turns.so"), "' exec '", quorate_ct:program(),
                                    "' \"$@\"\n"]),
    ok = file:change_mode(Measured, 8#700),
    {quorate_ct:start_member(Context, Member#{program => Measured}), Turns}.

built(Name) ->
    filename:join([quorate_ct:top(), "_build/c/plain", Name]).

longest_ms(Turns) ->
    {ok, <<Ns:64/native>>} = file:read_file(Turns),
    ct:pal("longest piece: ~b us", [Ns div 1000]),
    ?assert(Ns > 0),
    Ns / 1000000.
