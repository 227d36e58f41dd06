%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the agent's messages. A send waits while a slow connection has a full queue, and the
%% agent must not wait. Late keep-alives are harmless, since each carries its clock reading.
-module(quorate_sender).

-export([start_link/0, say/3, flush/1]).
-export([init/0]).

-define(FLUSH_MS, 1000).

-spec start_link() -> pid().
start_link() ->
    proc_lib:spawn_opt(?MODULE, init, [], [link, {priority, high}]).

%% @doc Sends a message to a registered process of another node, in the order of the calls.
-spec say(pid(), {atom(), node()} | atom(), term()) -> ok.
say(Sender, To, Message) ->
    Sender ! {to, To, Message},
    ok.

%% @doc Waits until all messages have been sent, but not for long.
-spec flush(pid()) -> ok.
flush(Sender) ->
    Ref = erlang:monitor(process, Sender),
    Sender ! {flush, self(), Ref},
    receive
        {flushed, Ref} -> true = erlang:demonitor(Ref, [flush]), ok;
        {'DOWN', Ref, process, Sender, _} -> ok
    after ?FLUSH_MS ->
        true = erlang:demonitor(Ref, [flush]),
        ok
    end.

%% @private
-spec init() -> no_return().
init() ->
    receive
        {to, To, Message} -> ok = quorate_remote:send(To, Message);
        {flush, From, Ref} -> _ = quorate_remote:flush(), From ! {flushed, Ref};
        _ -> ok
    end,
    ?MODULE:init().
