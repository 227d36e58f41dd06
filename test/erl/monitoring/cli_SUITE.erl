%% SPDX-License-Identifier: Apache-2.0
%% The command line against a running cluster, and against none.
-module(cli_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [version, help, status_as_json, status_as_table, members, workers, sandboxes,
     many_sandboxes, by_name_alone, settings_from_file_and_environment, stronger_origin_wins,
     settings_in_effect, settings_are_checked_as_by_start, labels_as_typed, ids_as_typed,
     words_and_units_as_typed, a_failed_sandbox_shows_its_reason,
     unknown_command, unknown_option, bad_values, no_target, no_cookie, wrong_cookie,
     nobody_there, silent_target, wait_names_the_cause, restarted_target, without_quorum,
     no_empty_listings_without_quorum, variables_by_other_names, clean_stop].

init_per_suite(Config) ->
    Context = quorate_ct:start(cli),
    Members = quorate_ct:members(Context, ["q1", "q2", "q3"], ["--lease-profile", "patient"]),
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    Worker = quorate_ct:worker(Context, "worker", Members, #{cpu => 4000, memory => 1024}),
    _ = quorate_ct:await_worker(Client, hd(Members), Worker),
    [begin
         {ok, _} = quorate_ct:call(Worker, quorate, create_sandbox,
                                   [Id, ct_counter:spec(), #{resources => #{cpu => 10}}]),
         %% Only with that is it in the tables of this member too.
         true = quorate_ct:await(applied, fun() ->
             {ok, true} =:= case quorate_ct:ask(Client, hd(Members), {quorate, sandbox},
                                                [Id, #{consistency => local}]) of
                                {ok, #{status := running}} -> {ok, true};
                                Other -> Other
                            end
         end)
     end || Id <- ids()],
    [{context, Context}, {members, Members}, {client, Client}, {worker, Worker} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Ids that are awkward in JSON and in a table.
ids() ->
    lists:sort([<<"plain">>, <<"with \"quotes\" and \\">>, <<"new\nline">>,
                <<206, 177, 206, 178>>]).

version(Config) ->
    Version = quorate_ct:version(),
    {0, Json, <<>>} = run(Config, ["version", "-o", "json"]),
    #{<<"schema">> := <<"quorate.version/1">>, <<"version">> := Version, <<"commit">> := Commit} =
        ct_json:decode(Json),
    ?assertMatch({match, _}, re:run(Commit, "^([0-9a-f]{8,}(-dirty)?|unknown)$")),
    Line = <<"quorate ", Version/binary, " (commit ", Commit/binary, ")\n">>,
    ?assertEqual({0, Line, <<>>}, run(Config, ["version"])),
    ?assertEqual({0, Line, <<>>}, run(Config, ["--version"])),
    {0, Verbose, <<>>} = run(Config, ["version", "--verbose"]),
    {0, VerboseJson, <<>>} = run(Config, ["version", "--verbose", "-o", "json"]),
    #{<<"libraries">> := Libraries} = ct_json:decode(VerboseJson),
    [?assertMatch({match, _}, re:run(Verbose, ["\n", Name, " (?=\\d)", map_get(Name, Libraries)]))
     || Name <- [<<"LMDB">>, <<"llhttp">>, <<"libuv">>, <<"OpenSSL">>, <<"erl_interface">>]].

help(Config) ->
    [begin
         {0, Text, <<>>} = run(Config, Args),
         ?assert(byte_size(Text) > 100),
         ?assertEqual([], [L || L <- binary:split(Text, <<"\n">>, [global]), byte_size(L) > 80])
     end || Args <- [["help"], ["--help"], ["help", "start"], ["start", "--help"],
                     ["help", "status"], ["status", "-h"], ["help", "version"]]].

status_as_json(Config) ->
    [begin
         {0, Json, <<>>} = ask(Config, M, ["status", "-o", "json"]),
         Version = quorate_ct:version(),
         #{<<"schema">> := <<"quorate.status/1">>, <<"name">> := Name, <<"quorum">> := true,
           <<"members">> := 3, <<"members_up">> := 3, <<"sandboxes">> := 4, <<"workers">> := 1,
           <<"version">> := Version, <<"leader">> := Leader, <<"role">> := Role} =
             ct_json:decode(Json),
         ?assertEqual(atom_to_binary(N), Name),
         ?assertEqual(Name =:= Leader, Role =:= <<"leader">>)
     end || #{node := N} = M <- ?config(members, Config)].

status_as_table(Config) ->
    {0, Text, <<>>} = ask(Config, ["status"]),
    [?assertMatch({match, _}, re:run(Text, Pattern, [multiline]))
     || Pattern <- ["^name +q1@127.0.0.1$", "^quorum +yes$", "^members_up +3$",
                     "^links.up +[0-9]+$"]],
    ?assertEqual({0, Text, <<>>}, same_but_numbers(ask(Config, ["status", "-o", "table"]), Text)).

%% Uptime, memory and indices move on.
same_but_numbers({0, New, <<>>}, Old) ->
    Blank = fun(T) -> re:replace(T, "[0-9.]+", "#", [global, {return, binary}]) end,
    case Blank(New) =:= Blank(Old) of
        true -> {0, Old, <<>>};
        false -> {0, New, <<>>}
    end.

members(Config) ->
    {0, Json, <<>>} = ask(Config, ["members", "-o", "json"]),
    #{<<"schema">> := <<"quorate.members/1">>, <<"members">> := Rows} = ct_json:decode(Json),
    ?assertEqual([<<"q1@127.0.0.1">>, <<"q2@127.0.0.1">>, <<"q3@127.0.0.1">>],
                 lists:sort([N || #{<<"name">> := N, <<"up">> := true} <- Rows])),
    ?assertEqual([<<"follower">>, <<"follower">>, <<"leader">>],
                 lists:sort([R || #{<<"role">> := R} <- Rows])),
    {0, Table, <<>>} = ask(Config, ["members"]),
    ?assertEqual(4, lines(Table)).

workers(Config) ->
    {0, Json, <<>>} = ask(Config, ["workers", "-o", "json"]),
    #{<<"schema">> := <<"quorate.workers/1">>, <<"workers">> := [Row]} = ct_json:decode(Json),
    #{<<"name">> := <<"worker@127.0.0.1">>, <<"up">> := true, <<"sandboxes">> := 4,
      <<"capacity">> := #{<<"cpu">> := 4000, <<"memory">> := 1024},
      <<"committed">> := #{<<"cpu">> := 40}} = Row,
    {0, Table, <<>>} = ask(Config, ["workers"]),
    ?assertEqual(2, lines(Table)).

sandboxes(Config) ->
    {0, Json, <<>>} = ask(Config, ["sandboxes", "-o", "json"]),
    #{<<"schema">> := <<"quorate.sandboxes/1">>, <<"sandboxes">> := Rows} = ct_json:decode(Json),
    ?assertEqual(ids(), [Id || #{<<"id">> := Id, <<"status">> := <<"running">>,
                                 <<"worker">> := <<"worker@127.0.0.1">>} <- Rows]),
    {0, Table, <<>>} = ask(Config, ["sandboxes"]),
    %% One line each: an id with a line end in it must not make two.
    ?assertEqual(5, lines(Table)).

lines(Text) ->
    length(binary:matches(Text, <<"\n">>)).

%% More than one answer holds is no reason for an error.
many_sandboxes(Config) ->
    Worker = ?config(worker, Config),
    Ids = [<<"many-", (integer_to_binary(N))/binary>> || N <- lists:seq(1, 300)],
    ok = quorate_ct:on(Worker, fun() ->
        [{ok, _} = quorate:create_sandbox(Id, ct_counter:spec()) || Id <- Ids],
        ok
    end),
    {0, Json, <<>>} = ask(Config, ["sandboxes", "-o", "json"]),
    #{<<"sandboxes">> := Rows} = ct_json:decode(Json),
    ?assert(length(Rows) >= 300),
    ok = quorate_ct:on(Worker, fun() ->
        [ok = quorate:stop_sandbox(Id) || Id <- Ids],
        ok
    end).

by_name_alone(Config) ->
    {0, Json, <<>>} = run(Config, ["status", "-o", "json", "-t", "q2@127.0.0.1" | cookie(Config)]),
    #{<<"name">> := <<"q2@127.0.0.1">>} = ct_json:decode(Json),
    {69, <<>>, Error} = run(Config, ["status", "-t", "nobody@127.0.0.1" | cookie(Config)]),
    one_line(Error, "nobody@127.0.0.1").

settings_from_file_and_environment(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "quorate.conf"),
    [#{node := N, port := Port} | _] = ?config(members, Config),
    ok = file:write_file(File, ["# a comment\nname = ", atom_to_list(N), "\nlisten = 127.0.0.1:",
                                integer_to_list(Port), "\ncookie_file = ", cookie_file(Config),
                                "\n"]),
    {0, Json, <<>>} = run(Config, ["status", "--config", File, "-o", "json"]),
    #{<<"name">> := <<"q1@127.0.0.1">>} = ct_json:decode(Json),
    Target = target(hd(?config(members, Config))),
    {0, Same, <<>>} = run(Config, ["members"], [{"QUORATE_TARGET", Target},
                                                {"QUORATE_COOKIE_FILE", cookie_file(Config)},
                                                {"QUORATE_OUTPUT", "json"}]),
    #{<<"members">> := [_, _, _]} = ct_json:decode(Same),
    ok = file:write_file(File, "name = q1@127.0.0.1\ncolour = red\n"),
    {78, <<>>, Error} = run(Config, ["status", "--config", File]),
    one_line(Error, File ++ ":2"),
    {78, <<>>, Missing} = run(Config, ["start", "--config", File ++ ".no"]),
    one_line(Missing, File ++ ".no").

stronger_origin_wins(Config) ->
    [A, B | _] = ?config(members, Config),
    {0, Json, <<>>} = run(Config, ["status", "-o", "json", "-t", target(A) | cookie(Config)],
                          [{"QUORATE_TARGET", target(B)}, {"QUORATE_OUTPUT", "table"}]),
    #{<<"name">> := <<"q1@127.0.0.1">>} = ct_json:decode(Json).

%% Each with its value and where it comes from; what follows from others too.
settings_in_effect(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "effect.conf"),
    ok = file:write_file(File, ["name = a@127.0.0.1\ndata_dir = /d\nlease_profile = fast\n",
                                "state_map_size = 2048MiB\ncookie_file = ", cookie_file(Config)]),
    Args = ["settings", "--config", File, "--role", "b@*=worker", "--role", "*=client"],
    Env = [{"QUORATE_LOG_LEVEL", "warn"}, {"QUORATE_LEASE_PROFILE", "patient"}],
    {0, Json, <<>>} = run(Config, Args ++ ["-o", "json"], Env),
    #{<<"schema">> := <<"quorate.settings/1">>, <<"settings">> := Rows} = ct_json:decode(Json),
    Of = maps:from_list([{Name, {Value, From}} || #{<<"name">> := Name, <<"value">> := Value,
                                                    <<"from">> := From} <- Rows]),
    ?assertMatch(#{<<"name">> := {<<"a@127.0.0.1">>, <<"file">>},
                   <<"log_level">> := {<<"warn">>, <<"environment">>},
                   <<"lease_profile">> := {<<"patient">>, <<"environment">>},
                   <<"ttl_owner_ms">> := {<<"10500">>, <<"derived">>},
                   <<"role">> := {<<"b@*=worker,*=client">>, <<"command line">>},
                   <<"state_map_size">> := {<<"2GiB">>, <<"file">>},
                   <<"epmd">> := {<<"true">>, <<"default">>},
                   <<"join">> := {null, <<"default">>}}, Of),
    {0, Table, <<>>} = run(Config, Args, Env),
    ?assertEqual(length(Rows) + 1, lines(Table)),
    ?assertMatch({match, _}, re:run(Table, "^log_level +environment +warn$", [multiline])),
    %% The secret itself is nobody's to see.
    {ok, Cookie} = file:read_file(cookie_file(Config)),
    ?assertEqual(nomatch, binary:match(Table, string:trim(Cookie))),
    {78, <<>>, Error} = run(Config, Args ++ ["--ttl-owner-ms", "20000"]),
    one_line(Error, "ttl_owner_ms").

settings_are_checked_as_by_start(Config) ->
    #{work := Work} = ?config(context, Config),
    Common = ["--name", "s@127.0.0.1", "--data-dir", filename:join(Work, "s"), "--epmd=false"],
    Missing = filename:join(Work, "missing"),
    [begin
         {78, _, Error} = run(Config, ["settings" | Common ++ Args]),
         one_line(Error, About),
         {78, _, Log} = run(Config, ["start" | Common ++ Args]),
         ?assertNotEqual(nomatch, string:find(Log, About))
     end || {About, Args} <-
        [{"missing", ["--cookie-file", Missing]},
         {"missing", ["--peer-cookie", "a@*=" ++ Missing | cookie(Config)]},
         {"missing", ["--http-listen", "localhost:0", "--http-token-file", Missing
                      | cookie(Config)]},
         {"missing", ["--tls-cert-file", Missing, "--tls-key-file", Missing,
                      "--tls-ca-file", Missing | cookie(Config)]}]],
    {0, Table, <<>>} = run(Config, ["settings", "--http-listen", "localhost:0", "--state-map-size",
                                    "8Gi", "--replace-after-ms", "2m" | Common ++ cookie(Config)]),
    ?assertMatch({match, _}, re:run(Table, "replace_after_ms .* 120000\n(?s).* 8GiB\n")).

labels_as_typed(Config) ->
    #{node := Node} = Worker = ?config(worker, Config),
    Label = fun(Words) -> ask(Config, ["worker", "label", atom_to_list(Node) ++ "\r" | Words]) end,
    Labels = fun() -> [L || #{labels := L} <- quorate_ct:call(Worker, quorate, workers, [])] end,
    Meant = #{<<"zone">> => <<"a">>, <<"rack">> => <<"7">>},
    [begin
         {0, <<>>, <<>>} = Label(Words),
         quorate_ct:await({labels, Words}, fun() -> Labels() =:= [Expected] end)
     end || {Words, Expected} <- [{["zone=a,rack=7"], Meant},
                                  {["zones=a,b"], #{<<"zones">> => <<"a,b">>}},
                                  {["zone = a,", "rack=7 \r"], Meant}]],
    [begin
         {64, <<>>, Error} = Label(Words),
         one_line(Error, About)
     end || {Words, About} <- [{["=a"], "KEY=VALUE"}, {[""], "KEY=VALUE"}, {[","], "KEY=VALUE"},
                               {["zone=\"a\""], "quotes"}, {["zone=a", "zone=b"], "twice"},
                               {["zone=a rack=7"], "commas"}, {["zone=a,b,rack=7"], "KEY=VALUE"},
                               {["a=" ++ lists:duplicate(5000, $x)], "4096"}]],
    quorate_ct:await(shown, fun() ->
        {0, Table, <<>>} = ask(Config, ["workers"]),
        re:run(Table, "LABELS\n.* (rack=7,zone=a|zone=a,rack=7)\n", [{capture, none}]) =:= match
    end),
    {0, <<>>, <<>>} = Label([]).

ids_as_typed(Config) ->
    [Member | _] = ?config(members, Config),
    Ask = fun(Function, Args) ->
        quorate_ct:ask(?config(client, Config), Member, {quorate, Function}, Args)
    end,
    {ok, #{id := <<"-7">>}} = Ask(create_sandbox, [-7, ct_counter:spec()]),
    {0, <<>>, <<>>} = run(Config, ["sandbox", "pin", "-t", target(Member) | cookie(Config)]
                                  ++ ["--", "-7"]),
    ?assertMatch({ok, #{pinned := true}}, Ask(sandbox, [<<"-7">>])),
    ok = Ask(stop_sandbox, [-7]),
    [begin
         {64, <<>>, Error} = ask(Config, Args),
         one_line(Error, About)
     end || {Args, About} <- [{["sandbox", "pin", "-7"], "put --"}, {["explain", ""], "255"},
                              {["sandbox", "wake", lists:duplicate(256, $x)], "255"},
                              {["worker", "cordon", ""], "badarg"}]].

a_failed_sandbox_shows_its_reason(Config) ->
    Call = fun(Function, Args) ->
        quorate_ct:call(?config(worker, Config), quorate, Function, Args)
    end,
    {error, {start_failed, _}} = Call(create_sandbox, [broken, {no_such_module, start_link, []}]),
    {0, Table, <<>>} = ask(Config, ["sandbox", "show", "broken"]),
    ok = Call(stop_sandbox, [broken]),
    ?assertMatch({match, _}, re:run(Table, "status +failed\nreason .*undef.*no_such_module")).

words_and_units_as_typed(Config) ->
    [?assertMatch({_, {0, _, <<>>}}, {Args, ask(Config, Args)})
     || Args <- [["log", "level", "DEBUG", "--part", "Links"],
                 ["log", "level", "Default", "--part", "links"],
                 ["top", "--once", "--sort", "Memory"], ["status", "--timeout", "30s"],
                 ["wait", "--timeout", "15000ms"], ["rebalance", "PAUSE", "10m"]]],
    quorate_ct:await(paused, fun() ->
        {0, Json, <<>>} = ask(Config, ["status", "-o", "json"]),
        #{<<"rebalancing_paused_s">> := Left} = ct_json:decode(Json),
        Left > 500 andalso Left =< 601
    end),
    {0, _, <<>>} = ask(Config, ["rebalance", "resume"]),
    [begin
         {64, <<>>, Error} = ask(Config, ["rebalance", "pause", Time]),
         one_line(Error, "7d")
     end || Time <- ["30d", "2592000000"]].

unknown_command(Config) ->
    {64, <<>>, Error} = run(Config, ["statsu"]),
    one_line(Error, "statsu"),
    {64, <<>>, None} = run(Config, []),
    one_line(None, "quorate help").

unknown_option(Config) ->
    {64, <<>>, Error} = ask(Config, ["status", "--outptu", "json"]),
    one_line(Error, "--outptu"),
    {64, <<>>, Start} = run(Config, ["start", "--data-dri", "x"]),
    one_line(Start, "--data-dri"),
    {64, <<>>, Extra} = ask(Config, ["status", "surplus"]),
    one_line(Extra, "surplus").

bad_values(Config) ->
    [begin
         {Status, <<>>, Error} = run(Config, Args),
         ?assert(lists:member(Status, [64, 78])),
         one_line(Error, "")
     end || Args <- [["status", "-o", "yaml"], ["status", "-t", "no-host"],
                     ["status", "-t", "q@h=nonsense"], ["status", "--timeout", "-1"],
                     ["status", "--timeout", "99999999999999"], ["status", "-t"],
                     ["start", "--name", "nohost"], ["start", "--listen", "127.0.0.1:99999"],
                     ["start", "--ttl-owner-ms", "3900", "--name", "a@127.0.0.1",
                      "--data-dir", "/x", "--cookie-file", "/x"],
                     ["start", "--member", "a@127.0.0.1", "--name", "a@127.0.0.1"]]].

no_target(Config) ->
    {64, <<>>, Error} = run(Config, ["status" | cookie(Config)]),
    one_line(Error, "--target").

no_cookie(Config) ->
    {78, <<>>, Error} = run(Config, ["status", "-t", target(hd(?config(members, Config)))]),
    one_line(Error, "cookie").

wrong_cookie(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "wrong-cookie"),
    ok = file:write_file(File, "not_that_one\n"),
    ok = file:change_mode(File, 8#600),
    Args = ["status", "-t", target(hd(?config(members, Config))), "--cookie-file", File],
    {69, <<>>, Error} = run(Config, Args),
    one_line(Error, "cookie"),
    %% A cookie that others can read is none.
    ok = file:change_mode(File, 8#644),
    {78, <<>>, Mode} = run(Config, Args),
    one_line(Mode, File).

nobody_there(Config) ->
    [Port] = quorate_ct:free_ports(1),
    {Took, {69, <<>>, Error}} = quorate_ct:take_time(fun() ->
        run(Config, ["status", "-t", "q1@127.0.0.1=127.0.0.1:" ++ integer_to_list(Port)
                     | cookie(Config)])
    end),
    one_line(Error, "q1@127.0.0.1"),
    ?assertWithin(3000, Took).

%% Somebody who takes the connection and says nothing.
silent_target(Config) ->
    {ok, Listen} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Port} = inet:port(Listen),
    {Took, {75, <<>>, Error}} = quorate_ct:take_time(fun() ->
        run(Config, ["status", "--timeout", "500", "-t",
                     "q1@127.0.0.1=127.0.0.1:" ++ integer_to_list(Port) | cookie(Config)])
    end),
    one_line(Error, "--timeout"),
    ?assert(Took >= 500),
    ?assertWithin(3000, Took),
    gen_tcp:close(Listen).

%% The last attempt has only the rest of the time, so its timeout says nothing about the target.
%% This target closes the first connection, and never takes another one.
wait_names_the_cause(Config) ->
    Error = gives_up(fun() ->
        {ok, Listen} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}, {active, false}]),
        {ok, Port} = inet:port(Listen),
        _ = spawn_link(fun() -> gen_tcp:accept(Listen) end),
        Result = ask(Config, #{node => 'q1@127.0.0.1', port => Port}, ["wait", "--timeout", "1"]),
        ok = gen_tcp:close(Listen),
        Result
    end),
    one_line(Error, "gave up waiting for q1@127.0.0.1").

%% The message of a `wait' that is in vain. On a busy machine even the first attempt may time out.
gives_up(Wait) ->
    quorate_ct:await(a_cause, fun() ->
        {75, <<>>, Error} = Wait(),
        binary:match(Error, <<"timed out">>) =:= nomatch andalso {true, Error}
    end).

restarted_target(Config) ->
    Context = ?config(context, Config),
    [_, _, C] = Members = ?config(members, Config),
    ok = quorate_ct:kill_member(Context, C),
    {69, <<>>, _} = ask(Config, C, ["status"]),
    _ = quorate_ct:start_member(Context, C),
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    {0, _, <<>>} = ask(Config, C, ["status"]).

%% The status is printed, and its exit code says that not all is well. Who waits
%% is told when it is.
without_quorum(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = Members = ?config(members, Config),
    [ok = quorate_ct:kill_member(Context, M) || M <- [B, C]],
    true = quorate_ct:await(no_quorum, fun() ->
        case ask(Config, ["status", "-o", "json"]) of
            {75, Json, Error} ->
                #{<<"quorum">> := false} = ct_json:decode(Json),
                one_line(Error, "no quorum"),
                true;
            {0, _, <<>>} ->
                false
        end
    end),
    Late = gives_up(fun() -> ask(Config, ["wait", "--for", "quorum", "--timeout", "1"]) end),
    one_line(Late, "no quorum"),
    Self = self(),
    %% B is not there yet: no reason to give up.
    Waiting = spawn_link(fun() -> Self ! {self(), ask(Config, B, ["wait", "--timeout", "20"])} end),
    [_ = quorate_ct:start_member(Context, M) || M <- [B, C]],
    receive {Waiting, Answer} -> ?assertEqual({0, <<>>, <<>>}, Answer) end,
    {0, _, <<>>} = ask(Config, B, ["status"]),
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    {0, <<>>, <<>>} = ask(Config, A, ["wait", "--timeout", "20"]).

%% A restarted member hasn't applied its log yet, so it would list nothing.
no_empty_listings_without_quorum(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = Members = ?config(members, Config),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members],
    _ = quorate_ct:start_member(Context, A),
    ?awaitMatch({75, _, _}, ask(Config, A, ["status"])),
    Answers = [ask(Config, A, [List, "--timeout", "10s"]) || List <- ["sandboxes", "workers"]],
    [_ = quorate_ct:start_member(Context, M) || M <- [B, C]],
    {0, <<>>, <<>>} = ask(Config, A, ["wait", "--timeout", "20"]),
    ?assertMatch([{75, <<>>, _}, {75, <<>>, _}], Answers),
    [one_line(Error, "quorum") || {_, _, Error} <- Answers].

%% What has no effect is named; what a file of variables has around a value is not
%% part of it.
variables_by_other_names(Config) ->
    Target = target(hd(?config(members, Config))),
    Cookie = {"QUORATE_COOKIE_FILE", cookie_file(Config) ++ "\r"},
    {0, _, Warning} = run(Config, ["members", "-t", Target], [Cookie, {"QUORATE_OUTPT", "json"}]),
    one_line(Warning, "'QUORATE_OUTPUT'"),
    {78, <<>>, Quoted} = run(Config, ["members", "-t", Target],
                             [{"QUORATE_COOKIE_FILE", "\"" ++ cookie_file(Config) ++ "\""}]),
    one_line(Quoted, "without quotes").

%% Told to stop, a member says so and ends with 0.
clean_stop(Config) ->
    Context = ?config(context, Config),
    [A | _] = Members = ?config(members, Config),
    ?assertEqual(0, quorate_ct:stop_member(Context, A, "TERM")),
    ?assertMatch({match, _}, re:run(quorate_ct:log_of(Context, A), "event=stopped exit_code=0")),
    _ = quorate_ct:start_member(Context, A),
    quorate_ct:await_leader(?config(client, Config), Members).

%% Internals

run(Config, Args) ->
    run(Config, Args, []).

run(Config, Args, Env) ->
    quorate_ct:run(?config(context, Config), quorate, Args, #{env => Env, timeout => 20000}).

ask(Config, Args) ->
    ask(Config, hd(?config(members, Config)), Args).

ask(Config, Member, Args) ->
    run(Config, Args ++ ["--target", target(Member) | cookie(Config)]).

target(#{node := N, port := Port}) ->
    lists:flatten(io_lib:format("~s=127.0.0.1:~b", [N, Port])).

cookie(Config) ->
    ["--cookie-file", cookie_file(Config)].

cookie_file(Config) ->
    #{work := Work} = ?config(context, Config),
    filename:join(Work, "cookie").

%% Errors are one line that begins with our name and says what it is about.
one_line(Error, About) ->
    ?assertEqual(1, lines(Error)),
    ?assertMatch(<<"quorate: ", _/binary>>, Error),
    case About of
        "" -> ok;
        _ -> ?assertNotEqual(nomatch, binary:match(Error, list_to_binary(About)))
    end.
