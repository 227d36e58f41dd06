%% SPDX-License-Identifier: Apache-2.0
%% Trees with a server that polls a service that may have an outage.
%% Their supervisors and sandboxes have the usual limits on restarts.
-module(ct_poller).
-compile([export_all, nowarn_export_all]).

-define(WAIT, #{timeout => 30000}).
-define(PERIOD_MS, 300).

%% The place `strict_child' has Erlang's default intensity, and `child' has Elixir's.
create(Loop, Place, Tree) -> create(Loop, Place, Tree, #{}).

create(Loop, Place, Tree, Options) ->
    Keys = maps:keys(maps:merge(Tree, Options)),
    Id = iolist_to_binary(io_lib:format("~w ~w ~w", [Loop, Place, Keys])),
    Behaviour = case Loop of state_timeout -> gen_statem; _ -> gen_server end,
    Child = #{id => poller, start => {Behaviour, start_link, [?MODULE, Loop, []]}},
    Spec = case Place of
               root -> Child#{restart => permanent};
               child -> ct_plant:tree([Child], #{intensity => 3});
               strict_child -> ct_plant:tree([Child], #{intensity => 1})
           end,
    {ok, _} = quorate:create_sandbox(Id, Spec, maps:merge(?WAIT#{tree => Tree}, Options)),
    put({?MODULE, Id}, true),
    ok = call(Id, start),
    Id.

remove_all() ->
    _ = [quorate:stop_sandbox(Id) || {?MODULE, Id} <- get_keys()],
    [ct_releases:await_status(Id, not_found) || {?MODULE, Id} <- get_keys()],
    outage(none).

outage({crashes, Count}) ->
    Left = counters:new(1, []),
    ok = counters:put(Left, 1, Count),
    persistent_term:put(?MODULE, {left, Left});
outage(What) ->
    persistent_term:put(?MODULE, What).

call(Id, Request) ->
    {ok, Reply} = quorate:call(server(Id), Request, ?WAIT#{save => true}),
    Reply.

server(Id) ->
    case binary:match(Id, <<" root ">>) of
        nomatch -> {Id, poller};
        _ -> {Id, []}
    end.

info(Id, Key) ->
    {ok, Info} = quorate_tree:info(Id),
    map_get(Key, Info).

%% Returns the deadline of the postponed timer.
await_pause(Id) ->
    Later = fun() ->
        [At || #{at := At} <- info(Id, timers), At > os:system_time(millisecond) + 2 * ?PERIOD_MS]
    end,
    quorate_ct:await({pause, Id}, fun() ->
        case catch Later() of
            [At] -> {true, At};
            _ -> false
        end
    end).

await_polls(Id) ->
    Before = call(Id, polls),
    quorate_ct:await({polls, Id}, fun() -> call(Id, polls) > Before + 1 end).

stored_retries(Id) ->
    {ok, {_, _, #{root := Root}}, _} = quorate:recover_state(Id),
    [Retry || {_, #{retries := Retries}} <- quorate_tree_value:entries([], Root), Retry <- Retries].

findings() ->
    #{findings := Findings} = Health = quorate:perform_health_check(),
    [Detail || #{name := timers_failing, detail := Detail}
                   <- Findings ++ maps:get(notes, Health, [])].

%% The server

init(state_timeout) ->
    {ok, idle, 0};
init(of_init) ->
    put('$restoring', quorate_tree:restoring()), % such a key isn't saved
    {ok, arm(#{loop => of_init, polls => 0})};
init(Loop) ->
    {ok, #{loop => Loop, polls => 0}}.

handle_call(start, _, #{loop := Loop} = State) when Loop =:= of_init; Loop =:= no_timer ->
    {reply, ok, State};
handle_call(start, _, #{loop := interval} = State) ->
    {ok, _} = timer:send_interval(?PERIOD_MS, poll),
    {reply, ok, State};
handle_call(start, _, #{loop := {monitor, Pid}} = State) ->
    {reply, ok, State#{monitor => monitor(process, Pid)}};
handle_call(start, _, State) ->
    {reply, ok, arm(State)};
handle_call(cancel, _, #{timer := Timer} = State) ->
    {reply, erlang:cancel_timer(Timer), maps:remove(timer, State)};
%% This outage reaches other nodes and isolated trees.
handle_call({outage, IsDown}, _, State) ->
    {reply, ok, State#{is_down => IsDown}};
handle_call(restoring, _, State) ->
    {reply, get('$restoring'), State};
handle_call({slow, Ms}, _, State) ->
    timer:sleep(Ms),
    {reply, ok, State#{slow => Ms}};
handle_call(slow, _, State) ->
    {reply, maps:get(slow, State, none), State};
handle_call(polls, _, #{polls := Polls} = State) ->
    {reply, Polls, State}.

handle_info({timeout, Timer, poll}, #{timer := Timer} = State) ->
    handle_info(poll, State);
handle_info(poll, #{is_down := true}) ->
    exit(econnrefused);
handle_info(poll, #{polls := Polls} = State) ->
    {noreply, arm(State#{polls := Polls + poll()})};
handle_info({'DOWN', _, _, _, _}, _) ->
    exit(bug).

arm(#{loop := interval} = State) ->
    State;
arm(#{loop := start_timer} = State) ->
    State#{timer => erlang:start_timer(?PERIOD_MS, self(), poll)};
arm(State) ->
    State#{timer => erlang:send_after(?PERIOD_MS, self(), poll)}.

callback_mode() -> handle_event_function.

handle_event({call, From}, start, idle, Polls) ->
    {next_state, polling, Polls, [{reply, From, ok}, {state_timeout, ?PERIOD_MS, poll}]};
handle_event({call, From}, polls, _, Polls) ->
    {keep_state_and_data, {reply, From, Polls}};
handle_event(state_timeout, poll, polling, Polls) ->
    {keep_state, Polls + poll(), {state_timeout, ?PERIOD_MS, poll}}.

poll() ->
    case persistent_term:get(?MODULE, none) of
        none -> 1;
        crash -> exit(econnrefused);
        stop -> exit({shutdown, closed});
        {left, Left} ->
            ok = counters:sub(Left, 1, 1),
            case counters:get(Left, 1) >= 0 of
                true -> exit(econnrefused);
                false -> 1
            end
    end.
