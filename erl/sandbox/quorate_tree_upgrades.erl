%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The versions of the modules that trees have run on this node, and the appups that have
%% asked for a conversion without a new `vsn'. Trees convert a state only for a new `vsn', and the
%% release handler doesn't see their processes, so such a state is never converted.
%%
%% That finding is about code, and also concerns sleeping trees. So it lasts until the module has
%% another `vsn', or `health_accepts' has `code_change' for it.
-module(quorate_tree_upgrades).

-export([new/0, note/3, versions/0, converted/3, forget/1, summary/0]).

-define(SKIPPED, quorate_tree_skipped_appups).
-define(EXAMPLES, 3).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    ?SKIPPED = ets:new(?SKIPPED, [named_table, public, ordered_set]),
    ok.

%% @doc Called by each server of a tree at its start. Isolated trees and `check/3' are left out.
-spec note(module(), Checksum :: integer(), Vsn :: term()) -> ok.
note(Module, Checksum, Vsn) ->
    Key = {Module, Checksum, Vsn},
    try ets:member(?MODULE, Key) orelse quorate_node_table:context(group_leader()) of
        {ok, Id, _} -> true = ets:insert(?MODULE, {Key, Id}), ok;
        _ -> ok
    catch
        error:badarg -> ok
    end.

-spec versions() -> [{module(), Vsn :: term()}].
versions() -> [{Module, Vsn} || {{Module, _, Vsn}, _} <- ets:tab2list(?MODULE)].

%% @doc An appup has loaded this code, and has had the processes of its module converted.
-spec converted(module(), Checksum :: integer(), Vsn :: term()) -> ok.
converted(Module, Checksum, Vsn) ->
    case [Id || {{Same, Other, Known}, Id} <- ets:tab2list(?MODULE),
                Same =:= Module, Other =/= Checksum, Known =:= Vsn] of
        [] ->
            ok;
        [Id | _] ->
            true = ets:insert(?SKIPPED, {Module, Vsn, Id}),
            log(Module, Id)
    end.

%% @doc Ends the findings about the modules whose version has changed since.
-spec forget(HasChanged :: fun((module(), Vsn :: term()) -> boolean())) -> ok.
forget(HasChanged) ->
    _ = [ets:delete(?SKIPPED, Module) || {Module, Vsn, _} <- ets:tab2list(?SKIPPED),
                                         HasChanged(Module, Vsn)],
    ok.

%% @doc Returns the key for a keep-alive, as quorate_server_findings does.
-spec summary() -> #{trees_not_converted => {pos_integer(), [{quorate:id(), binary()}]}}.
summary() ->
    case [{Id, text(Module)} || {Module, _, Id} <- ets:tab2list(?SKIPPED),
                                not quorate_health_config:accepts(Module, code_change)] of
        [] -> #{};
        All -> #{trees_not_converted => {length(All), lists:sublist(All, ?EXAMPLES)}}
    end.

%% Internals

log(Module, Id) ->
    case quorate_health_config:accepts(Module, code_change) of
        true ->
            ok;
        false ->
            logger:warning("quorate: an appup has upgraded ~0tp without a new vsn, so trees such "
                           "as ~ts run the new code on their old states, and code_change is never "
                           "called for them. Give the module a higher -vsn, and load it again. If "
                           "the states need no conversion, add code_change for that module to the "
                           "setting health_accepts", [Module, quorate_log:text(Id)])
    end.

text(Module) ->
    Text = io_lib:format("an appup has upgraded ~0tp without a new vsn, so no tree has converted "
                         "its state; give it a higher -vsn", [Module]),
    quorate_untrusted:text(unicode:characters_to_binary(Text), 255).
