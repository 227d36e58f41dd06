%% SPDX-License-Identifier: Apache-2.0
%% Which exits delete a sandbox: each `restart' and kind of exit, at each moment, for plain children
%% and for trees. The expected results are read from the table in docs/guides/lifecycle.md.
-module(final_exits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).

-define(WAIT_MS, 30000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [running, move, drain, sleep, stop_begins, handover, isolated_handover].

init_per_suite(Given) ->
    Context = quorate_ct:start(final_exits),
    Members = quorate_ct:members(Context, ["q1"], ct_cluster:long_leases()),
    Config = ct_cluster:with(Context, Members, Given),
    [{other, worker(other, Config)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{owner, worker(Case, Config)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop_sandboxes(?config(client, Config), hd(?config(members, Config))).

running(Config) ->
    cross(now, usual, fun(_, _) -> ok end, Config).

move(Config) ->
    cross(hidden, usual, fun(_, Ids) ->
        each(fun(Id) -> quorate:move_sandbox(Id, node(), #{timeout => ?WAIT_MS}) end, Ids)
    end, Config).

drain(Config) ->
    cross(hidden, usual, fun(Owner, _) -> ok = quorate:drain(Owner) end, Config).

sleep(Config) ->
    cross(hidden, usual, fun(_, Ids) -> each(fun quorate:sleep/1, Ids) end, Config).

stop_begins(Config) ->
    cross(node_stops, stopping, fun stop/2, Config).

handover(Config) ->
    cross(hidden, stopping, fun stop/2, Config).

isolated_handover(Config) ->
    check([{{isolated, transient, suspended, normal}, deleted},
           {{isolated, temporary, suspended, crash}, kept},
           {{isolated, transient, signaled, normal}, kept}], fun stop/2, Config).

%% Helpers

worker(Name, Config) ->
    [Member] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), atom_to_list(Name), Members, #{}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.

stop(Owner, _) ->
    true = erlang:monitor_node(Owner, true),
    ok = erpc:cast(Owner, init, stop, []),
    receive {nodedown, Owner} -> ok end.

each(Fun, Items) -> test_release:each(Fun, Items).

%% Each exit with its reason, and with its name in the manual.
exits() ->
    #{normal => {normal, "`:normal`"},
      shutdown => {shutdown, "`:shutdown`, or a crash"},
      done => {{shutdown, done}, "`{:shutdown, term}`"},
      large => {{shutdown, binary:copy(<<"x">>, 2000)}, "`{:shutdown, term}`"},
      failed_call => {{shutdown, {gen_server, call, [other, get]}}, "`:shutdown`, or a crash"},
      crash => {crash, "`:shutdown`, or a crash"}}.

%% The root of these trees chooses its exits itself.
expected({tree, Restart}, _, Exit) when Restart =/= permanent, Exit =:= done;
                                        Restart =/= permanent, Exit =:= large ->
    deleted;
expected({tree, Restart}, usual, shutdown) when Restart =:= transient; Restart =:= temporary ->
    deleted;
expected({_, Restart}, _, Exit) ->
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/guides/lifecycle.md")),
    {_, Name} = map_get(Exit, exits()),
    Row = ["^\\| \\Q", Name, "\\E \\| (.*) \\| (.*) \\| (.*) \\|$"],
    {match, Cells} = re:run(Page, Row, [multiline, {capture, all_but_first, list}]),
    Column = #{unless_stopped => 1, transient => 1, temporary => 2, permanent => 3},
    case lists:nth(map_get(Restart, Column), Cells) of
        "is deleted" -> deleted;
        _ -> kept
    end.

cross(Moment, Column, Act, Config) ->
    Kinds = [{Shape, Restart} || Shape <- [manual, checkpoints, tree],
                                 Restart <- [permanent, transient, temporary, unless_stopped]],
    Own = [{{Shape, Restart, Moment, Exit}, expected(Kind, Column, Exit)}
           || {Shape, Restart} = Kind <- Kinds, Exit <- maps:keys(exits())],
    Answers = [{{Shape, Restart, signaled, Exit}, kept}
               || Moment =/= now, {Shape, Restart} <- Kinds, Exit <- [normal, done]],
    check(Own ++ Answers, Act, Config).

check(Expected, Act, Config) ->
    #{node := Owner} = ?config(owner, Config),
    Cases = [Case || {Case, _} <- Expected],
    Seen = on(?config(other, Config), fun() ->
        _ = [ok = quorate:cordon(Node) || #{name := Node} <- quorate:workers(), Node =/= Owner],
        Sandboxes = each(fun create/1, Cases),
        ok = quorate:uncordon(node()),
        _ = each(fun arm/1, lists:zip(Cases, Sandboxes)),
        _ = Act(Owner, [Id || #{id := Id} <- Sandboxes]),
        _ = each(fun await_exit/1, Sandboxes),
        lists:zip(Cases, each(fun outcome/1, Sandboxes))
    end),
    ?assertEqual([], Seen -- Expected).

create({Shape, Restart, _, _} = Case) ->
    Id = iolist_to_binary(io_lib:format("~w", [Case])),
    Options = case Shape of
                  manual -> #{checkpoint => manual};
                  checkpoints -> #{checkpoint => #{}};
                  tree -> #{tree => true};
                  isolated -> #{checkpoint => #{}, isolation => #{}}
              end,
    Spec = #{start => {ct_plain, start_link, []}, restart => Restart},
    {ok, Sandbox} = quorate:create_sandbox(Id, Spec, Options#{timeout => ?WAIT_MS}),
    {ok, ok} = quorate:call(Id, {put, saved}, ?WAIT_MS),
    case Shape of
        manual -> {ok, _} = quorate:replicate_state(Id, map_get(epoch, Sandbox), saved);
        _ -> ok = quorate:checkpoint_now(Id, #{timeout => ?WAIT_MS})
    end,
    Sandbox.

%% The child is busy until it exits, so a tree couldn't save this call.
arm({{Shape, _, Moment, Exit}, #{id := Id}}) ->
    {Reason, _} = map_get(Exit, exits()),
    Options = maps:from_list([{timeout, ?WAIT_MS} | [{save, false} || Shape =:= tree]]),
    {ok, ok} = quorate:call(Id, {exit_when, Moment, Reason}, Options).

await_exit(#{id := Id, pid := Pid}) ->
    Ref = erlang:monitor(process, Pid),
    receive {'DOWN', Ref, _, _, _} -> ok after ?WAIT_MS -> error({still_runs, Id}) end.

outcome(#{id := Id}) ->
    case quorate:call(Id, get, ?WAIT_MS) of
        {ok, saved} -> kept;
        {error, not_found} -> deleted;
        Other -> Other
    end.
