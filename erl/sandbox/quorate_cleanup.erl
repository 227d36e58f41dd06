%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Kills the processes that sandboxes leave behind when their child has exited.
%%
%% Without {@link quorate_process_index} a search examines every process of the node. If
%% thousands of sandboxes stop at once, one search for each would keep the node busy for minutes.
%% So sandboxes that stop during a search, or soon after it, share the next search.
-module(quorate_cleanup).
-behaviour(gen_server).

-export([start_link/0, sweep/2, sweep/3, await_end/2]).
-export([await_end/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% A search that makes no progress for this long is given up.
-define(PATIENCE_MS, 500).
-define(AGAIN_MS, 500).
%% After a search for a few sandboxes the node does other work for this many times as long.
%% If many end slowly, what they wait for would get no time otherwise.
-define(FEW, 32).
-define(PAUSES, 2).
-define(PAUSE_MAX_MS, 100).
%% The same before a search for sandboxes that fall asleep, for which callers rarely wait.
-define(LATER_PAUSES, 20).
-define(LATER_MAX_MS, 50).

-record(state, {asked = [] :: [{gen_server:from(), quorate_process_tree:target()}],
                due :: #{soon | later => integer()}, % when the next search may begin
                timer = none :: {At :: integer(), reference()} | none}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Kills all processes with this group leader, and all descendants of `Roots', except
%% the caller and the group leader itself. `left' means that a process could not be examined
%% or has not ended, for example because it runs native code; it dies when it returns from
%% there.
-spec sweep(pid(), [pid()]) -> ok | left.
sweep(Leader, Roots) -> sweep(Leader, Roots, soon).

%% @doc With `later' it waits longer for others that share the search.
-spec sweep(pid(), [pid()], soon | later) -> ok | left.
sweep(Leader, Roots, When) ->
    try
        gen_server:call(?MODULE, {sweep, {Roots, Leader}, When}, infinity)
    catch
        exit:_ ->
            outcome(quorate_descendants:sweep_sandboxes([{Roots, Leader}],
                                                        #{patience => ?PATIENCE_MS}))
    end.

%% @doc Sweeps until all processes have exited, however long that takes, in a process that is
%% linked to the caller. Then sends the caller `Message'.
-spec await_end(quorate_process_tree:target(), term()) -> pid().
await_end(Target, Message) ->
    proc_lib:spawn_link(?MODULE, await_end, [self(), Target, Message]).

%% @private
-spec await_end(pid(), quorate_process_tree:target(), term()) -> ok.
await_end(Caller, {Roots, Leader} = Target, Message) ->
    case sweep(Leader, Roots) of
        ok ->
            Caller ! Message,
            ok;
        left ->
            receive after ?AGAIN_MS -> await_end(Caller, Target, Message) end
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    {ok, #state{due = maps:from_keys([soon, later], quorate_deadline:now_ms())}}.

%% Collects the requests that are in the mailbox before the search starts.
-spec handle_call(term(), gen_server:from(), #state{}) ->
          {noreply, #state{}} | {reply, {error, unknown}, #state{}}.
handle_call({sweep, Target, When}, From, #state{asked = Asked, due = Due, timer = Timer} = State) ->
    {noreply, State#state{asked = [{From, Target} | Asked],
                          timer = search_by(map_get(When, Due), Timer)}};
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({timeout, Timer, look}, #state{asked = Asked, timer = {_, Timer}}) ->
    Begun = erlang:monotonic_time(microsecond),
    ok = look(Asked),
    Us = erlang:monotonic_time(microsecond) - Begun,
    Soon = case length(Asked) < ?FEW of
               true -> min(?PAUSES * Us div 1000, ?PAUSE_MAX_MS);
               false -> 0
           end,
    Later = max(Soon, min(?LATER_PAUSES * Us div 1000, ?LATER_MAX_MS)),
    {noreply, #state{due = #{soon => quorate_deadline:in(Soon),
                             later => quorate_deadline:in(Later)}}};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

search_by(Due, {At, _} = Timer) when At =< Due -> Timer;
search_by(Due, _) -> {Due, erlang:start_timer(quorate_deadline:left(Due), self(), look)}.

%% The sandboxes whose processes hang don't delay the other sandboxes.
look(Asked) ->
    case reap(Asked) of
        {left, [_ | _] = Leaders} ->
            Hung = maps:from_keys(Leaders, true),
            {Left, Others} = lists:partition(fun({_, {_, Leader}}) -> is_map_key(Leader, Hung) end,
                                             Asked),
            ok = answer(Left, left),
            look(Others);
        Result ->
            answer(Asked, outcome(Result))
    end.

reap(Asked) ->
    quorate_descendants:sweep_sandboxes([Target || {_, Target} <- Asked],
                                        #{spare => [Pid || {{Pid, _}, _} <- Asked],
                                          patience => ?PATIENCE_MS}).

outcome(ok) -> ok;
outcome({left, _}) -> left.

answer(Asked, Result) ->
    lists:foreach(fun({From, _}) -> gen_server:reply(From, Result) end, Asked).
