%% SPDX-License-Identifier: Apache-2.0
%% A cluster of five hosts on a bad day, and what must hold on it: `make chaos'. See
%% test/chaos/README.md.
-module(chaos).

-export([main/1]).

-define(CONTROLLER, 9).
-define(BASE, 10).
%% Within this all runs again once all is mended.
-define(RECOVER_MS, 60000).
%% The calm time before the trial of a quarantined sandbox, and when an operator steps in.
-define(TRIAL_AFTER_MS, 3000).
-define(RETRY_AFTER_MS, 20000).
-define(START_MS, 30000).
%% The time between two checks that all sandboxes write. A silent one gets ?START_MS in all.
-define(WRITE_MS, 3000).
-define(PROGRESS_MS, 10000).
-define(CALL_MS, 60000).
%% A cluster of this many voters and two members in reserve, which replaces the lost ones.
-define(VOTERS, 3).
%% 200 in all.
-define(CLUSTERS_REPLACED, 10).
-define(ROUNDS_REPLACED, 20).

%% TOP WORK SECS SEED
-spec main([string()]) -> no_return().
main([Top, Work, Secs, Seed]) ->
    ok = chaos_log:open(Work),
    Net = "qc" ++ os:getpid(),
    Code = case test_net:build(Net, [?CONTROLLER | chaos_plan:hosts()]) of
               {ok, Built} ->
                   try
                       story(Built, Top, Work, list_to_integer(Secs), list_to_integer(Seed))
                   catch
                       throw:unwell ->
                           1;
                       Class:Reason:Stack ->
                           chaos_log:violation("the test itself: ~p ~p~n~p",
                                               [Class, Reason, Stack]),
                           1
                   after
                       ok = chaos_database:stop(),
                       test_net:tear_down(Built)
                   end;
               {error, Why} ->
                   chaos_log:say("FAILED: no network namespaces with nft here: ~ts", [Why]),
                   2
           end,
    receive after 200 -> halt(Code) end.

story(Net, Top, Work, Secs, Seed) ->
    chaos_log:say("SEED=~b SECS=~b", [Seed, Secs]),
    Context = start(Net, Top, Work),
    ok = await_well(Context, "the start", ?RECOVER_MS),
    case os:getenv("OVERLOAD") of
        "1" -> overload(Secs, Seed, Context);
        _ -> faults(Top, Work, Secs, Seed, Context)
    end.

%% Only the bank's clients matter here, so the other checks are left out.
overload(Secs, Seed, #{client := Client, plan := Options, work := Work} = Context) ->
    ok = chaos_bank:start(Client),
    ok = case styles() of
             [] ->
                 chaos_overload:run(Client, fun() -> timer:sleep(1000 * Secs) end, no_faults);
             Styles ->
                 Rounds = fun() -> styled_rounds(Styles, Secs, Seed, Options, Context) end,
                 chaos_overload:run(Client, Rounds, faults)
         end,
    ok = chaos_bank:check_own_changes(Work),
    conclude(Seed).

faults(Top, Work, Secs, Seed, #{plan := Options} = Context) ->
    ok = create_base(Context),
    ok = await_well(Context, "the first sandboxes", ?RECOVER_MS),
    ok = await_settled(Context, "the start"),
    ok = chaos_timers:start(maps:get(client, Context)),
    ok = chaos_bank:start(maps:get(client, Context)),
    Backups = chaos_backup:start(Seed, Context),
    ok = chaos_release:start(maps:get(client, Context)),
    Begin = now_ms(),
    _ = spawn_link(fun() -> progress(Context) end),
    Replacer = chaos_replace:start(Seed, Context),
    Times = case styles() of
                [] -> rounds(1, Seed, Options, Begin + 1000 * Secs, Context, []);
                Styles -> styled_rounds(Styles, Secs, Seed, Options, Context)
            end,
    Replaced = chaos_replace:stop(Replacer),
    chaos_log:say("all mended, ~b members were replaced for good; looking at what has been",
                  [Replaced]),
    ok = await_settled(Context, "the end"),
    FirstBackup = chaos_backup:stop(Backups),
    ok = chaos_database:check(fun() -> call(Context, store_status, []) end),
    ok = check(Context, FirstBackup, Times),
    _ = is_short() orelse replaced(Top, Work, Seed),
    conclude(Seed).

is_short() -> os:getenv("SHORT") =:= "1".

styles() ->
    Known = chaos_plan:styles(),
    case string:lexemes(string:lowercase(os:getenv("STYLES", "")), ", ") of
        ["all"] -> Known;
        Names -> [style(Name, Known) || Name <- Names]
    end.

style(Name, Known) ->
    case [Style || Style <- Known, atom_to_list(Style) =:= Name] of
        [Style] -> Style;
        [] -> error({unknown_style, Name, Known})
    end.

%% Whoever was lost has a successor, and all states have all of their replicas.
await_settled(Context, What) ->
    Begin = now_ms(),
    case chaos_replace:await_settled(?RECOVER_MS, Context) of
        ok -> chaos_log:event("~ts: settled after ~b ms", [What, now_ms() - Begin]);
        {error, Why} -> chaos_log:violation("~ts: lost members are not replaced: ~0p", [What, Why])
    end.

now_ms() -> erlang:monotonic_time(millisecond).

%% The start

start(Net, Top, Work) ->
    Disks = maps:from_list([{H, Dir} || H <- chaos_plan:hosts(), Dir <- [disk(Work, H)],
                                        filelib:is_dir(Dir)]),
    _ = maps:size(Disks) =:= 0 andalso
        chaos_log:say("no file systems can be mounted here: no disk is filled", []),
    Cookie = [$a - 1 + rand:uniform(26) || _ <- lists:seq(1, 20)],
    ok = file:write_file(filename:join(Work, "cookie"), Cookie),
    ok = file:change_mode(filename:join(Work, "cookie"), 8#600),
    ok = chaos_database:start(Top, Work, Net),
    Context = #{top => Top, work => Work, disks => Disks, cookie => Cookie, net => Net,
                program => program(Top), voters => ?VOTERS,
                sink => filename:join(Work, "sink"), record => filename:join(Work, "record")},
    Clocks = os:getenv("CLOCKS") =:= "1",
    Host = #{net => Net, clocks => Clocks, work => Work,
             preload => filename:join(Work, "preload.so"),
             commands => fun(H, Service) -> command(Service, H, Context) end},
    Whole = Context#{host => Host, client => client(Net, Context)},
    ok = chaos_faults:open(Whole),
    ok = chaos_net:start(Net, filename:join(Work, "delay")),
    HasDelay = chaos_net:has_delay(),
    _ = HasDelay orelse chaos_log:say("no /dev/net/tun here: no delays", []),
    ok = sink(Context),
    lists:foreach(fun(H) -> ok = chaos_host:start(Host, H) end, chaos_plan:hosts()),
    Whole#{plan => #{full => maps:keys(Disks), delay => HasDelay, clocks => Clocks,
                     database => test_postgres:is_chosen()}}.

disk(Work, Host) -> filename:join(Work, "disk" ++ integer_to_list(Host)).

program(Top) -> os:getenv("QUORATE_PROGRAM", filename:join([Top, "priv", "quorate"])).

data_dir(Host, Generation, #{work := Work, disks := Disks}) ->
    Dir = maps:get(Host, Disks, filename:join(Work, "host" ++ integer_to_list(Host))),
    filename:join(Dir, "data" ++ integer_to_list(Generation)).

%% Of a worker, and of a member. It is on a disk that is never full.
journal_dir(Host, #{work := Work}) ->
    filename:join(Work, "journal" ++ integer_to_list(Host)).

journal_dir(Host, Generation, #{work := Work}) ->
    filename:join(Work, lists:concat(["journal", Host, "x", Generation])).

command(member, Host, #{program := Program, work := Work} = Context) ->
    Generation = chaos_api:generation(Host),
    _ = [file:del_dir_r(data_dir(Host, Lost, Context)) || Lost <- lists:seq(0, Generation - 1)],
    Dir = data_dir(Host, Generation, Context),
    Journal = journal_dir(Host, Generation, Context),
    ok = filelib:ensure_dir(Dir),
    ok = filelib:ensure_dir(filename:join(Journal, "x")),
    {[Program, "start", "--name", atom_to_list(chaos_api:member(Host)),
      "--cookie-file", filename:join(Work, "cookie"), "--data-dir", Dir,
      "--epmd=false", "--listen", chaos_api:address(Host), "--snapshot-log-size", "4MiB",
      "--ownership-journal-dir", Journal, "--ownership-journal-size", "1GiB",
      "--quarantine-trial-after-ms", integer_to_list(?TRIAL_AFTER_MS),
      "--found=true", "--voters", integer_to_list(?VOTERS) | patience() ++ joins(Host, Generation)],
     [{"CHAOS_DISK", Dir} | chaos_database:env(Host)]};
command(worker, Host, #{work := Work, sink := Sink} = Context) ->
    Others = [chaos_api:member(H) || H <- chaos_plan:hosts(), H =/= Host],
    {[os:find_executable("erl"), "-noshell", "-noinput", "-name",
      atom_to_list(chaos_api:worker(Host)), "+S", "1:1", "+A", "1", "+SDio", "2"
      | node_args(Context)
        ++ ["-kernel", "logger_level", "info", "-run", "chaos_worker", "main",
            integer_to_list(Host), filename:join(Work, "calls" ++ integer_to_list(Host)), Sink,
            journal_dir(Host, Context)
            | [atom_to_list(M) || M <- [chaos_api:member(Host) | Others]]]],
     [{"CHAOS_WORKER", "1"} | node_env(Context)]}.

%% Longer than most faults, which don't last, and short enough to replace many members.
patience() ->
    {After, Well} = case is_short() of
                        true -> {"4000", "500"};
                        false -> {"12000", "2000"}
                    end,
    ["--replace-after-ms", After, "--replace-well-ms", Well].

%% One member bootstraps the cluster, and all others, now and later, join.
joins(1, 0) ->
    [];
joins(Host, _) ->
    lists:append([["--join", lists:concat([chaos_api:member(H), "=", chaos_api:address(H)])]
                  || H <- chaos_plan:hosts(), H =/= Host]).

node_args(#{cookie := Cookie}) ->
    ["-setcookie", Cookie, "-start_epmd", "false", "-epmd_module", "quorate_epmd",
     "-pa", filename:dirname(code:which(?MODULE)),
     "-pa", filename:dirname(code:which(quorate))].

node_env(#{work := Work}) ->
    [{"QUORATE_EPMD_NODES", chaos_api:nodes_text()}, {"ERL_CRASH_DUMP", "/dev/null"},
     {"HOME", Work}].

client(Net, Context) ->
    Ip = os:find_executable("ip"),
    Erl = os:find_executable("erl"),
    {ok, Client, _} =
        peer:start(#{name => "controller", host => test_net:address(?CONTROLLER),
                     longnames => true,
                     connection => standard_io, wait_boot => ?START_MS,
                     exec => {Ip, ["netns", "exec", test_net:ns(Net, ?CONTROLLER), Erl]},
                     args => ["-hidden", "-kernel", "net_setuptime", "1",
                              "-kernel", "logger_level", "error" | node_args(Context)],
                     env => node_env(Context)}),
    Client.

sink(#{sink := Sink, record := Record}) ->
    _ = open_port({spawn_executable, os:find_executable("setpriv")},
                  [{args, ["--pdeathsig", "KILL", os:find_executable("erl")
                           | test_sink:arguments(Sink, Record)]}, exit_status]),
    true = test_cluster:await("the sink", fun() ->
        case test_sink:connect(Sink, 1000) of
            {ok, Connected} -> test_sink:close(Connected) =:= ok;
            {error, _} -> false
        end
    end, ?START_MS),
    ok.

call(#{client := Client}, Function, Args) ->
    peer:call(Client, chaos_api, Function, Args, ?CALL_MS).

%% They are there from the beginning to the end.
create_base(#{sink := Sink} = Context) ->
    lists:foreach(fun(N) ->
        Id = list_to_binary("base-" ++ integer_to_list(N)),
        case call(Context, ask, [quorate, create_sandbox,
                                 [Id | chaos_isolated:sandbox(N, Sink)]]) of
            {ok, _} -> ok;
            {error, {already_exists, _}} -> ok
        end
    end, lists:seq(1, ?BASE)),
    lists:foreach(fun(Arguments) ->
        case call(Context, ask, [quorate, create_sandbox, Arguments]) of
            {ok, _} -> ok;
            {error, {already_exists, _}} -> ok
        end
    end, chaos_ledger:sandboxes()).

%% Rounds

rounds(Number, Seed, Options, EndMs, Context, Times) ->
    case now_ms() < EndMs of
        false ->
            Times;
        true ->
            Ms = round(Number, Seed, Options, EndMs, Context),
            rounds(Number + 1, Seed, Options, EndMs, Context, [Ms | Times])
    end.

styled_rounds(Styles, Secs, Seed, Options, Context) ->
    [round(Number, Seed, Options#{style => Style}, now_ms() + 1000 * Secs div length(Styles),
           Context) || {Number, Style} <- lists:enumerate(Styles)].

%% Returns how long the recovery took.
round(Number, Seed, Options, EndMs, #{work := Work} = Context) ->
    #{style := Style, faults := Faults} = Plan = chaos_plan:round(Seed, Number, Options),
    chaos_log:say("round ~b: ~s, ~b faults", [Number, Style, length(Faults)]),
    lists:foreach(fun(Fault) -> chaos_log:event("planned ~0p", [Fault]) end, Faults),
    Mark = chaos_server:mark(Work),
    ok = chaos_faults:round(Plan, EndMs, Context),
    chaos_log:say("round ~b: ~b replies of servers under its faults",
                  [Number, chaos_server:replies_since(Mark)]),
    ok = chaos_faults:mend(Context),
    Mended = now_ms(),
    ok = await_well(Context, io_lib:format("round ~b", [Number]), ?RECOVER_MS),
    now_ms() - Mended.

await_well(#{work := Work} = Context, What, TimeoutMs) ->
    chaos_worker:without_restarts(Work, fun() ->
        await_well(Context, What, TimeoutMs, now_ms())
    end).

await_well(Context, What, TimeoutMs, Begin) ->
    Wrong = chaos_check:picture(call(Context, picture, [])),
    Took = now_ms() - Begin,
    case Wrong of
        [] ->
            chaos_log:event("well after ~b ms", [Took]);
        _ when Took > TimeoutMs ->
            chaos_log:violation("~ts: not well ~b ms after all was mended: ~0p",
                                [What, Took, Wrong]),
            throw(unwell);
        _ ->
            chaos_log:event("not well after ~b ms: ~w", [Took, [element(1, W) || W <- Wrong]]),
            ok = retry(proplists:get_value(quarantined, Wrong, []), Took, Context),
            receive after 250 -> await_well(Context, What, TimeoutMs, Begin) end
    end.

%% Kills in a row can convict a harmless sandbox, and a further kill can fail its only trial. It
%% may also wait for the trial of another sandbox, which lasts longer than a recovery may.
retry(_, Took, _) when Took < ?RETRY_AFTER_MS ->
    ok;
retry(Ids, _, Context) ->
    lists:foreach(fun(Id) ->
        chaos_log:say("~0p is still quarantined; a retry says ~0p",
                      [Id, call(Context, ask, [quorate, retry_sandbox, [Id]])])
    end, Ids).

progress(#{record := Record} = Context) ->
    receive after ?PROGRESS_MS -> ok end,
    Up = [H || H <- chaos_plan:hosts(), chaos_host:are_up(H)],
    Faults = lists:sum([N || {{fault, _}, N} <- chaos_log:counts()]),
    chaos_log:say("  ~b faults, hosts up ~w, record ~b KiB, violations ~b",
                  [Faults, Up, filelib:file_size(Record) div 1024,
                   length(chaos_log:violations())]),
    progress(Context).

%% The end

check(#{work := Work, record := Record} = Context, FirstBackup, Times) ->
    chaos_log:say("well again after each round: worst ~b ms, of ~w",
                  [lists:max([0 | Times]), lists:reverse(Times)]),
    _ = [chaos_log:violation("the clients of ~s do not end: ~0p", [W, Why])
         || {W, Why} <- call(Context, on_workers, [chaos_worker, quiet, [], ?START_MS]),
            Why =/= ok],
    ok = await_well(Context, "the end", ?RECOVER_MS),
    MendedUs = test_sink:now_us(),
    receive after ?WRITE_MS -> ok end,
    Rows = case call(Context, sandboxes, []) of
               List when is_list(List) -> List;
               _ -> []
           end,
    ok = chaos_check:existence([Id || #{id := Id} <- Rows], Work),
    Writers = [Id || #{id := Id} <- Rows, not chaos_worker:is_free(Id),
                     not chaos_ledger:is_ledger(Id)],
    #{ids := Ids, accepted := Accepted} = Sink =
        await_writes(Writers, Record, MendedUs, now_ms() + ?START_MS),
    ok = chaos_ledger:check(Work),
    chaos_shed:report(Work),
    ok = chaos_config:check(Work, maps:get(client, Context)),
    ok = chaos_release:check(Work, maps:get(client, Context)),
    ok = chaos_timers:check(Work, maps:get(client, Context),
                            fun(Id) -> chaos_backup:must_restore(Id, FirstBackup, Context) end),
    ok = chaos_bank:check(Work, maps:get(client, Context)),
    ok = chaos_updates:check(Work, maps:get(client, Context)),
    [recovers(Id, Ids, Context) || #{id := Id} <- Rows],
    #{stale := Stale} = Late = chaos_check:state(Sink, Work, chaos_log:faults()),
    chaos_log:say("sink: ~b writes accepted, ~b refused as stale; ~0p", [Accepted, Stale, Late]),
    #{count := Count, worst := Worst, results := Results} = chaos_check:calls(Work),
    chaos_log:say("~b calls; the slowest of each, in ms: ~0p", [Count, words(Worst)]),
    chaos_log:say("answers: ~0p", [words(lists:sublist(Results, 25))]),
    chaos_log:say("~b sandboxes in the end, ~b in all", [length(Rows), map_size(Ids)]),
    Evicted = lists:max([0 | [N || {_, #{sandboxes_evicted := N}} <- call(Context, statuses, [])]]),
    chaos_log:say("~b sandboxes are evicted", [Evicted]),
    _ = Evicted > 0 orelse os:getenv("EVICT") =/= "1"
        orelse chaos_log:violation("nothing is evicted", []),
    ok = chaos_server:check(Work, fun(Keys) ->
        peer:call(maps:get(client, Context), erpc, call,
                  [chaos_api:worker(1), chaos_server, items, [Keys]], ?CALL_MS)
    end),
    Left = lists:append([chaos_host:left(H) || H <- chaos_plan:hosts()]),
    _ = Left =:= [] orelse chaos_log:violation("processes left behind: ~0p", [Left]),
    ok = verify(Context).

words(Pairs) -> [{binary_to_list(Word), N} || {Word, N} <- Pairs].

%% All run, so all write. A move may still be under way, and an isolated sandbox then has to boot.
%% Returns what the sink has recorded.
await_writes(Writers, Record, SinceUs, UntilMs) ->
    #{ids := Ids} = Sink = chaos_check:sink(Record),
    Silent = [Id || Id <- Writers, last_write(Id, Ids) < SinceUs],
    case Silent =/= [] andalso now_ms() < UntilMs of
        true ->
            receive after ?WRITE_MS -> await_writes(Writers, Record, SinceUs, UntilMs) end;
        false ->
            _ = [chaos_log:violation("~s runs, and does not write", [Id]) || Id <- Silent],
            Sink
    end.

last_write(Id, Ids) ->
    case Ids of
        #{Id := #{last := Last}} -> Last;
        #{} -> 0
    end.

recovers(Id, Ids, Context) ->
    Saved = lists:max([0 | [Count || #{saved := Epochs} <- [maps:get(Id, Ids, #{saved => []})],
                                     {_, Count} <- Epochs]]),
    case test_isolation:decoded(call(Context, ask, [state_replicator, recover_state, [Id]])) of
        {ok, Count, _} when Count >= Saved -> ok;
        {error, not_found} when Saved =:= 0 -> ok;
        Other -> chaos_log:violation("~s: ~b was acknowledged, now there is ~0p",
                                     [Id, Saved, Other])
    end.

%% Users lack the journals of lost members. But only the member on a worker's host records when
%% that worker was killed, so these journals settle what the others leave undecided.
verify(Context) ->
    Remaining = verify(fun(Generation) -> [Generation] end, Context),
    Text = case string:find(Remaining, "verdict: undecided") of
               nomatch ->
                   Remaining;
               _ ->
                   chaos_log:say("quorate verify needs the journals of lost members", []),
                   verify(fun(Generation) -> lists:seq(0, Generation) end, Context)
           end,
    ok = file:write_file(filename:join(maps:get(work, Context), "verify"), Text),
    chaos_log:say("quorate verify:~n~ts", [string:slice(string:trim(Text), 0, 4000)]),
    chaos_log:say("quorate verify ~ts", [lists:last(["gave no verdict"
                                         | [L || L <- string:lexemes(Text, "\n"),
                                                 string:prefix(L, "verdict") =/= nomatch]])]),
    _ = chaos_journals:are_accepted(Text, chaos_log:worker_kills())
        orelse chaos_log:violation("the journals are not accepted", []),
    ok.

verify(Generations, #{program := Program} = Context) ->
    Dirs = [journal_dir(H, Context) || H <- chaos_plan:hosts()]
        ++ [Dir || H <- chaos_plan:hosts(), G <- Generations(chaos_api:generation(H)),
                   Dir <- [journal_dir(H, G, Context)],
                   %% A member may be lost before it has written a journal.
                   G =:= chaos_api:generation(H)
                       orelse filelib:wildcard("*.ownership", Dir) =/= []],
    os:cmd(lists:flatten([Program, " verify ", lists:join(" ", Dirs), "; echo status=$?"])).

%% Hosts that are cut off while others come up under their names: apart from all else, since
%% that shows best when nothing else is broken.
replaced(Top, Work, Seed) ->
    {ok, #{replaced := Replaced, two_owners := Two}} =
        test_replaced:run(#{name => "qr" ++ os:getpid(), program => program(Top),
                            work => filename:join(Work, "replaced"),
                            clusters => ?CLUSTERS_REPLACED, rounds => ?ROUNDS_REPLACED,
                            seed => Seed}),
    chaos_log:say("~b hosts replaced under their names while they were cut off", [Replaced]),
    lists:foreach(fun(#{id := Id, epoch := Epoch, next := Next, ms := Ms}) ->
        chaos_log:violation("replaced hosts: cluster ~s had two owners for ~b ms, epochs ~b and ~b",
                            [Id, Ms, Epoch, Next])
    end, Two).

conclude(Seed) ->
    Counts = chaos_log:counts(),
    chaos_log:say("faults: ~b", [lists:sum([N || {{fault, _}, N} <- Counts])]),
    lists:foreach(fun({{Kind, What}, N}) -> chaos_log:say("  ~s ~0p: ~b", [Kind, What, N]) end,
                  Counts),
    Violations = chaos_log:violations(),
    chaos_log:say("chaos: SEED=~b, ~b violations", [Seed, length(Violations)]),
    lists:foreach(fun(Text) -> chaos_log:say("  ~ts", [Text]) end, Violations),
    case Violations of
        [] -> 0;
        _ -> 1
    end.
