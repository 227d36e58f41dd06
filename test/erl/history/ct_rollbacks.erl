%% SPDX-License-Identifier: Apache-2.0
%% Members and workers of two releases, with the deployments and backups that bring back an earlier
%% state of ct_reminder.
-module(ct_rollbacks).
-include_lib("common_test/include/ct.hrl").

-export([deploy/3, roll_back/1, is_running/2, short/0, states/1, sleep/1, sleep_and_wait/1,
         await_removed/1, member/3, worker/4, run/2, json/2, backup/2]).

-import(quorate_ct, [await/2, on/2]).

-define(SHORT_MS, 3000).

deploy(App, Key, To) ->
    Options = #{canary => 100, auto_revert => false},
    await(started, fun() -> element(1, quorate_deployment:start(App, Options)) =:= ok end),
    await(moved, fun() -> is_running(ct_reminder:id(Key), To) end),
    ok.

roll_back(App) ->
    {ok, _} = quorate_deployment:rollback(App),
    {ok, #{status := rolled_back}} = quorate_deployment:await(App, 30000),
    ok.

is_running(Id, Worker) ->
    case quorate:sandbox(Id) of
        {ok, #{status := running, worker := Worker}} -> true;
        _ -> false
    end.

short() -> #{name => "short", delete_after => 2 * ?SHORT_MS}.

states(Server) ->
    {ok, Rows} = quorate_server:history(Server),
    [State || Row <- Rows, {ok, State, _} <- [quorate_server:state_at(Server, Row)]].

sleep(Id) -> quorate_ct:retry({asleep, Id}, [busy, timeout], fun() -> quorate:sleep(Id) end).

%% quorate:sleep/1 returns before the sandbox has stopped.
sleep_and_wait(Id) ->
    ok = sleep(Id),
    true = quorate_ct:await({sleeping, Id}, fun() ->
        case quorate:sandbox(Id) of
            {ok, #{status := sleeping}} -> true;
            _ -> false
        end
    end),
    ok.

await_removed(Id) ->
    quorate_ct:await({removed, Id}, fun() -> quorate:sandbox(Id) =:= {error, not_found} end, 30000).

member(Name, Args, Config) ->
    Members = quorate_ct:members(?config(context, Config), [Name], Args),
    true = ct_backup:await_version(?config(client, Config), Members),
    hd(Members).

%% Returns once the log has the worker's releases.
worker(Name, Vsn, Member, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    Release = #{vsn => integer_to_list(Vsn), schema => Vsn, modules => [ct_reminder]},
    ok = quorate_ct:call(Node, test_release, install,
                         [maps:from_keys([rolled, based, watched], Release)]),
    ok = quorate_ct:call(Node, ct_reminder, configure, [short()]),
    Worker = quorate_ct:attach(Node, [Member], #{sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    on(Worker, fun() ->
        await(offered, fun() ->
            [App || #{apps := [App | _]} <- [quorate_deployment:list()]] =/= []
        end)
    end),
    Worker.

run(Args, Config) -> command(run, Args, Config).

json(Args, Config) -> command(json, Args, Config).

backup([Command | Args], Config) ->
    Url = filename:join(maps:get(work, ?config(context, Config)), "backups"),
    json(["backup", Command, Url | Args], Config).

command(How, Args, Config) ->
    Context = ?config(context, Config),
    ct_backup:How(Context, ct_backup:target(Context, ?config(member, Config)),
                  [unicode:characters_to_list(Arg) || Arg <- Args]).
