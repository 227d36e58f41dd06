%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Refuses `update_all' and `upgrade' while a deployment is unfinished, or the workers' code
%% differs. Older code could bring back what the update has corrected, or fail on an upgraded state,
%% and a rollback could drop the writes.
-module(quorate_server_update_check).

-export([run/2]).
-export([code/3]).

-define(ASK_MS, 5000).
%% By then the members have noticed a worker that is gone, or have elected a leader.
-define(RETRY_MS, 15000).
-define(PAUSE_MS, 200).

-spec run(module(), quorate_server_change:change()) -> ok | {error, quorate_server:update_error()}.
run(Module, Change) -> run(Module, Change, quorate_deadline:in(?RETRY_MS)).

%% @doc Describes the code of this node: the module of the servers whose ids begin with `Prefix',
%% its `vsn', and the digest of the function's module. Other nodes call it.
-spec code(module(), Prefix :: binary(), OfFunction :: [module()]) ->
          {module(), non_neg_integer(), [quorate_server_reload:digest()]} | {error, term()}.
code(Given, Prefix, OfFunction) ->
    Arguments = #{module => Given, key => <<>>, scope => <<>>, options => #{}},
    Module = quorate_server_finder:find(Prefix, Arguments),
    case quorate_server_view:vsn(Module) of
        {ok, Vsn} -> {Module, Vsn, lists:map(fun digest/1, OfFunction)};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

run(Module, Change, Until) ->
    case check(Module, Change) of
        ok ->
            ok;
        {error, Reason} ->
            case is_temporary(Reason) andalso quorate_deadline:left(Until) > ?PAUSE_MS of
                true -> receive after ?PAUSE_MS -> run(Module, Change, Until) end;
                false -> {error, Reason}
            end
    end.

is_temporary({unreachable, _}) -> true;
is_temporary(Reason) -> quorate_deadline:is_temporary(Reason, repeatable).

check(Module, Change) ->
    case {check_release(quorate_server_options:read(Module)), quorate:workers()} of
        {{error, Reason}, _} -> {error, Reason};
        {ok, {error, Reason}} -> {error, Reason};
        {ok, Rows} -> check_code([Node || #{name := Node, up := true} <- Rows], Module, Change)
    end.

check_release({ok, #{app := App}}) ->
    case quorate_deployment:status(App) of
        {ok, #{status := Status}} when Status =:= finished; Status =:= rolled_back -> ok;
        {ok, #{deployment := Number}} -> {error, {in_progress, Number}};
        {error, None} when None =:= not_found; None =:= unknown_app; None =:= unsupported -> ok;
        {error, Reason} -> {error, Reason}
    end;
check_release({ok, _}) ->
    ok;
check_release({error, Reason}) ->
    {error, Reason}.

check_code(Nodes, Module, Change) ->
    {ok, Prefix} = quorate_server_options:prefix(Module, <<>>),
    Args = [Module, Prefix, modules(Change)],
    Own = apply(?MODULE, code, Args),
    Answers = quorate_remote:multicall(Nodes, ?MODULE, code, Args, ?ASK_MS),
    case maps:groups_from_list(fun({_, Answer}) -> verdict(Answer, Own) end,
                               fun({Node, _}) -> Node end, lists:zip(Nodes, Answers)) of
        #{different_code := Different} -> {error, {different_code, Different}};
        #{unreachable := Silent} -> {error, {unreachable, Silent}};
        #{} -> ok
    end.

%% A worker without the module never loads its states.
verdict({ok, Own}, Own) -> ok;
verdict({ok, {error, {no_code, _}}}, _) -> ok;
verdict({error, {erpc, _}}, _) -> unreachable;
verdict(_, _) -> different_code.

modules(upgrade) -> [];
modules({Module, _, _}) -> [Module];
modules(Fun) -> [element(2, erlang:fun_info(Fun, module))].

digest(Module) ->
    _ = code:ensure_loaded(Module),
    quorate_server_reload:digest(Module).
