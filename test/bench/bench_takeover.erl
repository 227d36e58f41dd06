%% SPDX-License-Identifier: Apache-2.0
%% Thousands of sandboxes of a worker that is killed: how long until all of them run
%% elsewhere, each with the state that it had saved.
%%
%% This is measured three times, each time in a new cluster: alone; beside others that are
%% created at a fixed rate, whatever the answers take; and beside callers that create as fast
%% as they can. Two workers stay, and the others are created on one of them.
-module(bench_takeover).
-behaviour(gen_server).

-export([measure/1]).
-export([create/4, at_rate/3, at_full_speed/3]).
-export([start_link/2]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(SANDBOXES, 10000).
-define(CREATORS, 16).
-define(RATE, 500).
-define(USUAL_MS, 5000).
-define(WAIT_MS, 60000).
-define(CREATE_MS, 20000).
-define(STATE_COPIES, 64). % of 16 bytes

-spec measure(map()) -> ok.
measure(State) ->
    Count = count(),
    io:format("~n~b sandboxes of a worker that is killed~n", [Count]),
    io:format("~-30s ~12s ~12s ~18s ~18s ~18s~n",
              ["beside", "all run, ms", "cpu, ms", "creations a second", "p50 of these, ms",
               "p99 of these, ms"]),
    lists:foreach(fun({Label, Create}) -> one(Label, Create, Count, State) end,
                  [{"nothing", none},
                   {io_lib:format("~b creations a second", [rate()]), at_rate},
                   {io_lib:format("~b callers that create", [?CREATORS]), at_full_speed}]).

count() -> number("QUORATE_BENCH_SANDBOXES", ?SANDBOXES).
rate() -> number("QUORATE_BENCH_RATE", ?RATE).

number(Name, Default) ->
    case os:getenv(Name) of
        false -> Default;
        Text -> list_to_integer(Text)
    end.

%% The sandboxes are all on one worker, since there is no other one when they are made.
one(Label, Create, Count, State) ->
    #{members := Members} = Cluster = bench_owners:start(State, "default"),
    [A, B, C] = maps:keys(Members),
    {Owner, One} = bench_owners:start_worker(Cluster, "a", A),
    ok = erpc:call(Owner, ?MODULE, create, [self(), 1, Count, ?CREATORS], 600000),
    {Other, Two} = bench_owners:start_worker(One, "b", B),
    {_, #{workers := #{Owner := #{pid := Pid}} = Workers} = Three} =
        bench_owners:start_worker(Two, "c", C),
    Others = [P || {_, P} <- maps:values(Members)]
        ++ [P || #{pid := P} <- maps:values(maps:remove(Owner, Workers))],
    Before = beside(Other, Create, "before", fun() -> receive after ?USUAL_MS -> ok end end),
    Used = used(Others),
    Meanwhile = beside(Other, Create, "beside", fun() ->
        ok = test_cluster:kill(Pid),
        ok = await(#{}, Count)
    end),
    ok = row(Label, used(Others) - Used, Before, Meanwhile),
    bench_owners:stop(Three).

%% Processor time of the members and of the workers that stay.
used(Pids) ->
    lists:sum([test_cluster:cpu_ms(Pid) || Pid <- Pids]).

row(Label, Cpu, {_, none}, {Took, none}) ->
    io:format("~-30s ~12b ~12b~n", [Label, Took, Cpu]);
row(Label, Cpu, {Usual, Before}, {Took, Meanwhile}) ->
    Pair = fun(F, A, B) -> io_lib:format(F ++ " -> " ++ F, [A, B]) end,
    Ms = fun(Percent, Times) -> test_sink:percentile(Times, Percent) / 1000 end,
    io:format("~-30s ~12b ~12b ~18s ~18s ~18s~n",
              [Label, Took, Cpu,
               Pair("~b", length(Before) * 1000 div Usual, length(Meanwhile) * 1000 div Took),
               Pair("~.1f", Ms(50, Before), Ms(50, Meanwhile)),
               Pair("~.1f", Ms(99, Before), Ms(99, Meanwhile))]).

await(Ran, Count) when map_size(Ran) =:= Count ->
    ok;
await(Ran, Count) ->
    receive
        {runs, Id, saved} -> await(Ran#{Id => true}, Count);
        {runs, Id, Other} -> throw({failed, io_lib:format("~ts: ~0tp", [Id, Other])})
    after ?WAIT_MS ->
        throw({failed, io_lib:format("~b of ~b run elsewhere", [map_size(Ran), Count])})
    end.

%% What a function takes, in ms, and what each creation took meanwhile, in microseconds.
beside(Worker, Create, Prefix, Fun) ->
    Creator = Create =/= none andalso spawn(Worker, ?MODULE, Create, [self(), Prefix, rate()]),
    Since = erlang:monotonic_time(millisecond),
    ok = Fun(),
    Took = erlang:monotonic_time(millisecond) - Since,
    case Creator of
        false ->
            {Took, none};
        _ ->
            Ref = monitor(process, Creator),
            Creator ! stop,
            receive
                {created, Times} ->
                    true = demonitor(Ref, [flush]),
                    {Took, Times};
                {'DOWN', Ref, process, _, Why} ->
                    throw({failed, io_lib:format("the creations have ended (~0tp); if the machine "
                                                 "is too slow, lower QUORATE_BENCH_RATE", [Why])})
            end
    end.

%% On the workers

%% Sandboxes with a saved state, by several callers.
-spec create(pid(), pos_integer(), pos_integer(), pos_integer()) -> ok.
create(Teller, First, Last, Callers) ->
    Refs = [element(2, spawn_monitor(fun() ->
        lists:foreach(fun(N) -> ok = create_saved(Teller, N) end,
                      lists:seq(First + I, Last, Callers))
    end)) || I <- lists:seq(0, Callers - 1)],
    lists:foreach(fun(Ref) -> receive {'DOWN', Ref, process, _, normal} -> ok end end, Refs).

create_saved(Teller, N) ->
    Id = <<"s", (integer_to_binary(N))/binary>>,
    Spec = #{id => cart, start => {?MODULE, start_link, [Teller]}},
    {ok, #{epoch := Epoch}} = quorate:create_sandbox(Id, Spec, #{timeout => ?CREATE_MS}),
    {ok, _} = quorate:replicate_state(Id, Epoch, saved(Id)),
    ok.

%% Another one for each sandbox.
saved(Id) ->
    binary:copy(erlang:md5(Id), ?STATE_COPIES).

%% One every few milliseconds, each in a process of its own, timed from when it was due.
-spec at_rate(pid(), string(), pos_integer()) -> ok.
at_rate(Teller, Prefix, Rate) ->
    _ = process_flag(priority, high),
    at_rate(Teller, Prefix, Rate, erlang:monotonic_time(microsecond), 0).

at_rate(Teller, Prefix, Rate, Since, N) ->
    Due = Since + N * 1000000 div Rate,
    receive
        stop ->
            Teller ! {created, [receive {took, Us} -> Us end || _ <- lists:seq(1, N)]},
            ok
    after max(0, (Due - erlang:monotonic_time(microsecond) + 999) div 1000) ->
        Self = self(),
        _ = spawn_link(fun() ->
            ok = create_one(Prefix, N),
            Self ! {took, erlang:monotonic_time(microsecond) - Due}
        end),
        at_rate(Teller, Prefix, Rate, Since, N + 1)
    end.

-spec at_full_speed(pid(), string(), pos_integer()) -> ok.
at_full_speed(Teller, Prefix, _) ->
    Self = self(),
    Creators = [spawn_link(fun() -> without_pause(Self, Prefix ++ integer_to_list(I) ++ ".", 1) end)
                || I <- lists:seq(1, ?CREATORS)],
    receive stop -> ok end,
    Teller ! {created, taken()},
    lists:foreach(fun(Pid) -> unlink(Pid), exit(Pid, kill) end, Creators).

taken() ->
    receive {took, Us} -> [Us | taken()] after 0 -> [] end.

without_pause(Teller, Prefix, N) ->
    {Us, ok} = timer:tc(fun() -> create_one(Prefix, N) end),
    Teller ! {took, Us},
    without_pause(Teller, Prefix, N + 1).

create_one(Prefix, N) ->
    Spec = #{id => cart, start => {bench_sandbox, start_link, []}},
    {ok, _} = quorate:create_sandbox(Prefix ++ integer_to_list(N), Spec, #{timeout => ?CREATE_MS}),
    ok.

%% The sandboxes. One that begins again tells whether it got the state that was saved.

-spec start_link(pid(), map()) -> gen_server:start_ret().
start_link(Teller, Context) ->
    gen_server:start_link(?MODULE, {Teller, Context}, []).

init({_, #{state := undefined, version := undefined}}) ->
    {ok, none};
init({Teller, #{id := Id, state := State}}) ->
    Teller ! {runs, Id, case {ok, saved(Id)} of State -> saved; _ -> {not_saved, State} end},
    {ok, none}.

handle_call(_, _From, State) ->
    {reply, ok, State}.

handle_cast(_, State) ->
    {noreply, State}.
