%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells a process that is about to cast to a server on its node whether the server's mailbox
%% has reached `max_queue'.
%%
%% The proxy of an isolated server passes messages on at once, so they wait in another virtual
%% machine. It publishes how many can still be there. Only when that number reaches the limit does a
%% sender wait for the proxy to have them counted.
-module(quorate_server_max_queue).

-export([admit/2]).

-define(COUNT_MS, 3000).

%% @doc Returns the id of the server if its mailbox has space.
-spec admit(pid(), Max :: pos_integer()) -> {ok, quorate:id()} | full | noproc.
admit(Pid, Max) ->
    case lengths(Pid) of
        {_, Here, Inside} when Here < Max, Here + Inside >= Max ->
            ok = count(Pid),
            compare(lengths(Pid), Max);
        Lengths ->
            compare(Lengths, Max)
    end.

%% Internals

compare({Id, Here, Inside}, Max) when Here + Inside < Max -> {ok, Id};
compare({_, _, _}, _) -> full;
compare(noproc, _) -> noproc.

%% Returns the length of the mailbox here, and at most how many messages wait inside the virtual
%% machine of an isolated server. The group leader identifies the sandbox.
lengths(Pid) ->
    case process_info(Pid, [message_queue_len, group_leader]) of
        [{_, Length}, {_, Leader}] ->
            case quorate_node_table:context(Leader) of
                {ok, Id, _} -> {Id, Length, quorate_server_table:passed(Id, Pid)};
                error -> noproc
            end;
        undefined ->
            noproc
    end.

count(Proxy) ->
    Alias = erlang:monitor(process, Proxy, [{alias, reply_demonitor}]),
    Proxy ! {quorate_isolated, {count, {self(), Alias}}},
    receive
        {Alias, ok} -> ok;
        {'DOWN', Alias, process, _, _} -> ok
    after ?COUNT_MS ->
        true = erlang:demonitor(Alias, [flush]),
        receive {Alias, ok} -> ok after 0 -> ok end
    end.
