%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Advances the clock of the servers of one test (quorate_server_table). It stops at each
%% timer on the way, so timers fire in their order, and those that their callbacks set fire too.
-module(quorate_server_clock).

-include("quorate_server.hrl").

-export([advance/1]).

-define(CALL_MS, 15000).

%% @doc Returns once the effects of all timers up to the new time are saved.
-spec advance(non_neg_integer()) -> ok | {error, quorate_server:reason()}.
advance(Ms) when is_integer(Ms), Ms >= 0 ->
    case quorate_server_table:scope() of
        <<>> ->
            {error, {badarg, no_test}};
        Scope ->
            %% A delay is rounded up by a millisecond.
            try step(Scope, quorate_server_table:offset() + Ms + 1)
            catch throw:{error, Reason} -> {error, Reason}
            end
    end.

%% Internals

step(Scope, Target) ->
    Servers = servers(Scope, Scope),
    ok = tell([Id || #{id := Id, status := Status} <- Servers, Status =/= sleeping]),
    Offset = quorate_server_table:offset(),
    Now = os:system_time(millisecond),
    case lists:sort([{At - Now, Id} || #{id := Id} <- Servers, #{at := At} <- timers(Id)]) of
        [{Ahead, Id} | _] when Ahead =< Target ->
            ok = quorate_server_table:put_offset(max(Offset, Ahead)),
            ok = tell([Id]),
            step(Scope, Target);
        _ when Offset < Target ->
            ok = quorate_server_table:put_offset(Target),
            step(Scope, Target);
        _ ->
            ok
    end.

servers(Scope, After) ->
    case quorate:sandboxes(#{prefix => Scope, 'after' => After, consistency => linearizable}) of
        [] -> [];
        [_ | _] = Page -> Page ++ servers(Scope, map_get(id, lists:last(Page)));
        {error, Reason} -> throw({error, Reason})
    end.

timers(Id) ->
    case quorate:timers(Id) of
        {ok, Timers} -> Timers;
        {error, not_found} -> [];
        {error, Reason} -> throw({error, Reason})
    end.

%% A server answers after its earlier messages, and after it has fired what is due.
tell(Ids) ->
    Request = {?REQUEST, {clock, quorate_server_table:offset()}, #{}},
    lists:foreach(fun(Id) ->
                          case quorate:call(Id, Request, ?CALL_MS) of
                              {ok, {ok, ok}} -> ok;
                              {ok, {error, Reason}} -> throw({error, Reason});
                              {error, not_found} -> ok;
                              {error, {ended, _}} -> ok; % it was deleted, or fell asleep
                              {error, Reason} -> throw({error, Reason})
                          end
                  end, Ids).
