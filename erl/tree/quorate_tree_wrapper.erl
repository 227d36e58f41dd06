%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The child of a sandbox with the option `tree', and the parent of the user's root. It passes
%% calls and messages on, and exits with the root's reason. Except while it starts or stops the
%% tree, it never waits for the user's code.
%%
%% To a handover it is one server. It acknowledges a suspension once its calls have ended, and the
%% tree is frozen and read. Until it is resumed, new requests stay in its mailbox.
-module(quorate_tree_wrapper).

-export([start_link/4]).
-export([init/5, loop/1]).
-export([system_continue/3, system_terminate/4, system_get_state/1, system_replace_state/2,
         system_code_change/4]).

-include("quorate_tree.hrl").
-include("quorate_tree_wrapper.hrl").

-dialyzer({no_improper_lists, [next_message/1, handle/2]}).

%% For a caller whose timeout is unknown.
-define(UNKNOWN_MS, 3600000).

-spec start_link({module(), atom(), [term()]}, quorate_tree_spec:options(),
                 Stored :: undefined | {ok, term()}, quorate_tree_host:host()) ->
          {ok, pid()} | ignore | {error, term()}.
start_link(Start, Options, Stored, Host) ->
    case quorate_tree_otp:verify() of
        ok -> proc_lib:start_link(?MODULE, init, [self(), Start, Options, Stored, Host]);
        {error, Reason} -> {error, Reason}
    end.

-spec init(pid(), {module(), atom(), [term()]}, quorate_tree_spec:options(),
           undefined | {ok, term()}, quorate_tree_host:host()) -> no_return().
init(Parent, Start, Options, Stored, Host) ->
    _ = process_flag(trap_exit, true),
    {ok, Empty} = quorate_tree_value:open(undefined),
    New = #wrapper{parent = Parent, host = Host, start = Start, options = Options, saved = Empty},
    case quorate_tree_root:start(Stored, New) of
        {ok, Wrapper} ->
            Reported = quorate_tree_jobs:report(Wrapper),
            ok = proc_lib:init_ack({ok, self()}),
            rest(Reported);
        Failure ->
            ok = proc_lib:init_ack(Failure),
            exit(normal)
    end.

-spec system_continue(pid(), [sys:dbg_opt()], #wrapper{}) -> no_return().
system_continue(_, _, Wrapper) -> loop(Wrapper).

-spec system_terminate(term(), pid(), [sys:dbg_opt()], #wrapper{}) -> no_return().
system_terminate(Reason, _, _, Wrapper) -> quorate_tree_root:stop(Reason, Wrapper).

-spec system_get_state(#wrapper{}) -> {ok, ?MODULE}.
system_get_state(_) -> {ok, ?MODULE}.

%% A handover uses this to run a function here.
-spec system_replace_state(fun((term()) -> term()), #wrapper{}) -> {ok, term(), #wrapper{}}.
system_replace_state(Fun, Wrapper) -> {ok, Fun(?MODULE), Wrapper}.

-spec system_code_change(#wrapper{}, module(), term(), term()) -> {ok, #wrapper{}}.
system_code_change(Wrapper, _, _, _) -> {ok, Wrapper}.

-spec loop(#wrapper{}) -> no_return().
loop(#wrapper{parent = Parent, mode = Mode} = Wrapper) ->
    case next_message(Wrapper) of
        %% Requests such as `sys:get_state/1' and `gen_server:stop/1' are meant for the root.
        {system, From, {replace_state, _} = Request} when Mode =/= running ->
            sys:handle_system_msg(Request, From, Parent, ?MODULE, [], Wrapper);
        {?TAG, _, process, _, _} = JobEnded ->
            rest(quorate_tree_jobs:advance(handle(JobEnded, Wrapper)));
        Message ->
            loop(quorate_tree_jobs:advance(handle(Message, Wrapper)))
    end.

%% Internals

%% It hibernates right after a checkpoint or not at all, because later that would count as use.
-spec rest(#wrapper{}) -> no_return().
rest(#wrapper{tree = #tree{is_idle = true}, mode = running, job = none,
              wake_at = never} = Wrapper) ->
    proc_lib:hibernate(?MODULE, loop, [Wrapper]);
rest(Wrapper) ->
    loop(Wrapper).

next_message(#wrapper{mode = running} = Wrapper) ->
    receive Message -> Message
    after timeout(Wrapper) -> {?TAG, wake}
    end;
next_message(#wrapper{active = Active} = Wrapper) ->
    receive
        {'$gen_call', _, {?TAG, checkpoint, _, _}} = Message -> Message;
        {[alias | Ref], _} = Message when is_map_key(Ref, Active) -> Message;
        Message when element(1, Message) =:= ?TAG; element(1, Message) =:= system;
                     element(1, Message) =:= 'EXIT'; element(1, Message) =:= 'DOWN' -> Message
    after timeout(Wrapper) ->
        {?TAG, wake}
    end.

timeout(#wrapper{wake_at = never}) -> infinity;
timeout(#wrapper{wake_at = At}) -> quorate_deadline:left(At).

handle({'$gen_call', From, {?TAG, Request, IsSaved, Ms}}, Wrapper) ->
    quorate_tree_calls:add(From, Request, IsSaved, Ms, Wrapper);
handle({[alias | Ref], Reply}, #wrapper{active = Active} = Wrapper) when is_map_key(Ref, Active) ->
    quorate_tree_calls:ended(Ref, {ok, Reply}, Wrapper);
handle({'$gen_call', {Caller, _} = From, Request}, Wrapper) when is_pid(Caller) ->
    quorate_tree_calls:add(From, {root, Request}, false, ?UNKNOWN_MS, Wrapper);
handle({?TAG, Ref, process, _, Result}, Wrapper) ->
    quorate_tree_jobs:finished(Ref, Result, Wrapper);
handle({'DOWN', Ref, process, _, Reason}, #wrapper{active = Active} = Wrapper)
  when is_map_key(Ref, Active) ->
    quorate_tree_calls:ended(Ref, {error, {ended, Reason}}, Wrapper);
handle({?TAG, Notice}, Wrapper) ->
    notice(Notice, Wrapper);
handle({'EXIT', Parent, Reason}, #wrapper{parent = Parent} = Wrapper) ->
    quorate_tree_root:stop(Reason, Wrapper);
handle({'EXIT', Pid, Reason}, Wrapper) ->
    case quorate_tree_root:pid(Wrapper) of
        Pid -> quorate_tree_root:exited(Reason, Wrapper);
        _ when Reason =:= normal -> Wrapper;
        Root -> true = exit(Root, Reason), Wrapper
    end;
handle({system, From, suspend}, Wrapper) ->
    quorate_tree_jobs:suspend(From, Wrapper);
handle({system, From, resume}, Wrapper) ->
    ok = quorate_remote:reply(From, ok),
    quorate_tree_jobs:resume(Wrapper);
handle({[alias | _], _}, Wrapper) ->
    Wrapper; % the reply to a call that has timed out
handle(Message, Wrapper) ->
    quorate_tree_root:pid(Wrapper) ! Message,
    Wrapper.

notice(wake, Wrapper) ->
    Wrapper;
notice({ran, Ref, Result}, #wrapper{active = Active} = Wrapper) when is_map_key(Ref, Active) ->
    quorate_tree_calls:ended(Ref, Result, Wrapper);
notice({ran, _, _}, Wrapper) ->
    Wrapper;
notice(changed, Wrapper) ->
    quorate_tree_jobs:update_soon(Wrapper);
notice({link_crashed, Pid}, #wrapper{tree = Tree} = Wrapper) ->
    case [Path || {Path, #proc{token = Token}} <- quorate_tree_walk:list(Tree), Token =:= Pid] of
        [] -> Wrapper;
        _ -> notice({crashed, Pid}, Wrapper)
    end;
notice({crashed, Pid}, #wrapper{host = Host} = Wrapper) ->
    ok = quorate_tree_host:tell(crashed, Host),
    notice(restarted, quorate_tree_calls:await_down(Pid, Wrapper));
notice(restarted, #wrapper{unsaved_since = none} = Wrapper) ->
    quorate_tree_calls:restarted(Wrapper);
notice(restarted, Wrapper) ->
    quorate_tree_root:roll_back(Wrapper);
notice({options, Options}, Wrapper) ->
    Wrapper#wrapper{options = Options};
notice({hook_failed, Why}, Wrapper) ->
    quorate_tree_root:fail({unsupported_supervisor, Why}, Wrapper).
