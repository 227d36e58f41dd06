%% SPDX-License-Identifier: Apache-2.0
%% Runs `quorate backup' for the suites, and fills clusters quickly.
-module(ct_backup).
-include_lib("stdlib/include/assert.hrl").

-export([target/2, run/3, json/3, refused/4, key/2, files/1, flip/1]).
-export([blocks/1, block/4, findings/2, await_version/2, await_same_cluster/1]).
-export([record/3, import/5, fill/4, id/1]).
-export([cluster/3]).

-define(RUN_MS, 600000).

%% The environment in which commands ask this member.
target(#{work := Work}, #{node := Node, port := Port}) ->
    [{"QUORATE_TARGET", lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port]))},
     {"QUORATE_COOKIE_FILE", filename:join(Work, "cookie")}].

run(Context, Env, Args) ->
    quorate_ct:run(Context, quorate, Args, #{env => Env, timeout => ?RUN_MS}).

%% The output of a command that succeeds.
json(Context, Env, Args) ->
    {Status, Output, Errors} = run(Context, Env, Args ++ ["-o", "json"]),
    ?assertEqual({Args, 0}, {Args, Status}, Errors),
    ct_json:decode(Output).

%% A command fails with this exit code, and its error has this text.
refused(Context, Env, Args, {Expected, Text}) ->
    {Status, _, Errors} = run(Context, Env, Args),
    ?assertEqual({Args, Expected}, {Args, Status}, Errors),
    ?assertNotEqual(nomatch, string:find(Errors, Text), Errors),
    Errors.

key(#{work := Work} = Context, Name) ->
    File = filename:join(Work, Name),
    {0, _, _} = run(Context, [], ["cookie", "new", "--file", File]),
    File.

files(Dir) ->
    lists:sort(filelib:fold_files(Dir, "", true, fun(File, Files) -> [File | Files] end, [])).

%% Changes the last byte; a second call changes it back.
flip(File) ->
    {ok, Bytes} = file:read_file(File),
    Size = byte_size(Bytes) - 1,
    <<Rest:Size/binary, Last>> = Bytes,
    ok = file:write_file(File, <<Rest/binary, (Last bxor 1)>>).

%% The shell blocks of a page of the manual, by their names.
blocks(Page) ->
    {ok, Text} = file:read_file(filename:join([quorate_ct:top(), "docs/operations", Page])),
    {match, Found} = re:run(Text, "^<!-- example: ([a-z-]+) -->\n\n```sh\n(.*?)^```",
                            [global, multiline, dotall, {capture, all_but_first, list}]),
    maps:from_list([{Name, Commands} || [Name, Commands] <- Found]).

block(Context, Env, Page, Name) ->
    Path = filename:dirname(quorate_ct:program()) ++ ":" ++ os:getenv("PATH"),
    {Status, Output, Errors} =
        quorate_ct:run(Context, "/bin/sh", ["-euc", maps:get(Name, blocks(Page))],
                       #{env => [{"PATH", Path} | Env], timeout => ?RUN_MS}),
    ?assertEqual({Name, 0}, {Name, Status}, {Output, Errors}),
    Output.

findings(Client, Member) ->
    #{findings := Findings} =
        quorate_ct:ask(Client, Member, {health_checker, perform_health_check}, []),
    [Name || #{name := Name} <- Findings].

await_version(Client, Members) ->
    _ = quorate_ct:await_leader(Client, Members),
    true = quorate_ct:await(version_4, fun() ->
        lists:all(fun(Member) ->
                          case quorate_ct:ask(Client, Member, {cluster_merger, look}, []) of
                              #{version := Version, born := Born} -> Version >= 4 andalso Born > 0;
                              _ -> false
                          end
                  end, Members)
    end).

%% After a merge, a node's worker attaches to the target before its embedded member has joined.
await_same_cluster(Nodes) ->
    true = quorate_ct:await(same_cluster, fun() ->
        case lists:usort([maps:with([cluster, quorum], ct_nodes:look(Node)) || Node <- Nodes]) of
            [#{quorum := true}] -> true;
            _ -> false
        end
    end).

%% The record of a sandbox, as c_src/node/backups/README.md describes it; by default a counter.
record(Id, Birth, Status) when is_atom(Status) ->
    record(Id, Birth, #{status => Status, spec => ct_counter:spec(),
                        options => #{checkpoint => #{interval => 60000}}});
record(Id, Birth, #{status := Status, spec := Spec, options := Options}) ->
    Term = fun(T) ->
        <<131, Raw/binary>> = term_to_binary(T),
        <<(byte_size(Raw)):32, Raw/binary>>
    end,
    {Code, Reason} = case Status of
                         sleeping -> {1, <<0:32>>};
                         quarantined -> {3, Term(quarantined)}
                     end,
    <<1, Birth:64, (byte_size(Id)):32, Id/binary, Code, 1, 5, 4, 0:32, 0:32,
      (Term(Spec))/binary, (Term(Options))/binary, Reason/binary>>.

%% Creates a sandbox that needs no worker. On a node that is connected to the member.
import(Member, Id, Status, State, Timeout) ->
    Call = fun(F, A) -> gen_server:call({quorate, Member}, {backup_manager, F, A}, Timeout) end,
    case Call(import, [#{record => record(Id, 0, Status)}]) of
        {ok, Birth} ->
            case Call(import_state, [#{record => record(Id, Birth, Status)}, State]) of
                ok -> ok;
                {error, _} -> import(Member, Id, Status, State, Timeout)
            end;
        {error, already_exists} -> ok;
        {error, Reason} when Reason =:= busy; Reason =:= no_quorum; Reason =:= timeout ->
            import(Member, Id, Status, State, Timeout)
    end.

id(N) -> <<"user-", (integer_to_binary(N))/binary>>.

%% Creates the sleeping sandboxes id(From) to id(To), with the states State(N).
fill(Client, #{node := Member}, {From, To}, State) ->
    quorate_ct:call(Client, erlang, apply, [fun() ->
        Lanes = [spawn_monitor(fun() ->
                     [ok = import(Member, id(N), sleeping, State(N), ?RUN_MS)
                      || First =< To, N <- lists:seq(First, To, 128)]
                 end) || First <- lists:seq(From, From + 127)],
        [receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end || {_, Ref} <- Lanes],
        ok
    end, []], ?RUN_MS).

cluster(Context, Client, Names) ->
    Members = quorate_ct:members(Context, Names),
    true = ct_backup:await_version(Client, Members),
    Members.
