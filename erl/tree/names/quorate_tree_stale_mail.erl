%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc For a relay whose tree has been replaced (quorate_tree_relay_life): tells the mail to its
%% pid, which is meant for the deleted tree, from the mail to its name. OTP sends both kinds of
%% calls to the pid, so a caller of a name leaves a note in its dictionary, which costs no message.
-module(quorate_tree_stale_mail).

-export([note_call/1, is_stale/2]).

-include("quorate_tree_relay.hrl").

-define(LAST_CALL, '$quorate_last_name_call').

%% @doc For a process that is about to call a name of this tree.
-spec note_call(quorate:id()) -> ok.
note_call(Id) ->
    _ = put(?LAST_CALL, {Id, erlang:monotonic_time()}),
    ok.

%% @doc A call to the name that began while the deleted tree still got mail may fail too, since the
%% name was free in between. A caller that isn't waiting may have sent requests to several names.
-spec is_stale(#mail{}, #relay{}) -> boolean().
is_stale(#mail{asker = {call, _}, sender = Caller}, #relay{id = Id, reached_at = Reached}) ->
    case quorate_tree_runtime:in_dictionary(?LAST_CALL, Caller) of
        {Id, At} -> At < Reached;
        {_, At} -> At < Reached orelse is_waiting(Caller);
        undefined -> true
    end;
is_stale(#mail{asker = Asker, sender = Sender}, _) ->
    Asker =:= none andalso Sender =:= unknown.

%% Internals

is_waiting(Caller) ->
    process_info(Caller, current_function) =:= {current_function, quorate_tree_otp:call_function()}.
