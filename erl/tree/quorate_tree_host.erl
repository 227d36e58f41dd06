%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a tree needs of its worker. In an isolated virtual machine that goes through the
%% channel, and {@link quorate_tree:check/3} has no worker at all.
-module(quorate_tree_host).

-export([new/1, started/2, write/3, tell/2, note/2, for_caller/2, name/1, processes/1]).

-export_type([host/0, event/0]).

-type host() :: {worker | inside, quorate:id()} | none.
-type event() :: crashed | call_failed | root_exited | quorate_tree_report:summary().

-spec new(quorate:id()) -> host().
new(Id) ->
    case whereis(quorate_inside) of
        undefined -> {worker, Id};
        _ -> {inside, Id}
    end.

%% @doc A root that is no supervisor gets the durable timers, also after a rollback.
-spec started(Root :: pid(), host()) -> ok.
started(Root, {worker, Id}) ->
    quorate_start_state:started(Id, #{timers => true}, Root);
started(Root, {inside, _}) ->
    case quorate_process_kind:of_process(Root) of
        supervisor -> ok;
        _ -> quorate_inside:receive_timers(Root)
    end;
started(_, none) ->
    ok.

-spec write(quorate_tree_value:value(), pos_integer(), host()) -> ok | {error, term()}.
write(Value, Ms, {worker, Id}) ->
    written(quorate_writer:write(Id, quorate_current:epoch(), Value, #{timeout => Ms}));
write(Value, Ms, {inside, _}) ->
    case quorate_inside_state:encode(Value) of
        {ok, Bytes} -> written(quorate_inside:write(#{timeout => Ms}, [], Bytes));
        error -> {error, {badarg, state}}
    end;
write(_, _, none) ->
    ok.

-spec tell(event(), host()) -> ok.
tell(Event, {worker, Id}) -> note(Id, Event);
tell(Event, {inside, _}) -> quorate_inside:tell({tree, Event});
tell(_, none) -> ok.

%% @doc Carries out {@link tell/2} on the worker. The texts may be untrusted.
-spec note(quorate:id(), event()) -> ok.
note(Id, crashed) ->
    quorate_deployment_table:count(Id, crashes);
note(Id, call_failed) ->
    quorate_deployment_table:count(Id, failed_calls);
note(Id, root_exited) ->
    quorate_node_table:put_tree(Id, root_exited);
note(Id, {NotCarried, SetAside}) ->
    Status = case NotCarried of <<>> -> carried; _ -> not_carried end,
    ok = quorate_node_table:put_tree(Id, Status),
    ok = finding(Id, tree, NotCarried),
    finding(Id, set_aside, SetAside).

%% @doc The worker refuses pids and functions from inside, and exit reasons often have them.
-spec for_caller({ok, term()} | {error, term()} | retry, host()) ->
          {ok, term()} | {error, term()} | retry.
for_caller({error, {ended, Reason}}, {worker, _}) -> {error, {ended, quorate_reason:short(Reason)}};
for_caller({error, Reason}, {inside, _}) -> {error, plain(Reason)};
for_caller(Result, _) -> Result.

-spec name(host()) -> unicode:chardata().
name({_, Id}) -> quorate_log:text(Id);
name(none) -> "under test".

%% @doc Returns Quorate's processes in the sandbox that don't descend from the wrapper's parent.
-spec processes(host()) -> [pid()].
processes({worker, Id}) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} -> [Writer];
        error -> []
    end;
processes(_) ->
    [].

%% Internals

written({ok, _}) -> ok;
written({error, Reason}) -> {error, Reason}.

finding(Id, Kind, <<>>) -> quorate_server_findings:clear(Id, Kind);
finding(Id, Kind, Text) -> quorate_server_findings:report(Id, Kind, quorate_untrusted:text(Text, 255)).

plain({Kind, Detail}) -> {Kind, acceptable(Detail)};
plain({exception, Class, Reason}) -> {exception, Class, acceptable(Reason)};
plain(Reason) -> Reason.

acceptable(Term) ->
    case quorate_untrusted:decode(quorate_untrusted:encode(Term)) of
        {ok, _} -> Term;
        {error, _} -> quorate_inside:text(Term)
    end.
