%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parent of the user's child in an isolated virtual machine. It starts, suspends and stops
%% the child for the worker, and reads its state. A restart gets a new machine.
-module(quorate_inside_child).

-export([init/1]).

-record(parent, {since = start :: quorate_checkpoint:since(),
                 child :: pid(),
                 spec :: quorate_spec:child(),
                 options :: map(),
                 freeze = none :: quorate_freeze:freeze() | none,
                 asked = quorate_freeze:new() :: quorate_freeze:freeze(), % a tree that is busy
                 reductions = #{} :: #{pid() => non_neg_integer()}}). % at the last look

-define(SUSPEND_MS, 3000).
-define(READ_MS, 20000).
%% The worker kills this machine at the shutdown time of the specification.
-define(STOP_MS, 3600000).
-define(LOOK_MAX_MS, 5000).
%% As in quorate_idleness.
-define(NOISE, 8).
-define(SERVER_MODULES, [quorate_server_batch, quorate_inside_state, quorate_trace, quorate_remote,
                         quorate_server_feed, quorate_inside_storage, quorate_inside_worker]).

-spec init(map()) -> no_return().
init(#{child := #{start := {Module, Function, Args}} = Spec, options := Options} = Order) ->
    _ = process_flag(trap_exit, true),
    try
        ok = prepare(Order),
        Own = quorate_spec:user_module({Module, Function, Args}),
        code:ensure_loaded(Own) =:= {module, Own} orelse finish_with(no_code),
        Child = started(apply(Module, Function, Args ++ [context(Order)])),
        true = link(Child),
        true = erlang:garbage_collect(), % the state
        ok = quorate_inside:started(Child),
        loop(#parent{child = Child, spec = quorate_spec:adapt(Spec, Child), options = Options})
    catch
        exit:Reason -> finish(Reason);
        Class:Reason:Stack -> finish({Class, Reason, Stack})
    end.

%% Internals: the start

prepare(#{code := Code, child := Spec, context := #{id := Id}} = Order) ->
    true = code:set_path([Dir || Path <- Code, Dir <- [unicode:characters_to_list(Path)],
                                 filelib:is_dir(Dir)]),
    %% Names are resolved by the worker.
    _ = {inet_db:set_resolv_conf(""), inet_db:set_hosts_file(""), inet_db:set_lookup([file])},
    _ = io:setopts([{encoding, unicode}]),
    Applications = [App || is_elixir(Spec), App <- [elixir, logger]]
        ++ map_get(applications, Order),
    _ = [application:ensure_all_started(App) || App <- Applications],
    true = group_leader(quorate_group_leader:start(), self()),
    ok = logger:set_process_metadata(#{sandbox => Id}),
    ok = quorate_server_table:new(),
    ok = quorate_setting_values:store(map_get(settings, Order)),
    ok = quorate_health_config:put_window(map_get(health_window, Order)),
    ok = quorate_tree_hint_table:new(),
    prepare_server(Order).

prepare_server(#{server := Start, context := #{id := Id}}) ->
    %% The first call would load them at the low priority, beside the boots of other machines.
    _ = code:ensure_modules_loaded(?SERVER_MODULES),
    case Start of
        %% The server then finds a row of an earlier process.
        restarted -> _ = quorate_server_table:add(Id, true), ok;
        _ -> ok
    end;
prepare_server(#{}) ->
    ok.

is_elixir(#{start := {quorate_server, _, [#{module := Module}]}}) -> is_elixir(Module);
is_elixir(#{start := Start}) -> is_elixir(quorate_spec:user_module(Start));
is_elixir(Module) -> lists:prefix("Elixir.", atom_to_list(Module)).

%% A server decodes its state in its own process, which saves a copy.
context(#{context := #{state := {ok, State}} = Context} = Order)
  when not is_map_key(server, Order) ->
    Context#{state := {ok, quorate_inside_state:decode(State)}};
context(#{context := Context}) ->
    Context.

started({ok, Pid}) when is_pid(Pid) -> Pid;
started({ok, Pid, _}) when is_pid(Pid) -> Pid;
started({error, Reason}) -> exit(Reason);
started(ignore) -> exit(ignore);
started(Other) -> exit({bad_return, Other}).

%% Internals: running

loop(#parent{child = Child, options = Options} = Parent) ->
    receive
        {quorate_inside, Order} -> loop(order(Order, Parent));
        {'EXIT', Child, Reason} -> finish(Reason);
        _ -> loop(Parent)
    after case Options of
              #{sleep_after := Ms} when is_integer(Ms) -> min(Ms div 4, ?LOOK_MAX_MS);
              #{} -> infinity
          end ->
        loop(look(Parent))
    end.

order({suspend, Number}, #parent{freeze = Freeze} = Before) ->
    Parent = case Freeze of none -> suspend(Before); _ -> Before end,
    ok = quorate_inside:send(
           quorate_frame:message(Number, {suspended, Parent#parent.freeze =/= none}, <<>>)),
    Parent;
order(resume, Parent) ->
    resume(Parent);
order({checkpoint, Number, Timers}, Before) ->
    {Result, Parent} = read(look(Before)),
    ok = case element(1, Result) =:= ok andalso has_restarts(Parent) of
             true -> finish(child_restarted);
             false -> quorate_inside:checkpointed(Number, Timers, Result)
         end,
    Parent#parent{reductions = reductions(Parent)};
order({options, Options}, #parent{options = #{checkpoint := #{}}} = Parent) ->
    Parent#parent{options = Options};
order({options, Options}, Parent) ->
    Parent#parent{options = Options, since = quorate_checkpoint:from_now()};
order(stop, #parent{options = #{checkpoint := #{}}} = Parent) ->
    stop(withdraw(Parent));
order(stop, Parent) ->
    stop(resume(Parent)).

%% A tree isn't resumed between two attempts, since that would give a slow call its grace back.
suspend(#parent{child = Child, spec = #{start := {quorate_tree, _, _}}} = Parent) ->
    case quorate_freeze:add([Child], quorate_deadline:in(?SUSPEND_MS), quorate_freeze:new()) of
        {ok, _} -> freeze(Parent#parent{asked = quorate_freeze:new()});
        {timeout, Asked} -> Parent#parent{asked = Asked}
    end;
suspend(Parent) ->
    freeze(Parent).

freeze(#parent{child = Child} = Parent) ->
    case quorate_handover:freeze([Child], quorate_deadline:in(?SUSPEND_MS)) of
        {ok, Freeze} -> Parent#parent{freeze = Freeze};
        {error, _} -> Parent
    end.

withdraw(#parent{asked = Asked} = Parent) ->
    ok = quorate_freeze:thaw(Asked),
    Parent#parent{asked = quorate_freeze:new()}.

resume(#parent{freeze = none} = Parent) ->
    withdraw(Parent);
resume(#parent{freeze = Freeze} = Parent) ->
    ok = quorate_freeze:thaw(Freeze),
    Parent#parent{freeze = none}.

%% The worker sees only what passes the channel, and would let a sandbox sleep that works.
look(#parent{reductions = Before, child = Child} = Parent) ->
    Now = reductions(Parent),
    IsIdle = fun({Pid, Count}) -> Count - maps:get(Pid, Before, -?NOISE - 1) =< ?NOISE end,
    IsBusy = is_map_key(Child, Now) andalso quorate_callers:is_busy(Child),
    case not IsBusy andalso lists:all(IsIdle, maps:to_list(Now)) of
        false -> quorate_inside:tell(active);
        true -> ok
    end,
    Parent#parent{reductions = Now}.

reductions(#parent{options = #{sleep_after := Ms}}) when is_integer(Ms) ->
    Leader = group_leader(),
    maps:from_list([{Pid, Count} || Pid <- processes(), Pid =/= self(),
                                    [{_, Own}, {_, Count}] <- [process_info(Pid, [group_leader,
                                                                                  reductions])],
                                    Own =:= Leader]);
reductions(_) ->
    #{}.

%% Internals: checkpoints

%% The callback may call the servers. The worker passes no calls in while they are suspended.
read(#parent{child = Child, options = #{checkpoint := #{callback := {M, F}}}} = Before) ->
    Running = resume(Before),
    Result = bounded(fun() -> M:F(Child) end),
    {Result, case Before#parent.freeze of none -> Running; _ -> suspend(Running) end};
read(Parent) ->
    Until = quorate_deadline:in(?READ_MS),
    {bounded(fun() -> quorate_checkpoint:read(tree(Parent, Until), Until) end), Parent}.

tree(#parent{child = Child, freeze = none}, Until) ->
    quorate_checkpoint:tree(Child, Until);
tree(#parent{child = Child}, Until) ->
    Call = fun(Pid, Request, _) -> quorate_freeze:call(Pid, Request, Until) end,
    case quorate_checkpoint:tree(Child, Call, Until) of
        Kind when is_atom(Kind) -> {server, Child};
        Tree -> Tree
    end.

%% A restarted child has its first state, which must not replace the saved one.
has_restarts(#parent{child = Child, since = Since} = Parent) ->
    Until = quorate_deadline:in(?READ_MS),
    Look = fun() -> quorate_checkpoint:restarted(tree(Parent, Until), Since, Until) end,
    quorate_process_kind:of_process(Child) =:= supervisor
        andalso quorate_bounded:run(Look, ?READ_MS, []) =/= {ok, []}.

bounded(Read) ->
    case quorate_bounded:run(fun() -> encode(Read) end, ?READ_MS, [spare_links]) of
        {ok, Result} -> Result;
        {exit, Reason} -> {error, failed, quorate_inside:text(Reason)};
        timeout -> {error, timeout, <<>>}
    end.

encode(Read) ->
    try quorate_inside_state:encode(Read()) of
        {ok, Bytes} -> {ok, Bytes};
        error -> {error, too_large, <<"the state is too large for the policy's memory">>}
    catch
        exit:{too_large, state} -> {error, too_large, <<"the state takes over 64 MiB">>};
        exit:{restarting, _} -> {error, restarting, <<>>};
        exit:{timeout, _} -> {error, timeout, <<>>};
        Class:Reason:Stack -> {error, failed, quorate_inside:text({Class, Reason, Stack})}
    end.

%% Internals: the end

-spec stop(#parent{}) -> no_return().
stop(#parent{child = Child} = Parent) ->
    case is_process_alive(Child) of
        true -> finish(after_signal(signal(Parent), Parent));
        false -> receive {'EXIT', Child, Reason} -> finish(Reason) end
    end.

signal(#parent{child = Child, freeze = Freeze}) ->
    Ref = erlang:monitor(process, Child),
    true = exit(Child, shutdown),
    ok = quorate_handover:await_exit(Child, case Freeze of none -> quorate_freeze:new();
                                                           _ -> Freeze
                                            end, quorate_deadline:in(?STOP_MS)),
    receive {'DOWN', Ref, process, _, Reason} -> Reason end.

%% The worker must not take the answer to its signal for the end of the child's work. A tree reports
%% the difference itself.
after_signal(Reason, #parent{spec = #{start := {Module, _, _}, restart := Restart}}) ->
    case Module =:= quorate_tree
        orelse quorate_spec:restarts(quorate_spec:in_handover(Restart), Reason) of
        true -> Reason;
        false -> shutdown
    end.

-spec finish(term()) -> no_return().
finish(Reason) ->
    %% The crash report has to be printed before the machine is killed.
    _ = [try apply(Module, Function, Args) catch _:_ -> ok end
         || {Module, Function, Args} <- [{'Elixir.Logger', flush, []},
                                         {logger_std_h, filesync, [default]}],
            erlang:module_loaded(Module)],
    ok = quorate_inside:send(quorate_frame:exit(Reason, simpler(Reason))),
    timer:sleep(infinity).

-spec finish_with(no_code) -> no_return().
finish_with(Message) ->
    ok = quorate_inside:tell(Message),
    timer:sleep(infinity).

%% Keeps whether the reason is a normal end.
simpler({shutdown, Why} = Reason) ->
    case quorate_spec:restarts(transient, Reason) of
        true -> quorate_inside:text(Reason);
        false -> {shutdown, quorate_inside:text(Why)}
    end;
simpler(Reason) ->
    quorate_inside:text(Reason).
