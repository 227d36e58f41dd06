%% SPDX-License-Identifier: Apache-2.0
%% Random sequences of steps on a real server, compared with ct_server_model after each step: the
%% replies, the running tasks, and the stored state, timers and version. The stored value is read
%% without calling the server, so timers have to fire on their own.
%%
%% A timer is due at once or after whole hours on the test's clock, so no pause changes a result.
%% SEED chooses the sequences, QUORATE_SEQUENCES multiplies their number.
-module(server_property_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server_model, [call/2]).

-define(HOUR, 3600000).
-define(STEPS, 40).
-define(SEQUENCES, 4).
-define(OPTIONS, #{name => model, history => #{max_age => infinity}, sleep_after => infinity,
                   keep_request_ids => ?HOUR, restarts => #{max => 1000, period => 1}}).

suite() ->
    [{timetrap, {seconds, 120 * number("QUORATE_SEQUENCES")}}].

all() ->
    [with_a_member, in_local_mode].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(server_property)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

with_a_member(Config) -> sequences(member, [], Config).

in_local_mode(Config) -> sequences(local, [{member, local}], Config).

sequences(Mode, Settings, Config) ->
    Node = quorate_ct:node(?config(context, Config), "node", #{name => Mode =:= member}),
    true = ct_nodes:await_one([ct_nodes:run_application(Node, Settings)]),
    [ok = quorate_ct:call(Node, ?MODULE, sequence, [{number("SEED"), erlang:phash2(Mode), N}],
                          infinity)
     || N <- lists:seq(1, ?SEQUENCES * number("QUORATE_SEQUENCES"))].

number(Variable) -> list_to_integer(os:getenv(Variable, "1")).

%% The server. A state is `{Vsn, Events}', and the callbacks take that of any version.

load_code(#{module := Module, vsn := Vsn}) ->
    Delegates = [io_lib:format("~s(~s) -> ~s:~s(~b, ~s).",
                               [Name, Args, ?MODULE, Name, Vsn, Args])
                 || {Name, Args} <- [{init, "A"}, {load, "A, B"}, {resume, "A, B"},
                                     {handle_call, "A, B, C"}, {handle_timer, "A, B, C"},
                                     {handle_async, "A, B, C"}]],
    ct_code:load(Module, [io_lib:format("options() -> ~p.", [(?OPTIONS)#{vsn => Vsn}]),
                          io_lib:format("build() -> ~b.", [erlang:unique_integer([positive])])
                          | Delegates]).

init(Vsn, _) -> {ok, {Vsn, []}}.

load(Vsn, Saved, {Saved, Events}) -> {Vsn, Events}.

resume(_, State, _) -> {ok, State, actions(ct_server_model:resume_actions())}.

handle_call(Vsn, {add, N}, _, State) -> reply(event(Vsn, {add, N}, State), []);
handle_call(_, {actions, Actions}, _, State) -> reply(State, actions(Actions));
handle_call(_, read, _, State) -> reply(State, []);
handle_call(_, raise, _, _) -> error(raised);
handle_call(_, {recompile, Code}, _, State) -> ok = load_code(Code), reply(State, []);
handle_call(_, nested, _, State) ->
    {ok, Count} = ct_server:call(1, {add, nested}),
    {reply, Count, State};
handle_call(_, {hold, Test}, _, State) ->
    Test ! {held, self()},
    receive go -> reply(State, []) end.

handle_timer(Vsn, Name, Name, State) -> {noreply, event(Vsn, {timer, Name}, State)}.

handle_async(Vsn, _, {ok, N}, State) -> {noreply, event(Vsn, {task, N}, State)}.

reply({_, Events} = State, Actions) -> {reply, Events, State, Actions}.

event(Vsn, Event, {_, Events}) -> {Vsn, lists:sort([Event | Events])}.

actions(Actions) ->
    [case Action of
         {timer, Name, {How, Hours}} -> {timer, Name, {How, Hours * ?HOUR}, Name};
         {async, Name, N} -> {async, Name, fun() -> ?MODULE:task(N) end};
         _ -> Action
     end || Action <- Actions].

task(N) ->
    true = ets:insert(?MODULE, {N, self()}),
    receive finish -> N end.

%% Sequences

sequence(Seed) ->
    _ = rand:seed(exsss, Seed),
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    Scope = <<(integer_to_binary(element(3, Seed)))/binary, "-">>,
    ok = quorate_server_table:put_scope(self(), Scope),
    Run = #{model => ct_server_model:new(), module => ct_model_a, vsn => 1, versions => [],
            sent => []},
    ok = load_code(Run),
    #{module := Module} = Last = steps(?STEPS, read(Run), [{seed, Seed}]),
    ok = quorate_server:delete(server(Last), 30000),
    true = ets:delete(?MODULE),
    ct_code:remove(Module).

steps(0, Run, _) ->
    Run;
steps(Left, Run, Before) ->
    Step = pick([{10, batch}, {3, finish}, {2, advance}, {3, sleep}, {1, crash}, {2, revert},
                 {1, delete}, {2, recompile}, {1, rename}]),
    Done = [{Step, case Step of batch -> requests(rand:uniform(5), Run); _ -> rand:uniform(6) end}
            | Before],
    Next = try
               check(step(hd(Done), Run))
           catch
               Class:Reason:Stack ->
                   erlang:raise(Class, {Reason, {steps, lists:reverse(Done)}}, Stack)
           end,
    steps(Left - 1, Next, Done).

pick(Weighted) ->
    All = [Choice || {Weight, Choice} <- Weighted, _ <- lists:seq(1, Weight)],
    lists:nth(rand:uniform(length(All)), All).

one_of(List) -> pick([{1, Each} || Each <- List]).

%% At most one of them changes the code.
requests(Count, #{sent := Sent} = Run) ->
    N = fun() -> erlang:unique_integer([positive]) end,
    Timer = fun(Time) -> {timer, one_of([a, b, beat]), Time} end,
    Action = fun() ->
                     pick([{5, Timer({in, 0})}, {2, Timer({in, rand:uniform(6)})},
                           {2, Timer({every, rand:uniform(3)})}, {1, {cancel, one_of([a, tick])}},
                           {3, {async, one_of([a, b]), N()}}, {1, {cancel_task, one_of([a, b])}}])
             end,
    Requests = [pick([{2, {add, N()}}, {2, {{id, N()}, {add, N()}}}, {1, read}, {1, raise},
                      {5, nested}, {5, {actions, [Action() || _ <- lists:seq(1, rand:uniform(2))]}}
                      | [{2, one_of(Sent)} || Sent =/= []]]) || _ <- lists:seq(1, Count)],
    {Before, After} = lists:split(rand:uniform(Count), Requests),
    Before ++ pick([{7, []}, {1, [{recompile, next_code(Run)}]}]) ++ After.

next_code(#{module := Module, vsn := Vsn}) ->
    #{module => Module, vsn => Vsn + pick([{2, 1}, {1, 0}])}.

%% Steps

%% All calls are in the mailbox before the first one runs.
step({batch, Requests}, #{model := Before, sent := Sent} = Run) ->
    {Test, Server, Scope} = {self(), server(Run), quorate_server_table:scope()},
    Call = fun(Request) ->
                   fun() -> ok = quorate_server_table:adopt_scope(Scope), send(Server, Request) end
           end,
    _ = spawn_link(Call({hold, Test})),
    Pid = receive {held, Held} -> Held end,
    Calls = ct_server:send_calls(Pid, lists:map(Call, Requests)),
    Pid ! go,
    {Replies, Model} = lists:mapfoldl(fun ct_server_model:call/2, Before, Requests),
    ?assertEqual(Replies, ct_server:results(Calls)),
    lists:foldl(fun({recompile, Code}, R) -> maps:merge(R, Code); (_, R) -> R end,
                Run#{model := Model, sent := [R || {{id, _}, _} = R <- Requests] ++ Sent},
                Requests);
step({finish, _}, #{model := #{tasks := Tasks}} = Run) ->
    lists:foldl(fun finish/2, Run, lists:sublist(maps:keys(Tasks), 1));
step({advance, Hours}, Before) ->
    Run = advance(Hours, Before),
    Clock = {'$quorate_server', {clock, quorate_server_table:offset()}, #{}},
    {ok, {ok, ok}} = quorate:call(id(Run), Clock, 30000),
    Run;
%% The sleep waits for the tasks, and the time passes while the server sleeps.
step({sleep, Hours}, #{model := #{tasks := Tasks}} = Before) ->
    Id = id(Before),
    Sleep = fun() -> quorate_ct:retry(sleep, [busy, timeout], fun() -> quorate:sleep(Id) end) end,
    {_, Ref} = spawn_monitor(Sleep),
    Finished = lists:foldl(fun finish/2, Before, maps:keys(Tasks)),
    receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end,
    true = quorate_ct:await(asleep, fun() -> maps:get(status, sandbox(Before)) =:= sleeping end),
    Run = advance(Hours, Finished),
    {ok, _} = quorate:wake(Id, #{timeout => 30000}),
    change(fun ct_server_model:restart/1, Run);
step({crash, _}, Run) ->
    Pid = pid(Run),
    true = exit(Pid, kill),
    true = quorate_ct:await(restarted, fun() -> pid(Run) =/= Pid end),
    change(fun ct_server_model:restart/1, Run);
step({revert, Back}, #{versions := Versions} = Run) ->
    {ok, Kept} = quorate_server:history(server(Run)),
    Candidates = [Each || {Version, _} = Each <- Versions, #{version := V} <- Kept, V =:= Version],
    {Version, Earlier} = lists:last(lists:sublist(Candidates, Back)),
    ok = quorate_server:revert(server(Run), Version),
    change(fun(Model) -> ct_server_model:revert(Earlier, Model) end, Run);
step({delete, _}, #{model := Before} = Run) ->
    ok = quorate_server:delete(server(Run), 30000),
    {Reply, Model} = call(read, ct_server_model:delete(Before)),
    ?assertEqual(Reply, send(server(Run), read)),
    Run#{model := Model, versions := []};
step({recompile, _}, Run) ->
    Next = maps:merge(Run, next_code(Run)),
    ok = load_code(Next),
    change(fun ct_server_model:unload/1, Next);
step({rename, N}, #{module := Module} = Run) ->
    ok = ct_code:remove(Module),
    step({recompile, N}, Run#{module := hd([ct_model_a, ct_model_b] -- [Module])}).

finish(Name, #{model := #{tasks := Tasks}} = Run) ->
    ets:lookup_element(?MODULE, map_get(Name, Tasks), 2) ! finish,
    change(fun(Model) -> ct_server_model:finish(Name, Model) end, Run).

%% A delay is rounded up by a millisecond.
advance(Hours, Run) ->
    ok = quorate_server_table:put_offset(quorate_server_table:offset() + Hours * ?HOUR + 1),
    change(fun(Model) -> ct_server_model:advance(Hours, Model) end, Run).

change(Fun, #{model := Model} = Run) -> Run#{model := Fun(Model)}.

%% Comparisons

%% First without a caller, and then after a read, which loads the state after a change of the code.
check(Run) ->
    read(await_model(change(fun ct_server_model:fire/1, Run))).

read(#{model := Before, versions := Versions} = Run) ->
    {Reply, Model} = call(read, Before),
    ?assertEqual(Reply, send(server(Run), read)),
    Next = await_model(Run#{model := Model}),
    {ok, [#{version := Version} | _]} = quorate_server:history(server(Run)),
    Next#{versions := [{Version, Model} | Versions]}.

await_model(#{model := #{events := Events, timers := Timers, tasks := Tasks, now := Now}} = Run) ->
    Expected = {Events, maps:map(fun(_, {At, Every}) -> {At - Now, Every} end, Timers),
                lists:sort(maps:values(Tasks))},
    try
        true = quorate_ct:await(model, fun() -> observe(Run) =:= Expected end),
        Run
    catch
        _:_ -> error({{expected, Expected}, {observed, observe(Run)}})
    end.

observe(Run) ->
    {ok, {quorate_server, 1, Value}, _} = quorate:recover_state(id(Run)),
    {ok, Timers} = quorate_server:timers(server(Run)),
    Now = quorate_server:now(),
    {case Value of
         #{vsn := Vsn, state := {Vsn, Events}} -> Events;
         #{} -> {under_the_wrong_version, Value}
     end,
     maps:from_list([{Name, {round((At - Now) / ?HOUR),
                             case Timer of #{every := Ms} -> Ms div ?HOUR; #{} -> once end}}
                     || #{key := Name, at := At} = Timer <- Timers]),
     lists:sort([N || {N, Pid} <- ets:tab2list(?MODULE), is_process_alive(Pid)])}.

server(#{module := Module}) -> {Module, 1}.

id(Run) -> quorate_server:id(server(Run)).

sandbox(Run) ->
    {ok, Sandbox} = quorate:sandbox(id(Run)),
    Sandbox.

pid(Run) ->
    quorate_ct:await(running, fun() ->
        case quorate_node_table:child(id(Run)) of
            {ok, Pid, _} -> {true, Pid};
            error -> false
        end
    end).

%% The client would send a call with an id again after a second, which changes the order.
send(Server, {{id, Id}, Request}) ->
    Meta = #{id => {Id, os:system_time(millisecond)}},
    {ok, Result} = quorate:call(quorate_server:id(Server),
                                {'$quorate_server', {call, Request}, Meta}, 60000),
    Result;
send(Server, Request) ->
    case quorate_server:call(Server, Request, 60000) of
        {error, {exception, error, raised, _}} -> raised;
        Result -> Result
    end.
