%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the callers that wait for a reply from the processes of a sandbox. An empty mailbox
%% doesn't show that there are none: a server may return `noreply' and reply later.
%%
%% A caller monitors the process that it calls. Other processes have monitors, too, so only a
%% process that is inside a call counts. Processes of the same sandbox don't count: a pool of
%% workers may wait for jobs permanently. One monitor from another node may stand for many callers
%% of servers ({@link quorate_route_calls}).
%%
%% A process can also say that it has unfinished work, by `true' under the key `$quorate_busy' in
%% its dictionary.
-module(quorate_callers).

-export([are_waiting/1, waiting/1, set_busy/1, is_busy/1]).

%% The modules in which callers wait.
-define(CALLS(Module), (Module =:= gen orelse Module =:= quorate_owner_call)).
%% A caller on a node that doesn't answer within this time can't get its reply either.
-define(ASK_MS, 500).

-spec are_waiting([pid()]) -> boolean().
are_waiting(Pids) ->
    waiting(Pids) =/= [].

%% @doc Returns the waiting callers, and the processes with unfinished work. Asks the nodes of
%% remote callers.
-spec waiting([pid()]) -> [pid()].
waiting(Pids) ->
    Infos = [{Pid, Info} || Pid <- Pids,
                            [_ | _] = Info <- [process_info(Pid, [monitored_by, group_leader,
                                                                  dictionary])]],
    Busy = [Pid || {Pid, [_, _, {_, Dictionary}]} <- Infos,
                   lists:member({'$quorate_busy', true}, Dictionary)],
    Watchers = [{Watcher, Leader} || {_, [{_, Monitors}, {_, Leader}, _]} <- Infos,
                                     Watcher <- Monitors, is_pid(Watcher), Watcher =/= self()],
    Asked = maps:from_list([{Watcher, ask(Watcher)} || Watcher <- lists:usort(keys(Watchers))]),
    Sharing = [{asked, quorate_remote:request(Node, quorate_route_calls, waiting, [Pids], ?ASK_MS)}
               || Node <- lists:usort([node(Pid) || Pid <- keys(Watchers)]), Node =/= node()],
    Until = quorate_deadline:in(?ASK_MS),
    Known = maps:map(fun(_, Request) -> answer(Request, Until) end, Asked),
    Shared = [Caller || Request <- Sharing, [_ | _] = Callers <- [answer(Request, Until)],
                        Caller <- Callers],
    lists:usort(Busy ++ Shared ++ [Watcher || {Watcher, Leader} <- Watchers,
                                              is_caller(maps:get(Watcher, Known), Leader) orelse
                                                  quorate_route_calls:is_calling(Watcher, Pids)]).

-spec set_busy(boolean()) -> ok.
set_busy(IsBusy) ->
    _ = put('$quorate_busy', IsBusy),
    ok.

-spec is_busy(pid()) -> boolean().
is_busy(Pid) ->
    case process_info(Pid, dictionary) of
        {_, Dictionary} -> lists:member({'$quorate_busy', true}, Dictionary);
        undefined -> false
    end.

%% Internals

keys(Pairs) -> [Key || {Key, _} <- Pairs].

ask(Pid) when node(Pid) =:= node() ->
    {known, process_info(Pid, [current_function, group_leader])};
ask(Pid) ->
    {asked, quorate_remote:request(node(Pid), erlang, process_info,
                                   [Pid, [current_function, group_leader]], ?ASK_MS)}.

answer({known, Info}, _) ->
    Info;
answer({asked, Request}, Until) ->
    try
        quorate_remote:await(Request, quorate_deadline:left(Until))
    catch
        _:_ -> undefined
    end.

is_caller([{_, {Module, _, _}}, {_, Own}], Leader) when ?CALLS(Module) -> Own =/= Leader;
is_caller(_, _) -> false.
