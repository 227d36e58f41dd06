%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the definition of a limit for jobs: in the cluster's configuration, where changes at
%% runtime are kept, or else in this node's setting `limits'. What a test changes has the test's
%% scope in its key, and applies to that test only.
%%
%% A pause is the key `paused' in the stored limit, and its only key if the setting has the bounds.
-module(quorate_limit_config).

-export([put_setting/1, find/2, watch/2, get_limit/1, set_limit/2, reset_limit/1]).

-define(CHANGE_MS, 30000).

-type reason() :: unknown_limit | invalid_limit | quorate_config_sync:reason().

%% @doc Each limit gets a flag, which says that its override has been logged.
-spec put_setting(#{quorate_limit:name() => quorate_limit:limit()}) -> ok.
put_setting(Limits) ->
    Flagged = maps:map(fun(_, Limit) -> {Limit, atomics:new(1, [])} end, Limits),
    persistent_term:put(?MODULE, Flagged).

%% @doc `invalid_limit': the configuration was changed without {@link set_limit/2}.
-spec find(Scope :: binary(), quorate_limit:name()) ->
          {ok, quorate_limit:limit()} | {error, reason()}.
find(Scope, Name) ->
    case quorate_config_sync:get(key(Scope, Name)) of
        {ok, Value, _} ->
            case quorate_limit:parse_stored(Value) of
                {ok, Stored} -> complete(Scope, Name, Stored);
                {error, _} -> {error, invalid_limit}
            end;
        {error, not_found} -> inherited(Scope, Name);
        {error, Reason} -> {error, Reason}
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
    case quorate_limit:parse_stored(Definition) of
        {ok, Limit} ->
            with_name(Given, fun(Scope, Name) ->
                ok = quorate_limit:warn_of_mistakes(Name, Definition),
                ok = quorate_explore_hooks:note(Scope, {config, key(Scope, Name)}),
                set(Scope, Name, Limit)
            end);
        {error, Why} ->
            {error, {badarg, {limit, Why}}}
    end.

%% @doc See {@link quorate_server:reset_limit/1}.
-spec reset_limit(term()) -> ok | {error, reason()}.
reset_limit(Given) ->
    with_name(Given, fun(Scope, Name) -> update(key(Scope, Name), fun pause/1) end).

%% Internals

key(Scope, Name) -> <<"job_limits.", Scope/binary, Name/binary>>.

with_name(Given, Fun) ->
    case quorate_limit:name(Given) of
        {ok, Name} -> Fun(quorate_server_table:scope(), Name);
        error -> {error, {badarg, {limit, <<"a name has up to 64 ASCII characters, without blanks "
                                            "and =">>}}}
    end.

%% The two parts of a limit.
bounds(Limit) -> maps:remove(paused, Limit).

pause(#{paused := true}) -> #{paused => true};
pause(#{}) -> #{}.

complete(Scope, Name, #{paused := _} = Stored) when map_size(Stored) =:= 1 ->
    case inherited(Scope, Name) of
        {ok, Limit} -> {ok, maps:merge(Limit, Stored)};
        {error, Reason} -> {error, Reason}
    end;
complete(Scope, Name, Stored) ->
    ok = log_override(Scope, Name, bounds(Stored)),
    {ok, Stored}.

inherited(<<>>, Name) ->
    case persistent_term:get(?MODULE, #{}) of
        #{Name := {Limit, _}} -> {ok, Limit};
        #{} -> {error, unknown_limit}
    end;
inherited(_, Name) ->
    find(<<>>, Name).

log_override(Scope, Name, Bounds) ->
    case persistent_term:get(?MODULE, #{}) of
        #{Name := {Setting, Flag}} when Scope =:= <<>>, Setting =/= Bounds ->
            case atomics:exchange(Flag, 1, 1) of
                0 -> logger:warning("quorate: the limit ~ts is ~0tp, because set_limit/2 overrides "
                                    "the configured ~0tp, even after a deployment; call "
                                    "reset_limit/1 to use the setting", [Name, Bounds, Setting]);
                1 -> ok
            end;
        #{} ->
            ok
    end.

%% Internals: changes

%% A misspelled name must not look like a successful pause.
set(Scope, Name, #{paused := _} = Change) when map_size(Change) =:= 1 ->
    Key = key(Scope, Name),
    case {find(Scope, Name), quorate_config_sync:get(Key)} of
        {{error, invalid_limit} = Error, _} -> Error;
        {{error, _} = Error, {error, _}} -> Error;
        _ -> update(Key, fun(Stored) -> maps:merge(bounds(Stored), pause(Change)) end)
    end;
set(Scope, Name, Limit) ->
    Change = fun(Stored) -> maps:merge(bounds(Limit), pause(maps:merge(Stored, Limit))) end,
    case update(key(Scope, Name), Change) of
        ok -> log_override(Scope, Name, bounds(Limit));
        {error, Reason} -> {error, Reason}
    end.

%% Concurrent changes of the bounds and of the pause must not undo each other.
update(Key, Change) -> update(Key, Change, quorate_deadline:in(?CHANGE_MS)).

update(Key, Change, Until) ->
    case {try_update(Key, Change), quorate_deadline:left(Until)} of
        {{ok, _}, _} -> ok;
        {{error, {stale_revision, _}}, Ms} when Ms > 0 -> update(Key, Change, Until);
        {{error, Reason}, _} -> {error, Reason}
    end.

try_update(Key, Change) ->
    case quorate_config_sync:list(#{prefix => Key, consistency => linearizable,
                                    timeout => ?CHANGE_MS}) of
        #{revision := Revision, keys := Rows} ->
            {General, Labeled} = lists:partition(fun(#{label := Label}) -> not is_binary(Label) end,
                                                 [Row || Row <- Rows, map_get(key, Row) =:= Key]),
            write(Key, Change(stored(General)), Labeled, #{expect => Revision});
        {error, Reason} ->
            {error, Reason}
    end.

%% A listing lacks hidden values.
stored([#{key := Key} = Row]) ->
    case quorate_limit:parse_stored(maps:get(value, Row, quorate_config_sync:value(Key, #{}))) of
        {ok, Limit} -> Limit;
        {error, _} -> #{}
    end;
stored([]) ->
    #{}.

write(Key, #{paused := true}, [#{label := Label} | _], _) ->
    {error, {badarg, {limit, <<"the value of ", Key/binary, " for the label ", Label/binary,
                               " would override the pause; delete it first">>}}};
write(Key, Limit, _, Options) when map_size(Limit) =:= 0 ->
    quorate_config_sync:delete(Key, Options);
write(Key, Limit, _, Options) ->
    quorate_config_sync:set(#{Key => Limit}, Options).
