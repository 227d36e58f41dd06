%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Everything about trees that relies on the internals of OTP and Elixir: the messages and
%% states of supervisors, the form of system messages, and the timeouts of state machines.
%% {@link verify/0} tries these on real processes before the first tree of a node starts.
-module(quorate_tree_otp).

-export([verify/0, kind/1, is_server/1, own_behaviour/0, own_supervisor/1]).
-export([install/2, send_function/2, send_to_all/2, send_call/3, event/1, name/2]).
-export([children/2, has_ids/1, request_id/1, request_of/3, is_transient/3, start_child/3]).
-export([send_system/2, send_stop/2, fail_call/2, call_event/1]).
-export([message/1, is_mail/1, call_function/0]).
-export([is_users/1, own_wrapper/0, is_task_of/2, words/1, counters/1]).
-export([loop_pattern/0, loop/1, cancel_timeout/3]).
-export([machine/2, timeouts/2, set_timeouts/4, await_timeout/1]).
-export([init/1, callback_mode/0, handle_event/4]).

-export_type([kind/0, event/0, message/0, loop/0, timeouts/0, machine/0, call_event/0]).

-include("../quorate_tree_otp.hrl").

-dialyzer({no_improper_lists, [system/1, send_call/3, send_system/2, fail_call/2, loop_pattern/0]}).

-type call_event() :: {call, gen_server:from(), Request :: term()} | {reply, gen_server:from()}
                    | {noproc, pid(), monitored | linked} | no_call | handled | other.
-type kind() :: supervisor | server | event_manager | task | plain.
-type event() :: {start_child, Request :: term()} | {restart_child, Id :: term()}
               | {exit, pid(), Reason :: term()} | {restart_again, pid()} | {table, ets:table()}
               | message | {started, pid(), State :: term()} | {done, State :: term()}
               | {timer, Type :: term(), {UnixMs :: integer(), Message :: term()}}
               | {terminate_child, pid()} | other.
%% What a server takes from its mailbox, and the end of handling it.
-type message() :: call | {message, term()} | {timeout, Type :: term()} | done.
%% The timeout of a gen_server, and the arguments of its loop. Since OTP 28 it may be a `timer'.
-type loop() :: #{message := term(), ms => non_neg_integer(), timer => reference(),
                  arguments := [term()]}.
-type timeouts() :: [{Type :: term(), Message :: term()}].
%% `count' includes the timeouts that `format_status' hides.
-type machine() :: #{timeouts := timeouts(), count := non_neg_integer(), modules := [module()],
                     has_postponed := boolean(), postpones_only_calls := boolean()}.

-define(VERIFY_MS, 10000).

%% Processes

%% @doc Returns what a process is, and its callback module.
-spec kind(pid()) -> {kind(), module()} | ended.
kind(Pid) when node(Pid) =/= node() ->
    {plain, undefined};
kind(Pid) ->
    case {quorate_process_kind:of_process(Pid), proc_lib:translate_initial_call(Pid)} of
        {ended, _} -> ended;
        {supervisor, {_, Module, _}} -> {supervisor, Module};
        {server, {gen_event, _, _}} -> {event_manager, gen_event};
        {server, {supervisor_bridge, Module, _}} -> {server, Module};
        {server, {Module, _, _}} ->
            case quorate_spec:is_other_supervisor(Module) of
                true -> {supervisor, Module};
                false -> {server, Module}
            end;
        {task, {Module, _, _}} -> {task, Module};
        {_, {proc_lib, _, _}} -> {plain, running_module(Pid)};
        {_, {Module, _, _}} -> {plain, Module}
    end.

%% @doc Returns true if a process surely answers system messages. In the usual case the caller is
%% not scheduled out, so it stays ahead of whoever has started the process.
-spec is_server(pid()) -> boolean().
is_server(Pid) when node(Pid) =/= node() ->
    false;
is_server(Pid) ->
    case process_info(Pid, current_function) of
        {_, {gen_server, loop, _}} -> true;
        {_, {gen_statem, loop_receive, _}} -> true;
        _ -> quorate_process_kind:is_behaviour_now(Pid)
    end.

%% @doc Returns the behaviour of the calling process, within {@link send_function/2}.
-spec own_behaviour() -> gen_server | gen_statem | other.
own_behaviour() ->
    {_, Stack} = process_info(self(), current_stacktrace),
    case lists:keyfind(system_replace_state, 2, Stack) of
        {Module, _, _, _} when Module =:= gen_server; Module =:= gen_statem -> Module;
        _ -> other
    end.

%% @doc Returns the module that handles the requests of the calling process, if it is a supervisor.
-spec own_supervisor(State :: term()) -> module() | none.
own_supervisor(State) ->
    case {get('$initial_call'), State} of
        {{supervisor, _, _}, #{'__struct__' := Module}} -> Module;
        {{supervisor, _, _}, _} -> supervisor;
        {{Module, _, _}, _} ->
            case quorate_spec:is_other_supervisor(Module) of
                true -> Module;
                false -> none
            end;
        _ -> none
    end.

%% @doc Returns the name with which a server was started, without `global' or `via'.
-spec name(pid(), timeout()) -> term().
name(Pid, Timeout) ->
    case lists:keyfind(header, 1, status(Pid, Timeout)) of
        {_, {_, Name}} -> Name;
        {_, "Status for generic server " ++ Text} -> existing_atom(Text);
        {_, "Status for state machine " ++ Text} -> existing_atom(Text);
        _ -> undefined
    end.

%% @doc In a process dictionary, the keys of OTP and Quorate begin with a dollar sign.
-spec is_users(Key :: term()) -> boolean().
is_users(rand_seed) -> false;
is_users(Key) when is_atom(Key) -> Key < '$' orelse Key >= '%';
is_users(_) -> true.

%% @doc Returns the wrapper of the tree in which the caller is a server, even during its `init'.
-spec own_wrapper() -> pid() | none.
own_wrapper() ->
    Ancestors = case {get('$ancestors'), quorate_process_kind:is_behaviour_now(self())} of
                    {[_ | _] = Listed, true} -> Listed;
                    _ -> []
                end,
    case [Pid || Pid <- Ancestors, is_pid(Pid), node(Pid) =:= node(),
                 element(1, proc_lib:translate_initial_call(Pid)) =:= quorate_tree_wrapper] of
        [Wrapper | _] -> Wrapper;
        [] -> none
    end.

%% @doc Returns whether a local process is an Elixir task that works for another.
-spec is_task_of(Caller :: pid(), pid()) -> boolean().
is_task_of(Caller, Pid) ->
    case process_info(Pid, dictionary) of
        {_, Dictionary} ->
            lists:member(Caller, proplists:get_value('$callers', Dictionary, []))
                andalso quorate_process_kind:of_process(Pid) =:= task;
        undefined ->
            false
    end.

%% Terms

%% @doc Returns the heap that a term takes once it is decoded.
-spec words(term()) -> non_neg_integer().
words(Term) -> erts_debug:flat_size(Term).

%% @doc Returns the array of `counters' that has this reference inside.
-spec counters(Ref) -> {write_concurrency, Ref}.
counters(Ref) -> {write_concurrency, Ref}.

%% Messages

%% @doc As `sys:install/2', without waiting. A second installation changes nothing.
-spec install(pid(), sys:dbg_fun()) -> ok.
install(Pid, Hook) ->
    Pid ! system({debug, {install, {?MODULE, Hook, idle}}}),
    ok.

%% @doc As `sys:replace_state/2', without waiting. If the function throws, the state stays.
-spec send_function(pid(), fun((State :: term()) -> term())) -> ok.
send_function(Pid, Fun) ->
    Pid ! system({replace_state, Fun}),
    ok.

%% @doc As {@link send_function/2}, but no server continues before all have the function.
-spec send_to_all([pid()], fun((State :: term()) -> term())) -> ok.
send_to_all(Pids, Fun) ->
    _ = [Pid ! system(Request) || Request <- [suspend, {replace_state, Fun}, resume], Pid <- Pids],
    ok.

%% @doc As {@link send_call/3}, for a request of `sys'.
-spec send_system(pid(), Request :: term()) -> reference().
send_system(Pid, Request) ->
    Ref = erlang:monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {system, {self(), [alias | Ref]}, Request},
    Ref.

%% @doc As `sys:terminate/2', without waiting. Returns a monitor.
-spec send_stop(pid(), Reason :: term()) -> reference().
send_stop(Pid, Reason) ->
    Ref = erlang:monitor(process, Pid),
    Pid ! system({terminate, Reason}),
    Ref.

%% @doc Makes a caller of this process exit as if the process had. The tag of a call has the
%% caller's monitor.
-spec fail_call({pid(), Tag :: term()}, Reason :: term()) -> ok.
fail_call({Caller, [[alias | _] = OfCarrier | _]}, Reason) ->
    fail_call({Caller, OfCarrier}, Reason);
fail_call({_, [alias | Ref]}, Reason) when is_reference(Ref) ->
    quorate_remote:send(Ref, {'DOWN', Ref, process, self(), Reason});
fail_call({Caller, Ref}, Reason) when is_reference(Ref) ->
    quorate_remote:send(Caller, {'DOWN', Ref, process, self(), Reason});
fail_call(_, _) ->
    ok.

%% @doc Returns what a debug event says of calls and clients. A message begins with `call', `noproc'
%% or `no_call'.
-spec call_event(sys:system_event()) -> call_event().
call_event({in, {'$gen_call', {_, _} = From, Request}}) -> {call, From, Request};
call_event({in, {{call, {_, _} = From}, Request}, _}) -> {call, From, Request};
call_event({in, {_, _, process, Pid, noproc}}) when is_pid(Pid) -> {noproc, Pid, monitored};
call_event({in, {'EXIT', Pid, noproc}}) when is_pid(Pid) -> {noproc, Pid, linked};
call_event({in, {info, Message}, _}) -> call_event({in, Message});
call_event({in, {internal, _}, _}) -> other;
call_event(Event) when element(1, Event) =:= in -> no_call;
call_event(Event) when element(1, Event) =:= out -> {reply, element(3, Event)};
call_event({noreply, _}) -> handled;
call_event({Kind, _, _, _}) when Kind =:= consume; Kind =:= postpone -> handled;
call_event(_) -> other.

%% @doc Sends a call in the name of `Caller'. The calling process gets `{[alias | Ref], Reply}', or
%% the `DOWN' of that reference.
-spec send_call(pid(), Caller :: pid(), term()) -> Ref :: reference().
send_call(Pid, Caller, Request) ->
    Ref = erlang:monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {'$gen_call', {Caller, [alias | Ref]}, Request},
    Ref.

%% @doc Translates what a debug function gets. The results before `started' begin a message.
-spec event(sys:system_event()) -> event().
event({in, {'$gen_call', _, {start_child, Request}}}) -> {start_child, Request};
event({in, {'$gen_call', _, {restart_child, Id}}}) -> {restart_child, Id};
event({in, {'$gen_call', _, {terminate_child, Pid}}}) when is_pid(Pid) -> {terminate_child, Pid};
event({in, {'EXIT', Pid, Reason}}) when is_pid(Pid) -> {exit, Pid, Reason};
event({in, {'$gen_restart', Pid}}) -> {restart_again, Pid};
event({in, {'$gen_cast', Again}}) when element(1, Again) =:= try_again_restart ->
    case [Pid || Part <- tuple_to_list(Again), Pid <- [restarting_pid(Part)], is_pid(Pid)] of
        [Pid | _] -> {restart_again, Pid};
        [] -> message
    end;
event({in, {'ETS-TRANSFER', Table, _, _}}) -> {table, Table};
event({in, {info, Message}, _}) -> event({in, Message});
event(Event) when element(1, Event) =:= in -> message;
event({out, {ok, Pid}, _, State}) when is_pid(Pid) -> {started, Pid, State};
event({out, {ok, Pid, _}, _, State}) when is_pid(Pid) -> {started, Pid, State};
event({out, _, _, State}) -> {done, State};
event({noreply, State}) -> {done, State};
event({start_timer, {Type, Ms, Message, Options}, _}) when is_integer(Ms) ->
    case proplists:get_bool(abs, Options) of
        true -> {timer, Type, {erlang:time_offset(millisecond) + Ms, Message}};
        false -> {timer, Type, {erlang:system_time(millisecond) + Ms, Message}}
    end;
event(_) -> other.

%% @doc As {@link event/1}, for a server.
-spec message(sys:system_event()) -> message() | other.
message({in, {'$gen_call', _, _}}) -> call;
message({in, Message}) -> {message, Message};
message({in, {{call, _}, _}, _}) -> call;
message({in, {cast, Request}, _}) -> {message, {'$gen_cast', Request}};
message({in, {info, Message}, _}) -> {message, Message};
message({in, {Type, _}, _}) when Type =/= internal -> {timeout, Type};
message({out, _, _, _}) -> done;
message({noreply, _}) -> done;
message({consume, _, _, _}) -> done;
message(_) -> other.

%% @doc Returns false for calls and system messages.
-spec is_mail(Message :: term()) -> boolean().
is_mail({'$gen_call', _, _}) -> false;
is_mail({system, _, _}) -> false;
is_mail(_) -> true.

%% @doc Returns the function that monitors a server during a call.
-spec call_function() -> mfa().
call_function() -> {gen, do_call, 4}.

%% The timeout of a gen_server

%% @doc Only a trace shows that timeout. This one reports the arguments of the loop, without the
%% state, at each {@link send_function/2}.
-spec loop_pattern() -> quorate_tree_trace:pattern().
loop_pattern() ->
    {?LOOP_FUNCTION, [{['_', ['$1', '_' | '$2']], [], [{message, {{'$1', '$2'}}}]}]}.

-spec loop(Reported :: term()) -> loop() | none.
loop({Name, [Module, Ms, HibernateAfter]}) when is_integer(Ms) ->
    #{ms => Ms, message => timeout, arguments => [Name, Module, infinity, HibernateAfter]};
loop({Server, [Ms, []]}) when is_integer(Ms) ->
    #{ms => Ms, message => timeout, arguments => [Server, infinity, []]};
loop({Server, [_, [Timer | Message]]}) ->
    #{timer => Timer, message => Message, arguments => [Server, infinity, []]};
loop(_) ->
    none.

%% @doc Continues the calling server without its timeout, as {@link set_timeouts/4} does.
-spec cancel_timeout(loop(), State :: term(), sys:dbg_fun()) -> no_return().
cancel_timeout(#{arguments := [First | Rest]}, State, Hook) ->
    {_, Parent} = case Rest of
                      [_, _] -> {parent, element(2, First)};
                      _ -> process_info(self(), parent)
                  end,
    Debug = sys:debug_options([{install, {?MODULE, Hook, idle}}]),
    proc_lib:hibernate(gen_server, system_continue, [Parent, Debug, [First, State | Rest]]).

%% Supervisors

%% @doc Lists the children in the state of a supervisor, which may be suspended.
-spec children(module(), State :: term()) -> [{Id :: term(), pid() | undefined | restarting}].
children(Module, State) ->
    [{Id, case is_pid(Child) orelse Child =:= undefined of
              true -> Child;
              false -> restarting
          end} || {Id, Child, _, _} <- answer(Module, which_children, State)].

-spec has_ids(State :: term()) -> boolean().
has_ids(State) -> is_tuple(State) andalso element(3, State) =/= simple_one_for_one.

-spec request_id(Request :: term()) -> term().
request_id(#{id := Id}) -> Id;
request_id(Spec) -> element(1, Spec).

%% @doc Returns the request that would start a child again. Supervisors forget the arguments of a
%% temporary child.
-spec request_of(module(), IdOrPid :: term(), State :: term()) ->
          {ok, term()} | temporary | unknown.
request_of('Elixir.DynamicSupervisor', Pid, #{children := Children}) ->
    case Children of
        #{Pid := {_, temporary, _, _, _}} -> temporary;
        #{Pid := {_, _, _, _, _} = Request} -> {ok, Request};
        #{} -> unknown
    end;
request_of(supervisor, Child, State) ->
    case {answer(supervisor, {get_childspec, Child}, State), has_ids(State)} of
        {{ok, #{restart := temporary}}, _} ->
            temporary;
        {{ok, Spec}, true} ->
            {ok, Spec};
        {{ok, #{start := {_, _, Common}}}, false} ->
            {maps, #{Child := Args}} = lists:keyfind(maps, 1, tuple_to_list(State)),
            {ok, lists:nthtail(length(Common), Args)};
        _ ->
            unknown
    end;
request_of(_, _, _) ->
    unknown.

-spec is_transient(module(), IdOrPid :: term(), State :: term()) -> boolean().
is_transient('Elixir.DynamicSupervisor', Pid, #{children := Children}) ->
    element(2, map_get(Pid, Children)) =:= transient;
is_transient(supervisor, Child, State) ->
    {ok, #{restart := Restart}} = answer(supervisor, {get_childspec, Child}, State),
    Restart =:= transient.

-spec start_child(pid(), Request :: term(), timeout()) -> term().
start_child(Supervisor, Request, Timeout) ->
    gen_server:call(Supervisor, {start_child, Request}, Timeout).

%% State machines

%% @doc Returns the running timeouts of a state machine, and whether it has postponed events.
-spec timeouts(pid(), timeout()) -> {timeouts(), HasPostponed :: boolean()}.
timeouts(Pid, Timeout) ->
    #{timeouts := Timeouts, has_postponed := HasPostponed} = machine(Pid, Timeout),
    {Timeouts, HasPostponed}.

-spec machine(pid(), timeout()) -> machine().
machine(Pid, Timeout) ->
    Data = lists:append([Items || {data, Items} <- status(Pid, Timeout)]),
    [{Count, Shown}, Postponed, Modules] =
        [proplists:get_value(Key, Data) || Key <- ["Time-outs", "Postponed", "Modules"]],
    #{timeouts => lists:sort([Each || is_list(Shown), {_, _} = Each <- Shown]), count => Count,
      modules => Modules, has_postponed => Postponed =/= [],
      postpones_only_calls => Postponed =:= [Call || is_list(Postponed),
                                                     {{call, _}, _} = Call <- Postponed]}.

%% @doc Starts timeouts in the calling state machine, within {@link send_function/2}. `sys' can't do
%% that, so the machine enters its loop again; hibernating drops the stack of the old loop. It does
%% so with this module, and then changes to its own, which avoids a second state enter call. `Then'
%% runs before it takes any other message. With `enter' that call is made, and its data dropped.
-spec set_timeouts(module(), {State :: term(), Data :: term()},
                   {[{Type :: term(), quorate_deadline:deadline(), Message :: term()}],
                    Then :: fun(() -> ok) | enter}, sys:dbg_fun()) -> no_return().
set_timeouts(Module, {State, Data}, {Timeouts, enter}, Hook) ->
    ok = quorate_tree_mailbox:put_first([system({replace_state, fun(_) -> {State, Data} end})]),
    proc_lib:hibernate(gen_statem, enter_loop,
                       [Module, [{debug, [{install, {?MODULE, Hook, idle}}]}], State, Data, self(),
                        [{Type, Due, Message, [{abs, true}]} || {Type, Due, Message} <- Timeouts]]);
set_timeouts(Module, {State, Data}, {Timeouts, Then}, Hook) ->
    First = system({replace_state, fun(Same) -> ok = Then(), Same end}),
    ok = quorate_tree_mailbox:put_first([First]),
    Actions = [{change_callback_module, Module}
               | [{Type, Due, Message, [{abs, true}]} || {Type, Due, Message} <- Timeouts]],
    proc_lib:hibernate(gen_statem, enter_loop,
                       [?MODULE, [{debug, [{install, {?MODULE, Hook, idle}}]}], State, Data, self(),
                        [{next_event, internal, Actions}]]).

%% @doc Takes the message of a timeout that is due from the mailbox of the calling state machine.
-spec await_timeout(Type :: term()) -> Message :: term().
await_timeout(Type) -> receive {timeout, _, Type} = Message -> Message end.

%% The check of these assumptions

-spec verify() -> ok | {error, {unsupported_otp, binary()}}.
verify() ->
    case persistent_term:get(?MODULE, unverified) of
        ok ->
            ok;
        unverified ->
            case quorate_bounded:run(fun try_internals/0, ?VERIFY_MS, []) of
                {ok, ok} ->
                    persistent_term:put(?MODULE, ok);
                {ok, untraced} ->
                    ok; % the next start tries again
                Failure ->
                    Text = io_lib:format("`tree: true` relies on internals that differ in OTP ~s; "
                                         "use OTP 25 to 29, or upgrade Quorate (~0tP)",
                                         [erlang:system_info(otp_release), Failure, 16]),
                    {error, {unsupported_otp, unicode:characters_to_binary(Text)}}
            end
    end.

-spec init(supervisor | machine) -> tuple().
init(supervisor) ->
    Child = #{id => machine, start => {gen_statem, start_link, [?MODULE]}, restart => transient},
    {ok, {#{strategy => simple_one_for_one}, [Child]}};
init(machine) ->
    {ok, first, data}.

-spec callback_mode() -> handle_event_function.
callback_mode() -> handle_event_function.

-spec handle_event(term(), term(), term(), term()) -> {keep_state_and_data, [tuple()]}.
handle_event(internal, Actions, _, _) -> {keep_state_and_data, Actions};
handle_event({call, From}, _, _, _) -> {keep_state_and_data, [{reply, From, ok}]}.

%% Internals

%% The reference is no alias, so the answer is dropped.
system(Request) -> {system, {self(), [alias | make_ref()]}, Request}.

answer(Module, Request, State) ->
    element(2, Module:handle_call(Request, {self(), make_ref()}, State)).

status(Pid, Timeout) ->
    {status, _, _, Items} = sys:get_status(Pid, Timeout),
    case lists:last(Items) of
        Status when length(Status) >= 0 -> Status;
        _ -> []
    end.

running_module(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {_, [_ | _] = Stack} -> element(1, lists:last(Stack));
        _ -> undefined
    end.

existing_atom(Text) ->
    try list_to_existing_atom(Text)
    catch error:_ -> undefined % a pid
    end.

restarting_pid({restarting, Pid}) -> Pid;
restarting_pid(Other) -> Other.

try_internals() ->
    Self = self(),
    Hook = fun(Idle, Event, _) -> Self ! {self(), event(Event)}, Idle end,
    {ok, Supervisor} = supervisor:start_link(?MODULE, supervisor),
    {supervisor, ?MODULE} = kind(Supervisor),
    ok = install(Supervisor, Hook),
    {ok, Machine} = start_child(Supervisor, [machine, []], infinity),
    [{start_child, [machine, []]}, {started, Machine, State}] = events(Supervisor),
    [{undefined, Machine}] = children(supervisor, State),
    {ok, [machine, []]} = request_of(supervisor, Machine, State),
    ok = send_function(Machine, fun(Old) -> Self ! {self(), own_behaviour()}, Old end),
    [gen_statem] = events(Machine),
    ok = send_function(Machine, enter_again(Hook)),
    {[{state_timeout, late}], false} = timeouts(Machine, infinity),
    {timer, state_timeout, _} = lists:keyfind(timer, 1, events(Machine)),
    Ref = send_call(Machine, self(), ping),
    ok = receive {[alias | Ref], Reply} -> Reply end,
    [message | _] = events(Machine),
    ok = gen_statem:stop(Machine),
    {exit, Machine, normal} = receive {Supervisor, Exit} -> Exit end,
    [{done, Empty} | _] = events(Supervisor),
    [] = children(supervisor, Empty),
    ok = gen_server:stop(Supervisor),
    quorate_tree_otp_loop:verify().

-dialyzer({no_return, enter_again/1}).
enter_again(Hook) ->
    Timeouts = [{state_timeout, quorate_deadline:in(2 * ?VERIFY_MS), late}],
    fun(State) -> set_timeouts(?MODULE, State, {Timeouts, fun() -> ok end}, Hook) end.

events(Pid) ->
    _ = sys:statistics(Pid, get, infinity),
    received(Pid).

received(Pid) ->
    receive {Pid, Event} -> [Event | received(Pid)]
    after 0 -> []
    end.
