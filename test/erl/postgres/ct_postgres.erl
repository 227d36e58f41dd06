%% SPDX-License-Identifier: Apache-2.0
%% Drives a cluster of standalone members whose states are in PostgreSQL. ct_database is for nodes
%% with embedded members.
-module(ct_postgres).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([release_worker/2, where/1, url_file/3, number/2, worker/1, ask/4, ask/5, transfer/2,
         status/1, await_status/2, await_sandbox/3, await_counts/2, findings/1, target/1, json/2,
         refused/3, create/3, stop/2, in_lanes/3, async/1, result/1]).
-export([has_states/2, accept_loss/1, await_sql/3]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [sql/2]).

-define(SLOW, #{timeout => 60000}).

release_worker(Config, Vsn) ->
    Text = integer_to_list(Vsn),
    Node = quorate_ct:node(?config(context, Config), "release" ++ Text),
    ok = quorate_ct:call(Node, test_release, install, [#{plain => #{vsn => Text}}]),
    _ = quorate_ct:attach(Node, ?config(members, Config), #{}),
    await(offered, fun() ->
        case quorate_ct:call(Node, quorate_deployment, list, []) of
            #{apps := [#{offered := Offered}]} -> length(Offered) =:= Vsn;
            _ -> false
        end
    end),
    _ = quorate_ct:await_worker(?config(client, Config), hd(?config(members, Config)), Node),
    Node.

where(Id) -> ["id = '\\x", binary:encode_hex(Id), "'"].

url_file(#{work := Work}, Name, Url) ->
    File = filename:join(Work, Name ++ ".url"),
    ok = file:write_file(File ++ ".new", Url),
    ok = file:change_mode(File ++ ".new", 8#600),
    ok = file:rename(File ++ ".new", File),
    File.

number(Variable, Default) -> list_to_integer(os:getenv(Variable, integer_to_list(Default))).

worker(Config) -> hd(?config(workers, Config)).

%% The first member is the one that gets frozen and misconfigured.
ask(Config, M, F, A) -> ask(Config, lists:last(?config(members, Config)), M, F, A).

ask(Config, #{node := Node}, M, F, A) ->
    quorate_ct:retry({M, F}, [no_quorum], fun() ->
        quorate_ct:call(?config(client, Config), rpc, call, [Node, M, F, A, 70000], 80000)
    end).

transfer(Config, #{node := Node} = Member) ->
    {ok, _} = ct_cluster:transfer_leadership(?config(client, Config), Member, Node).

status(Config) -> ask(Config, store_manager, status, []).

await_status(Config, Status) ->
    [await({Node, Status}, fun() ->
         case ask(Config, M, store_manager, status, []) of
             #{postgres := Status} -> true;
             _ -> false
         end
     end) || #{node := Node} = M <- ?config(members, Config)].

await_sandbox(Config, Id, Status) ->
    await({Id, Status}, fun() ->
        {ok, #{status := Now}} = ask(Config, quorate, sandbox, [Id]),
        Now =:= Status
    end).

await_counts(Config, Wanted) ->
    await(Wanted, fun() -> maps:with(maps:keys(Wanted), status(Config)) =:= Wanted end).

findings(Config) ->
    Names = ct_backup:findings(?config(client, Config), lists:last(?config(members, Config))),
    [Name || Name <- Names, lists:prefix("postgres_", atom_to_list(Name))
                                orelse Name =:= sandbox_crash_loop].

target(Config) -> ct_backup:target(?config(context, Config), lists:last(?config(members, Config))).

json(Config, Args) -> ct_backup:json(?config(context, Config), target(Config), Args).

refused(Config, Args, How) ->
    ct_backup:refused(?config(context, Config), target(Config), Args, How).

%% `history => false' would make it chained, too.
create(Config, Id, Given) ->
    Options = maps:filter(fun(_, Value) -> Value =/= false end, Given),
    {ok, Sandbox} = ask(Config, quorate, create_sandbox,
                        [Id, ct_any_term:spec(true), maps:merge(?SLOW, Options)]),
    Sandbox.

stop(Config, Ids) ->
    Stop = fun(Id) ->
        quorate_ct:retry(stopped, [timeout, no_quorum, store_unavailable],
                         fun() -> quorate:stop_sandbox(Id) end)
    end,
    [] = [R || R <- in_lanes(Config, Stop, Ids), R =/= ok, R =/= {error, not_found}],
    ok.

in_lanes(_, _, []) ->
    [];
in_lanes(Config, Fun, Items) ->
    {Some, Rest} = lists:split(min(128, length(Items)), Items),
    on(worker(Config), fun() -> [result(R) || R <- [async(fun() -> Fun(I) end) || I <- Some]] end)
        ++ in_lanes(Config, Fun, Rest).

async(Fun) -> element(2, spawn_monitor(fun() -> exit({result, Fun()}) end)).

result(Ref) -> receive {'DOWN', Ref, _, _, Exit} -> {result, Result} = Exit, Result end.

has_states(Config, Numbers) ->
    [?assertMatch({ok, N, _}, ask(Config, state_replicator, recover_state, [ct_backup:id(N)]))
     || N <- Numbers].

accept_loss(Config) ->
    _ = json(Config, ["recover", "evicted"]),
    ?awaitMatch([_], ask(Config, quorate, sandboxes, [#{limit => 1}])).

await_sql(Config, Count, From) ->
    await({Count, From}, fun() ->
        binary_to_integer(sql(Config, ["SELECT count(*) FROM quorate.", From])) =:= Count
            orelse timer:sleep(200)
    end).
