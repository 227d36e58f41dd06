%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the stored value of a server and makes its view, in the calling process and without
%% waking the server. `peek', `stream' and the relays of subscriptions use it.
-module(quorate_server_view).

-export([peek/2, prepare/3, vsn/1, read/2, will_last/3, of_stored/3, of_state/2, guarded/1]).
-export([is_saved/2, read_lasting/2, load/3, renames/3]).

-export_type([stored/0]).

%% `value' is `undefined' without a saved state. `has_app': the server belongs to an application
%% with deployments, whose rollback may replace its state.
-type stored() :: #{value := {ok, term()} | undefined, version := quorate:version() | none,
                    is_isolated := boolean(), has_app := boolean()}.

-define(TIMEOUT_MS, 5000).
-define(TIMEOUT_MAX_MS, 3600000).
%% A frozen owner must not keep its state from being read.
-define(OWNER_MS, 500).
-define(PAUSE_MS, 20).

%% @doc See {@link quorate_server:peek/2}.
-spec peek(term(), term()) -> {ok, term()} | {error, quorate_server:reason()}.
peek(Server, Options) ->
    case prepare(Server, Options, #{}) of
        {ok, #{module := Module} = Address, #{timeout := Ms}} ->
            quorate_explore_hooks:request(Address, peek, #{},
                                          fun(_, _) -> peek(vsn(Module), Address, Ms) end);
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Returns whether a server has a saved state. Runs none of its code.
-spec is_saved(term(), term()) -> {ok, boolean()} | {error, quorate_server:reason()}.
is_saved(Server, Options) ->
    case prepare(Server, Options, #{}) of
        {ok, #{id := Id}, #{timeout := Ms}} ->
            case read_lasting(Id, quorate_deadline:in(Ms)) of
                {ok, #{value := Value}} -> {ok, Value =/= undefined};
                {error, Reason} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Checks a server, and a timeout or options. Those beside `timeout' need `Defaults'.
-spec prepare(term(), term(), Defaults :: map()) ->
          {ok, quorate_server_options:address(), Options :: map()} | {error, {badarg, term()}}.
prepare(Server, Timeout, Defaults) when is_integer(Timeout); Timeout =:= infinity ->
    prepare(Server, #{timeout => Timeout}, Defaults);
prepare(Server, Given, Defaults) ->
    case {quorate_server_options:address(Server),
          quorate_server_options:with_defaults(Given, Defaults#{timeout => ?TIMEOUT_MS})} of
        {{ok, Address}, {ok, #{timeout := Ms} = Options}} when is_integer(Ms), Ms > 0 ->
            {ok, Address, Options#{timeout := min(Ms, ?TIMEOUT_MAX_MS)}};
        {{ok, _}, {ok, _}} -> {error, {badarg, timeout}};
        {{ok, _}, Error} -> Error;
        {Error, _} -> Error
    end.

%% @doc Returns the version of a module's states, if its code may run on this node.
-spec vsn(module()) -> {ok, non_neg_integer()} | {error, quorate_server:reason()}.
vsn(Module) ->
    case quorate_server_options:read(Module) of
        {ok, #{isolation := _}} -> {error, isolated};
        {ok, #{vsn := Vsn}} -> {ok, Vsn};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Reads the stored value from a majority. If nothing is stored, or the server belongs to a
%% release, it asks the members for the state of the next start instead: a merge may have brought a
%% state that no owner has written yet, and a rollback may have dropped the newest state.
-spec read(quorate:id(), pos_integer()) -> {ok, stored()} | {error, quorate:reason()}.
read(Id, Timeout) ->
    Until = quorate_deadline:in(Timeout),
    case quorate_chain_store:read(Id, 0, Timeout) of
        {ok, Stored, Options} when Stored =:= none; is_map_key(app, Options) ->
            recover(Id, Options, Until);
        {ok, {Version, _} = Stored, Options} ->
            try {ok, stored(newest(Stored), Version, Options)}
            catch error:badarg -> {error, corrupt}
            end;
        {error, unsupported} -> recover(Id, #{}, Until);
        {error, not_found} -> {ok, stored(undefined, none, #{})};
        {error, Reason} -> {error, Reason}
    end.

%% @doc As {@link read/2}, but returns no write that a restart of the server could still undo.
-spec read_lasting(quorate:id(), quorate_deadline:deadline()) ->
          {ok, stored()} | {error, quorate:reason()}.
read_lasting(Id, Until) ->
    case locate(Id, owner_ms(Until)) of
        {elsewhere, Node, Epoch} -> read_beside(Id, Node, Epoch, Until);
        Owner -> read_after(Owner, Id, Until)
    end.

%% @doc Returns whether a version that was just read can't be lost any more. A read may see a write
%% that is not acknowledged yet. If the server crashes then, its restart may miss that write, and
%% supersede it. But if the same process still runs after the read, any later restart finds the
%% write, unless that process has started without it (quorate_writer:orphan/3). `Owner' is what
%% `Ask' has returned before the read.
-spec will_last(quorate:version() | none, Owner, Ask :: fun(() -> Owner)) -> boolean()
          when Owner :: quorate_server_watchers:owner() | none | unknown.
will_last(Version, #{acknowledged := Acknowledged, orphaned := Orphaned}, _)
  when Version > Acknowledged, Version =< Orphaned ->
    false;
will_last(Version, #{acknowledged := Acknowledged, server := Server}, Ask)
  when Version > Acknowledged ->
    case Ask() of
        #{server := Server} -> is_pid(Server);
        _ -> false
    end;
will_last(_, _, _) ->
    true.

%% @doc Without a saved state it is the view of what `init/1' returns.
-spec of_stored(quorate_server_options:address(), Vsn :: non_neg_integer(), stored()) ->
          {ok, term()} | {error, quorate_server:reason()}.
of_stored(_, _, #{is_isolated := true}) ->
    {error, isolated};
of_stored(#{module := Module} = Address, Vsn, #{value := Value}) ->
    guarded(fun() ->
                    case load(Address, Vsn, Value) of
                        {ok, State} -> {ok, of_state(Module, State)};
                        {error, Reason} -> {error, Reason}
                    end
            end).

%% @doc Returns the state for a stored value. Exceptions of the user's code pass through.
-spec load(quorate_server_options:address(), Vsn :: non_neg_integer(), {ok, term()} | undefined) ->
          {ok, State :: term()} | {error, quorate_server:reason()}.
load(#{id := Id, module := Module, key := Key} = Address, Vsn, Value) ->
    Store = quorate_server_value:new(#{id => Id, epoch => 0, state => Value}),
    case quorate_server_value:load(Module, Key, Vsn, renames(Address, Vsn, Value), Store) of
        {ok, State, _} -> {ok, State};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Returns the names that the server's module may have had when it stored this value.
-spec renames(quorate_server_options:address(), Vsn :: non_neg_integer(),
              {ok, term()} | undefined) -> quorate_server_structs:renames().
renames(#{id := Id, module := Module, key := Key, scope := Scope}, Vsn, Value) ->
    Arguments = #{module => Module, key => Key, scope => Scope, options => #{},
                  former => former(Vsn, Value)},
    {Module, quorate_server_finder:former(Id, Arguments)}.

-spec of_state(module(), State :: term()) -> View :: term().
of_state(Module, State) ->
    case erlang:function_exported(Module, view, 1) of
        true -> Module:view(State);
        false -> State
    end.

-spec guarded(fun(() -> Result)) -> Result | {error, quorate_server_callback:exception()}.
guarded(Fun) ->
    try Fun()
    catch Class:Reason:Stack -> {error, {exception, Class, Reason, Stack}}
    end.

%% Internals

peek({ok, Vsn}, #{id := Id} = Address, Timeout) ->
    case read_lasting(Id, quorate_deadline:in(Timeout)) of
        {ok, #{value := undefined}} -> {error, not_found};
        {ok, Stored} -> of_stored(Address, Vsn, Stored);
        {error, Reason} -> {error, Reason}
    end;
peek({error, Reason}, _, _) ->
    {error, Reason}.

%% Asks the owner's node during the read, which saves a round trip. That answer may be from after a
%% restart, so it only vouches for the very version that it names. Any other version of the owner's
%% epoch is read again. If the owner doesn't answer (`unknown'), the stored version is the best that
%% can be had.
read_beside(Id, Node, Epoch, Until) ->
    AnswerUntil = quorate_deadline:in(owner_ms(Until)),
    Request = ask_owner(Node, Id),
    case read(Id, quorate_deadline:timeout(Until)) of
        {ok, #{version := Version} = Stored} when Version > {Epoch, 0} ->
            case await_owner(Request, quorate_deadline:left(AnswerUntil)) of
                #{acknowledged := Version} -> {ok, Stored};
                unknown -> {ok, Stored};
                Owner -> read_after(Owner, Id, Until)
            end;
        Result ->
            _ = await_owner(Request, 0),
            Result
    end.

read_after(Owner, Id, Until) ->
    case read(Id, quorate_deadline:timeout(Until)) of
        {ok, #{version := Version} = Stored} ->
            Ask = fun() -> owner(Id, owner_ms(Until)) end,
            case {will_last(Version, Owner, Ask), quorate_deadline:left(Until) > ?OWNER_MS} of
                {true, _} -> {ok, Stored};
                {false, true} -> receive after ?PAUSE_MS -> read_after(Ask(), Id, Until) end;
                {false, false} -> {error, busy}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

owner_ms(Until) -> min(?OWNER_MS, 1 + quorate_deadline:left(Until) div 4).

owner(Id, Ms) ->
    case locate(Id, Ms) of
        {elsewhere, Node, _} -> await_owner(ask_owner(Node, Id), Ms);
        Owner -> Owner
    end.

locate(Id, Ms) ->
    case quorate_server_watchers:owner(Id) of
        none -> running(Id, Ms);
        Owner -> Owner
    end.

%% A server may write while the log still has it as `starting'.
running(Id, Ms) ->
    case quorate_client:sandbox(Id, #{consistency => local, timeout => Ms}) of
        {ok, #{status := Status, worker := Node, epoch := Epoch}}
          when Status =:= running; Status =:= starting -> {elsewhere, Node, Epoch};
        _ -> none
    end.

ask_owner(Node, Id) ->
    quorate_remote:request(Node, quorate_server_watchers, owner, [Id], ?OWNER_MS).

await_owner(Request, Ms) ->
    try quorate_remote:await(Request, Ms)
    catch _:_ -> unknown
    end.

%% Guesses the module from before a rename, which only the server's specification names. If a state
%% of the current version is a struct whose module is gone, that module must have been renamed.
former(Vsn, {ok, {quorate_server, 1, #{vsn := Vsn, state := #{'__struct__' := Struct}}}})
  when is_atom(Struct) ->
    case code:ensure_loaded(Struct) of
        {module, Struct} -> [];
        {error, _} -> [Struct]
    end;
former(_, _) ->
    [].

newest(Stored) ->
    case quorate_history:newest(quorate_history:open(Stored, none, 0)) of
        {_, {<<_, _/binary>> = Bytes, _}} -> {ok, quorate_etf:decode(Bytes)};
        _ -> undefined
    end.

recover(Id, Options, Until) ->
    case quorate_client:recover_state(Id, quorate_deadline:timeout(Until)) of
        {ok, Value, Version} -> {ok, stored({ok, Value}, Version, Options)};
        {error, not_found} -> {ok, stored(undefined, none, Options)};
        {error, Reason} -> {error, Reason}
    end.

%% Keeps only the state and its `vsn', so that a change of the request ids or of the outbox doesn't
%% look like a change of the state.
stored(Found, Version, Options) ->
    Stored = #{value => Found, version => Version, is_isolated => is_map_key(isolation, Options),
               has_app => is_map_key(app, Options)},
    case Found of
        {ok, {quorate_server, 1, #{state := Saved} = Value}} ->
            Stored#{value := {ok, quorate_server_value:wrap(maps:get(vsn, Value, 1), Saved)}};
        {ok, {quorate_server, 1, #{}}} -> Stored#{value := undefined};
        _ -> Stored
    end.
