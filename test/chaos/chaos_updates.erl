%% SPDX-License-Identifier: Apache-2.0
%% Servers to which each worker adds marks with update_all/3, beside its own calls. It kills most
%% runs, and repeats them until one succeeds. The file `updates' of each host has, as terms:
%%
%%   {begun, Mark}, {done, Mark}      the first run has started; a run has reported no failure
%%   {killed, Mark}                   a run was killed before it had ended
%%   {added, Key, Item}               a call was acknowledged
-module(chaos_updates).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, mark/3]).
-export([client/1, check/2, states/0, finish/1]).

-define(KEYS, 8).
%% Only these are called, so that the others sleep.
-define(CALLED, 2).
-define(CALL_MS, 3000).
-define(WAIT_MS, 120000).

options() -> #{name => "chaos-server-updated", sleep_after => 300}.

init(_) -> {ok, []}.

handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]}.

mark(_, Items, Mark) ->
    case lists:member({mark, Mark}, Items) of
        true -> same;
        false -> {ok, [{mark, Mark} | Items]}
    end.

keys() -> lists:seq(1, ?KEYS).

%% On a worker

%% Runs until it gets the message `quiet'.
-spec client(string()) -> ok.
client(Host) ->
    create(keys(), filename:join(filename:dirname(os:getenv("CHAOS_CALLS")), "updates" ++ Host)).

create([], File) ->
    work(begin_mark(File), File);
create([Key | Rest] = Keys, File) ->
    receive
        quiet -> ok
    after 50 ->
        create(case add(Key, File) of true -> Rest; false -> Keys end, File)
    end.

work(Mark, File) ->
    Keys = [rand:uniform(?CALLED) || _ <- [1, 2]],
    {Pid, Ref} = spawn_monitor(fun() -> exit({done, update(Mark)}) end),
    Callers = [spawn_monitor(fun() -> timer:sleep(rand:uniform(10)), add(Key, File) end)
               || Key <- Keys],
    Limit = case rand:uniform(3) of 1 -> 10000; _ -> rand:uniform(40) end,
    IsDone = receive
                 {'DOWN', Ref, process, _, {done, Result}} -> Result
             after Limit ->
                 true = exit(Pid, kill),
                 true = erlang:demonitor(Ref, [flush]),
                 ok = note({killed, Mark}, File),
                 false
             end,
    _ = [receive {'DOWN', Caller, process, _, _} -> ok end || {_, Caller} <- Callers],
    Next = case IsDone of
               true -> ok = note({done, Mark}, File), begin_mark(File);
               false -> Mark
           end,
    receive quiet -> ok after rand:uniform(1500) -> work(Next, File) end.

begin_mark(File) ->
    Mark = rand:uniform(1 bsl 56),
    ok = note({begun, Mark}, File),
    Mark.

update(Mark) ->
    case quorate_server:update_all(?MODULE, {?MODULE, mark, [Mark]}, #{concurrency => 3}) of
        {ok, #{failed := []}} -> true;
        _ -> false
    end.

add(Key, File) ->
    Item = rand:uniform(1 bsl 56),
    quorate_server:call({?MODULE, Key}, {add, Item}, ?CALL_MS) =:= {ok, ok}
        andalso note({added, Key, Item}, File) =:= ok.

note(Term, File) -> file:write_file(File, io_lib:format("~w.~n", [Term]), [append, raw]).

-spec states() -> [{pos_integer(), [term()]}].
states() ->
    [test_cluster:await("a state", fun() ->
         case quorate_server:peek({?MODULE, Key}) of
             {ok, Items} -> {true, {Key, Items}};
             Error -> Error
         end
     end, ?WAIT_MS) || Key <- keys()].

%% Repeats the runs that were left unfinished, also those of killed nodes.
-spec finish([integer()]) -> [true].
finish(Marks) ->
    [test_cluster:await("an update", fun() -> update(Mark) end, ?WAIT_MS) || Mark <- Marks].

%% In the controller

%% When the clients have ended.
-spec check(file:filename(), Client :: pid()) -> ok.
check(Work, Client) ->
    Notes = [Note || File <- filelib:wildcard(filename:join(Work, "updates?")),
                     Note <- element(2, {ok, _} = file:consult(File))],
    [Begun, Done, Killed] = [[Mark || {Tag, Mark} <- Notes, Tag =:= Wanted]
                             || Wanted <- [begun, done, killed]],
    On = fun(Function, Args) ->
        peer:call(Client, erpc, call, [chaos_api:worker(1), ?MODULE, Function, Args], 2 * ?WAIT_MS)
    end,
    _ = On(finish, [Begun -- Done]),
    Faults = [Fault || {Key, Items} <- On(states, []), Fault <- faults(Key, Items, Begun, Notes)],
    case Faults ++ [no_run_was_killed || Killed =:= []] of
        [] -> chaos_log:say("updates: ~b changed each state once, with ~b killed runs and ~b calls",
                            [length(Begun), length(Killed), length([x || {added, _, _} <- Notes])]);
        All -> chaos_log:violation("updates: ~0p", [lists:sublist(All, 10)])
    end.

faults(Key, Items, Marks, Notes) ->
    [{not_changed, Key, Mark} || Mark <- Marks, not lists:member({mark, Mark}, Items)]
        ++ [{twice, Key, Item} || Item <- Items -- lists:usort(Items)]
        ++ [{lost, Key, Item} || {added, Of, Item} <- Notes, Of =:= Key,
                                 not lists:member(Item, Items)].
