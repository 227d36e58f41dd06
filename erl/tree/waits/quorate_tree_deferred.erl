%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out {@link quorate_tree:send_after/2}. Until the server is restored, its timer is
%% set for the far future. A helper waits for the tree as `run' does. Then the server sets the real
%% timer, unless the first was canceled, and its state gets the new reference.
-module(quorate_tree_deferred).

-export([send_after/2, after_restore/2, take/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_waits.hrl").

%% The timers that are deferred, or `released'.
-define(KEY, '$quorate_tree_deferred').
%% Those that quorate_tree_waits_read has yet to take, since the trace leaves out Quorate's calls.
-define(NEW, '$quorate_tree_deferred_new').
-define(FAR_MS, 16#ffffffff).
-define(WAIT_MS, 3600000).

-spec send_after(non_neg_integer(), term()) -> reference().
send_after(Ms, Message) ->
    case deferred() of
        released -> erlang:send_after(Ms, self(), Message);
        Timers -> defer(Ms, Message, Timers)
    end.

%% @doc Runs a function in the calling server once the tree has its states.
-spec after_restore(Wrapper :: pid(), fun((State :: term()) -> term())) -> ok.
after_restore(Wrapper, Fun) ->
    Server = self(),
    _ = spawn(fun() -> await_restore(Wrapper, Server, Fun) end),
    ok.

-spec take() -> #{reference() => #wait{}}.
take() ->
    case erase(?NEW) of
        undefined -> #{};
        Waits -> Waits
    end.

%% Internals

defer(Ms, Message, Timers) ->
    Now = erlang:monotonic_time(nanosecond),
    Wait = #wait{how = send_after, to = self(), message = Message, began = Now,
                 due = quorate_tree_events:due(Now, Ms)},
    Ref = erlang:send_after(?FAR_MS, self(), Message),
    _ = put(?KEY, [{Ref, Wait} | Timers]),
    add(Ref, Wait).

add(Ref, Wait) ->
    _ = put(?NEW, (take())#{Ref => Wait}),
    Ref.

deferred() ->
    case get(?KEY) of
        undefined -> begin_waiting(quorate_tree_otp:own_wrapper());
        Known -> Known
    end.

begin_waiting(none) ->
    _ = put(?KEY, released),
    released;
begin_waiting(Wrapper) ->
    ok = after_restore(Wrapper, fun release/1),
    [].

await_restore(Wrapper, Server, Fun) ->
    Request = {?TAG, {run, {erlang, node, []}}, false, ?WAIT_MS},
    try gen_server:call(Wrapper, Request, infinity) of
        {?TAG, {ok, _}} -> quorate_tree_otp:send_function(Server, Fun);
        _ -> await_restore(Wrapper, Server, Fun)
    catch
        exit:_ -> ok % the server ends with its tree
    end.

release(State) ->
    New = maps:from_list([{Old, restart(Old, Wait)}
                          || {Old, Wait} <- lists:reverse(put(?KEY, released)),
                             is_integer(erlang:cancel_timer(Old))]),
    Swap = fun(Term) -> quorate_tree_terms:replace(fun(Ref) -> maps:get(Ref, New, Ref) end, Term)
           end,
    _ = [put(Key, Swap(Value)) || {Key, Value} <- get(), quorate_tree_otp:is_users(Key)],
    Swap(State).

%% The first timer counts as fired, or else it would stay canceled at the next start.
restart(Old, #wait{due = Due, message = Message} = Wait) ->
    _ = add(Old, Wait#wait{due = quorate_tree_events:due(Wait#wait.began, 0)}),
    add(erlang:send_after(Due, self(), Message, [{abs, true}]), Wait).
