%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parts of a server that need the cluster, in an isolated virtual machine. quorate_inside
%% loads this module as quorate_server_writer, quorate_server_code, quorate_server_client and
%% quorate_server_findings; the worker runs the real ones (quorate_isolated_store).
-module(quorate_inside_server).

-export([new/1, timers/1, has_pins/1, configure/2, delete_history/1, write/4]).
-export([state/1, begin_timer/3]).
-export([relocate/3, follow/4, may_run/4, count_failure/1, put_tasks/2]).
-export([call/3, cast/3, delete/2]).
-export([report/3, clear/2]).

-define(DELETE_AFTER, '$delete_after').

%% As quorate_server_writer

-spec new(map()) -> inside.
new(_) -> inside.

-spec state(map()) -> undefined | {ok, term()}.
state(#{state := {ok, {quorate_server, 1, #{} = Value}}}) ->
    {ok, {quorate_server, 1, quorate_inside_state:decode_all(Value)}};
state(#{state := {ok, Stored}}) ->
    {ok, quorate_inside_state:decode(Stored)};
state(#{state := undefined}) ->
    undefined.

-spec timers(inside) -> quorate_timers:timers().
timers(inside) ->
    maps:from_list([{quorate_untrusted:trust(Key),
                     setelement(2, Timer, quorate_untrusted:trust(element(2, Timer)))}
                    || {Key, Timer} <- maps:to_list(map_get(timers, quorate_inside:about()))]).

-spec has_pins(inside | deleted) -> boolean().
has_pins(_) -> quorate_inside:request(has_pins, <<>>).

-spec configure(map(), Storage) -> Storage.
configure(_, Storage) -> Storage.

-spec delete_history(inside | deleted) -> deleted.
delete_history(_) -> deleted.

-spec write({quorate_server, 1, map()}, pos_integer(), quorate_timers:timers(), inside | deleted) ->
          {ok, inside} | {refused, term()}.
write({quorate_server, 1, Value}, _, All, Storage) ->
    Keys = [Key || Key <- [state, requests], is_map_key(Key, Value)],
    case quorate_inside_state:encode([map_get(Key, Value) || Key <- Keys], forms()) of
        {ok, Parts} -> send(Value, maps:from_list(lists:zip(Keys, Parts)), All, Storage);
        error -> {refused, {limit, size}}
    end.

%% With save/1 a server holds what it has loaded, its state, and what save/1 makes of that.
forms() ->
    case erlang:function_exported(map_get(module, quorate_inside:about()), save, 1) of
        true -> 3;
        false -> 1
    end.

send(Value, Parts, All, Storage) ->
    [State, Requests] = [maps:get(Key, Parts, <<>>) || Key <- [state, requests]],
    Head = case Value of
               #{state := _, vsn := Vsn} -> {Vsn, byte_size(State)};
               #{} when Storage =:= deleted -> deleted;
               #{} -> none
           end,
    case quorate_frame:timers(maps:remove(?DELETE_AFTER, All)) of
        {ok, Timers} ->
            Request = {server_write, Head, Timers, maps:get(?DELETE_AFTER, All, none)},
            case quorate_inside:request(Request, [State, Requests]) of
                ok -> {ok, inside};
                Refused -> Refused
            end;
        {error, Limit} -> {refused, Limit}
    end.

%% As quorate_server_code

-spec relocate(quorate:id(), module(), non_neg_integer()) -> boolean().
relocate(_, _, Vsn) -> quorate_inside:request({relocate, Vsn}, <<>>).

-spec follow(quorate:id(), map(), module(), map()) -> ok.
follow(_, _, _, _) -> ok.

-spec may_run(quorate:id(), map(), module(), map()) -> true.
may_run(_, _, _, _) -> true.

%% The worker has to know of the timer before its callback can end this machine.
-spec begin_timer(quorate:id(), term(), quorate_timers:timer()) -> ok.
begin_timer(_, Name, _) -> quorate_inside:request({firing, quorate_untrusted:key(Name)}, <<>>).

-spec count_failure(failed_calls | failed_checkpoints | no_code) -> ok.
count_failure(Kind) -> quorate_inside:tell({failed, Kind}).

-spec put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
put_tasks(_, Tasks) -> quorate_inside:tell({tasks, Tasks}).

%% As quorate_server_client

-spec call(term(), term(), term()) -> {error, forbidden}.
call(_, _, _) -> quorate_inside:forbid(quorate_server, call).

-spec cast(term(), term(), term()) -> {error, forbidden}.
cast(_, _, _) -> quorate_inside:forbid(quorate_server, cast).

-spec delete(term(), term()) -> {error, forbidden}.
delete(_, _) -> quorate_inside:forbid(quorate_server, delete).

%% As quorate_server_findings

-spec report(quorate:id(), timer | load, binary() | earlier) -> ok.
report(_, Kind, Text) -> quorate_inside:tell({finding, Kind, Text}).

-spec clear(quorate:id(), timer | load) -> ok.
clear(_, Kind) -> quorate_inside:tell({finding, Kind, clear}).
