%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a relay receives from the users of a name, and how it answers them.
-module(quorate_tree_relay_mail).

-export([new/2, flush/2, answer/2, fail/3, lose/3, settle/3, limit/3]).
-export([is_absent/1, is_temporary/1, abandoned/1]).

-export_type([stopped/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").
-include("quorate_tree_relay.hrl").

%% A call that waits until the members know what has become of its tree.
-type stopped() :: {#mail{}, {reply, term()} | unanswered}.

-define(LOG_MS, 60000).
%% A queue may have this size however little memory is free.
-define(QUEUE_BYTES, (32 bsl 20)).
%% What a message costs beside its size.
-define(MAIL_BYTES, 256).

-spec new(Message :: term(), {quorate:id(), quorate_tree_relay_protocol:target()}) -> #mail{}.
new(Message, Address) ->
    case parse(Message) of
        #mail{asker = none} = Cast -> ok = quorate_tree_casts:note(Address), Cast;
        Mail -> ok = quorate_tree_relay_counts:asked(Mail), Mail
    end.

%% @doc `To' gets `{flushed, To}' once the casts among this mail are delivered or lost. A lookup
%% shows that, since the wrapper keeps the mail of an unknown sender behind all other mail.
-spec flush(To :: pid() | reference(), [#mail{}]) -> #mail{} | done.
flush(To, Mails) ->
    Lookup = #mail{sender = unknown, action = find, asker = {flush, To}},
    case lists:keymember(none, #mail.asker, Mails) of
        true -> Lookup;
        false -> ok = answer(Lookup, ok), done
    end.

-spec answer(#mail{}, Reply :: term()) -> ok.
answer(#mail{asker = {call, From}} = Mail, Reply) ->
    ok = quorate_tree_relay_counts:answered(Mail),
    quorate_remote:reply(From, Reply);
answer(#mail{asker = {alias, Alias}}, Reply) -> Alias ! {Alias, {ok, Reply}}, ok;
answer(#mail{asker = {flush, To}}, _) -> To ! {flushed, To}, ok;
answer(#mail{asker = none}, _) -> ok.

%% @doc A caller exits. As in OTP, a message to a name that nobody has is dropped in silence.
-spec fail(#mail{}, Reason :: term(), quorate:id()) -> ok.
fail(#mail{action = {save, Stop}} = Mail, Reason, _)
  when Reason =:= not_found; Reason =:= {ended, Stop} ->
    answer(Mail, ok); % the stopped process was the root
fail(#mail{asker = {flush, _}} = Mail, _, _) ->
    answer(Mail, ok);
fail(#mail{asker = {call, From}} = Mail, Reason, _) ->
    ok = count_failure(Mail, Reason),
    quorate_tree_otp:fail_call(From, exit_reason(Reason));
fail(#mail{asker = {alias, Alias}} = Mail, Reason, _) ->
    ok = count_failure(Mail, Reason),
    Alias ! {Alias, {error, Reason}},
    ok;
fail(#mail{asker = none}, Reason, Id) ->
    case is_absent(Reason) orelse Reason =:= {ended, normal} of
        true -> ok;
        false -> log_loss(Reason, Id)
    end.

%% @doc Fails the mail that a wrapper hasn't answered before its exit, except for what it returns.
%% `noproc' only says that the monitor came too late for the real reason.
-spec lose([#mail{}], ExitReason :: term(), quorate:id()) -> [stopped()].
lose(Mails, noproc, _) ->
    [{Mail, unanswered} || Mail <- Mails];
lose(Mails, Reason, Id) ->
    _ = [fail(Mail, {ended, Reason}, Id) || Mail <- Mails],
    [].

-spec settle(stopped(), deleted | kept, quorate:id()) -> ok.
settle({Mail, unanswered}, deleted, Id) -> fail(Mail, not_found, Id);
settle({Mail, unanswered}, kept, Id) -> fail(Mail, {ended, exited}, Id);
settle({Mail, {reply, Reply}}, _, _) -> answer(Mail, Reply).

%% @doc Refuses the newest mail of a queue that is too large. A burst to a tree that is found within
%% a tick is no reason for that. The oldest message stays, whatever its size.
-spec limit(NewestFirst :: [#mail{}], Tick :: integer(), quorate:id()) -> [#mail{}].
limit(Queue, Now, Id) ->
    case lists:reverse(Queue) of
        [#mail{tick = Tick} | _] = Mails when Now - Tick > 1 ->
            fit(Mails, allowance(Mails), [], Id);
        _ ->
            Queue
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
    Asked = lists:keysort(#mail.number, [Mail || Mail <- Mails, ?HAS_CALLER(Mail)]),
    {Abandoned, _} = lists:foldr(fun take_monitor/2, {[], Monitors}, Asked),
    Abandoned.

%% Internals

parse(?CALL({Caller, _} = From, Request)) when is_pid(Caller) ->
    #mail{sender = Caller, action = call(Request), asker = {call, From}};
parse(?SYSTEM_MESSAGE({Caller, _} = From, {terminate, Reason})) when is_pid(Caller) ->
    #mail{sender = Caller, action = {stop, Reason}, asker = {call, From}};
parse(?SYSTEM_MESSAGE({Caller, _} = From, Request)) when is_pid(Caller) ->
    #mail{sender = Caller, action = {system, Request}, asker = {call, From}};
parse({?TAG, {ask, Sender, Alias, Action}}) ->
    #mail{sender = Sender, action = Action, asker = {alias, Alias}};
parse({?TAG, {post, Sender, Message}}) ->
    #mail{sender = Sender, action = {send, Message}};
parse(Message) ->
    #mail{sender = unknown, action = {send, Message}}.

%% A supervisor knows only the real pid of a child that was looked up.
call({terminate_child, Pid} = Request) ->
    case quorate_tree_name_table:address(Pid) of
        {ok, {_, Target}} -> {terminate_child, Target};
        error -> {call, Request}
    end;
call(Request) ->
    {call, Request}.

count_failure(Mail, Reason) ->
    case is_absent(Reason) of
        true -> quorate_tree_relay_counts:failed(Mail, not_found);
        false -> quorate_tree_relay_counts:failed(Mail, Reason)
    end.

take_monitor(#mail{sender = Sender} = Mail, {Abandoned, Monitors}) ->
    case Monitors of
        #{Sender := [_ | Others]} -> {Abandoned, Monitors#{Sender := Others}};
        #{} -> {[Mail | Abandoned], Monitors}
    end.

allowance(Mails) ->
    case lists:sum(lists:map(fun bytes/1, Mails)) > ?QUEUE_BYTES of
        true -> max(?QUEUE_BYTES, quorate_tree_relay_limit:queue_bytes());
        false -> ?QUEUE_BYTES
    end.

bytes(#mail{action = Action}) -> ?MAIL_BYTES + erlang:external_size(Action).

fit([], _, Kept, _) ->
    Kept;
fit([Mail | Rest], Bytes, Kept, Id) when Bytes > 0; element(1, Mail#mail.asker) =:= flush ->
    fit(Rest, Bytes - bytes(Mail), [Mail | Kept], Id);
fit([Mail | Rest], Bytes, Kept, Id) ->
    ok = fail(Mail, busy, Id),
    fit(Rest, Bytes, Kept, Id).

%% Callers take `noproc' for the proof that nobody has the name.
exit_reason({ended, noproc}) ->
    exited;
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
