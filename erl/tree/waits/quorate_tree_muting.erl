%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps broadcasts from the servers of a tree until they have their states. With the
%% state of `init', a server would repeat what it has done long ago.
%%
%% A message doesn't show its sender, so it can't be held back. Instead the collector has the server
%% leave each subscription that the trace shows, and the restore begins by joining again. The trace
%% omits both. A server leaves only once `init' has returned, so meanwhile the collector hides it
%% from the dispatchers of a `Registry'. A broadcast that is quicker than the trace gets through.
%% An `init' may wait for a broadcast, so a server that stays hidden for too long is killed, and
%% nothing is hidden after a failed start.
-module(quorate_tree_muting).

-export([load_code/0]).
-export([new/0, start/3, event/3, timeout/2, finish/2]).
-export([unmute/0, hints/0]).

-export_type([muting/0, plan/0]).

-include("../quorate_tree_waits.hrl").

-type plan() :: {[module()], [quorate_tree_subscriptions:kind()], MayHide :: boolean()}.

-record(muting, {trees = #{} :: #{Wrapper :: pid() => {plan(), Servers :: [pid()]}},
                 servers = #{} :: #{pid() => plan()}}).

-opaque muting() :: #muting{}.

%% The subscriptions that the server has left, or `unmuted'.
-define(KEY, '$quorate_tree_muting').
-define(UNKNOWN, '$quorate_tree_unknown_registry').
-define(HIDDEN_MS, 20000).

%% In the wrapper

%% @doc Loads the code that hiding a server runs, since broadcasts would get through while it loads.
%% A `Registry' with duplicate keys is recognized by an exception.
-spec load_code() -> ok.
load_code() ->
    Exceptions = case erlang:module_loaded('Elixir.Registry') of
                     true -> ['Elixir.ArgumentError'];
                     false -> []
                 end,
    lists:foreach(fun code:ensure_loaded/1,
                  [quorate_tree_subscriptions, quorate_tree_runtime, quorate_tree_otp
                   | Exceptions]).

%% In the collector

-spec new() -> muting().
new() -> #muting{}.

%% @doc Applies to the servers that start below this wrapper from now on.
-spec start(Wrapper :: pid(), plan(), muting()) -> muting().
start(Wrapper, Plan, Before) ->
    #muting{trees = Trees} = Muting = finish(Wrapper, Before),
    Muting#muting{trees = Trees#{Wrapper => {Plan, []}}}.

%% @doc The events of the processes already include this one.
-spec event(TraceMessage :: tuple(), #{pid() => #events{}}, muting()) -> muting().
event({_, Pid, spawned, _, Call, _}, _, #muting{trees = Trees} = Muting) when map_size(Trees) > 0 ->
    case quorate_tree_runtime:spawned_server(Call) of
        {Module, Ancestors} -> add(Pid, Module, maps:to_list(maps:with(Ancestors, Trees)), Muting);
        none -> Muting
    end;
event({_, Pid, return_from, {Module, _, _}, _, Now}, Events, #muting{servers = Servers} = Muting)
  when is_map_key(Pid, Servers), Module =:= pg orelse Module =:= 'Elixir.Registry' ->
    #events{waits = Waits} = maps:get(Pid, Events, #events{}),
    {_, Kinds, MayHide} = map_get(Pid, Servers),
    _ = [mute(Pid, Place, Wait, MayHide)
         || {Place, #wait{detail = {Kind, _}, began = Began} = Wait} <- maps:to_list(Waits),
            Began =:= Now, lists:member(Kind, Kinds),
            quorate_tree_subscriptions:is_outside(Kind, Place, Pid)],
    Muting;
event({_, Pid, call, {quorate_tree_trace, mark, _}, {restored, _}, _}, _, Muting) ->
    Muting#muting{servers = maps:remove(Pid, Muting#muting.servers)};
event(_, _, Muting) ->
    Muting.

%% @doc Handles the message `{quorate_tree_muting, Server}'.
-spec timeout(Server :: pid(), muting()) -> ok.
timeout(Pid, #muting{servers = Servers}) ->
    case is_map_key(Pid, Servers) andalso is_process_alive(Pid) of
        true ->
            {Module, _, _} = proc_lib:translate_initial_call(Pid),
            true = exit(Pid, kill),
            logger:warning("quorate: a server of ~0tp is killed, because it still starts ~b ms "
                           "after subscribing, and may wait for a broadcast that it can't get "
                           "before its restore. Its saved state is intact; move that wait to the "
                           "message of Quorate.Tree.after_start/1", [Module, ?HIDDEN_MS]);
        false ->
            ok
    end.

%% @doc Unmutes the servers that have received no state.
-spec finish(Wrapper :: pid(), muting()) -> muting().
finish(Wrapper, #muting{trees = Trees, servers = Servers} = Muting) ->
    case maps:take(Wrapper, Trees) of
        {{_, Pids}, Rest} ->
            _ = [send(Pid, fun unmute/0) || Pid <- Pids],
            #muting{trees = Rest, servers = maps:without(Pids, Servers)};
        error ->
            Muting
    end.

%% In the server

%% @doc Joining fails only if the registry or scope has exited, which ends a subscription anyway.
-spec unmute() -> ok.
unmute() ->
    case put(?KEY, unmuted) of
        [_ | _] = Left ->
            _ = [quorate_tree_subscriptions:put(Kind, Place, {[], Values}, quorate_deadline:in(0))
                 || {Kind, Place, Values} <- lists:reverse(Left)],
            ok;
        _ ->
            ok
    end.

%% @doc Reports a registry in which the server couldn't be hidden during its start.
-spec hints() -> [quorate_tree_value:problem()].
hints() ->
    case get(?UNKNOWN) of
        undefined -> [];
        Registry -> [{registry_layout, [Registry]}]
    end.

%% Internals

add(Pid, Module, [{Wrapper, {{Modules, _, _} = Plan, Pids}}], Muting) ->
    #muting{trees = Trees, servers = Servers} = Muting,
    case lists:member(Module, Modules) of
        true -> #muting{trees = Trees#{Wrapper := {Plan, [Pid | Pids]}},
                        servers = Servers#{Pid => Plan}};
        false -> Muting
    end;
add(_, _, _, Muting) ->
    Muting.

send(Pid, Fun) -> quorate_tree_otp:send_function(Pid, fun(State) -> ok = Fun(), State end).

mute(Pid, {Registry, _} = Place, #wait{detail = {key, {registered, Value}}} = Wait, true) ->
    case quorate_tree_runtime:hide_registration(Pid, Place, Value) of
        ok ->
            Timer = erlang:send_after(?HIDDEN_MS, self(), {?MODULE, Pid}),
            send(Pid, fun() -> _ = erlang:cancel_timer(Timer), leave_hidden(Place, Value) end);
        unknown_layout ->
            send(Pid, fun() -> _ = put(?UNKNOWN, Registry), leave_visible(Place, Wait) end)
    end;
mute(Pid, Place, Wait, _) ->
    send(Pid, fun() -> leave_visible(Place, Wait) end).

%% If the restore has come first, only a new registration makes the server visible again.
leave_hidden({Registry, Key} = Place, Value) ->
    Values = [Value || Own <- quorate_tree_subscriptions:keys(Registry), Own =:= Key],
    WasUnmuted = get(?KEY) =:= unmuted,
    ok = leave(Place, {key, Values}),
    case WasUnmuted of
        true -> unmute();
        false -> ok
    end.

leave_visible(Place, Wait) ->
    case get(?KEY) of
        unmuted ->
            ok;
        _ ->
            maps:foreach(fun(_, #wait{detail = Detail}) -> leave(Place, Detail) end,
                         quorate_tree_subscriptions:read(#{Place => Wait}))
    end.

%% The link to a registry stays, so that it still counts as made by `init'.
leave(Place, {Kind, Values}) ->
    Earlier = case get(?KEY) of [_ | _] = Left -> Left; _ -> [] end,
    Links = links(),
    ok = quorate_tree_subscriptions:put(Kind, Place, {Values, []}, quorate_deadline:in(0)),
    _ = put(?KEY, [{Kind, Place, Values} | Earlier]),
    lists:foreach(fun erlang:link/1,
                  lists:filter(fun quorate_tree_runtime:is_registry/1, Links -- links())).

links() -> element(2, process_info(self(), links)).
