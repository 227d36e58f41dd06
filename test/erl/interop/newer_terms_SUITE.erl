%% SPDX-License-Identifier: Apache-2.0
%% States with terms that older releases of OTP lack: the map keys 0.0 and -0.0, and native records.
-module(newer_terms_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {seconds, 60}}].

all() -> [{group, newest}].

groups() ->
    [{newest, [], [a_server_is_read_and_its_job_retried, a_plain_state_of_any_size,
                  a_backup_is_restored]}].

init_per_suite(Config) -> [{context, quorate_ct:start(newer_terms)} | Config].

init_per_group(newest, Config) -> quorate_ct:in_release(otp29, Config).

end_per_group(_, _) -> ok.

end_per_suite(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) -> quorate_ct:end_all(?config(context, Config)).

a_server_is_read_and_its_job_retried(Config) ->
    {Member, Node} = start(Config, "server"),
    ok = quorate_ct:on(Node, fun() ->
        Job = {job, j, {erlang, error, [zeros()]}, [{on_failure, keep}, {max_attempts, 1}]},
        ct_outbox:act(1, [zeros(), record()], [Job]),
        ct_outbox:await(work, 1, [{job, failed}]),
        ct_outbox:sleep(1),
        ?assertMatch({ok, #{jobs := [#{name := j}], errors := []}}, quorate_server:jobs(all, #{}))
    end),
    ok = shows(Config, Member),
    ?assertMatch({_, _}, binary:match(cli(Config, Member, ["jobs", "list"]), <<"ct_outbox">>)),
    Retried = cli(Config, Member, ["jobs", "retry", "ct_outbox", "--yes", "-o", "json"]),
    ?assertMatch(#{<<"changed">> := 1}, ct_json:decode(Retried)).

a_plain_state_of_any_size(Config) ->
    {_, Node} = start(Config, "plain"),
    ok = quorate_ct:on(Node, fun() ->
        lists:foreach(fun(Size) -> ok = save_plain(Size) end, [0, 1 bsl 20])
    end).

a_backup_is_restored(Config) ->
    Repository = filename:join(?config(priv_dir, Config), "repository"),
    {Old, Writer} = start(Config, "old"),
    ok = quorate_ct:on(Writer, fun() ->
        ct_outbox:act(1, [zeros(), record()], []),
        save_plain(0)
    end),
    _ = cli(Config, Old, ["backup", "create", Repository, "--final"]),
    {New, Reader} = start(Config, "new"),
    _ = cli(Config, New, ["backup", "restore", Repository]),
    ok = shows(Config, New),
    ?assertEqual(2, quorate_ct:on(Reader, fun() ->
        {ok, {Map, <<>>}, _} = quorate:state_at(<<"0">>, latest),
        map_size(Map)
    end)).

save_plain(Size) ->
    Id = integer_to_binary(Size),
    State = {zeros(), rand:bytes(Size)},
    {ok, _} = quorate_client:once(state_replicator, replicate_state, [Id, State], 10000),
    ?assertMatch({ok, State, _}, quorate:state_at(Id, latest)).

shows(Config, Member) ->
    #{<<"state">> := State} =
        ct_json:decode(cli(Config, Member, ["state", "show", "ct_outbox/1", "-o", "json"])),
    ?assertEqual([#{<<"0.0">> => 1, <<"-0.0">> => 2},
                  #{<<"__record__">> => [<<"shop">>, <<"item">>], <<"count">> => 3}], State).

%% OTP 25 compiles this suite, and has no literals for these terms.
zeros() -> decode(<<$t, 2:32, $F, 0:64, $a, 1, $F, 1:1, 0:63, $a, 2>>).

record() -> decode(<<$C, 1:32, 1, $w, 4, "shop", $w, 4, "item", $w, 5, "count", $a, 3>>).

decode(Raw) -> binary_to_term(<<131, Raw/binary>>).

start(Config, Name) ->
    Context = ?config(context, Config),
    [Member] = quorate_ct:members(Context, ["q" ++ Name]),
    Node = quorate_ct:node(Context, Name, ?config(options, Config)),
    ok = ct_trees:load(Node, ct_trees:test_modules(?MODULE)),
    _ = ct_nodes:run_application(Node, [{member, {existing, [map_get(node, Member)]}}]),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, [Member]),
    {Member, Node}.

cli(Config, #{node := Member}, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    Target = ["--target", atom_to_list(Member), "--cookie-file", filename:join(Work, "cookie")],
    {0, Output, _} = quorate_ct:run(Context, quorate, Words ++ Target),
    Output.
