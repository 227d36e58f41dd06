%% SPDX-License-Identifier: Apache-2.0
%% Applications with releases, for tests of deployments: a node gets them from install/1, and
%% put_fault/2 makes one of them bad. Its sandboxes are counters that save every change as
%% {Schema, Count}, and whose code crashes on a state of a higher schema, as real code would.
-module(test_release).
-behaviour(gen_server).

-export([install/1, put_fault/2, fault/1, vsn/1, schema/1, too_new/0, check/1]).
-export([id/2, create/2, create/3, call/2, each/2, each/3]).
-export([start_link/2, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(CALL_MS, 30000).

%% Before Quorate starts. Apps: #{App => #{vsn, schema, modules}}.
install(Apps) ->
    maps:foreach(fun(App, #{vsn := Vsn} = Options) ->
                         Keys = [{vsn, Vsn}, {modules, maps:get(modules, Options, [?MODULE])},
                                 {env, [{schema, maps:get(schema, Options, 1)}]}],
                         ok = application:load({application, App, Keys})
                 end, Apps),
    Releases = [{App, [{schema, schema(App)}, {check, {?MODULE, check}}]}
                || App <- maps:keys(Apps)],
    application:set_env(quorate, releases, Releases, [{persistent, true}]).

%% none | starts | start_hangs | crashes | hangs | check | check_loops
put_fault(App, Fault) -> application:set_env(App, fault, Fault).

fault(App) -> application:get_env(App, fault, none).

vsn(App) ->
    {ok, Vsn} = application:get_key(App, vsn),
    Vsn.

schema(App) -> application:get_env(App, schema, 0).

%% The sandboxes of this node that have got a state of a higher schema.
too_new() -> [Id || {{?MODULE, too_new, Id}, _} <- persistent_term:get()].

check(#{app := App} = Argument) ->
    case fault(App) of
        check -> {error, no_database};
        check_loops -> receive after 1 -> check(Argument) end;
        _ -> ok
    end.

%% For callers

id(App, N) -> iolist_to_binary([atom_to_list(App), $-, integer_to_list(N)]).

create(App, Id) -> create(App, Id, #{}).

create(App, Id, Options) ->
    Given = maps:merge(#{app => App, checkpoint => manual, timeout => ?CALL_MS}, Options),
    quorate:ensure_sandbox(Id, {?MODULE, start_link, [App]}, Given).

%% `add' and `get' return {Vsn, Count}.
call(Id, Request) ->
    {ok, Reply} = quorate:call(Id, Request, ?CALL_MS),
    Reply.

each(Fun, Items) -> each(Fun, Items, 32).

%% As lists:map/2, in this many processes.
each(Fun, Items, Count) ->
    Numbered = lists:enumerate(Items),
    Self = self(),
    Parts = maps:groups_from_list(fun({N, _}) -> N rem Count end, Numbered),
    Pids = [spawn_link(fun() -> Self ! {self(), [{N, Fun(Item)} || {N, Item} <- Part]} end)
            || Part <- maps:values(Parts)],
    [Result || {_, Result} <- lists:sort(lists:append([receive {Pid, R} -> R end || Pid <- Pids]))].

%% The sandbox

start_link(App, Context) -> gen_server:start_link(?MODULE, {App, Context}, []).

init({App, #{id := Id, state := State}}) ->
    Own = schema(App),
    case {State, fault(App)} of
        {{ok, {Schema, _}}, _} when Schema > Own ->
            persistent_term:put({?MODULE, too_new, Id}, true),
            {stop, too_new};
        {_, starts} -> {stop, bad_release};
        {_, start_hangs} -> receive after infinity -> ok end;
        {{ok, {_, Count}}, _} -> {ok, {App, Count}};
        {undefined, _} -> {ok, {App, 0}}
    end.

handle_call(get, _, {App, Count} = State) ->
    {reply, {vsn(App), Count}, State};
handle_call(add, From, {App, Count}) ->
    {ok, _} = quorate:replicate_state({schema(App), Count + 1}),
    case fault(App) of
        crashes -> exit(bad_release);
        hangs -> receive after infinity -> ok end;
        _ -> handle_call(get, From, {App, Count + 1})
    end;
handle_call({write, Value, Options}, _, {App, _} = State) ->
    {reply, quorate:replicate_state({schema(App), Value}, Options), State};
handle_call(exit, _, State) ->
    {stop, normal, ok, State}.

handle_cast(_, State) -> {noreply, State}.

handle_info(_, State) -> {noreply, State}.
