%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what can change without a message that a hook sees: public tables, atomics, and the
%% processes that have no hook. Each snapshot compares that with the one before.
-module(quorate_tree_poll).

-export([is_needed/1, poll/2, handlers/2]).

-include("../quorate_tree.hrl").

-spec is_needed(#proc{}) -> boolean().
is_needed(#proc{rule = fresh}) -> false;
is_needed(#proc{first = none}) -> true;
is_needed(#proc{first = #{behaviour := other}}) -> true;
is_needed(#proc{first = #{made := Made}, reading = #{tables := Tables}}) ->
    lists:keymember(public, 4, Tables) orelse lists:keymember(atomics, 3, Made);
is_needed(_) -> false.

%% @doc Exits as `sys:get_state/2' does.
-spec poll(#proc{}, quorate_deadline:deadline()) -> #proc{}.
poll(#proc{polled = Before} = Proc, Until) ->
    case read(Proc, Until) of
        #proc{polled = Before} = Same -> Same;
        Changed -> Changed#proc{changed_at = quorate_tree_hook:now()}
    end.

%% @doc Returns the handlers of an event manager, with their states and tables.
-spec handlers(pid(), quorate_deadline:deadline()) -> [term()].
handlers(Pid, Until) -> sys:get_state(Pid, quorate_deadline:timeout(Until)) ++ tables(Pid).

%% Internals

read(#proc{pid = Pid} = Proc, _) when node(Pid) =/= node() ->
    Proc;
read(#proc{kind = task, pid = Pid} = Proc, _) ->
    Proc#proc{polled = tables(Pid)};
read(#proc{kind = plain, pid = Pid, reductions = Before} = Proc, _) ->
    case process_info(Pid, [reductions, message_queue_len]) of
        [{_, Now}, {_, 0}] when Now - Before =< ?NOISE ->
            Proc#proc{reductions = Now, polled = tables(Pid)};
        [{_, Now}, _] ->
            Proc#proc{reductions = Now, polled = tables(Pid), changed_at = quorate_tree_hook:now()};
        undefined ->
            Proc
    end;
read(#proc{kind = event_manager, pid = Pid, polled = {First, _}} = Proc, Until) ->
    Proc#proc{polled = {First, handlers(Pid, Until)}};
read(#proc{first = #{made := Made}, reading = #{body := Body, tables := Tables}} = Proc, _) ->
    Rows = [{Table, encode(Table, Proc#proc.polled)} || {_, Table, _, public} <- Tables],
    Values = [{Ref, values(Ref)} || {Ref, _, atomics} <- Made],
    Proc#proc{polled = maps:from_list([{body, Body} | Rows ++ Values])};
read(Ended, _) ->
    Ended.

%% Unchanged rows need no search for handles. New rows may share huge binaries.
encode(Table, Polled) ->
    Rows = rows(Table),
    case Polled of
        #{Table := {Bytes, _, _} = Before} ->
            case erlang:external_size(Rows) < 2 * byte_size(Bytes)
                andalso term_to_binary(Rows, [{minor_version, 2}]) =:= Bytes of
                true -> Before;
                false -> quorate_tree_terms:encode(Rows)
            end;
        _ ->
            quorate_tree_terms:encode(Rows)
    end.

tables(Pid) ->
    [{Table, ets:info(Table, size), erlang:md5(term_to_binary(rows(Table)))}
     || Table <- quorate_table_index:owned(Pid)].

%% It may be private. If its owner has exited, that is noticed afterwards.
rows(Table) ->
    try ets:tab2list(Table)
    catch error:badarg -> []
    end.

values(Ref) ->
    try values(atomics, Ref)
    catch error:badarg -> values(counters, quorate_tree_otp:counters(Ref))
    end.

values(Module, Array) ->
    [Module:get(Array, Index) || Index <- lists:seq(1, map_get(size, Module:info(Array)))].
