%% SPDX-License-Identifier: Apache-2.0
%% Members are lost permanently, the whole time, beside all other faults: the process is killed,
%% its directory is gone, and another member, with another name and port and an empty disk,
%% joins by itself. The next one is lost only when a careful person would continue: the cluster
%% has replaced the one before, and `quorate wait --for replicas' says that all states have all
%% of their replicas. So at most a minority is lost at a time.
-module(chaos_replace).

-export([start/2, stop/1, await_settled/2]).

-type context() :: #{client := pid(), net := test_net:net(), program := string(),
                     work := file:filename(), voters := pos_integer(), _ => _}.

-define(LOOK_MS, 500).
-define(PAUSE_MS, 3000).
-define(DOWN_MS, 4000).
-define(STOP_MS, 60000).

%% All must be well: the first one is lost soon, whatever else breaks then. The seed decides who
%% is lost, and the pauses.
-spec start(integer(), context()) -> pid().
start(Seed, Context) ->
    spawn_link(fun() ->
        _ = rand:seed(exsss, {Seed, 0, 0}),
        replace(lose(victim(Context), Context), Context)
    end).

%% Ends it; gives how many were replaced. The last one may still be missing.
-spec stop(pid()) -> non_neg_integer().
stop(Replacer) ->
    Ref = erlang:monitor(process, Replacer),
    Replacer ! {stop, Ref, self()},
    receive
        {Ref, Count} -> true = erlang:demonitor(Ref, [flush]), Count;
        {'DOWN', Ref, process, _, Why} -> error({replacer, Why})
    after ?STOP_MS -> error({replacer, silent})
    end.

%% Until nobody is missing any more: `ok', or what is not as it should be.
-spec await_settled(pos_integer(), context()) -> ok | {error, term()}.
await_settled(TimeoutMs, Context) ->
    await_settled_until(now_ms() + TimeoutMs, Context).

await_settled_until(Until, Context) ->
    case settled(Context) of
        ok ->
            ok;
        {error, _} = Error ->
            case now_ms() > Until of
                true -> Error;
                false ->
                    receive after ?LOOK_MS -> ok end,
                    await_settled_until(Until, Context)
            end
    end.

%% Internals

now_ms() -> erlang:monotonic_time(millisecond).

replace(Count, Context) ->
    case until_settled(Context) of
        {stop, Ref, From} ->
            From ! {Ref, Count};
        settled ->
            case pause(rand:uniform(?PAUSE_MS)) of
                {stop, Ref, From} -> From ! {Ref, Count};
                over -> replace(Count + lose(victim(Context), Context), Context)
            end
    end.

pause(Ms) ->
    receive {stop, _, _} = Stop -> Stop after Ms -> over end.

until_settled(Context) ->
    case pause(?LOOK_MS) of
        {stop, _, _} = Stop -> Stop;
        over ->
            case settled(Context) of
                ok -> settled;
                {error, _} -> until_settled(Context)
            end
    end.

%% Mostly a voter: the others have no states.
victim(Context) ->
    Hosts = [H || H <- chaos_plan:hosts(),
                  chaos_api:generation(H) < chaos_api:generations_max()],
    Voters = [H || H <- Hosts, lists:member(chaos_api:member(H), voters(Context))],
    case Hosts ++ Voters ++ Voters of
        [] -> none;
        Drawn -> lists:nth(rand:uniform(length(Drawn)), Drawn)
    end.

lose(none, _) ->
    0;
lose(Host, #{client := Client}) ->
    Lost = chaos_api:member(Host),
    Fault = {replace, Host},
    From = test_sink:now_us(),
    _ = chaos_host:replace(Host, rand:uniform(?DOWN_MS)),
    ok = peer:call(Client, chaos_api, put_generation, [Host, chaos_api:generation(Host)], 60000),
    chaos_log:event("fault ~0p: ~s is lost for good, ~s comes",
                    [Fault, Lost, chaos_api:member(Host)]),
    chaos_log:count({fault, replace}),
    chaos_log:fault(From, test_sink:now_us(), Fault),
    1.

%% The voters are as many as there should be, and no lost one is among them; then all states
%% have all of their replicas.
settled(#{voters := Count} = Context) ->
    case lists:sort(voters(Context)) of
        Voters when length(Voters) =/= Count ->
            {error, {voters, Voters}};
        Voters ->
            case Voters -- chaos_api:members() of
                [] -> replicas(Context);
                Lost -> {error, {lost_voters, Lost}}
            end
    end.

voters(#{client := Client}) ->
    case peer:call(Client, chaos_api, ask, [quorate, members, []], 60000) of
        Rows when is_list(Rows) -> [Name || #{name := Name, standing := voter} <- Rows];
        _ -> []
    end.

%% As a person asks it, at any member.
replicas(Context) ->
    case chaos_cli:run(["wait", "--for", "replicas", "--timeout", "2"], Context) of
        {ok, _} -> ok;
        {error, Why} -> {error, {replicas, Why}}
    end.
