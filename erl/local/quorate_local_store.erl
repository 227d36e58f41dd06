%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The files of local mode.
%%
%% ```
%%   epoch       a number that is greater than every epoch that was granted
%%   N.sandbox   id, specification and options of the sandbox or lock created under epoch N
%%   N.state     version and bytes of its state
%%   config      the configuration and its history (quorate_local_config)
%%   lock-*      see quorate_local_lock
%% '''
%%
%% Each file is `<<"QLM", 1, Crc32:32, Term/binary>>', and is replaced by a rename after an
%% fsync. A temporary directory gets no fsync. c_src/cli/backup/load.c writes this format too.
%%
%% The servers of an explored test last for milliseconds, and are kept only in memory.
-module(quorate_local_store).

-export([open/1, close/1, reset/1, has_sandboxes/1, dir/1, next_epoch/1, last_epoch/1]).
-export([key/2, put_sandbox/3, delete_sandbox/2, put_state/4, state/2, delete_state/2]).
-export([config/1, put_config/2]).

-export_type([store/0, place/0, key/0]).

-type place() :: {durable | temporary, file:filename_all()}.
-type key() :: pos_integer() | {memory, pos_integer()}.

-record(store, {dir :: file:filename_all(),
                syncs :: boolean(),
                memory :: ets:table(),
                lock :: quorate_local_lock:lock(),
                config :: map() | none,            % as it was read at the start
                epoch :: quorate:epoch(),          % the last one granted
                reserved :: quorate:epoch()}).

-opaque store() :: #store{}.

-define(MAGIC, "QLM", 1).
-define(RESERVE, 10000).
%% A test run may stop the application for a while.
-define(ABANDONED_S, 3600).

%% @doc Locks the directory, and returns the stored sandboxes by their numbers. The text of an
%% error says what to do.
-spec open(place()) ->
          {ok, store(), [{pos_integer(), map()}]} | {error, Text :: string()}.
open({Kind, Dir}) ->
    _ = Kind =:= temporary andalso remove_abandoned(filename:dirname(Dir)),
    case filelib:ensure_path(Dir) of
        ok -> ok = make_private(Dir), locked(quorate_local_lock:acquire(Dir), Kind, Dir);
        {error, Reason} -> locked({error, Reason}, Kind, Dir)
    end.

-spec close(store()) -> ok.
close(#store{lock = Lock}) -> quorate_local_lock:release(Lock).

%% @doc Deletes the sandboxes, the states and the configuration, even if they are damaged. Epochs
%% keep growing, since external systems may have stored some.
-spec reset(place()) -> {ok, Sandboxes :: non_neg_integer()} | {error, Text :: string()}.
reset({Kind, Dir}) ->
    case filelib:is_dir(Dir) of
        true -> lock_and_delete(Kind, Dir);
        false -> {ok, 0}
    end.

lock_and_delete(Kind, Dir) ->
    case quorate_local_lock:acquire(Dir) of
        {ok, Lock} -> try delete_all(Dir) after quorate_local_lock:release(Lock) end;
        {error, locked} -> {error, text("a running node uses ~ts; stop it first", [Dir])};
        {error, Reason} -> locked({error, Reason}, Kind, Dir)
    end.

-spec has_sandboxes(place()) -> boolean().
has_sandboxes({_, Dir}) ->
    filelib:wildcard("[0-9]*.sandbox", unicode:characters_to_list(Dir)) =/= [].

-spec dir(store()) -> file:filename_all().
dir(#store{dir = Dir}) -> Dir.

-spec next_epoch(store()) -> {ok, quorate:epoch(), store()} | {error, term()}.
next_epoch(#store{epoch = Epoch, reserved = Reserved} = Store) when Epoch + 1 < Reserved ->
    {ok, Epoch + 1, Store#store{epoch = Epoch + 1}};
next_epoch(#store{epoch = Epoch} = Store) ->
    case write("epoch", Epoch + ?RESERVE, Store) of
        ok -> next_epoch(Store#store{reserved = Epoch + ?RESERVE});
        {error, Reason} -> {error, Reason}
    end.

-spec last_epoch(store()) -> quorate:epoch().
last_epoch(#store{epoch = Epoch}) -> Epoch.

%% @doc Returns the key of a sandbox that is created under this epoch.
-spec key(quorate:id(), pos_integer()) -> key().
key(Id, Epoch) ->
    case quorate_explore_hooks:is_explored(Id) of
        true -> {memory, Epoch};
        false -> Epoch
    end.

-spec put_sandbox(key(), map(), store()) -> ok | {error, term()}.
put_sandbox({memory, _}, _, _) -> ok;
put_sandbox(Number, Record, Store) -> write(name(Number, ".sandbox"), Record, Store).

%% @doc A state without its sandbox is removed at the next start.
-spec delete_sandbox(key(), store()) -> ok | {error, term()}.
delete_sandbox({memory, _} = Key, Store) ->
    delete_state(Key, Store);
delete_sandbox(Number, Store) ->
    case delete(name(Number, ".sandbox"), Store) of
        ok -> _ = delete_state(Number, Store), ok;
        {error, Reason} -> {error, Reason}
    end.

-spec put_state(key(), quorate:version(), binary(), store()) -> ok | {error, term()}.
put_state({memory, _} = Key, Version, Bytes, #store{memory = Table}) ->
    true = ets:insert(Table, {Key, {Version, Bytes}}),
    ok;
put_state(Number, Version, Bytes, Store) ->
    write(name(Number, ".state"), {Version, Bytes}, Store).

-spec state(key(), store()) -> {ok, {quorate:version(), binary()}} | {error, term()}.
state({memory, _} = Key, #store{memory = Table}) ->
    case ets:lookup(Table, Key) of
        [{_, State}] -> {ok, State};
        [] -> {error, not_found}
    end;
state(Number, #store{dir = Dir}) ->
    read(filename:join(Dir, name(Number, ".state"))).

-spec delete_state(key(), store()) -> ok | {error, term()}.
delete_state({memory, _} = Key, #store{memory = Table}) -> true = ets:delete(Table, Key), ok;
delete_state(Number, Store) -> delete(name(Number, ".state"), Store).

%% @doc Returns the configuration that the directory had when it was opened.
-spec config(store()) -> map() | none.
config(#store{config = Config}) -> Config.

-spec put_config(map(), store()) -> ok | {error, term()}.
put_config(Config, Store) -> write("config", Config, Store).

%% Internals

name(Number, Extension) -> integer_to_list(Number) ++ Extension.

delete_all(Dir) ->
    Find = fun(Pattern) -> filelib:wildcard(Pattern, unicode:characters_to_list(Dir)) end,
    Sandboxes = Find("[0-9]*.sandbox"),
    Damaged = case read(filename:join(Dir, "epoch")) of
                  {error, corrupt} -> ["epoch"];
                  _ -> []
              end,
    case [{Path, Reason} || Name <- Sandboxes ++ Find("[0-9]*.state") ++ Find("config") ++ Damaged,
                            Path <- [filename:join(Dir, Name)],
                            {error, Reason} <- [file:delete(Path)]] of
        [] -> {ok, length(Sandboxes)};
        [{Path, Reason} | _] ->
            {error, text("can't delete ~ts: ~ts", [Path, file:format_error(Reason)])}
    end.

%% A directory of another user, or on a file system without modes, can still be used.
make_private(Dir) ->
    case file:change_mode(Dir, 8#700) of
        ok -> ok;
        {error, Reason} ->
            logger:warning("quorate: other users may be able to read the states in ~ts, whose mode "
                           "can't be set to 700 (~ts); set another data_dir",
                           [Dir, file:format_error(Reason)])
    end.

locked({ok, Lock}, Kind, Dir) ->
    try
        {ok, Names} = file:list_dir(Dir),
        Epoch = case lists:member("epoch", Names) of
                    true -> needed(Dir, "epoch");
                    false -> 0
                end,
        Config = case lists:member("config", Names) of
                     true -> needed(Dir, "config");
                     false -> none
                 end,
        Numbers = fun(Extension) -> [N || Name <- Names, {N, Rest} <- [string:to_integer(Name)],
                                          Rest =:= Extension]
                  end,
        Sandboxes = [{N, needed(Dir, name(N, ".sandbox"))} || N <- Numbers(".sandbox")],
        _ = [file:delete(filename:join(Dir, name(N, ".state")))
             || N <- Numbers(".state") -- Numbers(".sandbox")],
        Last = lists:max([wall_epoch(), Epoch | Numbers(".sandbox")]),
        {ok, #store{dir = Dir, syncs = Kind =:= durable, lock = Lock, epoch = Last,
                    reserved = Last, config = Config, memory = ets:new(?MODULE, [])}, Sandboxes}
    catch
        throw:{Path, Reason} ->
            ok = quorate_local_lock:release(Lock),
            {error, text("local mode can't read ~ts (~0tp); restore that file, or remove "
                         "it to start without its contents", [Path, Reason])}
    end;
locked({error, locked}, _, Dir) ->
    {error, text("another running node uses ~ts for local mode; stop that node, run this code "
                 "in its shell, or set another data_dir", [Dir])};
locked({error, Reason}, _, Dir) ->
    {error, text("local mode can't use the directory ~ts (~ts); set another data_dir",
                 [Dir, file:format_error(Reason)])}.

%% The epoch at which a cluster would begin now (c_src/node/merging/part.c). Projections and fenced
%% systems may have stored the epochs of a cluster or of another directory, and refuse lower ones.
wall_epoch() ->
    Ms = os:system_time(millisecond),
    ((Ms div 1000) bsl 20) + ((Ms rem 1000) bsl 10).

text(Format, Args) -> lists:flatten(io_lib:format("quorate: " ++ Format, Args)).

needed(Dir, Name) ->
    Path = filename:join(Dir, Name),
    case read(Path) of
        {ok, Term} -> Term;
        {error, Reason} -> throw({Path, Reason})
    end.

read(Path) ->
    case file:read_file(Path) of
        {ok, <<?MAGIC, Crc:32, Bytes/binary>>} ->
            case erlang:crc32(Bytes) of
                Crc -> {ok, quorate_etf:decode(Bytes)};
                _ -> {error, corrupt}
            end;
        {ok, <<"QLM", _/binary>>} -> {error, newer_format};
        {ok, _} -> {error, corrupt};
        {error, enoent} -> {error, not_found};
        {error, Reason} -> {error, Reason}
    end.

write(Name, Term, #store{dir = Dir, syncs = Syncs} = Store) ->
    Bytes = term_to_binary(Term),
    New = filename:join(Dir, "new"),
    Data = [<<?MAGIC, (erlang:crc32(Bytes)):32>>, Bytes],
    Modes = case Syncs of
                true -> [raw, sync];
                false -> [raw]
            end,
    case file:write_file(New, Data, Modes) of
        ok -> synced(file:rename(New, filename:join(Dir, Name)), Store);
        {error, Reason} -> _ = file:delete(New), synced({error, Reason}, Store)
    end.

delete(Name, #store{dir = Dir} = Store) ->
    case file:delete(filename:join(Dir, Name)) of
        {error, enoent} -> ok;
        Result -> synced(Result, Store)
    end.

synced(ok, #store{syncs = false}) ->
    ok;
synced(ok, #store{dir = Dir} = Store) ->
    case file:open(Dir, [read, raw, directory]) of
        {ok, File} ->
            Result = file:sync(File),
            _ = file:close(File),
            synced(Result, Store#store{syncs = false});
        {error, Reason} ->
            synced({error, Reason}, Store)
    end;
synced({error, Reason}, #store{dir = Dir}) ->
    logger:error("quorate: local mode can't write to ~ts: ~ts", [Dir, file:format_error(Reason)]),
    {error, case Reason of enospc -> no_space; edquot -> no_space; _ -> {io, Reason} end}.

remove_abandoned(Parent) ->
    Now = calendar:datetime_to_gregorian_seconds(calendar:local_time()),
    Names = case file:list_dir(Parent) of
                {ok, Found} -> Found;
                {error, _} -> []
            end,
    [file:del_dir_r(Dir) || Name <- Names, Dir <- [filename:join(Parent, Name)],
                            {_, _} = Changed <- [filelib:last_modified(Dir)],
                            Now - calendar:datetime_to_gregorian_seconds(Changed) > ?ABANDONED_S,
                            not quorate_local_lock:is_held(Dir)].
