%% SPDX-License-Identifier: Apache-2.0
%% An operator who takes backups under the faults, and restores single servers of chaos_timers and
%% chaos_bank from them. Any of these commands may fail, except the first backup and a last restore.
-module(chaos_backup).

-export([start/2, stop/1, must_restore/3]).

-export_type([operator/0]).

-opaque operator() :: {pid(), FirstBackup :: string()}.

-define(EVERY_MS, 1000).
-define(WAIT_MS, 60000).

%% All must be well.
-spec start(integer(), chaos_cli:context()) -> operator().
start(Seed, Context) ->
    First = until_ok("the first backup", fun() -> create(Context) end),
    Operate = fun() -> _ = rand:seed(exsss, {Seed, 0, 1}), operate([First], [], Context) end,
    {spawn_link(Operate), First}.

%% When all is mended.
-spec stop(operator()) -> FirstBackup :: string().
stop({Pid, First}) ->
    Ref = monitor(process, Pid),
    Pid ! stop,
    receive {'DOWN', Ref, process, _, _} -> First
    after ?WAIT_MS -> error(a_backup_command_hangs)
    end.

%% When all is mended.
-spec must_restore(quorate:id(), Backup :: string(), chaos_cli:context()) -> ok.
must_restore(Id, Backup, Context) ->
    _ = until_ok("the last restore", fun() -> restore(Id, Backup, Context) end),
    ok.

operate(Backups, Failed, Context) ->
    receive
        stop -> until_ok("interrupted restores", fun() -> repeat(Failed, Context) end)
    after rand:uniform(2 * ?EVERY_MS) ->
        case rand:uniform(3) of
            1 ->
                operate([Name || {ok, Name} <- [create(Context)]] ++ Backups, Failed, Context);
            _ ->
                {Id, Backup} = {one_of(chaos_timers:ids() ++ chaos_bank:ids()), one_of(Backups)},
                {Outcome, _} = restore(Id, Backup, Context),
                operate(Backups, [{Id, Backup} || Outcome =:= error] ++ Failed, Context)
        end
    end.

%% An interrupted restore of a deleted server leaves it `{failed, importing}' until it is repeated.
repeat(Failed, #{client := Client} = Context) ->
    case peer:call(Client, chaos_api, ask, [quorate, sandboxes, []], ?WAIT_MS) of
        Rows when is_list(Rows) ->
            case [restore(Id, Backup, Context)
                  || #{id := Id, status := {failed, importing}} <- Rows,
                     Backup <- proplists:get_all_values(Id, Failed)] of
                [] -> {ok, done};
                Repeated -> Repeated
            end;
        Error ->
            Error
    end.

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

until_ok(What, Fun) ->
    test_cluster:await(What, fun() -> case Fun() of {ok, Value} -> {true, Value}; E -> E end end,
                       ?WAIT_MS).

create(Context) ->
    case run(create, [], Context) of
        {ok, Text} ->
            {match, [Name]} = re:run(Text, "\"backup\": *\"([^\"]+)\"", [{capture, [1], list}]),
            {ok, Name};
        {error, Text} ->
            {error, Text}
    end.

restore(Id, Backup, Context) ->
    run(restore, ["--sandbox", binary_to_list(Id), "--backup", Backup], Context).

run(Command, Args, #{work := Work} = Context) ->
    {Outcome, Text} = chaos_cli:run(["backup", atom_to_list(Command),
                                     filename:join(Work, "backups"), "-o", "json",
                                     "--timeout", "3s" | Args], Context),
    ok = chaos_log:event("backup ~s ~0p: ~0p", [Command, Args, Text]),
    ok = chaos_log:count({backup, {Command, Outcome}}),
    {Outcome, Text}.
