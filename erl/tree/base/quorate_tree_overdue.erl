%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a deadline that has passed from the state of `init'. An `init' that computes the time
%% left then sets a timer of 0 ms, or sends the message itself, so an auction would close without
%% its bids. The server drops that message, and gets the saved one after its restore.
%%
%% No other process can be sure to precede that message. But a server registers its name before
%% `init', which lets it put a function first in its own mailbox.
-module(quorate_tree_overdue).

-export([during/2, registering/1]).

-define(KEY, '$quorate_tree_overdue').
%% Even a timer of 0 ms waits for the next tick of the clock.
-define(WAIT_MS, 20).

%% @doc Runs the start function in the wrapper. The root drops each of these messages once.
-spec during(Messages :: [term()], fun(() -> Result)) -> Result.
during([], Start) ->
    Start();
during(Messages, Start) ->
    _ = put(?KEY, Messages),
    try Start()
    after erase(?KEY)
    end.

%% @doc Called whenever a process gets a `via' name.
-spec registering(pid()) -> ok.
registering(Pid) when Pid =/= self() ->
    ok;
registering(Pid) ->
    case own_messages() of
        [_ | _] = Messages ->
            quorate_tree_otp:send_function(Pid, fun(State) -> ok = drop(Messages), State end);
        _ ->
            ok
    end.

%% Internals

%% The stack comes first, because the dictionary of a supervisor grows with its children.
own_messages() ->
    {parent, Parent} = process_info(self(), parent),
    case is_pid(Parent) andalso node(Parent) =:= node() andalso is_starting(Parent) of
        true -> quorate_tree_runtime:in_dictionary(?KEY, Parent);
        false -> []
    end.

is_starting(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {_, Stack} -> lists:keymember(?MODULE, 1, Stack);
        undefined -> false
    end.

%% Pids and references differ between starts.
drop(Messages) ->
    drop(lists:map(fun quorate_tree_terms:mask/1, Messages), quorate_deadline:in(?WAIT_MS)).

drop(Masked, Until) ->
    HasTime = quorate_deadline:left(Until) > 0,
    Mail = lists:filter(fun quorate_tree_otp:is_mail/1, quorate_tree_mailbox:messages()),
    case lists:foldl(fun drop_if_listed/2, Masked, Mail) of
        [_ | _] = Missing when HasTime -> receive after 1 -> drop(Missing, Until) end;
        _ -> ok
    end.

drop_if_listed(Message, Masked) ->
    Mask = quorate_tree_terms:mask(Message),
    case lists:member(Mask, Masked) of
        true -> receive Message -> lists:delete(Mask, Masked) end;
        false -> Masked
    end.
