%% SPDX-License-Identifier: Apache-2.0
%% A server that knows nothing of Quorate, and sets timers and monitors as a list of steps tells it.
%% `On' has the steps for each message. The server logs its messages in its state, and also sends
%% them to the process `witness', which so sees effects that a restore has overwritten.
-module(ct_waiter).

-export([child/1, child/3, start_link/3, init/1, handle_call/3, handle_cast/2, handle_info/2,
         handle_continue/2, terminate/2]).

child(Name) -> child(Name, [], #{}).

child(Name, Init, On) -> #{id => Name, start => {?MODULE, start_link, [Name, Init, On]}}.

start_link(Name, Init, On) when is_atom(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, {Name, Init, On}, []);
start_link(Name, Init, On) ->
    gen_server:start_link(?MODULE, {Name, Init, On}, []).

init({Name, Init, On}) ->
    put('$on', On), % like code, it isn't saved
    {State, Then} = run(Init, #{name => Name, log => []}),
    {ok, State, Then}.

handle_call(get, _, #{log := Log} = State) ->
    {reply, lists:reverse(Log), State};
handle_call({get, Key}, _, State) ->
    {reply, map_get(Key, State), State};
handle_call(Steps, _, Before) ->
    {State, Then} = run(Steps, Before),
    {reply, ok, State, Then}.

handle_cast(Message, State) -> handle_info(Message, State).

handle_continue(Message, State) -> handle_info(Message, State).

handle_info({timeout, Ref, Message}, State) when is_reference(Ref) ->
    handle_info(Message, case key(Ref, State) of unknown -> log(stale, State); _ -> State end);
handle_info({'DOWN', Ref, process, _, _}, State) ->
    handle_info({down, key(Ref, State)}, State);
handle_info({token, Ref}, State) when is_reference(Ref) ->
    handle_info({token, key(Ref, State)}, State);
handle_info({do, Label, Steps}, State) ->
    continue(run(Steps, log(Label, State)));
handle_info(Message, State) ->
    continue(run(maps:get(Message, get('$on'), []), log(Message, State))).

terminate(_, State) -> run(maps:get(terminate, get('$on'), []), State).

continue({State, stop}) -> {stop, normal, State};
continue({State, Then}) -> {noreply, State, Then}.

key(Ref, State) -> hd([Key || {Key, Value} <- maps:to_list(State), Value =:= Ref] ++ [unknown]).

log(Message, #{name := Name, log := Log} = State) ->
    _ = is_pid(whereis(witness)) andalso ({witness, node()} ! {Name, Message, length(Log)}),
    State#{log := [Message | Log]}.

%% The timers of one list count from the same moment.
run(Steps, State) ->
    put('$now', erlang:monotonic_time(millisecond) + 1),
    lists:foldl(fun({then, Then}, {Acc, _}) -> {Acc, Then};
                   (Step, {Acc, Then}) -> {step(Step, Acc), Then}
                end, {State, infinity}, Steps).

step({keep, Key, Step}, State) -> State#{Key => act(Step)};
step({cancel, Key}, State) ->
    log({canceled, Key, is_integer(erlang:cancel_timer(map_get(Key, State)))}, State);
step({demonitor, Key}, State) ->
    log({demonitored, Key, demonitor(map_get(Key, State), [info])}, State);
step({token, Key, Ms}, State) ->
    Ref = make_ref(),
    step({timer, Ms, {token, Ref}}, State#{Key => Ref});
step(Step, State) ->
    _ = act(Step),
    State.

act({timer, Ms, Message}) -> erlang:send_after(get('$now') + Ms, self(), Message, [{abs, true}]);
act({timer, Ms, To, Message}) -> erlang:send_after(Ms, To, Message);
act({start_timer, Ms, Message}) ->
    erlang:start_timer(get('$now') + Ms, self(), Message, [{abs, true}]);
act({until, At, Message}) ->
    erlang:send_after(max(0, At - os:system_time(millisecond)), self(), Message);
act({deferred, Ms, Message}) -> quorate_tree:send_after(Ms, Message);
act({send, Message}) -> self() ! Message;
act({cast, To, Message}) -> gen_server:cast(To, Message);
act({monitor, Pid}) -> monitor(process, Pid);
act({sleep, Ms}) -> timer:sleep(Ms);
act({value, Value}) -> Value;
act({if_set, Flag, Step}) -> persistent_term:get(Flag, false) andalso act(Step);
act({exit, Reason}) -> exit(Reason);
act({apply, Module, Name, Args}) -> apply(Module, Name, Args).
