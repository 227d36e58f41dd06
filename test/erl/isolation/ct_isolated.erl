%% SPDX-License-Identifier: Apache-2.0
%% Code for isolated sandboxes: a server that runs any function of a suite, alone or under a
%% supervisor, and what the suites do with it. These functions run on a worker.
-module(ct_isolated).
-behaviour(gen_server).

-export([create/2, create/3, run/2, call/2, violation/3, os_pid/1, worker/1, move/1, policy/1]).
-export([start_link/1, start_tree/1, start_leaf/1, doubled/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WAIT_MS, 60000).

%% A machine with a low priority would starve beside other tests.
policy(Policy) -> maps:merge(#{priority => normal}, Policy).

create(Id, Policy) -> create(Id, Policy, #{}).

%% `none': without isolation.
create(Id, none, Options) ->
    {Spec, Rest} = case maps:take(spec, Options) of
                       error -> {{?MODULE, start_link, []}, Options};
                       Taken -> Taken
                   end,
    quorate_ct:retry({create, Id}, [no_quorum],
                     fun() -> quorate:create_sandbox(Id, Spec, Rest#{timeout => ?WAIT_MS}) end);
create(Id, Policy, Options) ->
    create(Id, none, Options#{isolation => policy(Policy)}).

run(Id, Fun) -> call(Id, {run, Fun}).

call(Id, Request) ->
    {ok, Reply} = quorate:call(Id, Request, ?WAIT_MS),
    Reply.

%% Waits for a report, and returns its count.
violation(Id, Kind, Object) ->
    Wanted = iolist_to_binary(Object),
    quorate_ct:await({violation, Id, Kind, Wanted}, fun() ->
        case [Count || #{kind := K, object := O, count := Count} <- quorate:violations(Id),
                       K =:= Kind, O =:= Wanted] of
            [Count] -> {true, Count};
            [] -> false
        end
    end).

os_pid(Id) ->
    quorate_ct:await({explained, Id}, fun() ->
        case quorate:explain(Id) of
            {ok, #{enforcement := #{os_pid := OsPid}}} -> {true, OsPid};
            _ -> false
        end
    end).

worker(Id) ->
    {ok, #{worker := Worker}} = quorate:await_sandbox(Id, #{timeout => ?WAIT_MS}),
    Worker.

%% To another worker.
move(Id) ->
    [To | _] = [Name || #{name := Name, up := true} <- quorate:workers()] -- [worker(Id)],
    {ok, #{worker := To}} = quorate:move_sandbox(Id, To, #{timeout => ?WAIT_MS}),
    ok.

start_link(Context) -> gen_server:start_link(?MODULE, {server, saved(Context, [])}, []).

start_tree(Context) ->
    supervisor:start_link({local, tree}, ?MODULE, {tree, saved(Context, #{leaf => []})}).

start_leaf(State) -> gen_server:start_link({local, leaf}, ?MODULE, {server, State}, []).

%% A checkpoint callback that calls the server.
doubled(Pid) -> gen_server:call(Pid, get) ++ [doubled].

saved(#{state := {ok, State}}, _) -> State;
saved(_, Default) -> Default.

init({server, State}) ->
    {ok, State};
init({tree, #{leaf := State}}) ->
    {ok, {#{intensity => 0}, [#{id => leaf, start => {?MODULE, start_leaf, [State]}}]}}.

handle_call({run, Fun}, _, State) ->
    {reply, Fun(), State};
handle_call({add, Item}, _, State) ->
    {reply, ok, [Item | State]};
handle_call({save, Item}, _, State) ->
    {ok, _} = quorate:replicate_state([Item | State]),
    {reply, ok, [Item | State]};
handle_call({later, Ms}, From, State) ->
    _ = erlang:send_after(Ms, self(), {reply, From}),
    {noreply, State};
handle_call(never, _, State) ->
    {noreply, State};
handle_call(digest, _, State) ->
    {reply, erlang:phash2(State), State};
handle_call(get, _, State) ->
    {reply, State, State}.

handle_cast({add, Item}, State) -> {noreply, [Item | State]};
handle_cast({stop, Reason}, State) -> {stop, Reason, State}.

handle_info({reply, From}, State) ->
    ok = gen_server:reply(From, late),
    {noreply, [late | State]};
handle_info({quorate_timer, Key, {save, Item}}, State) ->
    {ok, _} = quorate:replicate_state([{Key, Item} | State]),
    {noreply, [{Key, Item} | State]};
handle_info({quorate_timer, Key, Item}, State) ->
    {noreply, [{Key, Item} | State]};
handle_info({add, Item}, State) ->
    {noreply, [Item | State]};
handle_info(_, State) ->
    {noreply, State}.
