%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Restarts jobs one at a time on their node after two crashes in a row have interrupted them,
%% so that a job which kills the node doesn't use up the attempts of the others. A part of the
%% server's process.
%%
%% A suspect waits for its turn before its attempt is counted, and keeps the turn until it has saved
%% a step or its outcome. The wait is limited, because the crashes may have had another cause, and
%% thousands of long jobs may be suspects.
%%
%% It waits for about a minute at most, or for ten after a further crash or before its last attempt.
-module(quorate_server_suspects).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").
-include("quorate_server_outbox.hrl").

-export([admit/2, granted/3]).

-type pair() :: {quorate_outbox:key(), quorate_outbox:item()}.

-define(CRASHES_MIN, 2).
-define(WAIT_MS, 60000).
%% After a further crash, and before a last attempt.
-define(LONG_WAIT_MS, 600000).

%% @doc Takes the work that is ready to start, and leaves out the suspects that wait for their turn.
-spec admit([pair()], #server{}) -> {[pair()], #server{}}.
admit(Ready, #server{attempts = #attempts{turns = Before} = Attempts} = Server) ->
    case [Pair || {_, Item} = Pair <- Ready, is_suspect(Item)] of
        [] when map_size(Before) =:= 0 ->
            {Ready, Server};
        Suspects ->
            Turns = lists:foldl(fun request/2, release_stale(Before, Ready, Server), Suspects),
            Waiting = [Pair || {Key, _} = Pair <- Suspects,
                               element(1, map_get(Key, Turns)) =:= waiting],
            {Ready -- Waiting, Server#server{attempts = Attempts#attempts{turns = Turns}}}
    end.

-spec granted(quorate_outbox:key(), Holder :: pid(), #server{}) -> #server{}.
granted(Key, Pid, #server{attempts = #attempts{turns = Turns} = Attempts} = Server)
  when map_get(Key, Turns) =:= {waiting, Pid} ->
    Server#server{attempts = Attempts#attempts{turns = Turns#{Key := {granted, Pid}}, seen = none}};
granted(_, _, Server) ->
    Server.

%% Internals

is_suspect(#{crashes := Count}) -> Count >= ?CRASHES_MIN;
is_suspect(#{}) -> false.

%% A result is among the ready work until it is saved, and the next suspect must not lose it.
release_stale(Turns, Ready, Server) ->
    IsStale = fun(Key, _) ->
        case quorate_server_outbox:find(Key, Server) of
            #{at := running} = Job -> not is_suspect(Job);
            _ -> not lists:keymember(Key, 1, Ready)
        end
    end,
    Stale = maps:filter(IsStale, Turns),
    maps:foreach(fun(_, {_, Pid}) -> exit(Pid, kill) end, Stale),
    maps:without(maps:keys(Stale), Turns).

request({Key, _}, Turns) when is_map_key(Key, Turns) ->
    Turns;
request({Key, Job}, Turns) ->
    Server = self(),
    Until = quorate_deadline:in(quorate_outbox:lengthened(wait_ms(Job))),
    Turns#{Key => {waiting, spawn(fun() -> hold(Key, Server, Until) end)}}.

wait_ms(#{crashes := ?CRASHES_MIN, attempts := Used, max := Max}) when Used + 1 < Max -> ?WAIT_MS;
wait_ms(#{}) -> ?LONG_WAIT_MS.

hold(Key, Server, Until) ->
    Monitor = monitor(process, Server),
    ok = await_turn(Monitor, Until),
    Server ! {?OUTBOX, {turn, Key, self()}},
    receive {'DOWN', Monitor, process, _, _} -> ok end.

%% The process whose turn it is has the name of this module.
await_turn(OfServer, Until) ->
    try register(?MODULE, self()) of
        true -> ok
    catch
        error:badarg ->
            OfHolder = monitor(process, ?MODULE),
            receive
                {'DOWN', OfHolder, process, _, _} -> await_turn(OfServer, Until);
                {'DOWN', OfServer, process, _, _} -> exit(normal)
            after quorate_deadline:left(Until) ->
                ok
            end
    end.
