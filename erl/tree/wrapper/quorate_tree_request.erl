%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The kinds, the order and the deadlines of a wrapper's requests. A part of
%% quorate_tree_control.
-module(quorate_tree_request).

-export([kind/1, of_kind/2, is_for_a_child/1, insert/2, is_behind/2]).
-export([latest/1, running_until/2, defer/2, abandon/3, cut_grace/2, restore_grace/1, drain/2]).

-include("../quorate_tree_call.hrl").

-type time() :: quorate_deadline:deadline().

%% For a deferred reply whose caller has an unknown timeout.
-define(DEFERRED_MS, 3600000).
%% The reply to a plain call that isn't saved counts as work for this long, as in extend/2.
-define(OWED_MS, 60000).
%% How long a handover waits for a plain call. It is less than the time of a move.
-define(DRAIN_MS, 5000).
%% Many deferred replies follow at once, as from `handle_continue' or a sibling. An older one has
%% had its time as work, while the tree still took calls.
-define(PROMPT_MS, 1000).

%% Kinds and order

-spec kind(#call{}) -> atom().
kind(#call{request = Request}) when is_atom(Request) -> Request;
kind(#call{request = Request}) -> element(1, Request).

-spec of_kind(atom(), [#call{}]) -> [#call{}].
of_kind(Kind, Calls) -> [Call || Call <- Calls, kind(Call) =:= Kind].

-spec is_for_a_child(#call{}) -> boolean().
is_for_a_child(Call) -> lists:member(kind(Call), [call, run, root]).

%% @doc The list has the newest request first.
-spec insert(#call{}, [#call{}]) -> [#call{}].
insert(#call{order = Order} = Call, Waiting) ->
    {Later, Earlier} = lists:splitwith(fun(Other) -> Other#call.order > Order end, Waiting),
    Later ++ [Call | Earlier].

%% @doc Returns whether a relayed message would overtake one that may have the same sender.
-spec is_behind(#call{}, Waiting :: [#call{}]) -> boolean().
is_behind(#call{relayed = #relayed{id = {Relay, Number}, sender = Sender}}, Waiting) ->
    lists:any(fun(#call{relayed = #relayed{id = {Same, Earlier}, sender = Other}})
                    when Same =:= Relay, Earlier < Number ->
                      Other =:= Sender orelse Other =:= unknown orelse Sender =:= unknown;
                 (_) ->
                      false
              end, Waiting).

%% Deadlines

-spec latest([#call{}]) -> time().
latest(Calls) -> lists:max([Until || #call{until = Until} <- Calls]).

%% @doc Returns the deadline after a delivery. The time that a function has waited must not cause a
%% rollback.
-spec running_until(#call{}, Now :: time()) -> time().
running_until(#call{request = {run, _}, ms = Ms}, Now) -> Now + Ms;
running_until(#call{is_saved = true, until = Until, grace = Grace}, _) -> Until + Grace;
running_until(#call{until = Until}, _) -> Until.

%% @doc Notes that the callback has returned without a reply.
-spec defer(#call{}, Now :: time()) -> #call{}.
defer(#call{is_saved = true} = Call, Now) ->
    extend(Call#call{is_deferred = true, awaited = Now + ?PROMPT_MS}, Now);
defer(#call{request = {root, _}} = Call, Now) ->
    Call#call{is_owed = true, awaited = Now + ?PROMPT_MS, work_until = Now + ?OWED_MS};
defer(Call, Now) ->
    Call#call{is_owed = true, awaited = Now + ?PROMPT_MS}.

%% @doc Notes that the sender of a relayed message has stopped waiting, if this is that message.
-spec abandon(quorate_tree_relay_protocol:mail_id(), Now :: time(), #call{}) -> #call{}.
abandon(Id, Now, #call{relayed = #relayed{id = Id}, until = Until} = Call) ->
    Limit = case Call#call.process of
                undefined -> Now;
                _ -> Now + Call#call.grace
            end,
    Call#call{until = min(Limit, Until), is_abandoned = true};
abandon(_, _, Call) ->
    Call.

%% @doc A handover doesn't wait for the longer grace, as a supervisor doesn't wait for a busy child.
-spec cut_grace(#call{}, Now :: time()) -> #call{}.
cut_grace(#call{uncut = {_, _}} = Call, _) ->
    Call;
cut_grace(#call{process = undefined, grace = Grace} = Call, _) ->
    Call#call{grace = quorate_tree_config:handover_grace(), uncut = {Grace, never}};
cut_grace(#call{until = Until, grace = Grace} = Call, Now) ->
    Short = quorate_tree_config:handover_grace(),
    Call#call{until = min(Until, max(Until - Grace, Now) + Short), grace = Short,
              uncut = {Grace, Until}}.

%% @doc Follows a handover that was given up. Meanwhile the call may have been delivered, abandoned
%% or deferred.
-spec restore_grace(#call{}) -> #call{}.
restore_grace(#call{uncut = none} = Call) ->
    Call;
restore_grace(#call{process = undefined, uncut = {Grace, _}} = Call) ->
    Call#call{grace = Grace, uncut = none};
restore_grace(#call{until = Until, grace = Short, uncut = {Grace, Limit}} = Call) ->
    Call#call{until = max(Until, min(Limit, Until + Grace - Short)), grace = Grace, uncut = none}.

%% @doc Limits the time for which a handover waits for a call.
-spec drain(#call{}, Now :: time()) -> #call{}.
drain(#call{awaited = At} = Call, Now) -> Call#call{awaited = min(At, Now + ?DRAIN_MS)}.

%% Internals

extend(#call{relayed = #relayed{}, is_abandoned = false} = Call, Now) ->
    Call#call{until = Now + ?DEFERRED_MS};
%% Nobody reports when this caller gives up, so its reply counts as work for only a limited time.
extend(#call{request = {root, _}, until = Until} = Call, Now) ->
    Call#call{until = Now + ?DEFERRED_MS, work_until = Until};
extend(Call, _) ->
    Call.
