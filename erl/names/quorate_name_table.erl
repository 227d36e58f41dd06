%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The processes of this node that have names in the cluster. Pure.
%%
%% A name is `expected' from before its registration is sent until the answer is known, because
%% the caller may exit in between, and the name must not outlive the process. Each process has one
%% monitor, however many names it has; the monitor ends with its last name.
-module(quorate_name_table).

-export([new/0, is_watched/2, watch/3, put/4, drop_expected/3, remove/3, ended/3, of_process/2]).

-export_type([names/0, epoch/0]).

-type epoch() :: quorate:epoch() | expected.
-opaque names() :: #{pid() => {reference(), #{quorate:name() => epoch()}}}.

-spec new() -> names().
new() -> #{}.

-spec is_watched(pid(), names()) -> boolean().
is_watched(Pid, Names) -> is_map_key(Pid, Names).

%% @doc Adds a process with its monitor. Its first name follows.
-spec watch(pid(), reference(), names()) -> names().
watch(Pid, Monitor, Names) -> Names#{Pid => {Monitor, #{}}}.

%% @doc Adds a name of a watched process. A registered name is no longer expected, even if
%% somebody registers it once more.
-spec put(quorate:name(), epoch(), pid(), names()) -> names().
put(Name, Epoch, Pid, Names) ->
    #{Pid := {Monitor, Own}} = Names,
    case Own of
        #{Name := _} when Epoch =:= expected -> Names;
        #{} -> Names#{Pid := {Monitor, Own#{Name => Epoch}}}
    end.

%% @doc Drops an expected name whose registration failed. `unused' means that the process has
%% no other name.
-spec drop_expected(quorate:name(), pid(), names()) ->
          {unused, reference(), names()} | {used, names()}.
drop_expected(Name, Pid, Names) ->
    case Names of
        #{Pid := {_, #{Name := expected}}} -> remove(Name, Pid, Names);
        #{} -> {used, Names}
    end.

%% @doc Removes a freed name.
-spec remove(quorate:name(), pid(), names()) -> {unused, reference(), names()} | {used, names()}.
remove(Name, Pid, Names) ->
    case Names of
        #{Pid := {Monitor, #{Name := _} = Own}} when map_size(Own) =:= 1 ->
            {unused, Monitor, maps:remove(Pid, Names)};
        #{Pid := {Monitor, Own}} ->
            {used, Names#{Pid := {Monitor, maps:remove(Name, Own)}}};
        #{} ->
            {used, Names}
    end.

%% @doc Removes a process that has ended, found by its monitor, and returns its names.
-spec ended(pid(), reference(), names()) -> {[{quorate:name(), epoch()}], names()} | error.
ended(Pid, Monitor, Names) ->
    case Names of
        #{Pid := {Monitor, Own}} -> {maps:to_list(Own), maps:remove(Pid, Names)};
        #{} -> error
    end.

-spec of_process(pid(), names()) -> [{quorate:name(), epoch()}].
of_process(Pid, Names) ->
    case Names of
        #{Pid := {_, Own}} -> maps:to_list(Own);
        #{} -> []
    end.
