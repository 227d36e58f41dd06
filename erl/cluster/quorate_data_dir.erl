%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses the data directory of this node's embedded member, and finds the owner of an
%% existing one.
%%
%% The default directory contains the name of this node. If nodes get new names, for example
%% with each container, the data stay in a directory that is no longer used. The log then has
%% a warning. Under Mix and rebar3 it also belongs to the first project that uses it
%% (quorate_project_dir).
%%
%% Tests start without data, in a temporary directory. A test run ends abruptly, so the next
%% run removes the directory.
-module(quorate_data_dir).

-export([default/1, temporary/0, prepare/2, owner/1, is_alone/1, begins_anew/1, is_in_use/1]).
-export([local/1, check_owner/2, why_unknown/1, is_unused/1, has_namesake/2]).

%% @doc Returns the default directory: below the user's data directory, or a temporary one
%% under `mix test'.
-spec default(node()) -> file:filename_all().
default(Node) ->
    case is_mix_test() of
        true -> temporary();
        false -> quorate_project_dir:choose(filename:join(user_dir(), atom_to_list(Node)))
    end.

%% @doc Returns the temporary directory of this virtual machine.
-spec temporary() -> file:filename_all().
temporary() ->
    filename:join([user_dir(), "temporary", os:getpid() ++ "-" ++ run()]).

%% @doc Returns the directory of local mode for the setting `data_dir'. By default a node without
%% a name has one for each project: for its working directory, or for its umbrella.
-spec local(default | temporary | file:filename_all()) ->
          {durable | temporary, file:filename_all()}.
local(temporary) ->
    {temporary, filename:join([user_dir(), "local", "temporary", os:getpid() ++ "-" ++ run()])};
local(default) ->
    case is_mix_test() of
        true -> local(temporary);
        false -> {durable, local_dir(node())}
    end;
local(Dir) ->
    {durable, filename:join(Dir, "local")}.

%% @doc Explains an error that one of the functions above has raised.
-spec why_unknown(Reason :: term()) -> string().
why_unknown(no_home) ->
    "HOME is not set, so no data directory is known";
why_unknown(Reason) ->
    lists:flatten(io_lib:format("no default data directory is known, because of the error ~0tp",
                                [Reason])).

%% @doc Prepares the directory before the embedded member starts, and logs it. Warns of unused data
%% beside it, unless the user chose the directory.
-spec prepare(file:filename_all(), Member :: node()) -> ok.
prepare(Dir, Member) ->
    try {temporary(), default(node())} of
        {Dir, _} -> remove_ended(filename:dirname(Dir));
        {_, Dir} ->
            ok = log_use(Dir, quorate_project_dir:claim(Dir)),
            warn(Dir, atom_to_binary(Member));
        _ -> log_use(Dir, chosen)
    catch
        error:_ -> log_use(Dir, chosen) % The user has no directory.
    end.

%% @doc Returns the name of the member that a directory belongs to.
-spec owner(file:filename_all()) -> {ok, binary()} | none.
owner(Dir) ->
    identity(Dir, "name").

%% @doc Checks that a member can start on this directory. The text follows the member's name.
-spec check_owner(file:filename_all(), Member :: node()) -> ok | {error, unicode:chardata()}.
check_owner(Dir, Member) ->
    Name = atom_to_binary(Member),
    case owner(Dir) of
        {ok, Owner} when Owner =/= Name ->
            {error, io_lib:format("can't use the data of another member, ~ts. ~ts",
                                  [Owner, advice(Dir, Owner, Name)])};
        _ ->
            ok
    end.

%% @doc Returns whether the member of a directory is the only one of its cluster. The
%% directory says otherwise before another member takes part.
-spec is_alone(file:filename_all()) -> boolean().
is_alone(Dir) ->
    case file:read_file(filename:join(Dir, "identity")) of
        {ok, Text} -> length(binary:matches(Text, <<"\nmember ">>)) =:= 1;
        {error, _} -> false
    end.

%% @doc Returns whether a directory is empty, or its member has never heard of a cluster.
-spec is_unused(file:filename_all()) -> boolean().
is_unused(Dir) ->
    case file:read_file(filename:join(Dir, "identity")) of
        {ok, Text} -> binary:match(Text, <<"\ncluster -\n">>) =/= nomatch andalso knows_none(Text);
        {error, _} -> true
    end.

%% @doc Returns whether this directory is named after the node and is unused, while one beside it
%% has the data of a stopped member whose name differs only in the host.
-spec has_namesake(file:filename_all(), Member :: node()) -> boolean().
has_namesake(Dir, Member) ->
    Name = atom_to_binary(Member),
    string:prefix(filename:basename(Dir), atom_to_list(node())) =/= nomatch
        andalso lists:any(fun({_, Owner}) -> alive(Owner) =:= alive(Name) end, earlier(Dir, Name)).

%% @doc Returns whether the member of a directory is to put its files aside at its next start.
-spec begins_anew(file:filename_all()) -> boolean().
begins_anew(Dir) ->
    filelib:is_regular(filename:join(Dir, "joining")).

%% @doc Returns whether a member runs on this directory. The file `lock' has its process id.
-spec is_in_use(file:filename_all()) -> boolean().
is_in_use(Dir) ->
    case file:read_file(filename:join(Dir, "lock")) of
        {ok, Text} ->
            case string:to_integer(Text) of
                {OsPid, _} when is_integer(OsPid), OsPid > 0 -> quorate_os:is_alive(OsPid);
                _ -> false
            end;
        {error, _} ->
            false
    end.

%% Internals

%% filename:basedir/2 needs a home directory even if it doesn't use it.
user_dir() ->
    case {os:getenv("HOME", ""), os:getenv("XDG_DATA_HOME", "")} of
        {"", [_ | _] = Dir} -> filename:join(Dir, "quorate");
        _ ->
            try filename:basedir(user_data, "quorate")
            catch error:{badmatch, error} -> error(no_home)
            end
    end.

%% An application of an umbrella keeps a directory of its own while that has data.
local_dir(nonode@nohost) ->
    {ok, Cwd} = file:get_cwd(),
    Own = filename:join([user_dir(), "local", quorate_project_dir:name(Cwd)]),
    case filelib:wildcard("{*.sandbox,config}", Own) of
        [] -> filename:join(filename:dirname(Own),
                            quorate_project_dir:name(quorate_project_dir:root()));
        _ -> Own
    end;
local_dir(Node) ->
    Dir = quorate_project_dir:choose(filename:join([user_dir(), "local", atom_to_list(Node)])),
    _ = quorate_project_dir:claim(Dir),
    Dir.

is_mix_test() ->
    Mix = 'Elixir.Mix',
    try
        not quorate_mode:is_release() andalso erlang:function_exported(Mix, env, 0)
            andalso apply(Mix, env, []) =:= test
    catch
        _:_ -> false
    end.

%% In a container each run may have the same process id.
run() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined ->
            Run = integer_to_list(rand:uniform(1 bsl 60), 36),
            ok = persistent_term:put(?MODULE, Run),
            Run;
        Run ->
            Run
    end.

remove_ended(Parent) ->
    lists:foreach(fun(Dir) -> _ = file:del_dir_r(Dir) end,
                  [Dir || Dir <- filelib:wildcard(filename:join(Parent, "*-*")),
                          not is_run(filename:basename(Dir)), not is_in_use(Dir)]).

%% Matches the directory of this virtual machine, and of one that may still run.
is_run(Name) ->
    [OsPid, Run] = string:split(Name, "-"),
    Run =:= run() orelse
        (OsPid =/= os:getpid() andalso quorate_os:is_alive(list_to_integer(OsPid))).

%% Erlang's Logger hides `info' by default, so the case that can surprise is a notice.
log_use(Dir, Origin) ->
    case {owner(Dir), Origin} of
        {none, _} ->
            logger:info("quorate: using the data directory ~ts, which is new", [Dir]);
        {{ok, _}, _} when Origin =/= shared ->
            logger:info("quorate: using the data directory ~ts, which has data from an earlier run",
                        [Dir]);
        {{ok, _}, shared} ->
            logger:notice("quorate: using the data directory ~ts, which has data from an earlier "
                          "run. Outside Mix and rebar3, nodes of the same name share it; set "
                          "data_dir to keep them apart", [Dir])
    end.

%% Warns if this directory is new, and one beside it may have been this node's.
warn(Dir, Name) ->
    case earlier(Dir, Name) of
        [{Other, Owner} | _] ->
            logger:warning("quorate: data directory ~ts is empty, but ~ts has the data of the "
                           "stopped member ~ts. Ignore this if they are not this node's. ~ts",
                           [Dir, Other, Owner, advice(Other, Owner, Name)]);
        [] ->
            ok
    end.

%% Returns the abandoned directories that may have been this node's, the likeliest first. A cluster
%% that ran on this machine under other names is another application's.
earlier(Own, Name) ->
    All = [Other || is_unused(Own), {Dir, _} = Other <- directories(filename:dirname(Own)),
                    not is_unused(Dir), not quorate_project_dir:is_foreign(Dir)],
    Owners = [Owner || {_, Owner} <- All],
    Found = [{IsNamesake, filelib:last_modified(filename:join(Dir, "identity")), Dir, Owner}
             || {Dir, Owner} <- All, is_abandoned(Dir),
                IsNamesake <- [alive(Owner) =:= alive(Name)],
                IsNamesake orelse not knows_any(Dir, Owners -- [Owner])],
    [{Dir, Owner} || {_, _, Dir, Owner} <- lists:reverse(lists:sort(Found))].

%% A member restarts when its cluster merges. The file `joining' covers that gap, and the lock
%% covers the times before and after it, so it is read on both sides.
is_abandoned(Dir) ->
    not (is_in_use(Dir) orelse begins_anew(Dir) orelse is_in_use(Dir)).

directories(Parent) ->
    case file:list_dir(Parent) of
        {ok, Names} ->
            [{Dir, Owner} || Name <- Names, Dir <- [filename:join(Parent, Name)],
                             {ok, Owner} <- [owner(Dir)]];
        {error, _} ->
            []
    end.

%% The file has a line `member ID INSTANCE NAME ADDRESS' for each member of the cluster.
knows_any(Dir, Members) ->
    case file:read_file(filename:join(Dir, "identity")) of
        {ok, Text} ->
            lists:any(fun(Name) -> binary:match(Text, <<" ", Name/binary, " ">>) =/= nomatch end,
                      Members);
        {error, _} ->
            false
    end.

%% Its own name comes before the members.
knows_none(Text) ->
    re:run(Text, "^name (\\S+)$.*^member \\S+ \\S+ (?!\\1 )", [multiline, dotall]) =:= nomatch.

%% Nodes look for a member on the host in its name, so only a recovery can change that host.
advice(Dir, Owner, Name) ->
    case host(Owner) =:= host(Name) of
        true ->
            "To use them, set data_dir to that directory, and don't set name";
        false ->
            io_lib:format("A member can't move to another host name. If a majority of its cluster "
                          "still runs, this node joins it with an empty data_dir. Otherwise give "
                          "the nodes their old names back; or stop all nodes, run `quorate recover "
                          "apply ~ts --rename ~ts --cluster ~ts`, set data_dir to that directory, "
                          "and start the other nodes on new directories. Keep their old ones, and "
                          "read docs/operations/recovery.md first: without them, that command may "
                          "lose writes", [shell_word(Dir), Name, cluster(Dir)])
    end.

shell_word(Text) ->
    case re:run(Text, "^[\\w@%+=:,./-]+$", [unicode]) of
        {match, _} -> Text;
        nomatch -> [$', string:replace(Text, "'", "'\\''", all), $']
    end.

cluster(Dir) ->
    case identity(Dir, "cluster") of
        {ok, Cluster} -> Cluster;
        none -> <<"CLUSTER">>
    end.

identity(Dir, Key) ->
    case file:read_file(filename:join(Dir, "identity")) of
        {ok, Text} ->
            case re:run(Text, [$^, Key, " (\\S+)$"], [multiline, {capture, [1], binary}]) of
                {match, [Value]} -> {ok, Value};
                nomatch -> none
            end;
        {error, _} ->
            none
    end.

alive(Name) -> hd(binary:split(Name, <<"@">>)).

host(Name) -> lists:last(binary:split(Name, <<"@">>)).
