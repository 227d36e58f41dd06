%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the owner of a sandbox how much time a caller has left, however long its request has
%% been in a mailbox.
%%
%% A deadline has a meaning only on the caller's monotonic clock. So it is compared with a reading
%% of that same clock, which the calling node sends before its requests: with each renewal of its
%% routes, or to the proxy of quorate_gate. The time since that reading has arrived is measured
%% here. A reading that is delayed makes a caller seem to have more time, never less.
-module(quorate_caller_time).

-export([new/0, note/2, left/2]).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    ok.

%% @doc Takes a reading that has just arrived. A new node displaces those that have gone.
-spec note(node(), Reading :: integer()) -> ok.
note(Node, Reading) ->
    Value = {Reading, quorate_deadline:now_ms()},
    try
        case ets:update_element(?MODULE, Node, {2, Value}) of
            true ->
                ok;
            false ->
                Known = lists:append(ets:match(?MODULE, {'$1', '_'})),
                _ = [ets:delete(?MODULE, Gone) || Gone <- Known -- nodes(connected)],
                true = ets:insert(?MODULE, {Node, Value}),
                ok
        end
    catch
        error:badarg -> ok % the application is stopping
    end.

%% @doc Returns the ms until a caller's deadline, which are negative once it has passed.
-spec left(Caller :: pid(), quorate_deadline:deadline()) -> integer() | infinity.
left(Caller, Until) when node(Caller) =:= node() ->
    Until - quorate_deadline:now_ms();
left(Caller, Until) ->
    try ets:lookup_element(?MODULE, node(Caller), 2) of
        {Reading, ArrivedAt} -> (Until - Reading) - (quorate_deadline:now_ms() - ArrivedAt)
    catch
        error:badarg -> infinity
    end.
