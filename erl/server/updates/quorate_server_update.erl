%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc `update_all', `upgrade' and `versions', in the caller. It decides on each saved state, and
%% asks only the servers whose states need a change (quorate_server_updater).
-module(quorate_server_update).

-export([update_all/3, upgrade/2, versions/1]).

-type result() :: {ok, quorate_server:update_report()} | {error, quorate_server:update_error()}.

-define(TIMEOUT_MAX_MS, 3600000).
%% Beside the time of the function, a server gets this long: enough for a failover.
-define(ASK_MS, 30000).
%% One attempt gets less, because a frozen node doesn't answer while the next owner could.
-define(ATTEMPT_MS, 5000).
-define(PAUSE_MS, 50).

-spec update_all(term(), term(), term()) -> result().
update_all(Module, Function, Options) ->
    case is_callable(Function) of
        true -> update(update_all, Module, Function, Options);
        false -> {error, {badarg, update_function}}
    end.

-spec upgrade(term(), term()) -> result().
upgrade(Module, Options) -> update(upgrade, Module, upgrade, Options).

%% @doc Fails if any state can't be read, since that state may be the last one with an old `vsn'.
-spec versions(term()) -> {ok, #{non_neg_integer() => pos_integer()}}
                        | {error, {unreadable, binary(), term()} | quorate_server:reason()}.
versions(Module) ->
    case prepare(versions, Module, #{max_failures => 1}) of
        {ok, Options} ->
            Visit = fun(_, Stored) -> saved_vsn(Stored) end,
            case quorate_server_sweep:run(Module, Visit, #{}, Options) of
                {ok, #{failed := []} = Report} ->
                    {ok, maps:without([failed, failed_count, samples], Report)};
                {ok, Report} -> unreadable(Report);
                {error, {stopped, max_failures, Report}} -> unreadable(Report);
                {error, {stopped, Reason, _}} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% Internals: arguments

is_callable({Module, Name, Args}) when is_atom(Module), is_atom(Name), length(Args) >= 0 ->
    _ = code:ensure_loaded(Module),
    erlang:function_exported(Module, Name, length(Args) + 2);
is_callable(Function) ->
    is_function(Function, 2).

%% Returns the options with their defaults, and with the module's `vsn'.
prepare(Name, Module, Given) when is_atom(Module) ->
    Implied = maps:with([dry_run, concurrency, timeout, max_failures],
                        quorate_server_option_table:column(other, implied)),
    Defaults = Implied#{'after' => undefined, prefix => all, progress => fun(_) -> ok end},
    case {quorate_server_options:with_defaults(Given, Defaults), quorate_server_view:vsn(Module)} of
        {{ok, Options}, {ok, Vsn}} ->
            options(maps:to_list(Options), #{name => Name, vsn => Vsn, check => fun() -> ok end});
        {{ok, _}, {error, Reason}} -> {error, Reason};
        {{error, Reason}, _} -> {error, Reason}
    end;
prepare(_, _, _) ->
    {error, {badarg, module}}.

options([], #{timeout := Ms} = Options) ->
    {ok, Options#{timeout := min(Ms, ?TIMEOUT_MAX_MS)}};
options([{Key, Given} | Rest], Options) ->
    case option(Key, Given) of
        {ok, Value} -> options(Rest, Options#{Key => Value});
        error -> {error, {badarg, Key}}
    end.

option('after', None) when None =:= nil; None =:= undefined -> {ok, undefined};
option('after', Key) -> quorate_server_options:key(Key);
option(prefix, Text) -> quorate_server_keys:key_prefix(Text);
option(progress, Fun) when not is_function(Fun, 1) -> error;
option(Key, Value) ->
    #{type := Type} = quorate_server_option_table:find(other, Key),
    case quorate_server_option_table:accepts(Type, Value) of
        true -> {ok, Value};
        false -> error
    end.

%% Internals: all keys

update(Name, Module, Change, Given) ->
    case prepare(Name, Module, Given) of
        {ok, #{dry_run := true} = Options} ->
            sweep(Module, Change, Options);
        {ok, Options} ->
            Check = fun() -> quorate_server_update_check:run(Module, Change) end,
            case Check() of
                ok -> audited(Module, Change, Options#{check := Check});
                {error, Reason} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% A member checks this node's right to change states, and records the run in its audit log.
audited(Module, Change, #{name := Name} = Options) ->
    {ok, Prefix} = quorate_server_options:prefix(Module, quorate_server_table:scope()),
    Announce = fun(About) -> quorate_client:announce_action(Prefix, About#{action => Name}) end,
    case Announce(#{}) of
        ok ->
            logger:notice("quorate: ~ts of ~ts begins", [Name, Module]),
            Result = sweep(Module, Change, Options),
            {Level, Ending, Report} = ending(Result),
            #{same := Same, changed := Changed, failed_count := Failed} = Report,
            logger:log(Level, "quorate: ~ts of ~ts ~ts: ~b changed, ~b unchanged, ~b failed",
                       [Name, Module, Ending, Changed, Same, Failed]),
            _ = Announce(#{changed => Changed}), % the changes are made in any case
            Result;
        {error, Reason} ->
            {error, Reason}
    end.

ending({ok, #{failed := []} = Report}) ->
    {notice, "is done", Report};
ending({ok, Report}) ->
    {warning, "is done", Report};
ending({error, {stopped, Why, #{last := Last} = Report}}) ->
    {warning, io_lib:format("has stopped with ~0tp after the key ~0tp",
                            [quorate_redact:term(Why), Last]), Report}.

sweep(Module, Change, Options) ->
    Plan = (maps:with([vsn, timeout, dry_run], Options))#{change => Change},
    {ok, OfModule} = quorate_server_options:read(Module),
    Visit = fun(Address, Stored) -> visit(Address, Stored, OfModule, Plan) end,
    quorate_server_sweep:run(Module, Visit, #{same => 0, changed => 0}, Options).

unreadable(#{failed := [{Key, Reason} | _]}) -> {error, {unreadable, Key, Reason}}.

%% Internals: one key, in a process of its own

saved_vsn(#{value := {ok, Value}}) ->
    case quorate_server_value:saved_vsn(Value) of
        {ok, Vsn} -> {ok, Vsn};
        error -> {error, unsupported}
    end.

visit(Address, Stored, Options, #{change := Change, vsn := Vsn, timeout := Ms} = Plan) ->
    Written = quorate_server_dump:written(Options),
    case saved_vsn(Stored) of
        {ok, Saved} when Change =:= upgrade, Saved >= Written, Saved =< Vsn ->
            {ok, same};
        _ ->
            _ = process_flag(trap_exit, true),
            Preview = fun() -> preview(Address, Stored, Options, Plan) end,
            case quorate_server_change:within(Ms, Preview) of
                needs_change -> change(Address, Plan);
                Outcome -> Outcome
            end
    end.

preview(Address, Stored, Options, #{change := Change, vsn := Vsn, dry_run := IsDry}) ->
    case quorate_server_view:load(Address, Vsn, map_get(value, Stored)) of
        {ok, State} ->
            {ok, Saved} = saved_vsn(Stored),
            case quorate_server_change:decide(Change, Address, Options, Saved, State) of
                same -> {ok, same};
                {error, Reason} -> {error, Reason};
                _ when not IsDry -> needs_change;
                upgrade -> {ok, changed};
                {ok, {_, {state, New}, _}} -> {sample, State, New};
                {ok, {_, delete, _}} -> {sample, State, deleted}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

change(#{id := Id} = Address, #{timeout := Ms} = Plan) ->
    IsAsleep = case quorate_client:sandbox(Id, #{}) of
                   {ok, #{status := sleeping}} -> true;
                   _ -> false
               end,
    Request = {update, (maps:remove(dry_run, Plan))#{was_asleep => IsAsleep}},
    ask(Address, Request, ?PAUSE_MS, quorate_deadline:in(?ASK_MS + Ms)).

%% An attempt with an unknown outcome is repeated too: if it has changed the state, the next attempt
%% finds nothing to do. If none succeeds, its error stays, since it says that the state may differ.
ask(Address, {update, #{timeout := FunctionMs}} = Request, Pause, Until) ->
    Ms = lists:min([quorate_deadline:timeout(Until), ?ATTEMPT_MS + FunctionMs, ?TIMEOUT_MAX_MS]),
    case quorate_server_client:outbox(Address, Request, false, Ms) of
        {ok, Count} when Count =:= same; Count =:= changed ->
            {ok, Count};
        {ok, _} ->
            {error, {unsafe_reply, malformed}};
        {error, not_found} ->
            gone;
        {error, Reason} ->
            IsTemporary = is_unknown(Reason)
                orelse quorate_deadline:is_temporary(Reason, server_call),
            case IsTemporary andalso quorate_deadline:left(Until) > 2 * Pause of
                true ->
                    ok = timer:sleep(Pause),
                    later(Reason, ask(Address, Request, 2 * Pause, Until));
                false ->
                    {error, Reason}
            end
    end.

later(Earlier, {error, _} = Error) ->
    case is_unknown(Earlier) of
        true -> {error, Earlier};
        false -> Error
    end;
later(_, Outcome) ->
    Outcome.

is_unknown({ended, _}) -> true;
is_unknown(Reason) -> Reason =:= timeout.
