%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a relay receives from the users of a name, and how it answers them.
-module(quorate_tree_relay_mail).

-export([new/1, answer/2, fail/3, is_absent/1, is_temporary/1, abandoned/1]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").
-include("quorate_tree_relay.hrl").

-define(LOG_MS, 60000).

-spec new(Message :: term()) -> #mail{}.
new(?CALL({Caller, _} = From, Request)) when is_pid(Caller) ->
    #mail{sender = Caller, action = call(Request), asker = {call, From}};
new(?SYSTEM_MESSAGE({Caller, _} = From, {terminate, Reason})) when is_pid(Caller) ->
    #mail{sender = Caller, action = {stop, Reason}, asker = {call, From}};
new(?SYSTEM_MESSAGE({Caller, _} = From, Request)) when is_pid(Caller) ->
    #mail{sender = Caller, action = {system, Request}, asker = {call, From}};
new({?TAG, {ask, Sender, Alias, Action}}) ->
    #mail{sender = Sender, action = Action, asker = {alias, Alias}};
new({?TAG, {post, Sender, Message}}) ->
    #mail{sender = Sender, action = {send, Message}};
new(Message) ->
    #mail{sender = unknown, action = {send, Message}}.

-spec answer(#mail{}, Reply :: term()) -> ok.
answer(#mail{asker = {call, From}}, Reply) -> quorate_remote:reply(From, Reply);
answer(#mail{asker = {alias, Alias}}, Reply) -> Alias ! {Alias, {ok, Reply}}, ok;
answer(#mail{asker = none}, _) -> ok.

%% @doc A caller exits. As in OTP, a message to a name that nobody has is dropped in silence.
-spec fail(#mail{}, Reason :: term(), quorate:id()) -> ok.
fail(#mail{action = {save, Stop}} = Mail, Reason, _)
  when Reason =:= not_found; Reason =:= {ended, Stop} ->
    answer(Mail, ok); % the stopped process was the root
fail(#mail{asker = {call, From}}, Reason, _) ->
    quorate_tree_otp:fail_call(From, exit_reason(Reason));
fail(#mail{asker = {alias, Alias}}, Reason, _) ->
    Alias ! {Alias, {error, Reason}},
    ok;
fail(#mail{asker = none}, Reason, Id) ->
    case is_absent(Reason) orelse Reason =:= {ended, normal} of
        true -> ok;
        false -> log_loss(Reason, Id)
    end.

%% @doc Returns whether an error proves that nobody has the name.
-spec is_absent(Reason :: term()) -> boolean().
is_absent(Reason) ->
    lists:member(Reason, [not_found, no_child, {badarg, not_a_tree}, {badarg, id}]).

%% @doc Returns whether the search for a tree may succeed soon after this error.
-spec is_temporary(Reason :: term()) -> boolean().
is_temporary(Reason) ->
    Reason =:= store_unavailable orelse quorate_deadline:is_temporary(Reason, wake).

%% @doc Returns the mail whose senders have stopped waiting. A call doesn't tell its timeout, but
%% its caller monitors the relay until then. A sender's monitors are taken for its newest calls.
-spec abandoned([#mail{}]) -> [#mail{}].
abandoned(Mails) ->
    {_, Watchers} = process_info(self(), monitored_by),
    Monitors = maps:groups_from_list(fun(Watcher) -> Watcher end, Watchers),
    Asked = lists:keysort(#mail.number, [Mail || #mail{asker = {_, _}} = Mail <- Mails]),
    {Abandoned, _} = lists:foldr(fun take_monitor/2, {[], Monitors}, Asked),
    Abandoned.

%% Internals

%% A supervisor knows only the real pid of a child that was looked up.
call({terminate_child, Pid} = Request) ->
    case quorate_tree_name_table:address(Pid) of
        {ok, {_, Target}} -> {terminate_child, Target};
        error -> {call, Request}
    end;
call(Request) ->
    {call, Request}.

take_monitor(#mail{sender = Sender} = Mail, {Abandoned, Monitors}) ->
    case Monitors of
        #{Sender := [_ | Others]} -> {Abandoned, Monitors#{Sender := Others}};
        #{} -> {[Mail | Abandoned], Monitors}
    end.

exit_reason({ended, Reason}) ->
    Reason;
exit_reason(Reason) ->
    case is_absent(Reason) of
        true -> noproc;
        false -> Reason
    end.

log_loss(Reason, Id) ->
    Now = quorate_deadline:now_ms(),
    case get(?MODULE) of
        At when is_integer(At), Now < At + ?LOG_MS ->
            ok;
        _ ->
            _ = put(?MODULE, Now),
            logger:warning("quorate: casts to tree ~ts may be lost (~ts); use a call for a message "
                           "that has to arrive", [quorate_log:text(Id), quorate_log:text(Reason)])
    end.
