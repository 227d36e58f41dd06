%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parts of a server that need the cluster, in an isolated virtual machine. quorate_inside
%% loads this module as quorate_server_writer, quorate_server_worker, quorate_server_client,
%% quorate_server_delivery, quorate_permit, quorate_server_findings and quorate_time_zone; the
%% worker runs the real ones (quorate_isolated_store, quorate_isolated_messages,
%% quorate_isolated_permits).
-module(quorate_inside_server).

-export([new/1, timers/1, has_pins/1, configure/2, delete_history/1, same_state/1, write/4]).
-export([state/1, restore/1, prepare/3, begin_timer/3, has_job_options/1]).
-export([relocate/3, follow/4, may_run/4, count_failure/1, count_exception/2, put_tasks/2]).
-export([is_stopping/1, may_begin_job/1, count_cut/1]).
-export([call/3, cast/3, delete/2]).
-export([address/2, deliver/1, removed/2, receipt/1]).
-export([request/2, release/1]).
-export([report/3, clear/2]).
-export([offset/2]).

%% What the next write has to tell the worker.
-type storage() :: inside | deleted | same_state.

-define(DELETE_AFTER, '$delete_after').

%% As quorate_server_writer

-spec new(map()) -> inside.
new(_) -> inside.

-spec state(map()) -> undefined | {ok, term()}.
state(#{state := {ok, {quorate_server, 1, #{} = Value}}}) ->
    Decoded = quorate_inside_state:decode_all(Value),
    {ok, {quorate_server, 1, quorate_outbox_return:decode(fun quorate_untrusted:trust/1, Decoded)}};
state(#{state := {ok, Stored}}) ->
    {ok, quorate_inside_state:decode(Stored)};
state(#{state := undefined}) ->
    undefined.

-spec timers(inside) -> quorate_timers:timers().
timers(inside) ->
    maps:from_list([{quorate_untrusted:trust(Key),
                     setelement(2, Timer, quorate_untrusted:trust(element(2, Timer)))}
                    || {Key, Timer} <- maps:to_list(map_get(timers, quorate_inside:about()))]).

-spec restore(inside) -> quorate_outbox:restore() | unknown.
restore(inside) -> map_get(restore, quorate_inside:about()).

-spec has_job_options(storage()) -> false.
has_job_options(_) -> false.

-spec has_pins(storage()) -> boolean().
has_pins(_) -> quorate_inside:request(has_pins, <<>>).

-spec configure(map(), Storage) -> Storage.
configure(_, Storage) -> Storage.

-spec delete_history(storage()) -> deleted.
delete_history(_) -> deleted.

-spec same_state(storage()) -> same_state.
same_state(_) -> same_state.

-spec prepare({quorate_server, 1, map()}, term(), Storage) -> {non_neg_integer(), Storage}.
prepare({_, _, Fields}, _, Storage) -> {erlang:external_size(Fields), Storage}.

-spec write({quorate_server, 1, map()}, pos_integer(), quorate_timers:timers(), storage()) ->
          {ok, inside} | {refused, term()}.
write({quorate_server, 1, Value}, _, All, Storage) ->
    Keys = [Key || Key <- [state, requests, outbox], is_map_key(Key, Value)],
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
    [Outbox, State, _] = Tail = [maps:get(Key, Parts, <<>>) || Key <- [outbox, state, requests]],
    Head = case Value of
               #{state := _, vsn := Vsn} when Storage =:= same_state ->
                   {same_state, {Vsn, byte_size(State)}};
               #{state := _, vsn := Vsn} -> {Vsn, byte_size(State)};
               #{} when Storage =:= deleted -> deleted;
               #{} -> none
           end,
    case quorate_frame:timers(maps:remove(?DELETE_AFTER, All)) of
        {ok, Timers} ->
            Write = {server_write, Head, Timers, maps:get(?DELETE_AFTER, All, none)},
            Request = case Outbox of
                          <<>> -> Write;
                          _ -> {with_outbox, byte_size(Outbox), Write}
                      end,
            case quorate_inside:request(Request, Tail) of
                ok -> {ok, inside};
                Refused -> Refused
            end;
        {error, Limit} -> {refused, Limit}
    end.

%% As quorate_server_worker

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

-spec count_exception(atom(), quorate_server_callback:exception()) -> ok.
count_exception(Callback, Exception) ->
    quorate_inside:tell({exception, quorate_exception:summary(Callback, Exception)}).

-spec put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
put_tasks(_, Tasks) -> quorate_inside:tell({tasks, Tasks}).

-spec is_stopping(quorate:id()) -> boolean().
is_stopping(_) -> quorate_inside:request({jobs, is_stopping}, <<>>).

-spec may_begin_job(quorate:id()) -> boolean().
may_begin_job(_) -> quorate_inside:request({jobs, may_begin}, <<>>).

-spec count_cut(quorate:id()) -> ok.
count_cut(_) -> quorate_inside:tell({jobs, was_cut}).

%% As quorate_server_client

-spec call(term(), term(), term()) -> {error, forbidden}.
call(_, _, _) -> quorate_inside:forbid(quorate_server, call).

-spec cast(term(), term(), term()) -> {error, forbidden}.
cast(_, _, _) -> quorate_inside:forbid(quorate_server, cast).

-spec delete(term(), term()) -> {error, forbidden}.
delete(_, _) -> quorate_inside:forbid(quorate_server, delete).

%% As quorate_server_delivery

-spec address({module(), term()}, binary()) -> {ok, quorate:id(), binary()} | {error, term()}.
address({Module, Key}, Message) when is_integer(Key) ->
    address({Module, integer_to_binary(Key)}, Message);
address({Module, Given}, Message) ->
    case io_lib:printable_unicode_list(Given) of
        true -> to_receiver(address, Module, unicode:characters_to_binary(Given), [Message]);
        false -> to_receiver(address, Module, Given, [Message])
    end.

-spec deliver(map()) -> {ok, map()} | {error, term()}.
deliver(#{to := #{id := Id}, sender := {_, Stream}, messages := Messages} = Delivery) ->
    case {offer(Delivery), Messages} of
        {{error, forbidden}, [{Number, refuse}]} ->
            Recall = #{receiver => Id, stream => Stream, number => Number},
            quorate_inside:request({outbox, {recall, Recall}}, <<>>);
        {Result, _} ->
            Result
    end.

offer(#{to := #{module := Module, key := Key}, sender := {_, Stream}, messages := Messages,
        timeout := Ms}) ->
    Sizes = [{Number, case Bytes of refuse -> 0; _ -> byte_size(Bytes) end}
             || {Number, Bytes} <- Messages],
    to_receiver({deliver, Stream, Sizes, Ms}, Module, Key,
                [Bytes || {_, Bytes} <- Messages, is_binary(Bytes)]).

to_receiver(How, Module, Key, Messages) when is_binary(Key), byte_size(Key) =< 255 ->
    case lists:all(fun(Bytes) -> byte_size(Bytes) =< quorate_untrusted:size_max() end, Messages) of
        true -> quorate_inside:request({outbox, {How, atom_to_binary(Module), Key}}, Messages);
        false -> {error, {unsafe_message, too_large}}
    end;
to_receiver(_, _, _, _) ->
    {error, {badarg, key}}.

-spec removed(quorate:id(), [{quorate_outbox:sender(), quorate_outbox:serial()}]) -> term().
removed(_, Senders) -> quorate_inside:request({outbox, {removed, Senders}}, <<>>).

%% The worker would refuse a receipt with a pid or a fun in it.
-spec receipt(map()) -> map().
receipt(Receipt) ->
    maps:map(fun(error, Reason) -> quorate_reason:kind(Reason); (_, Value) -> Value end,
             maps:with([last, refused, error], Receipt)).

%% As quorate_permit

-spec request(pos_integer(), quorate_permit:request()) -> pos_integer().
request(Ticket, Request) ->
    ok = quorate_inside:tell({permit, Ticket, maps:with([for, tenant, waited], Request)}),
    Ticket.

-spec release(pos_integer()) -> ok.
release(Ticket) -> quorate_inside:tell({permit, Ticket, release}).

%% As quorate_server_findings

-spec report(quorate:id(), quorate_server_findings:kind(), binary() | earlier) -> ok.
report(_, Kind, Text) -> quorate_inside:tell({finding, Kind, Text}).

-spec clear(quorate:id(), quorate_server_findings:kind()) -> ok.
clear(_, Kind) -> quorate_inside:tell({finding, Kind, clear}).

%% As quorate_time_zone

-spec offset(binary(), integer()) -> {ok, integer()} | {error, quorate_time_zone:why()}.
offset(Zone, Seconds) -> quorate_inside:request({time_zone, Zone, Seconds}, <<>>).
