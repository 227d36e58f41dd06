%% SPDX-License-Identifier: Apache-2.0
%% Runs the agent against a member's double, which does what a real member does too rarely, or too
%% politely. It also has the children of the agent's sandboxes.
-module(ct_agent).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

set_up(Config) ->
    [{double, quorate_member_double:shared()} | Config].

clean_up() ->
    case whereis(quorate_sup) of
        undefined -> ok;
        Sup -> stop(Sup)
    end,
    _ = ct_slow_app:unload(),
    _ = logger:remove_handler(?MODULE),
    ok.

%% What an application controller would do.
stop(Sup) ->
    Ref = monitor(process, Sup),
    exit(Sup, shutdown),
    receive {'DOWN', Ref, process, Sup, _} -> ok end.

double(Config) -> proplists:get_value(double, Config).

start(Config) -> start(Config, []).

start(Config, Others) ->
    Nodes = [maps:get(node, Double) || Double <- [double(Config) | Others]],
    {ok, Sup} = quorate_sup:start_link([{member, {existing, Nodes}}]),
    unlink(Sup),
    Sup.

order(Epoch) -> order(Epoch, {?MODULE, start_link, [self()]}).

order(Epoch, Spec) ->
    #{id => ?ID, epoch => Epoch, spec => term_to_binary(Spec), options => term_to_binary(#{}),
      state => none}.

send_start(Config, Order) -> quorate_member_double:order(double(Config), start, Order).

send_stop(Config, Epoch) ->
    quorate_member_double:order(double(Config), stop,
                                #{id => ?ID, epoch => Epoch, reason => shutdown}).

%% The next report of this kind, whatever else comes.
report(Config, Kind) ->
    #{node := Node} = double(Config),
    receive {double, Node, {Kind, Body}} -> Body after ?WAIT_MS -> ct:fail({no, Kind}) end.

no_report(Config, Kind) ->
    #{node := Node} = double(Config),
    receive {double, Node, {Kind, Body}} -> ct:fail({Kind, Body}) after 0 -> ok end.

%% Everything that was sent to the agent before this has been dealt with.
settle(Config) ->
    ok = quorate_member_double:set(double(Config), #{}),
    _ = sys:get_state(quorate_agent),
    ok = quorate_member_double:set(double(Config), #{}).

running(Config, Order) ->
    ok = send_start(Config, Order),
    {?ID, _, Pid} = report(Config, started),
    Pid.

await_end(Pid) ->
    Ref = monitor(process, Pid),
    receive {'DOWN', Ref, process, Pid, _} -> ok after ?WAIT_MS -> ct:fail({runs, Pid}) end.

answer(Config, Fun) -> quorate_member_double:set(double(Config), #{answer => Fun}).

%% With a lease that a case can wait out.
start_expiring(Config) ->
    ok = quorate_member_double:set(double(Config), #{ttl => ?TTL_MS}),
    start(Config).

%% The lease is not renewed, and the agent gets no other one; the run that is to end.
let_expire(Config) ->
    #{incarnation := Old} = quorate_member_double:attached(double(Config)),
    ok = quorate_member_double:set(double(Config), #{renew => false, attach => false}),
    Old.

%% The same, but the member ends the lease at once.
lose_lease(Config) ->
    Old = let_expire(Config),
    ok = quorate_member_double:order(double(Config), lease_lost, #{incarnation => Old}),
    Old.

start_link(Test, Context) -> {ok, proc_lib:spawn_link(?MODULE, child, [Test, Context, false])}.

%% A process that will not end, and one that nobody is linked to.
start_tree(#{} = Context) ->
    Test = whereis(?MODULE),
    Pid = proc_lib:spawn_link(?MODULE, child, [Test, Context, true]),
    Loose = spawn(fun() -> process_flag(trap_exit, true), timer:sleep(infinity) end),
    Test ! {tree, [Pid, Loose]},
    {ok, Pid}.

%% The same with a child that may end.
start_loose(#{} = Context) ->
    Test = whereis(?MODULE),
    Pid = proc_lib:spawn_link(?MODULE, child, [Test, Context, false]),
    Loose = spawn(fun() -> process_flag(trap_exit, true), timer:sleep(infinity) end),
    Test ! {tree, [Pid, Loose]},
    {ok, Pid}.

slow(Test, Context) ->
    Test ! {slow, self()},
    receive go -> start_link(Test, Context) end.

hang(_) ->
    whereis(?MODULE) ! {hanging, self()},
    timer:sleep(infinity).

elsewhere(_) ->
    Node = <<"other@127.0.0.1">>,
    {ok, binary_to_term(<<131, 88, 119, (byte_size(Node)), Node/binary, 1:32, 0:32, 5:32>>)}.

fail(_) -> {error, on_purpose}.

child(Test, Context, Stubborn) ->
    _ = process_flag(trap_exit, Stubborn),
    Test ! {child, self(), Context},
    child_loop().

child_loop() ->
    receive
        {run, From, Fun} -> From ! {ran, Fun()}, child_loop();
        {exit, Reason} -> exit(Reason);
        _ -> child_loop()
    end.

in_child(Pid, Fun) ->
    Pid ! {run, self(), Fun},
    receive {ran, Result} -> Result after ?WAIT_MS -> ct:fail(silent_child) end.

context() ->
    receive {child, _, Context} -> Context after ?WAIT_MS -> ct:fail(no_child) end.

with_options(Epoch, Options) -> (order(Epoch))#{options := term_to_binary(Options)}.

%% Attaches of the old incarnation may still be on their way.
new_incarnation(Config, Old) ->
    case quorate_member_double:attached(double(Config)) of
        #{incarnation := Old} -> new_incarnation(Config, Old);
        #{running := Running} -> ?assertEqual([], Running)
    end.

lease_again(Config) ->
    ok = quorate_member_double:set(double(Config), #{renew => true, attach => true, lease => 20,
                                                     ttl => ?MANY_MS}),
    quorate_agent:await_attached(?WAIT_MS).

%% An agent that gets no lease: its incarnation.
without_a_lease(Config) ->
    ok = quorate_member_double:set(double(Config), #{attach => false}),
    _ = start(Config),
    #{incarnation := I, provisional := []} = quorate_member_double:attached(double(Config)),
    I.

provisional(Config, I, Number) -> provisional(Config, I, Number, #{}).

provisional(Config, I, Number, Options) ->
    provisional(Config, I, Number, Options, {?MODULE, start_link, [self()]}).

provisional(Config, I, Number, Options, Spec) ->
    #{node := Node} = double(Config),
    quorate_member_double:order(double(Config), provisional,
                                #{incarnation => I, member => Node, number => Number, id => ?ID,
                                  spec => term_to_binary(Spec),
                                  options => term_to_binary(Options)}).

%% Until the suspended agent has such a message.
await_mail(Is) ->
    true = quorate_ct:await(mail, fun() ->
        {messages, Messages} = process_info(whereis(quorate_agent), messages),
        lists:any(Is, Messages)
    end),
    ok.

shut_down(Reason) -> ?MODULE ! {shut_down, Reason}.

%% A supervisor, and a server that can be found here.
init({supervisor, Children}) -> {ok, {#{}, Children}};
init(Name) -> true = register(Name, self()), {ok, Name}.

handle_call(_, _, Name) -> {reply, Name, Name}.

handle_cast(_, Name) -> {noreply, Name}.

%% A handler of logger.
log(#{level := warning, msg := {Format, Args}}, #{config := Test}) ->
    Test ! {logged, lists:flatten(io_lib:format(Format, Args))};
log(_, _) ->
    ok.
