%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures: data directories with all kinds of facts in them, and for each a
%% text file of the facts that were acknowledged.
-module(compat_write).
-export([main/0, members/2, settings/1, fill_log/1, keep/4, keep_files/4]).
-import(compat, [ask/4, on/2, work/1]).

-define(FAST, ["--lease-profile", "fast"]).

main() ->
    All = ["single", "killed", "snapshot", "trio", "grown", "embedded", "tables", "restarted",
           "restarted3", "carryover", "adoption", "trees", "records", "rooms", "rooms_postgres",
           "durable", "children", "tree_parts", "tree_origins", "locks", "locks_backup",
           "locks_postgres", "pollers", "guarded", "ephemeral", "ephemeral_backup", "locks_local",
           "lost_bucket", "restore_with_copy"
           | compat_write_servers:names() ++ compat_write_jobs:names()],
    Only = string:lexemes(os:getenv("COMPAT_ONLY", string:join(All, " ")), " "),
    compat:run("make-fixtures", fun() ->
        _ = [begin
                 _ = erase(notes),
                 ok = fixture(Name),
                 compat:holds(true, Name, ok)
             end || Name <- Only],
        ok
    end).

%% One member, and everything that can be in it; ended in order.
fixture("single") ->
    [Member] = members([single], ?FAST),
    Worker = worker(Member),
    Name = maps:get(name, Member),
    {Module, Start} = {compat_box, start_link},
    Create = fun(Id, Label, Options) ->
        {ok, #{id := Key, epoch := Epoch}} =
            on(Worker, fun() ->
                quorate:create_sandbox(Id, #{id => Id, start => {Module, Start, [Label]}}, Options)
            end),
        ok = note({child, Key, Label}),
        {Key, Epoch}
    end,
    Small = Create(<<"small">>, small, #{}),
    Page = Create("page", {page, 4096}, #{}),
    Big = Create(big, #{size => 65536}, #{}),
    _ = Create(<<"no state">>, none, #{}),
    Long = Create(binary:copy(<<"i">>, 255), long, #{}),
    Utf8 = Create(<<"žluť/%"/utf8>>, <<0, 255>>, #{}),
    All = Create(<<"all options">>, all,
                 #{resources => #{cpu => 250, memory => 64}, rf => 1, mode => strong,
                   durability => majority_disk, profile => spread, priority => 7,
                   conflict => latest, timeout => 9000, restarts => #{max => 0, period => 1000},
                   checkpoint => #{interval => 200, callback => {compat_box, saving}}}),
    Available = Create(<<"available">>, available, #{mode => available}),
    Deleted = {DeletedId, DeletedEpoch} = Create(<<"deleted state">>, deleted, #{}),
    Terms = [#{1 => one, 1.5 => [a | b], <<"k">> => {}}, -(1 bsl 70), 'žluť', "text",
             <<5:3>>, -0.0, [], {ok, lists:seq(1, 300)}],
    Facts = lists:append([
        states(Name, Small, [{term, Term} || Term <- Terms]),
        states(Name, Page, [{pattern, Seed, 4096} || Seed <- lists:seq(1, 5)]),
        states(Name, Big, [{pattern, Seed, 65536} || Seed <- lists:seq(11, 14)]),
        states(Name, Long, [{pattern, 20, 0}]),
        states(Name, Utf8, [{term, <<"žluť"/utf8>>}]),
        states(Name, Available, [{term, goes_on}])]),
    _ = states(Name, Deleted, [{term, to_be_deleted}]),
    ok = ask(Name, state_replicator, delete_state, [DeletedId, DeletedEpoch]),
    {GoneId, _} = Gone = Create(<<"gone">>, gone, #{}),
    ok = forget({child, GoneId, gone}),
    _ = states(Name, Gone, [{term, gone}]),
    ok = on(Worker, fun() -> quorate:stop_sandbox(GoneId) end),
    {error, {start_failed, _}} =
        on(Worker, fun() -> quorate:create_sandbox(<<"failed">>, {compat_box, refuse, []}) end),
    {ok, _} = on(Worker, fun() -> supervised_child() end),
    ok = on(Worker, fun() -> register_all() end),
    {PageId, PageEpoch} = Page,
    {ok, Copy} = ask(Name, conflict_resolver, keep_copy,
                     [PageId, PageEpoch, compat:pattern(31, 5000),
                      #{worker => 'elsewhere@127.0.0.1', decision => registered}]),
    {ok, _, CopyVersion} = ask(Name, conflict_resolver, copy, [PageId, Copy]),
    ok = note({copy, PageId, Copy, CopyVersion, {pattern, 31, 5000}}),
    %% The first checkpoint of this one comes after its interval.
    Saved = compat:await(checkpoint, fun() ->
        case ask(Name, state_replicator, recover_state, [element(1, All)]) of
            {ok, {saved_by_callback, all} = State, _} -> {true, State};
            Other -> Other
        end
    end),
    true = is_tuple(Saved),
    write("single", [Member], Worker,
          [{not_found, GoneId}, {no_state, GoneId}, {no_state, DeletedId},
           {no_state, <<"no state">>}, {child_of, boxes, <<"plain">>, plain},
           {options, element(1, All), #{cpu => 250, memory => 64}, {saved_by_callback, all}}
           | notes() ++ Facts], fun(M) -> 0 = compat:stop(M) end);

%% One member that is killed while much is being written.
fixture("killed") ->
    [Member] = members([killed], ?FAST),
    Worker = worker(Member),
    Name = maps:get(name, Member),
    Ids = [{iolist_to_binary(["writer ", integer_to_list(I)]), I} || I <- lists:seq(1, 6)],
    Owned = [{Id, I, epoch(on(Worker, fun() ->
                 quorate:create_sandbox(Id, {compat_box, start_link, [I]})
             end))} || {Id, I} <- Ids],
    Table = ets:new(acknowledged, [public]),
    Writers = [spawn(fun() -> write_on(Name, Table, Id, Epoch, I, 1) end)
               || {Id, I, Epoch} <- Owned],
    Creator = spawn(fun() -> create_on(Name, Table, 1) end),
    timer:sleep(700),
    137 = compat:kill(Member),
    _ = [exit(Pid, kill) || Pid <- [Creator | Writers]],
    compat:stop_node(Worker),
    Facts = [{at_least, Id, Epoch, Seq, I * 100000}
             || {{state, Id}, {Epoch, Seq, I}} <- ets:tab2list(Table)]
            ++ [{epoch, Id, Epoch} || {{created, Id}, Epoch} <- ets:tab2list(Table)],
    true = length(Facts) > 20,
    keep("killed", [Member], lists:sort(Facts));

%% One member with snapshots, and a log whose beginning is gone.
fixture("snapshot") ->
    [Member] = members([snapshot], ["--snapshot-log-size", "1MiB" | ?FAST]),
    Worker = worker(Member),
    Name = maps:get(name, Member),
    Owned = [{Id, epoch(on(Worker, fun() ->
                  quorate:create_sandbox(Id, {compat_box, start_link, [Id]})
              end))} || Id <- [<<"first">>, <<"second">>]],
    Facts = lists:append([[{child, element(1, One), element(1, One)}
                           | states(Name, One, [{pattern, 41, 4096}, {pattern, 42, 65536}])]
                          || One <- Owned]),
    {ok, _} = on(Worker, fun() ->
        quorate:create_sandbox(<<"needs">>, {compat_box, start_link, [<<"needs">>]},
                               #{resources => #{cpu => 300, memory => 70}, priority => 5})
    end),
    ok = on(Worker, fun() -> fill_log(900) end),
    ok = on(Worker, fun() -> register_all() end),
    {ok, _} = on(Worker, fun() ->
        quorate:create_sandbox(<<"after">>, {compat_box, start_link, [late]})
    end),
    write("snapshot", [Member], Worker, Facts, fun(M) ->
        137 = compat:kill(M),
        [_ | _] = filelib:wildcard(filename:join(maps:get(dir, M), "*.snap")),
        false = filelib:is_file(filename:join(maps:get(dir, M), "0000000000000001.wal"))
    end);

%% The tables of cluster version 4, in a snapshot and in the log after it.
fixture("tables") ->
    [Member] = members([tables], ["--snapshot-log-size", "1MiB" | ?FAST]),
    Name = maps:get(name, Member),
    Worker = compat:worker("worker", [{releases, [{sasl, [{schema, 2}]}]} | settings([Name])], []),
    _ = compat:await(offered, fun() -> maps:get(apps, ask(Name, deployment, list, [])) =/= [] end),
    Change = fun(Values, Serial) ->
        {ok, _} = ask(Name, config_sync, set, [Values]),
        ok = ask(Name, security, revoke, [Serial])
    end,
    ok = Change(#{limit => 1, <<"text">> => <<"žluť"/utf8>>}, <<"0A1B">>),
    ok = on(Worker, fun() -> fill_log(900) end),
    ok = Change(#{limit => 2, term => {a, [1.5]}}, <<"0C2D">>),
    Facts = [{answer, Module, Function, [], ask(Name, Module, Function, [])}
             || {Module, Function} <- [{config_sync, list}, {config_sync, history},
                                       {security, revoked}, {deployment, list}]],
    write("tables", [Member], Worker, Facts, fun(M) ->
        137 = compat:kill(M),
        [_ | _] = filelib:wildcard(filename:join(maps:get(dir, M), "*.snap"))
    end);

%% Three members from the beginning, all killed at once.
fixture("trio") ->
    Members = members([trio1, trio2, trio3], ?FAST),
    cluster("trio", Members, fun() -> ok end);

%% One member that was given two others, and another leader.
fixture("grown") ->
    [First] = members([grown1], ?FAST),
    Join = ["--join", address(First) | ?FAST],
    Others = [compat:member(name(Name), Number, work(atom_to_list(Name)), Join)
              || {Name, Number} <- [{grown2, 2}, {grown3, 3}]],
    _ = [{ok, _} = compat:await(added, fun() ->
             case rpc:call(maps:get(name, First), quorum_manager, add_member,
                           [maps:get(name, M), #{address => iolist_to_binary(listen(M))}]) of
                 {ok, Voters} -> {true, {ok, Voters}};
                 Other -> Other
             end
         end) || M <- Others],
    Third = maps:get(name, lists:last(Others)),
    cluster("grown", [First | Others], fun() ->
        {ok, Third} = ask(maps:get(name, First), quorum_manager, transfer_leadership, [Third]),
        ok
    end);

%% The own member of an application, with both ownership journals.
fixture("embedded") ->
    Dir = work("embedded"),
    Worker = compat:worker("embedded", embedded_settings(Dir), []),
    Member = 'quorate-embedded@127.0.0.1',
    _ = compat:await(attached, fun() -> on(Worker, fun() -> quorate:workers() end) =/= [] end),
    Owned = [begin
                 {ok, #{epoch := Epoch, pid := Pid}} =
                     on(Worker, fun() ->
                         quorate:create_sandbox(Id, {compat_box, start_link, [Id]})
                     end),
                 {ok, _} = on(Worker, fun() -> gen_server:call(Pid, {save, {saved, Id, 1}}) end),
                 {ok, #{version := {Epoch, 2}}} =
                     on(Worker, fun() -> gen_server:call(Pid, {save, {saved, Id, 2}}) end),
                 {Id, Epoch}
             end || Id <- [<<"one">>, <<"two">>, <<"three">>]],
    {ok, _} = on(Worker, fun() -> supervised_child() end),
    {ok, #{epoch := Old}} = on(Worker, fun() -> quorate:sandbox(<<"boxes/plain">>) end),
    true = is_map(ask(Member, quorate, status, [])),
    ok = on(Worker, fun() -> application:stop(quorate) end),
    compat:stop_node(Worker),
    keep("embedded", [#{dir => Dir, name => Member}],
         [{goes_on, Id, Epoch, {saved, Id, 2}, {Epoch, 2}} || {Id, Epoch} <- Owned]
         ++ [{plain_child, boxes, <<"plain">>, Old}]);

%% A worker that is killed and comes back while its lease still runs, twice; then another node
%% bears its name as well, and the two take the lease from each other. A version in which a new
%% run waits for the end of that lease can't write this one and the next: leave them out.
fixture("restarted") ->
    Members = [#{name := Member}] = members([restarted], []),
    {Worker, Saved} = runs(Members),
    Rival = contained(Members, ["-dist_listen", "false"]),
    _ = lists:foldl(fun(I, Before) ->
        Lease = compat:await(taken, fun() ->
            case lease(Member) of
                Now when Now > Before -> {true, Now};
                Now -> Now
            end
        end),
        _ = create(Member, <<"of two ", I>>),
        Lease
    end, lease(Member), "123"),
    ok = compat:kill_node(Rival),
    %% The one that is left gets the lease back once more.
    write_runs("restarted", Members, run(4, Member, Worker, Saved),
               fun(M) -> 0 = compat:stop(M) end);

%% The same, but each run of the worker attaches to another one of three members.
fixture("restarted3") ->
    Members = members([restarted1, restarted2, restarted3], []),
    write_runs("restarted3", Members, runs(Members), fun(M) -> 137 = compat:kill(M) end);

fixture("carryover") ->
    compat_carryover:fixture();

fixture("adoption") ->
    compat_adoption:fixture();

fixture("trees") ->
    compat_write_trees:fixture();

fixture("records") ->
    compat_write_trees:records();

fixture("durable") ->
    compat_write_durable:durable();

fixture("children") ->
    compat_write_durable:children();

fixture("tree_parts") ->
    compat_write_durable:tree_parts();

fixture("tree_origins") ->
    compat_write_durable:tree_origins();

fixture("locks") ->
    compat_locks:on_members();

fixture("locks_backup") ->
    compat_locks:in_backup();

fixture("locks_postgres") ->
    compat_locks:in_postgres();

fixture("ephemeral") ->
    compat_locks:ephemeral_on_members();

fixture("ephemeral_backup") ->
    compat_locks:ephemeral_in_backup();

fixture("locks_local") ->
    compat_locks:in_local_mode();

fixture("lost_bucket") ->
    compat_lost_bucket:fixture();

fixture("restore_with_copy") ->
    compat_restore:fixture();

fixture("pollers") ->
    compat_write_pollers:pollers();

fixture("guarded") ->
    compat_write_pollers:guarded();

fixture("rooms") ->
    compat_write_rooms:on_members();

fixture("rooms_postgres") ->
    compat_write_rooms:in_postgres();

fixture(Name) ->
    case lists:member(Name, compat_write_jobs:names()) of
        true -> compat_write_jobs:fixture(Name);
        false -> compat_write_servers:fixture(Name)
    end.

%% Internals

embedded_settings(Dir) ->
    [{data_dir, Dir}, {listen, {"127.0.0.1", compat:base() + 1}}].

cluster(Title, Members, Last) ->
    Worker = worker(hd(Members)),
    Name = maps:get(name, hd(Members)),
    Owned = [{Id, epoch(on(Worker, fun() ->
                  quorate:create_sandbox(Id, {compat_box, start_link, [Id]}, #{rf => Rf})
              end))} || {Id, Rf} <- [{<<"three replicas">>, 3}, {<<"one replica">>, 1},
                                     {<<"default">>, 3}]],
    Facts = lists:append([[{child, element(1, One), element(1, One)}
                           | states(Name, One, [{term, first}, {pattern, 51, 4096},
                                                {pattern, 52, 65536}])] || One <- Owned]),
    ok = on(Worker, fun() -> register_all() end),
    ok = Last(),
    write(Title, Members, Worker, Facts, fun(M) -> 137 = compat:kill(M) end).

name(Short) -> list_to_atom(atom_to_list(Short) ++ "@127.0.0.1").
listen(#{number := Number}) -> "127.0.0.1:" ++ integer_to_list(compat:base() + Number).
address(#{name := Name} = Member) -> atom_to_list(Name) ++ "=" ++ listen(Member).

members(Names, Arguments) ->
    Numbered = lists:enumerate(Names),
    Set = lists:append([["--member", address(#{name => name(Name), number => Number})]
                        || {Number, Name} <- Numbered]),
    Members = [compat:member(name(Name), Number, work(atom_to_list(Name)), Set ++ Arguments)
               || {Number, Name} <- Numbered],
    _ = [ok = compat:ready(Member) || Member <- Members],
    Members.

worker(#{name := Member}) ->
    Worker = compat:worker("worker", settings([Member]), []),
    _ = compat:await(attached, fun() -> on(Worker, fun() -> quorate:workers() end) =/= [] end),
    Worker.

settings(Members) ->
    [{member, {existing, Members}}, {ownership_journal, off},
     {capacity, #{cpu => 4000, memory => 4096, sandboxes => 1000}}].

%% A worker in a container of its own: members don't see it die, and its lease runs on.
contained(Members, Arguments) ->
    compat:worker("worker", settings([Name || #{name := Name} <- Members]), Arguments,
                  {os:find_executable("unshare"), ["--map-root-user", "--pid", "--fork", "erl"]}).

%% Three runs of one worker: the last one, and what was saved.
runs([#{name := Member} | _] = Members) ->
    lists:foldl(fun(Run, {Before, Saved}) ->
        ok = compat:kill_node(Before),
        Worker = contained(lists:nthtail((Run - 1) rem length(Members), Members), []),
        run(Run, Member, Worker, Saved)
    end, run(1, Member, contained(Members, []), #{}), [2, 3]).

%% What a run does: it takes over all sandboxes, saves half of the states anew, and has two
%% more, and names.
run(Run, Member, Worker, Saved) ->
    ok = settled(Member, Worker),
    Old = [Id || {I, Id} <- lists:enumerate(lists:sort(maps:keys(Saved))), I rem 2 =:= Run rem 2],
    New = [create(Member, <<Which/binary, " of run ", ($0 + Run)>>)
           || Which <- [<<"first">>, <<"second">>]],
    ok = on(Worker, fun() -> register_all() end),
    {ok, _} = on(Worker, fun() -> quorate:register({run, Run}, whereis(init), #{}) end),
    Value = {pattern, 80 + Run, 500 * Run},
    _ = [begin
             {ok, #{pid := Pid, epoch := Epoch}} = ask(Member, quorate, sandbox, [Id]),
             {ok, #{version := {Epoch, _}}} =
                 on(Worker, fun() -> gen_server:call(Pid, {save, compat_data:value(Value)}) end)
         end || Id <- Old ++ New],
    {Worker, maps:merge(Saved, maps:from_keys(Old ++ New, Value))}.

create(Member, Id) ->
    {ok, _} = ask(Member, quorate, create_sandbox, [Id, {compat_box, start_link, [Id]}]),
    ok = note({child, Id, Id}),
    Id.

lease(Member) ->
    [#{lease := Lease}] = ask(Member, quorate, workers, []),
    Lease.

%% This run of the worker, and no other one of its name, has all sandboxes.
settled(Member, Worker) ->
    Creation = on(Worker, fun() -> erlang:system_info(creation) end),
    true = compat:await(settled, fun() ->
        lists:all(fun(#{status := Status, pid := Pid}) ->
            Status =:= running andalso element(5, compat:identity(Pid)) =:= Creation
        end, ask(Member, quorate, sandboxes, []))
    end),
    ok.

write_runs(Title, [#{name := Member} | _] = Members, {Worker, Saved}, End) ->
    ok = settled(Member, Worker),
    States = [begin
                  Bytes = compat_data:value(Value),
                  {ok, Bytes, Version} = ask(Member, state_replicator, recover_state, [Id]),
                  {state, Id, Version, Value}
              end || {Id, Value} <- lists:sort(maps:to_list(Saved))],
    write(Title, Members, Worker, notes() ++ States, fun(#{dir := Dir} = M) ->
        _ = End(M),
        %% Each lease but the last one was ended by the attach of another run.
        {0, Log} = compat:command(["log", "inspect", "--limit", "100000", Dir]),
        {match, [_, _, _ | _]} = re:run(Log, "attach", [global]),
        nomatch = re:run(Log, "expire|release")
    end).

epoch({ok, #{epoch := Epoch}}) -> Epoch.

%% Facts that are noted on the way.
note(Fact) -> _ = put(notes, [Fact | notes()]), ok.
forget(Fact) -> _ = put(notes, notes() -- [Fact]), ok.
notes() -> case get(notes) of undefined -> []; Notes -> Notes end.

%% Writes one version after another: what has to be there in the end.
states(Member, {Id, Epoch}, Values) ->
    Last = lists:foldl(fun(Value, Seq) ->
        {ok, #{version := {Epoch, Seq}}} =
            ask(Member, state_replicator, replicate_state,
                [Id, Epoch, compat_data:value(Value), #{seq => Seq}]),
        Seq + 1
    end, 1, Values),
    [{state, Id, {Epoch, Last - 1}, lists:last(Values)}].

write_on(Member, Table, Id, Epoch, I, Seq) ->
    Value = compat:pattern(I * 100000 + Seq, 1000 * I),
    case ask(Member, state_replicator, replicate_state, [Id, Epoch, Value, #{seq => Seq}]) of
        {ok, #{version := {Epoch, Seq}}} ->
            true = ets:insert(Table, {{state, Id}, {Epoch, Seq, I}}),
            write_on(Member, Table, Id, Epoch, I, Seq + 1);
        _ -> ok
    end.

create_on(Member, Table, I) ->
    Id = iolist_to_binary(["created ", integer_to_list(I)]),
    case ask(Member, quorate, create_sandbox, [Id, {compat_box, start_link, [I]}]) of
        {ok, #{epoch := Epoch}} ->
            true = ets:insert(Table, {{created, Id}, Epoch}),
            create_on(Member, Table, I + 1);
        _ -> ok
    end.

supervised_child() ->
    {ok, Supervisor} = quorate_supervisor:start_link([{name, boxes}, {context, false}]),
    true = unlink(Supervisor),
    Spec = #{id => <<"plain">>, start => {compat_box, start_plain, [plain]}},
    quorate_supervisor:start_child(boxes, Spec).

%% On the worker: names of all kinds, held by processes that stay.
register_all() ->
    Hold = fun() -> spawn(fun() -> timer:sleep(infinity) end) end,
    {ok, _} = quorate:register(<<"binary">>, Hold(), #{}),
    {ok, _} = quorate:register({tuple, 1, 2.5, "text", ['žluť']}, Hold(),
                               #{note => <<"m">>, n => 1}),
    {ok, _} = quorate:register(atom, Hold(), #{big => compat:pattern(61, 12000)}),
    yes = quorate:register_name(via, Hold()),
    yes = quorate_registry:register_name({rooms, {floor, 2}, open}, Hold()),
    ok.

%% Some 12 KiB of log for each.
fill_log(Count) ->
    Meta = #{fill => binary:copy(<<"fill">>, 3000)},
    Self = self(),
    Each = Count div 15,
    Workers = [spawn_monitor(fun() ->
                   _ = [begin
                            {ok, _} = quorate:register({fill, W, I}, self(), Meta),
                            ok = quorate:unregister({fill, W, I}, self())
                        end || I <- lists:seq(1, Each)],
                   Self ! done
               end) || W <- lists:seq(1, 15)],
    _ = [receive {'DOWN', Ref, process, _, normal} -> ok end || {_, Ref} <- Workers],
    ok.

%% What the members say now, then the end of all, in this order: so the log has the lease of
%% the worker, its sandboxes and its names.
write(Title, Members, Worker, Facts, End) ->
    Name = maps:get(name, hd(Members)),
    Seen = compat_data:seen(Name, [maps:get(name, M) || M <- Members]),
    _ = [End(Member) || Member <- Members],
    compat:stop_node(Worker),
    keep(Title, Members, Facts ++ Seen).

keep(Title, Members, Facts) -> keep(Title, Members, [], Facts).

%% The directories of the members, and further files.
keep(Title, Members, Files, Facts) ->
    Named = [{Name, filename:basename(Dir)} || #{name := Name, dir := Dir} <- Members],
    keep_files(Title, Named, [Dir || {_, Dir} <- Named] ++ Files,
               [compat_data:journals([Dir || #{dir := Dir} <- Members]) | Facts]).

keep_files(Title, Members, Files, Facts) ->
    Out = filename:join(os:getenv("COMPAT_OUT"), Title),
    Text = ["%% coding: utf-8\n%% What is in ", Title, ".tgz, as compat_data reads it.\n",
            [io_lib:format("~tp.~n", [Fact]) || Fact <- [{members, Members} | Facts]]],
    ok = file:write_file(Out ++ ".facts", unicode:characters_to_binary(Text)),
    compat_archive:pack(Out ++ ".tgz", work(""), Files).
