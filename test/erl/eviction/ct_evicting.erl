%% SPDX-License-Identifier: Apache-2.0
%% Clusters whose members evict at once, and counters that sleep in them. `T' is the context and
%% the worker, as cluster/3 returns them.
-module(ct_evicting).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([begin_case/2, end_case/2, recover/2, cluster/3, with_http/1, settled/2, start/2, kill/2,
         stop/2, join/3, add/3, dirs/1, run/2, cli/3, ask/4, status/2, metric/2, has_finding/3,
         complete/2, witnessed/3, evicted/2, on/2, each/3, fill/3, create/4, count/1, sleep/1,
         read/2, retry/1, remedy/4, copy_running/3, recover/3]).

-define(GROUPS, 10).

begin_case(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_case(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

recover(T, Members) -> recover(T, Members, []).

recover(#{context := Context} = T, [First | _] = Members, Flags) ->
    {0, Json, _} = run(T, ["recover", "plan", "-o", "json" | Flags ++ dirs(Members)]),
    #{<<"cluster">> := Cluster} = Plan = ct_json:decode(Json),
    {0, _, _} = run(T, ["recover", "apply", "--behind", "--cluster", binary_to_list(Cluster)
                        | Flags ++ dirs(Members)]),
    _ = quorate_ct:start_member(Context, First),
    Worker = quorate_ct:worker(Context, "next", [First], #{}),
    ok = quorate_ct:load(Worker, [?MODULE]),
    settled(T#{worker := Worker}, [First]),
    {T#{worker := Worker}, Plan}.

%% Also returns members that are not started, and that the worker knows.
cluster(Config, Size, MoreArgs) ->
    Context = ?config(context, Config),
    {First, Later} = lists:split(Size, lists:zip([[N] || N <- "abcdef"], quorate_ct:free_ports(6))),
    Args = ["--sleeping-max", "0" | MoreArgs],
    Old = [quorate_ct:start_member(Context,
                                   with_http(quorate_ct:member(Context, Name, First, Args)))
           || {Name, _} <- First],
    New = [(quorate_ct:member(Context, Name, [Pair], []))#{args := Args}
           || {Name, _} = Pair <- Later],
    Worker = quorate_ct:worker(Context, "w", Old ++ New, #{}),
    ok = quorate_ct:load(Worker, [?MODULE]),
    T = #{context => Context, worker => Worker},
    settled(T, Old),
    [?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, status(T, M)) || M <- Old],
    {T, Old, New}.

with_http(#{args := Args} = Member) ->
    Address = lists:concat(["127.0.0.1:" | quorate_ct:free_ports(1)]),
    Member#{args := ["--http-listen", Address | Args], http => Address}.

settled(#{worker := Worker}, Members) ->
    _ = quorate_ct:settled(Worker, Members),
    quorate_ct:await_worker(Worker, hd(Members), Worker).

start(#{context := Context}, Member) -> quorate_ct:start_member(Context, Member).
kill(#{context := Context}, Member) -> quorate_ct:kill_member(Context, Member).
stop(#{context := Context}, Member) -> 0 = quorate_ct:stop_member(Context, Member, "TERM").

join(T, #{args := Args} = Member, #{node := Node, port := Port}) ->
    start(T, Member#{args := ["--join", lists:concat([Node, "=127.0.0.1:", Port]) | Args]}).

add(#{worker := Worker} = T, Member, Known) ->
    join(T, Member, Known),
    ?awaitMatch({ok, _}, ct_cluster:add_member(Worker, Known, Member)).

%% Copies a running member's directory at one instant, like the snapshot of a volume.
copy_running(#{context := Context}, #{dir := Dir}, To) ->
    OsPid = quorate_ct:os_pid(Context, filename:basename(Dir)),
    ok = quorate_ct:signal(OsPid, "STOP"),
    {0, _, _} = quorate_ct:run(Context, "cp", ["-a", Dir, To]),
    quorate_ct:signal(OsPid, "CONT").

dirs(Members) -> [Dir || #{dir := Dir} <- Members].

run(#{context := Context}, Words) -> quorate_ct:run(Context, quorate, Words).

cli(#{context := #{work := Work}} = T, #{node := Node}, Words) ->
    run(T, Words ++ ["-t", atom_to_list(Node), "--cookie-file", filename:join(Work, "cookie")]).

ask(#{worker := Worker}, Member, Function, Args) -> quorate_ct:ask(Worker, Member, Function, Args).

status(T, Member) -> ask(T, Member, {quorate, status}, []).

metric(#{http := Address}, Name) ->
    {ok, _} = application:ensure_all_started(inets),
    {ok, {_, _, Text}} = httpc:request("http://" ++ Address ++ "/metrics"),
    {match, [Value]} = re:run(Text, ["^", Name, " (\\d+)"], [multiline, {capture, [1], binary}]),
    binary_to_integer(Value).

has_finding(#{worker := Worker}, Member, Name) ->
    lists:member(Name, ct_backup:findings(Worker, Member)).

%% Takes the command that begins with `Words' from the advice of a finding. Returns a function that
%% runs it, with values for its placeholders.
remedy(T, Member, Name, Words) ->
    [Advice] = ?awaitMatch([_], advice(T, Member, Name)),
    {match, [Command]} = re:run(Advice, ["`quorate (", Words, "[^`]*)`"], [{capture, [1], list}]),
    fun(Values) ->
        cli(T, Member, [maps:get(Word, Values, Word) || Word <- string:lexemes(Command, " ")])
    end.

advice(T, Member, Name) ->
    #{findings := Findings} = ask(T, Member, {health_checker, perform_health_check}, []),
    [Advice || #{name := Found, advice := Advice} <- Findings, Found =:= Name].

complete(T, Member) ->
    ?assertMatch({0, _, _}, cli(T, Member, ["wait", "--for", "replicas", "--timeout", "50"])).

%% Waits until the member's file `progress' says that its peers have stored all that is committed
%% now. A follower applies an entry before it has stored it.
witnessed(#{worker := Worker} = T, #{dir := Dir}, [_ | Peers] = Members) ->
    #{commit_index := Index} = status(T, quorate_ct:settled(Worker, Members)),
    Count = length(Peers),
    ?awaitMatch(Count, length([Stored || {ok, Bytes} <- [file:read_file(Dir ++ "/progress")],
                                         <<_Instance:64, _Run:64, Stored:64>> <= Bytes,
                                         Stored >= Index])).

evicted(T, Members) ->
    %% A linearizable read waits until the member has applied all earlier commands.
    _ = [retry(fun() -> ask(T, M, {quorate, sandbox}, [<<"none">>]) end) || M <- Members],
    [?awaitMatch(#{sandboxes := N, sandboxes_evicted := N}, status(T, M)) || M <- Members].

on(#{worker := Worker}, Fun) -> quorate_ct:call(Worker, erlang, apply, [Fun, []], infinity).

each(T, Fun, Items) ->
    Numbered = lists:enumerate(Items),
    on(T, fun() ->
        Runs = [erpc:send_request(node(), fun() ->
                    [{N, Fun(Item)} || {N, Item} <- Numbered, N rem ?GROUPS =:= Group]
                end) || Group <- lists:seq(0, ?GROUPS - 1)],
        [Result || {_, Result} <- lists:sort(lists:flatmap(fun erpc:receive_response/1, Runs))]
    end).

fill(T, Factors, Count) ->
    create(T, Factors, lists:seq(1, Count), ct_counter:spec()).

create(T, Factors, Numbers, Spec) ->
    each(T, fun(N) ->
        Id = <<"key-", (integer_to_binary(N))/binary>>,
        Options = #{rf => lists:nth(1 + N rem length(Factors), Factors), timeout => 30000,
                    checkpoint => #{interval => 3600000}},
        {ok, _} = retry(fun() -> quorate:ensure_sandbox(Id, Spec, Options) end),
        1 = count(Id),
        Id
    end, Numbers).

count(Id) ->
    {ok, {ok, Count}} = quorate:call(Id, add, 30000),
    sleep(Id),
    Count.

sleep(Id) ->
    ok = retry(fun() -> quorate:sleep(Id) end).

read(T, Ids) ->
    each(T, fun(Id) -> element(2, retry(fun() -> quorate:recover_state(Id, 10000) end)) end, Ids).

retry(Fun) ->
    quorate_ct:retry(answer, [no_quorum, timeout, busy, no_capacity, no_member], Fun).
