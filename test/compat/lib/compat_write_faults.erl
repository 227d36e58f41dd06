%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with what faults leave in the log: trials of quarantined sandboxes, and states
%% without an entry. Both also have the zone label of a worker.
-module(compat_write_faults).
-export([trials/0, kept/0, await_version/1]).
-import(compat, [ask/4, on/2]).
-import(compat_write_servers, [call/3, finish/5, sleep/2, snapshot/2]).

-define(SNAPSHOTS, ["--snapshot-log-size", "1MiB"]).
-define(TRIALS, ["--quarantine-trial-after-ms", "200", "--rebalance", "none"]).
-define(QUARANTINED, {failed, quarantined}).
%% No trial begins while this sandbox has a state with one replica.
-define(OBSTACLE, <<"one replica">>).

%% Three members. In the snapshot the trial of `failed' is due. In the log after it, that trial
%% takes down a node, and `due' is quarantined.
trials() ->
    [#{name := Name} | _] = Members =
        compat_write:members([trials1, trials2, trials3], ?TRIALS ++ ?SNAPSHOTS),
    ok = await_version(Name),
    Zone = zone("trials", Members),
    [Failed, Due] = [<<"failed">>, <<"due">>],
    [Survivor | _] = First = quarantine(Failed, Members, [worker(Members), worker(Members)]),
    ok = snapshot(Members, Survivor),
    ok = ask(Name, quorate, stop_sandbox, [?OBSTACLE]),
    Second = replace_until(fun() -> has_failed_trial(Name) end, Members, First),
    Last = quarantine(Due, Members, Second),
    [StaysFailed, Waits] = [{call, quorate, sandbox, [Id], {ok, maps:with([status, epoch], Row)}}
                            || Id <- [Failed, Due], {ok, Row} <- [sandbox(Name, Id)]],
    finish("trials", Members, Last, [],
           [{open, members}, {arguments, ?TRIALS}, Zone, Waits,
            {call, quorate, stop_sandbox, [?OBSTACLE], ok}, {trial, Due, {ok, {saved, Due}}},
            StaysFailed]).

%% Returns the workers that run afterwards.
quarantine(Id, [#{name := Name} | _] = Members, [Worker | _] = Workers) ->
    {ok, #{epoch := Single}} = ask(Name, quorate, create_sandbox,
                                   [?OBSTACLE, {compat_box, start_link, [x]},
                                    #{rf => 1, checkpoint => manual}]),
    {ok, _} = ask(Name, state_replicator, replicate_state, [?OBSTACLE, Single, x]),
    ok = sleep(Worker, ?OBSTACLE),
    {ok, #{epoch := Epoch}} =
        ask(Name, quorate, create_sandbox, [Id, {compat_box, start_poison, []}]),
    {ok, _} = ask(Name, state_replicator, replicate_state, [Id, Epoch, {saved, Id}]),
    ok = file:write_file(compat_box:poison_file(Id), <<>>),
    replace_until(fun() ->
        {ok, #{status := Status}} = sandbox(Name, Id),
        Status =:= ?QUARANTINED
    end, Members, Workers).

has_failed_trial(Member) ->
    #{findings := Findings} = ask(Member, health_checker, perform_health_check, []),
    lists:any(fun(#{detail := Detail}) -> string:find(Detail, "in its trial") =/= nomatch end,
              Findings).

%% Starts a new worker for each worker that dies.
replace_until(IsDone, Members, Workers) ->
    IsDead = fun(#{os_pid := OsPid}) -> not filelib:is_dir(lists:concat(["/proc/", OsPid])) end,
    true = compat:await(a_death, fun() -> IsDone() orelse lists:any(IsDead, Workers) end),
    case lists:partition(IsDead, Workers) of
        {[], _} -> Workers;
        {Dead, Alive} -> replace_until(IsDone, Members, Alive ++ [worker(Members) || _ <- Dead])
    end.

%% One member has lost the entries of three evicted servers, and the loss is accepted. The snapshot
%% has their ids. In the log after it, one state is adopted, and one is deleted.
kept() ->
    Arguments = ["--sleeping-max", "0" | ?SNAPSHOTS],
    [#{name := Name, dir := Dir} = Before] = compat_write:members([kept], Arguments),
    ok = await_version(Name),
    Worker = worker([Before]),
    [Adopted, Deleted, Kept] = Servers =
        [{compat_server, Key} || Key <- ["adopted", "deleted", "kept"]],
    _ = [{ok, 7} = call(Worker, Server, {add, 7}) || Server <- Servers],
    _ = [ok = sleep(Worker, Server) || Server <- Servers],
    ok = compat_write_servers:await_evicted(Name),
    ok = snapshot([Before], Worker),
    0 = compat:stop(Before),
    _ = [ok = file:delete(filename:join(Dir, File)) || File <- ["entries.mdb", "state.evicted"]],
    Members = compat_write:members([kept], Arguments),
    true = compat:await(accepted, fun() ->
        _ = ask(Name, quorum_manager, accept_lost_sandboxes, []),
        case ask(Name, quorum_manager, states_without_entry, []) of
            [_, _, _] -> true;
            Other -> Other
        end
    end),
    true = compat:await(sound, fun() ->
        case ask(Name, quorum_manager, accept_lost_sandboxes, []) of
            #{lost_buckets := 0, unchecked_buckets := 0} -> true;
            Other -> Other
        end
    end),
    ok = snapshot(Members, Worker),
    Id = fun(Server) -> on(Worker, fun() -> quorate_server:id(Server) end) end,
    ok = ask(Name, quorum_manager, adopt_states, [[Id(Adopted)]]),
    ok = ask(Name, quorum_manager, erase_states, [[Id(Deleted)]]),
    Zone = zone("kept", Members),
    [_] = Rows = [maps:with([id, epoch], Row)
                  || Row <- ask(Name, quorum_manager, states_without_entry, [])],
    finish("kept", Members, [Worker], [],
           [{open, members}, {answer, quorum_manager, states_without_entry, [], Rows}, Zone,
            {server, Kept, {error, state_lost}}, {server, Deleted, {ok, {0, 0, []}}},
            {server, Adopted, {ok, {7, 0, []}}},
            {adopted, Name, Kept, {ok, {7, 0, []}}},
            {continues, Adopted, {1007, 0, []}}]).

%% The worker that opens a fixture has this name and no zone, so it gets the label from the log.
zone(Title, [#{name := Name} | _] = Members) ->
    #{node := Node} = Worker = worker("new-" ++ Title, [{zone, <<"north">>}], Members),
    Labels = #{<<"zone">> => <<"north">>},
    true = compat:await(zone, fun() ->
        [L || #{name := N, labels := L} <- ask(Name, quorate, workers, []), N =:= Node] =:= [Labels]
    end),
    ok = on(Worker, fun() -> application:stop(quorate) end),
    compat:stop_node(Worker),
    {labels, Labels}.

worker(Members) -> worker(lists:concat([w, erlang:unique_integer([positive])]), [], Members).

worker(Name, Settings, Members) ->
    compat:worker(Name, Settings ++ compat_write:settings([N || #{name := N} <- Members]), []).

sandbox(Member, Id) -> ask(Member, quorate, sandbox, [Id]).

await_version(Member) ->
    true = compat:await(version, fun() ->
        #{version := Version, known := Known} = ask(Member, quorum_manager, cluster_version, []),
        Version =:= Known
    end),
    ok.
