%% SPDX-License-Identifier: Apache-2.0
%% A server for tests of capacity and health: a count. Its options, and whether its timers and loads
%% fail, can be set on each node.
-module(ct_count_server).
-behaviour(quorate_server).

-export([set/2, call/2, call/3, each/3, id/1, status/1, await_status/2, delete_all/0]).
-export([options/0, init/1, load/2, handle_call/3, handle_cast/2, handle_timer/3, handle_async/3]).

set(What, Value) -> persistent_term:put({?MODULE, What}, Value).

call(Key, Request) -> call(Key, Request, #{}).

call(Key, Request, Options) ->
    quorate_server:call({?MODULE, Key}, Request, maps:merge(#{timeout => 30000}, Options)).

%% Runs `Fun' for the numbers from 1 to `Count', in some processes. Returns how often it has
%% returned each result.
each(Count, Callers, Fun) ->
    Next = atomics:new(1, []),
    Loop = fun Loop(Seen) ->
                   case atomics:add_get(Next, 1, 1) of
                       I when I > Count -> exit({seen, Seen});
                       I -> Loop(maps:update_with(Fun(I), fun(N) -> N + 1 end, 1, Seen))
                   end
           end,
    Refs = [element(2, spawn_monitor(fun() -> Loop(#{}) end)) || _ <- lists:seq(1, Callers)],
    lists:foldl(fun(Ref, All) ->
                        {seen, Seen} = receive {'DOWN', Ref, _, _, Reason} -> Reason end,
                        maps:merge_with(fun(_, A, B) -> A + B end, Seen, All)
                end, #{}, Refs).

id(Key) -> quorate_server:id({?MODULE, Key}).

status(Key) ->
    case quorate:sandbox(id(Key)) of
        {ok, #{status := Status}} -> Status;
        {error, Reason} -> Reason
    end.

await_status(Key, Status) -> quorate_ct:await({Key, Status}, fun() -> status(Key) =:= Status end).

delete_all() ->
    quorate_ct:await(no_sandboxes, fun() ->
        case quorate:sandboxes() of
            [] -> true;
            {error, _} -> false;
            Rows ->
                Ids = list_to_tuple([Id || #{id := Id} <- Rows]),
                _ = each(tuple_size(Ids), 16, fun(I) -> quorate:stop_sandbox(element(I, Ids)) end),
                false
        end
    end).

options() -> setting(options, #{}).

init(_) -> {ok, 0}.

load(_, Count) -> fail_if(setting(loads_fail, false), Count).

handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call(get, _, Count) -> {reply, Count, Count};
handle_call(pid, _, Count) -> {reply, self(), Count};
handle_call(stop, _, Count) -> {stop, normal, ok, Count + 1};
handle_call({act, Actions}, _, Count) -> {reply, ok, Count + 1, Actions};
handle_call({run, Fun}, From, Count) -> Fun(From, Count).

handle_cast(add, Count) -> {noreply, Count + 1}.

handle_timer(_, fail, Count) -> {noreply, fail_if(true, Count)};
handle_timer(_, too_many_timers, Count) ->
    {noreply, Count, [{timer, I, {in, 3600000}, ring} || I <- lists:seq(1, 1001)]};
handle_timer(_, _, Count) -> {noreply, fail_if(setting(timers_fail, false), Count + 100)}.

handle_async(_, _, Count) -> {noreply, Count}.

fail_if(true, Count) -> error({no_good, <<"secret">>, Count});
fail_if(false, Count) -> Count.

setting(What, Default) -> persistent_term:get({?MODULE, What}, Default).
