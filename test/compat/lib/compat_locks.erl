%% SPDX-License-Identifier: Apache-2.0
%% The fixtures of cluster version 8: locks that are held, unlocked and evicted, and states that
%% were written without an epoch. And those of version 9: ephemeral locks, and locks in local mode.
-module(compat_locks).
-export([on_members/0, in_backup/0, in_postgres/0, observe/1, held_state/1]).
-export([ephemeral_on_members/0, ephemeral_in_backup/0, in_local_mode/0, end_ephemeral/1]).
-import(compat, [ask/4, on/2, work/1]).

-define(ARGUMENTS, ["--sleeping-max", "0", "--snapshot-log-size", "1MiB"]).
-define(DUMP, "locks.sql").
-define(CALL_MS, 30000).

%% Each kind is in a snapshot, and in the log after it.
on_members() -> on_members(locks, fun fill/3).

-spec ephemeral_on_members() -> ok.
ephemeral_on_members() -> on_members(ephemeral, fun fill_ephemeral/3).

on_members(Title, Fill) ->
    [#{name := Name, dir := Dir} = Member] = compat_write:members([Title], ?ARGUMENTS),
    Worker = compat:worker("worker", compat_write:settings([Name]), []),
    Early = Fill(Name, <<"early ">>, me),
    ok = on(Worker, fun() -> compat_write:fill_log(900) end),
    true = compat:await(snapshot, fun() -> filelib:wildcard("*.snap", Dir) =/= [] end),
    Late = Fill(Name, <<"late ">>, me),
    137 = compat:kill(Member),
    ok = compat:kill_node(Worker),
    compat_write:keep(atom_to_list(Title), [Member], [], [{open, members} | Early ++ Late]).

in_backup() -> in_backup("locks_backup", locks_origin, fun fill/3).

-spec ephemeral_in_backup() -> ok.
ephemeral_in_backup() -> in_backup("ephemeral_backup", ephemeral_origin, fun fill_ephemeral/3).

in_backup(Title, Origin, Fill) ->
    [#{name := Name, number := Number} = Member] = compat_write:members([Origin], ?ARGUMENTS),
    Facts = Fill(Name, <<>>, nobody),
    Repository = [work(Title)],
    {0, _} = compat_open:backup("create", Repository, {Name, Number, none}),
    {0, Json} = compat_open:backup("list", ["-o", "json" | Repository], none),
    {ok, #{backups := [#{name := Backup}]}} = compat_json:decode(Json),
    #{cluster := Cluster} = ask(Name, cluster_merger, look, []),
    137 = compat:kill(Member),
    compat_write:keep_files(Title, [{list_to_atom(Title ++ "@127.0.0.1"), "new"}], [Title],
                            [{open, {repository, Title, none}},
                             {cluster, binary_to_list(Cluster)}, {backups, [Backup]} | Facts]).

%% An adoption gives a held lock to nobody, so its holder isn't among the facts.
in_postgres() ->
    ok = compat_postgres:start(),
    _ = compat_postgres:sql("DROP SCHEMA IF EXISTS quorate CASCADE"),
    Arguments = ["--state-store", "postgres" | compat_postgres:arguments()] ++ ?ARGUMENTS,
    [#{name := Name} = Member] = compat_write:members([locks_postgres], Arguments),
    ok = compat_open:accept_database(Name),
    [{call, _, _, [Held], {State, _}} | Others] = fill(Name, <<>>, me),
    Facts = [{call, ?MODULE, held_state, [Held], State} | Others],
    #{cluster := Cluster} = ask(Name, store_manager, status, []),
    0 = compat:stop(Member),
    ok = compat_postgres:dump(work(?DUMP)),
    compat_write:keep("locks_postgres", [Member], [?DUMP],
                      [{open, {postgres, ?DUMP}}, {cluster, binary_to_list(Cluster)} | Facts]).

%% The holders ran on the node itself, so each lock is free once the fixture is open.
-spec in_local_mode() -> ok.
in_local_mode() ->
    Worker = compat:worker("local", [{member, local}, {data_dir, work("locks_local")}], []),
    ok = on(Worker, fun() ->
        Save = fun(Id, State) ->
            {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{ttl => 60000, holder => me}),
            {ok, _} = quorate:replicate_state(Id, Epoch, State, #{seq => 1}),
            Epoch
        end,
        {ok, _} = quorate:save_state(<<"unowned">>, #{n => 1}),
        ok = quorate:release_lock(<<"released">>, Save(<<"released">>, #{n => 2})),
        _ = Save(<<"held">>, #{n => 3}),
        {ok, _} = quorate:acquire_lock(<<"ephemeral">>, #{ttl => 60000, ephemeral => true}),
        ok
    end),
    ok = compat:kill_node(Worker),
    compat_write:keep_files("locks_local", [{none, "locks_local"}], ["locks_local"],
                            [{open, local},
                             {call, ?MODULE, observe, [<<"held">>], {#{n => 3}, next_holder}},
                             {call, ?MODULE, observe, [<<"released">>], {#{n => 2}, next_holder}},
                             {call, ?MODULE, observe, [<<"unowned">>], {#{n => 1}, anybody}},
                             {call, quorate, lock_info, [<<"ephemeral">>], {error, not_found}}]).

%% On a worker: the holder of a lock, the answer to its write, and what its release leaves.
-spec end_ephemeral(binary()) -> {Holder :: term(), Write :: term(), Left :: term()} | {error, _}.
end_ephemeral(Id) ->
    case quorate:lock_info(Id) of
        {ok, #{holder := Holder, epoch := Epoch}} ->
            Write = call(state_replicator, replicate_state, [Id, Epoch, state, #{seq => 1}]),
            ok = quorate:release_lock(Id, Epoch),
            {Holder, Write, quorate:lock_info(Id)};
        {error, Reason} ->
            {error, Reason}
    end.

%% On a worker: the state of an id, and who may write it.
observe(Id) ->
    case call(state_replicator, recover_state, [Id]) of
        {ok, State, _} -> writer(Id, State, call(state_replicator, replicate_state, [Id, State]));
        Error -> Error
    end.

held_state(Id) ->
    case observe(Id) of
        {State, {held_by, _}} -> State;
        Other -> Other
    end.

writer(_, State, {ok, _}) ->
    {State, anybody};
writer(Id, State, {error, {badarg, needs_epoch}}) ->
    case call(quorum_manager, acquire_lock, [Id, #{}]) of
        {ok, #{state := State}} -> {State, next_holder};
        {error, {locked, #{holder := Holder}}} -> {State, {held_by, Holder}};
        Other -> Other
    end;
writer(_, _, Error) ->
    Error.

call(Module, Function, Args) -> quorate_call:once(Module, Function, Args, ?CALL_MS).

%% `Holder': of the held lock, once the fixture is open.
fill(Name, Prefix, Holder) ->
    [Held, Released, Unowned] = [<<Prefix/binary, Kind/binary>>
                                 || Kind <- [<<"held">>, <<"released">>, <<"unowned">>]],
    true = compat:await(written, fun() ->
        case ask(Name, state_replicator, replicate_state, [Unowned, #{n => 1}]) of
            {ok, _} -> true;
            Other -> Other
        end
    end),
    ok = ask(Name, quorum_manager, release_lock, [Released, hold(Name, Released, #{n => 2})]),
    _ = hold(Name, Held, #{n => 3}),
    true = compat:await(evicted, fun() ->
        #{locks := All, locks_held := Count, locks_evicted := Evicted} =
            ask(Name, quorate, status, []),
        All =:= Count + Evicted
    end),
    [{call, ?MODULE, observe, [Id], Expected}
     || {Id, Expected} <- [{Held, {#{n => 3}, {held_by, Holder}}},
                           {Released, {#{n => 2}, next_holder}}, {Unowned, {#{n => 1}, anybody}}]].

%% An id that has a state keeps it, although its lock was asked for as an ephemeral one.
fill_ephemeral(Name, Prefix, Holder) ->
    [Held, Released, Kept] = [<<Prefix/binary, Kind/binary>>
                              || Kind <- [<<"held">>, <<"released">>, <<"with a state">>]],
    Acquire = fun(Id) ->
        ask(Name, quorum_manager, acquire_lock,
            [Id, #{ttl => 60000, holder => me, ephemeral => true}])
    end,
    true = compat:await(acquired, fun() ->
        case Acquire(Held) of
            {ok, _} -> true;
            Other -> Other
        end
    end),
    {ok, #{epoch := Ended}} = Acquire(Released),
    ok = ask(Name, quorum_manager, release_lock, [Released, Ended]),
    ok = ask(Name, quorum_manager, release_lock, [Kept, hold(Name, Kept, #{n => 4})]),
    {ok, #{epoch := Ordinary, ephemeral := false}} = Acquire(Kept),
    ok = ask(Name, quorum_manager, release_lock, [Kept, Ordinary]),
    [{call, ?MODULE, end_ephemeral, [Held],
      {Holder, {error, {badarg, ephemeral}}, {error, not_found}}},
     {call, quorate, lock_info, [Released], {error, not_found}},
     {call, ?MODULE, observe, [Kept], {#{n => 4}, next_holder}}].

hold(Name, Id, State) ->
    {ok, #{epoch := Epoch}} =
        ask(Name, quorum_manager, acquire_lock, [Id, #{ttl => 60000, holder => me}]),
    {ok, _} = ask(Name, state_replicator, replicate_state, [Id, Epoch, State, #{seq => 1}]),
    Epoch.
