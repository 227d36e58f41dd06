%% SPDX-License-Identifier: Apache-2.0
%% The fixture of cluster version 9 in which PostgreSQL has lost the entries of evicted sandboxes.
%% The snapshot has the date of one loss. The log after it has a second loss, and the ADOPT that
%% marks its sandbox.
-module(compat_lost_bucket).
-export([fixture/0, remove/1]).
-import(compat, [ask/4, on/2, work/1]).
-import(compat_postgres, [sql/1]).

-define(DUMP, "lost_bucket.sql").

-spec fixture() -> ok.
fixture() ->
    ok = compat_postgres:start(),
    _ = sql("DROP SCHEMA IF EXISTS quorate CASCADE"),
    #{name := Name} = Evicting = start(["--sleeping-max", "0"]),
    Worker = compat:worker("worker", compat_write:settings([Name]), []),
    [{saved, Early, _, 1}, {saved, Late, _, 2}, Intact] =
        compat_write_servers:sleepers(Worker, 3, 10),
    ok = compat_write_servers:await_evicted(Name),
    0 = compat:stop(Evicting),
    %% This one keeps the adopted sandboxes in memory, so only their marks ask for tombstones.
    #{dir := Dir} = Member = start([]),
    ok = lose_entry(Name, Early),
    ok = on(Worker, fun() -> compat_write:fill_log(900) end),
    %% So that a member can't replay the whole log in place of the snapshot.
    true = compat:await(trimmed, fun() -> filelib:wildcard("*0000000001.wal", Dir) =:= [] end),
    ok = lose_entry(Name, Late),
    137 = compat:kill(Member),
    ok = compat:kill_node(Worker),
    ok = compat_postgres:dump(work(?DUMP)),
    compat_write:keep("lost_bucket", [Member], [?DUMP],
                      [{open, {own_database, ?DUMP}},
                       {call, ?MODULE, remove, [Early], {1, tombstone}},
                       {call, ?MODULE, remove, [Late], {2, tombstone}}, Intact]).

%% On a worker: returns the state of a sandbox, and removes it. Without a tombstone, the sandbox
%% would come back if its lost entry did.
-spec remove(binary()) -> {State :: term(), tombstone} | {error, term()}.
remove(Id) ->
    case quorate:recover_state(Id) of
        {ok, State, _} ->
            ok = quorate:stop_sandbox(Id),
            Query = ["SELECT alarm FROM quorate.evicted WHERE id = '", binary_to_list(Id), "'"],
            true = compat:await({tombstone, Id}, fun() ->
                string:equal(string:trim(sql(lists:append(Query))), "-1")
            end),
            {State, tombstone};
        {error, Reason} ->
            {error, Reason}
    end.

start(More) ->
    Arguments = ["--state-store", "postgres", "--snapshot-log-size", "1MiB"
                 | compat_postgres:arguments()],
    [#{name := Name} = Member] = compat_write:members([lost_bucket], Arguments ++ More),
    ok = compat_open:accept_database(Name),
    Member.

%% The lookup finds a row without an entry, so the leader declares the loss and adopts the row.
lose_entry(Name, Id) ->
    _ = sql("DELETE FROM quorate.evicted WHERE id = '" ++ binary_to_list(Id) ++ "'"),
    true = compat:await({adopted, Id}, fun() ->
        case ask(Name, quorate, sandbox, [Id]) of
            {ok, #{status := sleeping}} -> true;
            Other -> Other
        end
    end),
    ok.
