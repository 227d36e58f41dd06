%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parts of a server that need the cluster, in an isolated virtual machine. quorate_inside
%% loads this module as quorate_server_storage, quorate_server_code and quorate_server_client; the
%% worker runs the real ones (quorate_isolated_store).
-module(quorate_inside_server).

-export([new/1, timers/1, has_pins/1, configure/2, write/4]).
-export([relocate/3, follow/4, may_run/4, count_failure/1, put_tasks/2]).
-export([call/3, cast/3, delete/2]).

-define(DELETE_AFTER, '$delete_after').

%% As quorate_server_storage

-spec new(map()) -> inside.
new(_) -> inside.

-spec timers(inside) -> quorate_timers:timers().
timers(inside) ->
    maps:from_list([{quorate_untrusted:trust(Key),
                     setelement(2, Timer, quorate_untrusted:trust(element(2, Timer)))}
                    || {Key, Timer} <- maps:to_list(map_get(timers, quorate_inside:about()))]).

-spec has_pins(inside) -> boolean().
has_pins(inside) -> quorate_inside:request(has_pins, <<>>).

-spec configure(map(), inside) -> inside.
configure(_, inside) -> inside.

-spec write({quorate_server, 1, map()}, pos_integer(), quorate_timers:timers(), inside) ->
          {ok, inside} | {refused, term()}.
write({quorate_server, 1, Value}, _, All, inside) ->
    #{state_max := Max} = quorate_inside:about(),
    [State, Requests] = [case Value of
                             #{Key := Part} -> quorate_untrusted:encode(Part);
                             #{} -> <<>>
                         end || Key <- [state, requests]],
    Head = case Value of
               #{state := _, vsn := Vsn} -> {Vsn, byte_size(State)};
               #{} -> none
           end,
    case quorate_frame:timers(maps:remove(?DELETE_AFTER, All)) of
        {ok, Timers} when byte_size(State) + byte_size(Requests) =< Max ->
            Request = {server_write, Head, Timers, maps:get(?DELETE_AFTER, All, none)},
            case quorate_inside:request(Request, [State, Requests]) of
                ok -> {ok, inside};
                Refused -> Refused
            end;
        {ok, _} -> {refused, {limit, size}};
        {error, Limit} -> {refused, Limit}
    end.

%% As quorate_server_code

-spec relocate(quorate:id(), module(), non_neg_integer()) -> boolean().
relocate(_, _, Vsn) -> quorate_inside:request({relocate, Vsn}, <<>>).

-spec follow(quorate:id(), map(), module(), map()) -> ok.
follow(_, _, _, _) -> ok.

-spec may_run(quorate:id(), map(), module(), map()) -> true.
may_run(_, _, _, _) -> true.

-spec count_failure(failed_calls | failed_checkpoints | no_code) -> ok.
count_failure(Kind) -> quorate_inside:tell({failed, Kind}).

-spec put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
put_tasks(_, Tasks) -> quorate_inside:tell({tasks, Tasks}).

%% As quorate_server_client

-spec call(term(), term(), term()) -> {error, forbidden}.
call(_, _, _) -> denied(<<"quorate_server:call">>).

-spec cast(term(), term(), term()) -> {error, forbidden}.
cast(_, _, _) -> denied(<<"quorate_server:cast">>).

-spec delete(term(), term()) -> {error, forbidden}.
delete(_, _) -> denied(<<"quorate_server:delete">>).

%% Internals

denied(Function) ->
    ok = quorate_inside:tell({denied, Function}),
    {error, forbidden}.
