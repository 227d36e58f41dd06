%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The setting `tree_rules': rules for the children of all trees, which are deployed with the
%% code. Only here can a rule be `{from_init, Fields}', because 0.9.0 can't read such a stored rule.
-module(quorate_tree_config).

-export([check/1, configure/1, read/0, rules/0, configure_carry/1, carry/0]).
-export([check_call_grace/1, configure_call_grace/1, call_grace/0, default_call_grace/0]).
-export([configure_retry_timers/1, retries_timers/0]).
-export([hints/0, check_accepts/1, configure_accepts/1, accepted/0, accepts/2]).

-export_type([rules/0, field/0, hint/0, accepted/0]).

-type rules() :: #{ModuleOrChildId :: term() => atom() | {from_init, [field()]}}.
%% The keys of maps and keyword lists, and the positions in tuples, that lead to a value.
-type field() :: [term(), ...].
-type hint() :: start_effect | founder | pid_handed_out | monotonic_time | outside_table
              | local_registry | ignored_down | state_from_database | terminate_effect | pg_monitor
              | anonymous_function.
-type accepted() :: #{module() => [hint()]}.

-define(GRACE_MS, 5000).
%% It is the only limit on a call that hangs.
-define(GRACE_MAX_MS, 3600000).

-spec check(term()) -> {ok, rules()} | {error, string()}.
check(Given) ->
    try maps:map(fun rule/2, quorate_input:map(Given)) of
        Rules -> {ok, Rules}
    catch
        throw:{invalid, Key, Rule} ->
            invalid("has ~0tp for ~0tp; a rule is fresh, keep, skip_terminate, an adapter module, "
                    "or {from_init, Fields}", [Rule, Key]);
        error:{badmap, _} ->
            invalid("is a map from modules or child ids to rules, not ~0tp", [Given])
    end.

%% @doc For rules that aren't in the application's environment.
-spec configure(rules()) -> ok.
configure(Rules) -> persistent_term:put(?MODULE, Rules).

%% @doc Also works without the application, as `quorate_tree:check/3' does.
-spec read() -> {ok, rules()} | {error, string()}.
read() ->
    case application:get_env(quorate, tree_rules, nil) of
        nil -> {ok, persistent_term:get(?MODULE, #{})};
        Given -> check(Given)
    end.

%% @doc If the environment has become invalid, the rules from the node's start stay in force.
-spec rules() -> rules().
rules() ->
    case read() of
        {ok, Rules} -> Rules;
        {error, _} -> persistent_term:get(?MODULE, #{})
    end.

-spec configure_carry(all | state) -> ok.
configure_carry(What) -> persistent_term:put({?MODULE, carry}, What).

%% @doc Returns the setting `tree_carry', which is read like the rules.
-spec carry() -> all | state.
carry() ->
    case application:get_env(quorate, tree_carry) of
        {ok, What} when What =:= all; What =:= state -> What;
        _ -> persistent_term:get({?MODULE, carry}, all)
    end.

-spec configure_retry_timers(boolean()) -> ok.
configure_retry_timers(IsOn) -> persistent_term:put({?MODULE, retry_timers}, IsOn).

%% @doc Returns the setting `tree_retry_timers', which is read like the rules.
-spec retries_timers() -> boolean().
retries_timers() ->
    case application:get_env(quorate, tree_retry_timers) of
        {ok, IsOn} when is_boolean(IsOn) -> IsOn;
        _ -> persistent_term:get({?MODULE, retry_timers}, false)
    end.

-spec check_call_grace(term()) -> ok | {error, {Min :: pos_integer(), Max :: pos_integer()}}.
check_call_grace(Ms) when is_integer(Ms), Ms >= ?GRACE_MS, Ms =< ?GRACE_MAX_MS -> ok;
check_call_grace(_) -> {error, {?GRACE_MS, ?GRACE_MAX_MS}}.

%% @doc A saved call that outlasts its caller's timeout may still end, which saves a rollback. This
%% is also all that a call gets in a handover.
-spec default_call_grace() -> pos_integer().
default_call_grace() -> ?GRACE_MS.

-spec configure_call_grace(pos_integer() | default) -> ok.
configure_call_grace(default) -> configure_call_grace(?GRACE_MS);
configure_call_grace(Ms) -> persistent_term:put({?MODULE, call_grace}, Ms).

%% @doc Returns the setting `tree_call_grace', which is read like the rules.
-spec call_grace() -> pos_integer().
call_grace() ->
    Ms = application:get_env(quorate, tree_call_grace, none),
    case check_call_grace(Ms) of
        ok -> Ms;
        {error, _} -> persistent_term:get({?MODULE, call_grace}, ?GRACE_MS)
    end.

-spec hints() -> [hint(), ...].
hints() ->
    [start_effect, founder, pid_handed_out, monotonic_time, outside_table, local_registry,
     ignored_down, state_from_database, terminate_effect, pg_monitor, anonymous_function].

%% @doc Checks the setting `tree_accepts'.
-spec check_accepts(term()) -> {ok, accepted()} | {error, string()}.
check_accepts(Given) ->
    try
        {ok, maps:map(fun accepted/2, quorate_input:map(Given))}
    catch
        throw:{invalid, Text} ->
            {error, "quorate: tree_accepts " ++ unicode:characters_to_list(Text)};
        error:{badmap, _} ->
            {error, lists:flatten(io_lib:format("quorate: tree_accepts is a map from modules to "
                                                "lists of hints, not ~0tp", [Given]))}
    end.

-spec configure_accepts(accepted()) -> ok.
configure_accepts(Accepted) -> persistent_term:put({?MODULE, accepts}, Accepted).

%% @doc Returns the setting `tree_accepts', which is read like the rules.
-spec accepted() -> accepted().
accepted() ->
    case check_accepts(application:get_env(quorate, tree_accepts, nil)) of
        {ok, Accepted} -> Accepted;
        {error, _} -> persistent_term:get({?MODULE, accepts}, #{})
    end.

-spec accepts(module(), hint()) -> boolean().
accepts(Module, Hint) -> lists:member(Hint, maps:get(Module, accepted(), [])).

%% Internals

accepted(Module, _) when not is_atom(Module) ->
    throw({invalid, io_lib:format("has the key ~0tp, which is no module", [Module])});
accepted(Module, Hints) when length(Hints) >= 0 ->
    case lists:usort(Hints) -- hints() of
        [] ->
            Hints;
        [Unknown | _] ->
            Text = {"has the unknown hint ~ts for ~ts; ~ts",
                    [{key, Unknown}, {value, Module},
                     quorate_wording:suggestion(Unknown, hints())]},
            throw({invalid, quorate_wording:say(quorate_wording:syntax(Module), Text)})
    end;
accepted(Module, Hint) ->
    accepted(Module, [Hint]).

rule(Key, [{from_init, _} = Rule]) ->
    rule(Key, Rule);
rule(_, {from_init, Fields}) when length(Fields) > 0 ->
    {from_init, lists:map(fun field/1, Fields)};
rule(_, {from_init, Field}) when not is_list(Field) ->
    {from_init, [[Field]]};
rule(Key, Rule) ->
    case quorate_tree_spec:user_options(#{children => #{Key => Rule}}) of
        {ok, _} -> Rule;
        {error, _} -> throw({invalid, Key, Rule})
    end.

field(Keys) when length(Keys) > 0 -> Keys;
field(Key) -> [Key].

invalid(Format, Args) ->
    {error, lists:flatten(io_lib:format("quorate: tree_rules " ++ Format, Args))}.
