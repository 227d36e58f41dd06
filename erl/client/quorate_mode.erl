%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses between a member and local mode, and makes callers wait for the member that
%% starts after `net_kernel:start' (quorate_starter).
-module(quorate_mode).

-export([facts/0, is_local_or_development/0, is_release/0, runs_mix/0, is_mix_prod/0]).
-export([is_development/0, choose/2, can_call/0, address/1]).
-export([expect_name/1, await_member/1, put_obstacle/1, obstacle/0]).

-export_type([facts/0]).

-type facts() :: #{has_name := boolean(), is_linux := boolean(), is_development := boolean()}.

-define(STARTER, quorate_starter).
-define(OBSTACLE, quorate_mode_obstacle).
-define(IS_RELEASE, quorate_is_release).

-spec facts() -> facts().
facts() ->
    #{has_name => is_alive(), is_linux => os:type() =:= {unix, linux},
      is_development => is_development()}.

%% @doc Returns whether this node is in local mode, or Mix or rebar3 runs it.
-spec is_local_or_development() -> boolean().
is_local_or_development() -> is_pid(whereis(quorate_local)) orelse is_development().

-spec is_development() -> boolean().
is_development() -> runs_mix() orelse erlang:module_loaded(rebar3) andalso not is_release().

%% @doc Returns whether Mix runs this node. A release may contain Mix, too.
-spec runs_mix() -> boolean().
runs_mix() -> whereis('Elixir.Mix.State') =/= undefined andalso not is_release().

%% @doc Returns whether Mix runs this node in the environment `prod'.
-spec is_mix_prod() -> boolean().
is_mix_prod() ->
    Mix = 'Elixir.Mix',
    runs_mix() andalso case erlang:function_exported(Mix, env, 0) of
                           true -> apply(Mix, env, []) =:= prod;
                           false -> os:getenv("MIX_ENV") =:= "prod"
                       end.

%% @doc Returns whether a boot script of a release has started this node.
-spec is_release() -> boolean().
is_release() ->
    case persistent_term:get(?IS_RELEASE, undefined) of
        undefined ->
            IsRelease = code:get_mode() =:= embedded orelse init:get_argument(boot_var) =/= error,
            ok = persistent_term:put(?IS_RELEASE, IsRelease),
            IsRelease;
        IsRelease ->
            IsRelease
    end.

%% @doc Returns the mode for the setting `member'. Whoever has configured members gets local mode
%% only by asking for it.
-spec choose(term(), facts()) ->
          member | {local, setting | no_name | no_linux} | idle | unsupported.
choose(local, _) -> {local, setting};
choose(embedded, #{is_development := true, is_linux := false}) -> {local, no_linux};
choose(embedded, #{is_development := true, has_name := false}) -> {local, no_name};
choose(_, #{has_name := false}) -> idle;
choose(embedded, #{is_linux := false}) -> unsupported;
choose(_, _) -> member.

%% @doc Returns whether this node can have a member at all.
-spec can_call() -> boolean().
can_call() ->
    (is_alive() andalso obstacle() =:= none) orelse quorate_node_table:members() =:= [local].

%% @doc Returns where messages to a member go.
-spec address(node() | local) -> {quorate, node()} | quorate_local.
address(local) -> quorate_local;
address(Member) -> {quorate, Member}.

%% @doc Sets whether a member is going to start when this node gets a name.
-spec expect_name(boolean()) -> ok.
expect_name(Expects) ->
    persistent_term:put(?MODULE, Expects).

%% @doc Waits while that member starts. Quorate's own processes take part in the start.
-spec await_member(timeout()) -> ok.
await_member(Timeout) ->
    case persistent_term:get(?MODULE, false) andalso is_alive() andalso not is_own() of
        true ->
            try gen_server:call(?STARTER, named, Timeout)
            catch exit:_ -> ok
            end;
        false ->
            ok
    end.

%% @doc Notes why local mode didn't start, for the message of `not_distributed'.
-spec put_obstacle(string() | none) -> ok.
put_obstacle(Text) -> persistent_term:put(?OBSTACLE, Text).

-spec obstacle() -> string() | none.
obstacle() -> persistent_term:get(?OBSTACLE, none).

%% Internals

is_own() ->
    case get('$ancestors') of
        Ancestors when is_list(Ancestors) -> lists:member(quorate_sup, Ancestors);
        _ -> false
    end.
