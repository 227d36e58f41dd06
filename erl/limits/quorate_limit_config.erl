%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the definition of a limit for jobs: in the cluster's configuration, where changes at
%% runtime are kept, or else in this node's setting `limits'. What a test changes has the test's
%% scope in its key, and applies to that test only.
-module(quorate_limit_config).

-export([put_setting/1, find/2, watch/2, get_limit/1, set_limit/2, reset_limit/1]).

-type reason() :: unknown_limit | invalid_limit | quorate_config_sync:reason().

-spec put_setting(#{quorate_limit:name() => quorate_limit:limit()}) -> ok.
put_setting(Limits) -> persistent_term:put(?MODULE, Limits).

%% @doc `invalid_limit': the configuration was changed without {@link set_limit/2}.
-spec find(Scope :: binary(), quorate_limit:name()) ->
          {ok, quorate_limit:limit()} | {error, reason()}.
find(Scope, Name) ->
    case {quorate_config_sync:get(key(Scope, Name)), persistent_term:get(?MODULE, #{})} of
        {{ok, Stored, _}, _} ->
            case quorate_limit:parse(Stored) of
                {ok, Limit} -> {ok, Limit};
                {error, _} -> {error, invalid_limit}
            end;
        {{error, not_found}, _} when Scope =/= <<>> -> find(<<>>, Name);
        {{error, not_found}, #{Name := Limit}} -> {ok, Limit};
        {{error, not_found}, #{}} -> {error, unknown_limit};
        {{error, Reason}, _} -> {error, Reason}
    end.

%% @doc Has the caller told when {@link find/2} may have another result; see
%% {@link quorate_config_sync:watch/1}.
-spec watch(Scope :: binary(), quorate_limit:name()) -> ok.
watch(Scope, Name) ->
    lists:foreach(fun(Each) -> quorate_config_sync:watch(key(Each, Name)) end,
                  lists:usort([<<>>, Scope])).

%% @doc See {@link quorate_server:limit/1}.
-spec get_limit(term()) -> {ok, quorate_limit:limit()} | {error, reason()}.
get_limit(Given) -> with_name(Given, fun find/2).

%% @doc See {@link quorate_server:set_limit/2}.
-spec set_limit(term(), term()) -> ok | {error, reason()}.
set_limit(Given, Definition) ->
    case quorate_limit:parse(Definition) of
        {ok, Limit} ->
            with_name(Given, fun(Scope, Name) ->
                ok = quorate_limit:warn_of_mistakes(Name, Definition),
                ok = quorate_explore_hooks:note(Scope, {config, key(Scope, Name)}),
                changed(quorate_config_sync:set(#{key(Scope, Name) => Limit}))
            end);
        {error, Why} ->
            {error, {badarg, {limit, Why}}}
    end.

%% @doc See {@link quorate_server:reset_limit/1}.
-spec reset_limit(term()) -> ok | {error, reason()}.
reset_limit(Given) ->
    with_name(Given, fun(Scope, Name) -> changed(quorate_config_sync:delete(key(Scope, Name))) end).

%% Internals

key(Scope, Name) -> <<"job_limits.", Scope/binary, Name/binary>>.

with_name(Given, Fun) ->
    case quorate_limit:name(Given) of
        {ok, Name} -> Fun(quorate_server_table:scope(), Name);
        error -> {error, {badarg, {limit, <<"a name has up to 64 ASCII characters, without blanks "
                                            "and =">>}}}
    end.

changed({ok, _}) -> ok;
changed({error, Reason}) -> {error, Reason}.
