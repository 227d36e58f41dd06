%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Locks a directory for one virtual machine, on any Unix.
%%
%% Erlang has no `flock', and a process id in a file outlives a crash. So the holder listens on a
%% Unix socket `lock-RANDOM' in the directory, which the system closes however the holder exits.
%% It listens first, and then tries the other sockets: of two that start together, at most one
%% gets the lock.
-module(quorate_local_lock).

-export([acquire/1, release/1, is_held/1]).

-export_type([lock/0]).

-opaque lock() :: {gen_tcp:socket(), file:filename_all()}.

%% Of the path of a socket, on macOS and the BSDs.
-define(PATH_MAX, 103).
-define(CONNECT_MS, 1000).

%% @doc The lock lasts until {@link release/1}, or until the calling process exits.
-spec acquire(file:filename_all()) -> {ok, lock()} | {error, locked | inet:posix()}.
acquire(Dir) ->
    Name = "lock-" ++ random(),
    case in(Dir, Name, fun(Path) -> gen_tcp:listen(0, [{ifaddr, {local, Path}}]) end) of
        {ok, Socket} ->
            Lock = {Socket, filename:join(Dir, Name)},
            Others = sockets(Dir) -- [Name],
            case lists:any(fun(Other) -> answers(Dir, Other) end, Others) of
                true ->
                    ok = release(Lock),
                    {error, locked};
                false ->
                    _ = [file:delete(filename:join(Dir, Other)) || Other <- Others],
                    {ok, Lock}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

-spec release(lock()) -> ok.
release({Socket, Path}) ->
    _ = file:delete(Path),
    gen_tcp:close(Socket).

-spec is_held(file:filename_all()) -> boolean().
is_held(Dir) ->
    lists:any(fun(Name) -> answers(Dir, Name) end, sockets(Dir)).

%% Internals

random() ->
    integer_to_list(erlang:phash2({make_ref(), os:getpid(), os:system_time()}, 1 bsl 32), 36).

sockets(Dir) ->
    case file:list_dir(Dir) of
        {ok, Names} -> [Name || "lock-" ++ _ = Name <- Names];
        {error, _} -> []
    end.

%% The holder accepts nothing, so a full backlog counts as an answer, too.
answers(Dir, Name) ->
    case in(Dir, Name, fun(Path) -> gen_tcp:connect({local, Path}, 0, [], ?CONNECT_MS) end) of
        {ok, Socket} -> gen_tcp:close(Socket) =:= ok;
        {error, Reason} -> Reason =/= econnrefused andalso Reason =/= enoent
    end.

%% A long path is shortened by a symbolic link.
in(Dir, Name, Fun) ->
    case unicode:characters_to_binary(filename:join(Dir, Name)) of
        Path when byte_size(Path) =< ?PATH_MAX ->
            Fun(Path);
        _ ->
            Link = "/tmp/quorate-" ++ random(),
            case file:make_symlink(filename:absname(Dir), Link) of
                ok -> try Fun(filename:join(Link, Name)) after _ = file:delete(Link) end;
                {error, Reason} -> {error, Reason}
            end
    end.
