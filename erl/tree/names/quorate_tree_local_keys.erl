%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The setting `local_keys', for tests: a process outside of all sandboxes may take a name or
%% key of a tree. The processes of this node then find it in place of that tree.
-module(quorate_tree_local_keys).

-export([may_register/0, holder/1]).

-spec may_register() -> boolean().
may_register() -> is_on() andalso is_outside(self()).

-spec holder(quorate_tree_relay_protocol:target()) -> pid() | none.
holder(Target) ->
    case is_on() of
        true -> if_outside(quorate_tree_relay_protocol:holder(Target));
        false -> none
    end.

%% Internals

if_outside({Pid, _}) ->
    case is_outside(Pid) of
        true -> Pid;
        false -> none
    end;
if_outside(none) ->
    none.

is_on() ->
    not quorate_mode:is_release()
        andalso (quorate_setting_values:at_start(local_keys)
                 orelse application:get_env(quorate, local_keys) =:= {ok, true}).

is_outside(Pid) ->
    case process_info(Pid, group_leader) of
        {_, Leader} -> quorate_node_table:context(Leader) =:= error;
        undefined -> false
    end.
