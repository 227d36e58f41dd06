%% SPDX-License-Identifier: Apache-2.0
%% The fixture of cluster version 9 whose log has a conflict copy in the middle of a restore, as a
%% provisional sandbox leaves one. A member that counted this copy at IMPORT_END, as version 8
%% does, would still be restoring after the replay.
-module(compat_restore).
-export([fixture/0]).
-import(compat, [ask/4]).

-define(ID, <<"sleeper/1001">>).

-spec fixture() -> ok.
fixture() ->
    Record = exported_record(),
    [#{name := Name} = Member] = compat_write:members([restore_with_copy], ["--await-restore"]),
    Step = fun(Function, Keys, More) ->
        ask(Name, backup_manager, Function, [Keys#{run => 1, timeout => 30000} | More])
    end,
    ok = await_version(Name),
    ok = Step(begin_restore, #{name => <<"by-hand">>, epoch => 1000}, []),
    {ok, Birth} = Step(import, #{record => Record}, []),
    <<Kind, _:64, Rest/binary>> = Record,
    ok = Step(import_state, #{record => <<Kind, Birth:64, Rest/binary>>}, [restored]),
    About = #{worker => 'elsewhere@127.0.0.1', decision => registered},
    {ok, _} = ask(Name, conflict_resolver, keep_copy, [?ID, 0, provisional, About]),
    ok = Step(end_restore, #{sandboxes => 1, copies => 0}, []),
    compat_write_servers:finish("restore_with_copy", [Member], [], [],
                                [{open, members},
                                 {answer, backup_manager, status, [], #{phase => running}},
                                 {saved, ?ID, latest, restored}, {copies, ?ID, [provisional]}]).

exported_record() ->
    [#{name := Name} = Origin] = compat_write:members([restore_origin], []),
    Worker = compat:worker("worker", compat_write:settings([Name]), []),
    [{saved, ?ID, _, _}] = compat_write_servers:sleepers(Worker, 1, 10),
    {ok, <<Size:32, Record:Size/binary>>} = ask(Name, backup_manager, list_sandboxes, [#{}]),
    ok = compat:kill_node(Worker),
    137 = compat:kill(Origin),
    Record.

await_version(Name) ->
    true = compat:await(version, fun() ->
        case ask(Name, quorate, status, []) of
            #{cluster_version := Version} when Version >= 9 -> true;
            Other -> Other
        end
    end),
    ok.
