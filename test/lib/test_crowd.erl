%% SPDX-License-Identifier: Apache-2.0
%% Fills a worker with sandboxes or other processes, for many_sandboxes_SUITE and bench_crowd.
-module(test_crowd).
-behaviour(gen_server).

-export([spec/0, create/3, stop/2, spawn_idle/1, cut/1, writer/1, epochs/1, overlap/1]).
-export([fill_process_table/0, each/2]).
-export([start_link/1, start_writer/2]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(CREATORS, 32).
-define(CALL_MS, 60000).
-define(WRITE_MS, 10).

%% A counter, which the cast `add' increases.
-spec spec() -> map().
spec() -> #{id => counter, start => {?MODULE, start_link, []}}.

%% Creates the sandboxes Prefix1 to PrefixCount.
-spec create(string(), non_neg_integer(), map()) -> ok.
create(Prefix, Count, Options) ->
    each(Count, fun(N) ->
        {ok, _} = quorate:create_sandbox(id(Prefix, N), spec(), Options#{timeout => ?CALL_MS})
    end).

%% Calls the function with 1 to Count, in several processes.
-spec each(non_neg_integer(), fun((pos_integer()) -> term())) -> ok.
each(Count, Create) ->
    Monitors = [spawn_monitor(lists, foreach, [Create, lists:seq(First, Count, ?CREATORS)])
                || First <- lists:seq(1, min(Count, ?CREATORS))],
    lists:foreach(fun({_, Ref}) -> receive {'DOWN', Ref, _, _, Why} -> normal = Why end end,
                  Monitors).

%% Spawns idle processes until this node can have no more, and returns them.
-spec fill_process_table() -> [pid()].
fill_process_table() ->
    {module, timer} = code:ensure_loaded(timer),
    fill_process_table([]).

fill_process_table(Pids) ->
    try spawn(timer, sleep, [infinity]) of
        Pid -> fill_process_table([Pid | Pids])
    catch
        error:system_limit -> Pids
    end.

%% Stops them, one at a time.
-spec stop(string(), non_neg_integer()) -> ok.
stop(Prefix, Count) ->
    lists:foreach(fun(N) -> ok = quorate:stop_sandbox(id(Prefix, N)) end, lists:seq(1, Count)).

%% Processes outside of sandboxes, like the connections of a web server. They exit with the
%% process that is returned.
-spec spawn_idle(non_neg_integer()) -> pid().
spawn_idle(Count) ->
    Caller = self(),
    Parent = spawn(fun() ->
        _ = [spawn_link(timer, sleep, [infinity]) || _ <- lists:seq(1, Count)],
        Caller ! {self(), spawned},
        timer:sleep(infinity)
    end),
    receive {Parent, spawned} -> Parent end.

%% Cuts this node off from these members permanently.
-spec cut([node()]) -> ok.
cut(Members) ->
    lists:foreach(fun(Member) -> true = erlang:set_cookie(Member, cut_off) end, Members),
    lists:foreach(fun erlang:disconnect_node/1, Members).

%% A sandbox with an unlinked process that keeps appending its epoch and the time to a file.
-spec writer(file:filename()) -> map().
writer(File) -> #{id => writer, start => {?MODULE, start_writer, [File]}}.

-spec epochs(file:filename()) -> [pos_integer()].
epochs(File) -> lists:usort([Epoch || {Epoch, _} <- writes(File)]).

%% The last write of the first owner minus the first write of the second owner, in ms.
-spec overlap(file:filename()) -> integer().
overlap(File) ->
    Writes = writes(File),
    [Old, New] = epochs(File),
    lists:max([Ms || {Epoch, Ms} <- Writes, Epoch =:= Old])
        - lists:min([Ms || {Epoch, Ms} <- Writes, Epoch =:= New]).

-spec start_link(map()) -> gen_server:start_ret().
start_link(Context) -> gen_server:start_link(?MODULE, Context, []).

-spec start_writer(file:filename(), map()) -> gen_server:start_ret().
start_writer(File, #{epoch := Epoch} = Context) ->
    _ = spawn(fun() ->
        {ok, Device} = file:open(File, [append, raw]),
        write(Device, Epoch)
    end),
    start_link(Context).

init(#{state := {ok, Count}}) -> {ok, Count};
init(#{}) -> {ok, 0}.

handle_call({run, Fun}, _, Count) -> {reply, Fun(), Count}.

handle_cast(add, Count) -> {noreply, Count + 1}.

%% Internals

id(Prefix, N) -> iolist_to_binary([Prefix, integer_to_list(N)]).

write(Device, Epoch) ->
    ok = file:write(Device, <<Epoch:64, (os:system_time(millisecond)):64>>),
    timer:sleep(?WRITE_MS),
    write(Device, Epoch).

writes(File) ->
    case file:read_file(File) of
        {ok, Bytes} -> [{Epoch, Ms} || <<Epoch:64, Ms:64>> <= Bytes];
        {error, enoent} -> []
    end.
