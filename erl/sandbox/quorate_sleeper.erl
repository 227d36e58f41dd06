%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Puts the servers to sleep that have asked for it. Most of them end themselves.
%%
%% The others need the cluster's order and a handover. Only a few hundred sandboxes of a cluster
%% do that at a time, so the requests wait here, and are repeated after errors. A request that
%% has waited for seconds is dropped if its server was used since, or has exited.
-module(quorate_sleeper).
-behaviour(gen_server).

-export([start_link/0, sleep/2, end_if_idle/3, helpers_max/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([otherwise/0]).

-type otherwise() :: {pid(), Message :: term()}.
-type wish() :: {quorate:id(), pid(), quorate_server_use:use(), At :: integer()}.

-record(state, {waiting = queue:new() :: queue:queue(wish()),
                asking = #{} :: #{reference() => wish()},
                known = #{} :: #{pid() => wish()}}). % the newest of each server

-define(HELPERS_MAX, 256).
-define(AGAIN_MS, 250).
-define(FRESH_MS, 5000).
%% A server notes its use after it has asked.
-define(SAME_USE_MS, 1000).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [],
                          [{spawn_opt, [{message_queue_data, off_heap}]}]).

%% @doc Puts the calling server to sleep. An isolated virtual machine has no sleeper.
-spec sleep(quorate:id(), NeedsHandover :: boolean()) -> ok | not_running.
sleep(Id, NeedsHandover) ->
    Wish = {sleep, {Id, self(), quorate_server_use:own(), quorate_deadline:now_ms()}},
    case whereis(?MODULE) of
        undefined -> not_running;
        Pid when NeedsHandover -> Pid ! Wish, ok;
        Pid -> end_if_idle(Id, self(), {Pid, Wish})
    end.

%% @doc Has a server of this node end itself, and tells the cluster afterwards. Sends the message
%% instead if the server is in use, isolated or pinned, or if the cluster's version is below 5.
-spec end_if_idle(quorate:id(), Server :: pid(), otherwise()) -> ok.
end_if_idle(Id, Server, Otherwise) ->
    case whereis(quorate_agent) of
        undefined -> ok;
        Agent -> Agent ! {sleep, Id, Server, Otherwise}, ok
    end.

%% @doc Returns how many processes may wait for the cluster on behalf of sleeping servers. A full
%% node has a tenth of its process limit left.
-spec helpers_max() -> pos_integer().
helpers_max() -> min(?HELPERS_MAX, erlang:system_info(process_limit) div 64).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({sleep, {_, Pid, _, _} = Wish}, #state{known = Known} = State) ->
    Noted = State#state{known = Known#{Pid => Wish}},
    {noreply, case is_map_key(Pid, Known) of true -> Noted; false -> add(Wish, Noted) end};
handle_info({'DOWN', Ref, process, _, Answer}, #state{asking = Asking} = State) ->
    {Wish, Rest} = maps:take(Ref, Asking),
    {noreply, ask(answered(Answer, Wish, State#state{asking = Rest}))};
handle_info({again, Wish}, State) ->
    {noreply, add(Wish, State)};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

add(Wish, #state{waiting = Waiting} = State) -> ask(State#state{waiting = queue:in(Wish, Waiting)}).

ask(#state{waiting = Waiting, asking = Asking, known = Known} = State) ->
    case map_size(Asking) < helpers_max() andalso not queue:is_empty(Waiting) of
        true ->
            {{value, {_, Pid, _, _}}, Rest} = queue:out(Waiting),
            ask(start(map_get(Pid, Known), State#state{waiting = Rest}));
        false ->
            State
    end.

start({Id, _, _, _} = Wish, #state{asking = Asking} = State) ->
    try is_wanted(Wish) andalso spawn_monitor(erlang, apply, [fun request/1, [Id]]) of
        {_, Ref} -> State#state{asking = Asking#{Ref => Wish}};
        false -> answered(ok, Wish, State)
    catch
        error:system_limit -> answered({error, busy}, Wish, State)
    end.

-spec request(quorate:id()) -> no_return().
request(Id) -> exit(quorate_client:sleep(Id)).

is_wanted({_, Pid, Use, At}) ->
    quorate_deadline:now_ms() - At < ?FRESH_MS
        orelse (is_process_alive(Pid)
                andalso element(2, quorate_server_use:idle(Use)) =< At + ?SAME_USE_MS).

answered(Answer, {_, Pid, _, _}, #state{known = Known} = State)
  when Answer =:= ok; Answer =:= {error, not_found}; Answer =:= {error, pinned} ->
    State#state{known = maps:remove(Pid, Known)};
answered({error, Reason}, {Id, _, _, _} = Wish, State)
  when Reason =:= forbidden; element(1, Reason) =:= badarg ->
    logger:warning("quorate: server ~ts stays awake, because the cluster refuses to put it to "
                   "sleep: ~0tp", [quorate_log:text(Id), Reason]),
    answered(ok, Wish, State);
answered(_, Wish, State) ->
    _ = erlang:send_after(?AGAIN_MS, self(), {again, Wish}),
    State.
