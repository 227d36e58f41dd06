%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the running trees that aren't durable, although the application's code asks for that.
%% A tree keeps the options with which it was created.
%% The member makes the note `trees_not_durable' of this.
-module(quorate_not_durable).

-export([put_supervisor/3, put_durable/2, tell_owner/1]).
%% Other nodes call this.
-export([report/1]).

-define(ASK_MS, 5000).

%% @doc Takes the option `tree' of a supervisor. Its children may have started before it.
-spec put_supervisor(Name :: atom(), Prefix :: binary(), Tree :: term()) -> ok.
put_supervisor(Name, Prefix, Tree) ->
    case quorate_tree_spec:user_options(Tree) of
        {ok, #{durable := true}} ->
            ok = persistent_term:put(?MODULE, (prefixes())#{Name => Prefix}),
            lists:foreach(fun report/1, lists:filter(fun is_expected/1, running()));
        _ ->
            persistent_term:put(?MODULE, maps:remove(Name, prefixes()))
    end.

%% @doc Records the option of a tree that starts on this node, or is changed there.
-spec put_durable(quorate:id(), boolean()) -> ok.
put_durable(Id, IsDurable) ->
    ok = quorate_node_table:put_flag(Id, is_durable, IsDurable),
    case not IsDurable andalso is_expected(Id) of
        true -> add_finding(Id);
        false -> quorate_server_findings:clear(Id, not_durable)
    end.

%% @doc The log has a warning too, which has to do if the owner is out of reach.
-spec tell_owner(quorate:id()) -> ok.
tell_owner(Id) ->
    case quorate_client:read(quorate, sandbox, [Id]) of
        {ok, #{worker := Worker}} when Worker =/= undefined ->
            _ = quorate_remote:multicall([Worker], ?MODULE, report, [Id], ?ASK_MS),
            ok;
        _ ->
            ok
    end.

-spec report(quorate:id()) -> ok.
report(Id) ->
    case quorate_node_table:is_tree(Id) andalso not quorate_node_table:flag(Id, is_durable) of
        true -> add_finding(Id);
        false -> ok
    end.

%% Internals

add_finding(Id) -> quorate_server_findings:report(Id, not_durable, <<"durable: true is missing">>).

prefixes() -> persistent_term:get(?MODULE, #{}).

is_expected(Id) ->
    lists:any(fun(Prefix) -> binary:longest_common_prefix([Id, Prefix]) =:= byte_size(Prefix) end,
              maps:values(prefixes())).

running() ->
    try [Id || #{id := Id} <- quorate_node_table:list()]
    catch error:badarg -> [] % the application hasn't started
    end.
