%% SPDX-License-Identifier: Apache-2.0
%% Opens the fixtures that have a fact `{open, How}': as a data directory, in local mode, by a
%% restore, or from a PostgreSQL dump. Workers then confirm the facts of compat_facts.
-module(compat_open).
-export([check/4, accept_database/1, backup/3, restore/3, target/1]).
-import(compat, [ask/4, on/2, same/3]).

check(members, Title, Members, Facts) ->
    Arguments = proplists:get_value(arguments, Facts, []),
    serve(Title, Members, Arguments, compat_data:start(Members, Arguments), Facts);
check(local, Title, [{_, _, Dir}], Facts) ->
    Worker = compat:worker(Title, [{member, local}, {data_dir, Dir}], []),
    ok = compat_facts:check(Title, Worker, Facts),
    ok = on(Worker, fun() -> ok = application:stop(quorate), application:start(quorate) end),
    ok = again(Title, Worker, Facts),
    compat:kill_node(Worker);
check({repository, Name, KeyFile}, Title, [{_, _, Dir} = Member] = Members, Facts) ->
    In = fun(File) -> filename:join(filename:dirname(Dir), File) end,
    Repository = [In(Name) | [Word || KeyFile =/= none, Word <- ["--key-file", In(KeyFile)]]],
    {backups, Names} = lists:keyfind(backups, 1, Facts),
    {0, _} = backup("verify", Repository, none),
    {0, Json} = backup("list", ["-o", "json" | Repository], none),
    {ok, #{backups := Rows}} = compat_json:decode(Json),
    same([Title, ": fact backups"], Names, [Backup || #{name := Backup} <- Rows]),
    Started = compat_data:start(Members, ["--await-restore"]),
    ok = restore(Repository, cluster(Facts), Member),
    serve(Title, Members, [], Started, Facts, fun() ->
        {0, _} = backup("create", Repository, Member),
        {0, _} = backup("verify", Repository, none)
    end);
%% The member of then continues with the loaded dump.
check({own_database, Dump}, Title, [{Name, _, Dir}] = Members, Facts) ->
    ok = compat_postgres:start(),
    ok = compat_postgres:load(filename:join(filename:dirname(Dir), Dump)),
    Arguments = compat_postgres:arguments(),
    Old = compat_data:start(Members, Arguments),
    ok = accept_database(Name),
    serve(Title, Members, Arguments, Old, Facts);
%% After that, a new cluster adopts the same dump.
check({postgres, Dump}, Title, [{_, Number, Dir}] = Members, Facts) ->
    check({own_database, Dump}, Title, Members, Facts),
    ok = compat_postgres:load(filename:join(filename:dirname(Dir), Dump)),
    Arguments = compat_postgres:arguments(),
    Adopters = [{'adopter@127.0.0.1', Number, Dir ++ "-new"}],
    New = compat_data:start(Adopters, ["--await-restore" | Arguments]),
    %% The exit code is 1 if this is another server than that of the fixture.
    {_, Report} = compat:command(["store", "adopt", "--force", "--timeout", "30s", "-o", "json",
                                  "--run-work",
                                  "--cluster", cluster(Facts) | target(hd(Adopters))]),
    Whole = {ok, #{in_doubt => [], unreadable => [], lost_in_postgres => 0, lost_on_members => 0}},
    same([Title, ": the adoption loses nothing"], Whole,
         compat_facts:keys_of(Whole, compat_json:decode(last_line(Report)))),
    serve(Title ++ "-adopted", Adopters, Arguments, New, Facts);
check(adoption, Title, Members, Facts) ->
    compat_adoption:check(Title, Members, Facts);
check(carryover, Title, Members, Facts) ->
    compat_carryover:check(Title, Members, Facts);
check({failover, Dump, Snapshot}, Title, Members, Facts) ->
    compat_failover:check(Dump, Snapshot, Title, Members, Facts).

%% A dump is loaded into another server than the one that the member's log names.
accept_database(Name) ->
    true = compat:await(accepted, fun() ->
        case ask(Name, store_manager, status, []) of
            #{postgres := ready} -> true;
            #{postgres := suspect} ->
                element(1, ask(Name, store_manager, accept, [#{hold_timers => false}])) =:= ok;
            Other -> Other
        end
    end),
    %% It stays suspect until the next probe, whose result a further `accept' would discard.
    true = compat:await(ready, fun() ->
        case ask(Name, store_manager, status, []) of
            #{postgres := ready} -> true;
            Other -> Other
        end
    end),
    ok.

%% `quorate backup VERB', with a member or `none'.
backup(Verb, Arguments, none) -> compat:command(["backup", Verb | Arguments]);
backup(Verb, Arguments, Member) -> backup(Verb, Arguments ++ target(Member), none).

restore(Repository, Cluster, Member) ->
    {0, _} = backup("restore", ["--cluster", Cluster | Repository], Member),
    ok.

target({Name, Number, _}) ->
    ["--target", lists:concat([Name, "=127.0.0.1:", compat:base() + Number]),
     "--cookie-file", compat:work("cookie")].

last_line(Text) -> lists:last(string:lexemes(Text, "\n")).

cluster(Facts) ->
    {cluster, Cluster} = lists:keyfind(cluster, 1, Facts),
    Cluster.

serve(Title, Members, Arguments, Started, Facts) ->
    serve(Title, Members, Arguments, Started, Facts, fun() -> ok end).

serve(Title, [{_, _, Dir} | _] = Members, Arguments, Started, Facts, Then) ->
    Names = [Name || {Name, _, _} <- Members],
    _ = [compat_data:fact(Title, Names, Fact) || Fact <- Facts],
    Settings = [{member, {existing, Names}}, {ownership_journal, off}],
    [Worker | _] = Workers =
        case lists:keyfind(shop, 1, Facts) of
            {shop, Releases} ->
                [compat_shop:worker(lists:concat(["new", N, "-", Title]), filename:dirname(Dir), N,
                                    Settings) || N <- Releases];
            false ->
                %% A fixture may contain compiled modules.
                [compat:worker(Name ++ Title, Settings, ["-pz", filename:dirname(Dir)])
                 || Name <- worker_names(Facts)]
        end,
    ok = compat_facts:check(Title, Worker, Facts),
    _ = Then(),
    lists:foreach(fun compat:kill/1, Started),
    Restarted = compat_data:start(Members, Arguments),
    ok = again(Title, Worker, Facts),
    lists:foreach(fun compat:kill/1, Restarted),
    lists:foreach(fun compat:kill_node/1, Workers).

%% A trial never risks the only worker.
worker_names(Facts) ->
    case lists:keymember(trial, 1, Facts) of
        true -> ["new-", "spare-"];
        false -> ["new-"]
    end.

again(Title, Worker, Facts) ->
    compat_facts:check([Title, ", written by this version"], Worker,
                       [Fact || Fact <- Facts, element(1, Fact) =:= continues]).
