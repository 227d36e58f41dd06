%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether this node has started all its applications, not only Quorate. A
%% sandbox calls processes of other applications, so a sandbox from another node must wait
%% for them.
%%
%% A release starts its applications by a boot script, and `init' reports the end of that
%% script. With `mix run', in a shell or with `erl -s' applications are started one by one,
%% and nothing marks the last one. The application controller then knows which are starting
%% and which are only loaded. A loaded application that depends on Quorate is likely to start
%% soon, but need not. So the node counts as started once nothing has been starting for 2 s.
-module(quorate_boot).

-export([serves/0, watch/0]).
-export([watch/1]).

-export_type([serves/0]).

-type serves() :: all | own | none.
%% The sandboxes that a worker accepts: any; only those that its own node creates, while the
%% node is starting; none, while it leaves.

-define(LOOK_MS, 50).
-define(QUIET_MS, 2000).

%% @doc Returns which sandboxes this node accepts now.
-spec serves() -> serves().
serves() ->
    case look() of
        started -> all;
        stopping -> none;
        _ -> own
    end.

%% @doc Starts a process, linked to the caller, that ends when this node has started.
-spec watch() -> pid().
watch() ->
    proc_lib:spawn_link(?MODULE, watch, [quorate_deadline:now_ms()]).

%% @private
-spec watch(integer()) -> ok.
watch(Since) ->
    receive after ?LOOK_MS -> ok end,
    Now = quorate_deadline:now_ms(),
    case look() of
        starting -> watch(Now);
        expected when Now - Since < ?QUIET_MS -> watch(Since);
        _ -> ok
    end.

%% Internals

look() ->
    case init:get_status() of
        {stopping, _} -> stopping;
        {_, started} -> look(controller());
        {_, _} -> starting
    end.

look(Info) ->
    Starting = [element(1, Start) || Start <- proplists:get_value(starting, Info, [])],
    Started = [Name || {Name, _} <- proplists:get_value(started, Info, [])],
    Loaded = [Name || {Name, _, _} <- proplists:get_value(loaded, Info, [])],
    case {Starting -- [quorate], needing([quorate], Loaded -- [quorate]) -- Started} of
        {[_ | _], _} -> starting;
        {[], [_ | _]} when Starting =/= [] -> starting;
        {[], [_ | _]} -> expected;
        {[], []} -> started
    end.

%% The application controller answers at once, unless it is ending the node.
controller() ->
    try
        application:info()
    catch
        exit:_ -> []
    end.

%% Returns the applications that depend on one of these, directly or not.
needing(Needed, Others) ->
    case lists:partition(fun(Name) -> needs(Name, Needed) end, Others) of
        {[], _} -> [];
        {Some, Rest} -> Some ++ needing(Some, Rest)
    end.

needs(Name, Needed) ->
    lists:any(fun(Key) ->
                      case application:get_key(Name, Key) of
                          {ok, Names} -> lists:any(fun(N) -> lists:member(N, Needed) end, Names);
                          undefined -> false
                      end
              end, [applications, included_applications]).
