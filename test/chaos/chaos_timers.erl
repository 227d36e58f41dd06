%% SPDX-License-Identifier: Apache-2.0
%% Servers with timers, a history and `delete_after', whose earlier states keep returning: they
%% follow the deployments of chaos_release, their clients revert them, and chaos_backup restores
%% them. A state lists the timers that were set and those that have fired, so each state can be
%% checked on its own, whichever survives.
%%
%% The servers of this module outlast the run; those of chaos_expiring are deleted within seconds.
%% The file `timers' of each host has what its node saw, as terms:
%%
%%   {used, Server, UnixMs}    a call that ran at this time was acknowledged
%%   {empty, Server, UnixMs}   the server had no state
%%   {wrong, Server, Fault}    the state of an acknowledged call had this fault
%%   {reverted, Server}
-module(chaos_timers).
-behaviour(quorate_server).

-export([install/1, client/0, ids/0, start/1, check/3]).
-export([first/0, revert_one/0, last/0, deletions/0, init/2]).
-export([options/0, init/1, handle_call/3, handle_timer/3]).

-type event() :: {set, Name :: integer(), UnixMs :: integer(), {in | every, Ms :: integer()}}
               | {fired, Name :: integer(), UnixMs :: integer()}.

-define(CALL_EVERY_MS, 400).
-define(CALL_MS, 3000).
-define(WAIT_MS, 60000).
%% Long enough for a server to fall asleep.
-define(TIMER_MS, 3000).
%% A periodic timer cancels itself after this many times.
-define(REPEATS, 3).
%% Under the faults all reverts and restores may fail, so these servers get one more in the end.
-define(REVERTED, {?MODULE, 2}).
-define(RESTORED, {?MODULE, 3}).

%% The server

options() ->
    #{name => "chaos-server-timers", app => chaos_shop, history => true, sleep_after => 500,
      delete_after => timer:hours(24)}.

init(Key) -> init(?MODULE, Key).

-spec init(module(), binary()) -> {ok, [event()]}.
init(Module, Key) ->
    {note({empty, {Module, binary_to_integer(Key)}, quorate_server:now()}), []}.

handle_call({set, Name, Time}, _, Events) ->
    Now = quorate_server:now(),
    {reply, {Now, [Fault || {Kind, _} = Fault <- timer_faults(Events), Kind =/= not_fired]},
     [{set, Name, Now, Time} | Events], [{timer, Name, Time, none}]}.

handle_timer(Name, none, Before) ->
    Events = [{fired, Name, quorate_server:now()} | Before],
    {noreply, Events,
     [{cancel, Name} || length([N || {fired, N, _} <- Events, N =:= Name]) =:= ?REPEATS]}.

servers() -> [{Module, Key} || Key <- lists:seq(1, 4), Module <- [?MODULE, chaos_expiring]].

-spec ids() -> [quorate:id()].
ids() -> lists:map(fun quorate_server:id/1, servers()).

%% On a worker

%% Before Quorate starts.
-spec install(string()) -> ok.
install(Host) ->
    Work = filename:dirname(os:getenv("CHAOS_CALLS")),
    persistent_term:put(?MODULE, filename:join(Work, "timers" ++ Host)).

note(Term) ->
    file:write_file(persistent_term:get(?MODULE), io_lib:format("~w.~n", [Term]), [append, raw]).

%% Runs until it gets the message `quiet'. The last servers are called rarely, and mostly sleep.
-spec client() -> ok.
client() ->
    receive
        quiet -> ok
    after rand:uniform(2 * ?CALL_EVERY_MS) ->
        Server = lists:nth(rand:uniform(rand:uniform(length(servers()))), servers()),
        _ = case rand:uniform(12) of
                1 -> revert(one_of(servers()));
                2 -> set(Server, {every, rand:uniform(?TIMER_MS div ?REPEATS)});
                _ -> set(Server, {in, rand:uniform(?TIMER_MS)})
            end,
        client()
    end.

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

set(Server, Time) ->
    Request = {set, rand:uniform(1 bsl 56), Time},
    case chaos_worker:call_server(Server, Request, #{timeout => ?CALL_MS}) of
        {ok, {At, Faults}} ->
            _ = [ok = note({wrong, Server, Fault}) || Fault <- lists:sublist(Faults, 1)],
            note({used, Server, At});
        {error, Reason} ->
            {error, Reason}
    end.

%% To a version with a timer besides that of `delete_after'.
revert(Server) ->
    case [Row || {ok, Rows} <- [quorate_server:history(Server)], #{timers := Count} = Row <- Rows,
                 Count > 1] of
        [] ->
            {error, no_version};
        Versions ->
            case quorate_server:revert(Server, one_of(Versions), ?CALL_MS) of
                ok -> note({reverted, Server});
                {error, Reason} -> {error, Reason}
            end
    end.

until_ok(What, Fun) ->
    true = test_cluster:await(What, fun() -> case Fun() of ok -> true; Error -> Error end end,
                              ?WAIT_MS),
    ok.

%% Before the first deployment and the first backup, so that neither returns to an empty server.
-spec first() -> ok.
first() ->
    _ = test_release:each(fun(Server) ->
        [until_ok("a timer", fun() -> set(Server, Time) end)
         || Time <- [{in, ?TIMER_MS}, {every, ?TIMER_MS div ?REPEATS}]]
    end, servers()),
    ok.

-spec revert_one() -> ok.
revert_one() ->
    until_ok("a revert", fun() -> _ = set(?REVERTED, {in, 1}), revert(?REVERTED) end).

%% Returns from when `delete_after' counts for these two servers.
-spec deletions() -> [{quorate_server:server(), UnixMs :: integer()}].
deletions() ->
    [test_cluster:await("the time of a deletion", fun() ->
         case quorate_server:timers(Server) of
             {ok, [#{at := At, message := Ms}]} -> {true, {Server, At - Ms}};
             Other -> Other
         end
     end, ?WAIT_MS) || Server <- [?REVERTED, ?RESTORED]].

%% Returns the states once they have no timers left. No server is called or woken for that.
-spec last() -> [{quorate_server:server(), [event()] | deleted | {stuck, term()}}].
last() ->
    test_release:each(fun(Server) ->
        try {Server, test_cluster:await("its timers", fun() -> at_rest(Server) end, ?WAIT_MS)}
        catch throw:{failed, Why} ->
            {Server, {stuck, {Why, quorate:sandbox(quorate_server:id(Server))}}}
        end
    end, servers()).

at_rest({Module, _} = Server) ->
    case quorate_server:state_at(Server, latest) of
        {ok, Events, #{timers := 1}} when Module =:= ?MODULE -> {true, Events};
        {ok, _, Version} -> Version;
        {error, not_found} -> {true, deleted};
        {error, Reason} -> Reason
    end.

%% In the controller

-spec start(Client :: pid()) -> ok.
start(Client) -> on_worker(Client, first).

on_worker(Client, Function) ->
    peer:call(Client, erpc, call, [chaos_api:worker(1), ?MODULE, Function, []], 3 * ?WAIT_MS).

%% When the clients, the restores and the deployments have ended.
-spec check(file:filename(), Client :: pid(), Restore :: fun((quorate:id()) -> ok)) -> ok.
check(Work, Client, Restore) ->
    Survivors = on_worker(Client, last),
    Since = os:system_time(millisecond),
    ok = Restore(quorate_server:id(?RESTORED)),
    ok = on_worker(Client, revert_one),
    Final = Survivors ++ (on_worker(Client, last) -- Survivors),
    Notes = lists:append([element(2, {ok, _} = file:consult(File))
                          || File <- filelib:wildcard(filename:join(Work, "timers?"))]),
    chaos_log:say("timers: ~b acknowledged, ~b reverts; ~b firings in the surviving states",
                  [length([used || {used, _, _} <- Notes]),
                   length([reverted || {reverted, _} <- Notes]),
                   length([fired || {_, [_ | _] = Events} <- Final, {fired, _, _} <- Events])]),
    case faults(Notes, Final) of
        [] ->
            _ = [chaos_log:violation("timers: delete_after of ~0p has not started again", [Server])
                 || {Server, From} <- on_worker(Client, deletions), From < Since],
            prove(Notes, Final);
        Faults ->
            chaos_log:violation("timers: ~0p", [lists:sublist(Faults, 10)])
    end.

faults(Notes, Final) ->
    [{Kind, Server, Name} || {Server, [_ | _] = Events} <- Final,
                             {Kind, Name} <- timer_faults(Events)]
        ++ lists:usort([{Kind, Server, Name} || {wrong, Server, {Kind, Name}} <- Notes])
        ++ [{stuck, Server, Why} || {Server, {stuck, Why}} <- Final]
        ++ [{deleted_in_use, Server, at_the_end} || {{?MODULE, _} = Server, deleted} <- Final]
        ++ [{deleted_in_use, Server, At} || Server <- servers(), At <- deleted(Server, Notes)].

timer_faults(Events) ->
    ByName = maps:groups_from_list(fun(Event) -> element(2, Event) end, lists:reverse(Events)),
    [{Kind, Name} || {Name, Own} <- maps:to_list(ByName), Kind <- firings(Own)].

firings([{set, _, SetAt, {How, Ms}} | Fired]) ->
    Wanted = case How of in -> 1; every -> ?REPEATS end,
    [not_fired || length(Fired) < Wanted] ++ [fired_again || length(Fired) > Wanted]
        ++ [early || {Nth, {fired, _, At}} <- lists:enumerate(Fired), At < SetAt + Nth * Ms];
firings(_) ->
    [never_set].

%% Returns when a server was found empty, if its calls had never paused for `delete_after'. After
%% such a pause it may be empty at any time, since a rollback can return to the deletion.
deleted({Module, _} = Server, Notes) ->
    #{delete_after := Ms} = Module:options(),
    Seen = lists:sort([{At, What} || {What, S, At} <- Notes, S =:= Server, What =/= wrong]),
    empty_within(Ms, lists:dropwhile(fun({_, What}) -> What =:= empty end, Seen)).

empty_within(Ms, [{Used, used}, {At, empty} | _]) when At - Used < Ms -> [At];
empty_within(Ms, [{Used, used} | [{At, used} | _] = Later]) when At - Used < Ms ->
    empty_within(Ms, Later);
empty_within(_, _) -> [].

%% Each check must find a fault that is planted in the records of this run.
prove(Notes, [{Server, [{fired, Name, At} = Last | Earlier] = Events} | _]) ->
    lists:foreach(fun({Kind, Planted, State}) ->
        lists:keymember(Kind, 1, faults(Planted ++ Notes, [{Server, State}]))
            orelse chaos_log:violation("the check of timers misses ~p", [Kind])
    end, [{not_fired, [], Earlier},
          {fired_again, [], [Last | Events]},
          {fired_again, [{wrong, Server, {fired_again, Name}}], Events},
          {early, [], [{fired, Name, 0} | Earlier]},
          {never_set, [], [{fired, 0, At} | Events]},
          {stuck, [], {stuck, planted}},
          {deleted_in_use, [], deleted},
          {deleted_in_use, [{empty, Server, At}], Events}]).
