%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether this node's release has raised the `vsn' of a module above that on another
%% worker. That worker refuses the trees that were saved here, so a rollback would strand them.
-module(quorate_raised_versions).

-export([report/2]).

%% The leader's survey also waits for the user's check.
-define(ASK_MS, 500).

%% @doc Returns the key for the answer to the survey of a deployment.
-spec report(App :: binary(), Deployment :: pos_integer()) -> #{raises_vsn => true}.
report(App, Deployment) ->
    case persistent_term:get({?MODULE, App}, none) of
        {Deployment, Report} -> Report;
        _ -> report(App, Deployment, declared(App))
    end.

%% Internals

declared(App) ->
    [{Entry, Module} || Module <- quorate_release:modules_of(App),
                        erlang:function_exported(Module, init, 1),
                        #{vsn := _} = Entry <- [quorate_tree_code:describe(Module)]].

%% Each survey tries again until there is a tree, and all peers have answered.
report(App, Deployment, []) ->
    keep(App, Deployment, #{});
report(App, Deployment, Declared) ->
    case [Node || has_tree(App), Node <- peers(App)] of
        [] -> #{};
        Peers -> compare(App, Deployment, Declared, Peers)
    end.

compare(App, Deployment, Declared, Peers) ->
    Answers = [Answer || {Entry, Module} <- Declared,
                         Answer <- quorate_remote:multicall(Peers, quorate_tree_code, compare_vsn,
                                                            [Entry, Module], ?ASK_MS)],
    case {lists:keymember(throw, 1, Answers), lists:keymember(error, 1, Answers)} of
        {true, _} -> keep(App, Deployment, #{raises_vsn => true});
        {false, false} -> keep(App, Deployment, #{});
        {false, true} -> #{}
    end.

keep(App, Deployment, Report) ->
    ok = persistent_term:put({?MODULE, App}, {Deployment, Report}),
    Report.

has_tree(App) ->
    lists:any(fun quorate_node_table:is_tree/1, quorate_deployment_table:deployed(App)).

%% The workers with another release of the application.
peers(App) ->
    Nodes = nodes(),
    Own = quorate_release:offer(),
    Offers = quorate_remote:multicall(Nodes, quorate_release, offer, [], ?ASK_MS),
    [Node || {Node, {ok, #{releases := Releases} = Offer}} <- lists:zip(Nodes, Offers),
             Offer =/= Own,
             binary:match(Releases, <<(byte_size(App)):32, App/binary>>) =/= nomatch].
