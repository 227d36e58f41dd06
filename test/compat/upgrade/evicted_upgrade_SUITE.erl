%% SPDX-License-Identifier: Apache-2.0
%% A cluster of 0.4 with many sleeping sandboxes is upgraded while a worker of that release
%% uses it, and then evicts them. SLEEPERS=1000000 runs it at the former limit.
-module(evicted_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(SERVERS, 20).
-define(CALLERS, 997).
-define(HEAP_MB_MAX, 250).
-define(READS_MAX, 2000).

suite() ->
    [{timetrap, 180000 + 2 * total()}].

all() ->
    [it_shrinks_after_the_upgrade].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(evicted_upgrade)} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

it_shrinks_after_the_upgrade(Config) ->
    Context = ?config(context, Config),
    Total = total(),
    {Count, Kept} = {Total - ?SERVERS - 1, Total div 20},
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    Member = fun(Name, Args) -> quorate_ct:member(Context, Name, Voters, Args) end,
    Old = [quorate_ct:start_member(Context, (Member(Name, []))#{program => old("priv/quorate")})
           || {Name, _} <- Voters],
    W = quorate_ct:attach(quorate_ct:node(Context, "w", #{ebin => old("ebin")}), Old, #{}),
    _ = quorate_ct:await_worker(W, hd(Old), W),
    #{node := Leader} = quorate_ct:settled(W, Old),
    On = fun(Fun) -> quorate_ct:call(W, erlang, apply, [Fun, []], infinity) end,
    ok = quorate_ct:load(W, [?MODULE]),
    On(fun() -> fill(Leader, Count) end),
    Heaps = fun() -> [heap_mb(Context, Name) || {Name, _} <- Voters] end,
    Report = fun(Step) -> ct:pal("~s; the members' heaps: ~w MB", [Step, Heaps()]) end,
    Report("Filled"),
    On(fun() -> ct_reminder:configure(#{sleep_after => 100}) end),
    User = On(fun() -> spawn(fun() -> use(0) end) end),
    [begin
         ?assertEqual(0, maps:get(sandboxes_evicted, status(W, hd(Old)), 0)),
         0 = quorate_ct:stop_member(Context, Member(Name, []), "TERM"),
         _ = quorate_ct:start_member(Context,
                                     Member(Name, ["--sleeping-max", integer_to_list(Kept)])),
         _ = quorate_ct:settled(W, Old),
         Report("Upgraded " ++ Name)
     end || {Name, _} <- Voters],
    HasShrunk = fun(Least) ->
        quorate_ct:await(shrunk, fun() ->
            lists:all(fun(M) -> maps:get(sandboxes_evicted, status(W, M)) >= Least end, Old)
        end, 60000 + Total)
    end,
    true = HasShrunk(Count - Kept),
    Rounds = On(fun() -> User ! {stop, self()}, receive {User, N} -> N end end),
    true = HasShrunk(Total - Kept),
    Report("Evicted"),
    ?assertMatch(#{sandboxes := Total, sandboxes_evicted := Evicted} when Evicted =:= Total - Kept,
                 status(W, hd(Old))),
    On(fun() ->
        each(lists:seq(1, Count, 1 + Count div ?READS_MAX),
             fun(N) -> ?assertMatch({ok, N, _}, quorate:recover_state(id(N), 60000)) end),
        each(lists:seq(1, ?SERVERS),
             fun(Key) -> ?assertEqual(lists:seq(Rounds, 0, -1), ct_reminder:items(Key)) end)
    end),
    true = quorate_ct:await(memory_returned, fun() -> lists:max(Heaps()) =< ?HEAP_MB_MAX end),
    Report("Done").

total() -> list_to_integer(os:getenv("SLEEPERS", "1500")).

status(W, Member) -> quorate_ct:ask(W, Member, {quorate, status}, []).

heap_mb(Context, Name) ->
    Pid = quorate_ct:os_pid(Context, Name),
    {ok, Text} = file:read_file(lists:concat(["/proc/", Pid, "/status"])),
    {match, [KB]} = re:run(Text, "RssAnon:\\s*(\\d+)", [{capture, [1], list}]),
    list_to_integer(KB) * 1024 div 1000000.

use(Round) ->
    each(lists:seq(1, ?SERVERS), fun(Key) -> {ok, ok} = ct_reminder:add(Key, Round, []) end),
    receive {stop, From} -> From ! {self(), Round} after 400 -> use(Round + 1) end.

id(N) -> <<"sleeper/", (integer_to_binary(100000000 + N))/binary>>.

%% Imports copies of one sleeping sandbox.
fill(Leader, Count) ->
    Call = fun(Function, Options, Args) ->
        quorate_ct:retry(Function, [busy, no_quorum, unsupported], fun() ->
            erpc:call(Leader, backup_manager, Function, [Options#{timeout => 60000} | Args])
        end)
    end,
    %% A new cluster raises its version a moment after it has elected a leader.
    {ok, _} = quorate_ct:retry(template, [unsupported], fun() ->
        quorate:ensure_sandbox(id(0), ct_counter:spec(#{save => false}), #{checkpoint => manual})
    end),
    ok = quorate:sleep(id(0)),
    true = quorate_ct:await(asleep, fun() ->
        [sleeping] =:= [Status || {ok, #{status := Status}} <- [quorate:sandbox(id(0))]]
    end),
    {ok, <<Size:32, Template:Size/binary>>} = Call(list_sandboxes, #{}, []),
    each(lists:seq(1, Count), fun(N) ->
        <<Kind, _:64, Rest/binary>> = Record = binary:replace(Template, id(0), id(N)),
        {ok, Epoch} = Call(import, #{run => 0, record => Record}, []),
        ok = Call(import_state, #{run => 0, record => <<Kind, Epoch:64, Rest/binary>>}, [N])
    end).

each(Numbers, Fun) ->
    Shares = maps:values(maps:groups_from_list(fun(N) -> N rem ?CALLERS end, Numbers)),
    Runs = [erpc:send_request(node(), lists, foreach, [Fun, Share]) || Share <- Shares],
    lists:foreach(fun erpc:receive_response/1, Runs).

old(Path) -> upgrade_release:path("0.4", Path).
