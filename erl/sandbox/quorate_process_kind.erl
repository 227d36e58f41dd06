%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether a process answers system messages, without sending it one if possible.
%%
%% The initial call is not enough: an Elixir `Agent' and a `Task' both have the user's function
%% there. So the exports of that module decide, and otherwise the bottom of the call stack.
-module(quorate_process_kind).

-export([of_process/1, is_behaviour_now/1, is_blocked/1, own_links/1]).

-export_type([kind/0]).

%% The tag of a request that is answered by way of an alias.
-dialyzer({no_improper_lists, [probe/1]}).

-type kind() :: supervisor | server | tree | task | plain | ended.
%% A `server' answers system messages. A `task' has no state by design. A `plain' process may
%% have a state, but it can't be read. A `tree' is the wrapper of the option `tree'.

%% The default depth of stack traces.
-define(DEPTH, 8).
-define(SAMPLES, 3).
-define(SAMPLE_MS, 2).
-define(PROBE_SAMPLES, 500).

-spec of_process(pid()) -> kind().
of_process(Pid) when node(Pid) =/= node() ->
    plain;
of_process(Pid) ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} ->
            by_initial_call(lists:keyfind('$initial_call', 1, Dictionary), Pid);
        undefined ->
            ended
    end.

%% @doc Returns true if one look shows that a process is a gen_server, a gen_statem or a
%% supervisor. It never waits, and sends no message.
-spec is_behaviour_now(pid()) -> boolean().
is_behaviour_now(Pid) ->
    case sample(Pid) of
        Unknown when Unknown =:= deep; Unknown =:= hibernating ->
            case proc_lib:translate_initial_call(Pid) of
                {supervisor, _, _} -> true;
                {Module, init, 1} -> is_behaviour(Module);
                _ -> false
            end;
        Kind ->
            Kind =:= server
    end.

%% @doc Returns whether a local server waits although it has mail. Then it is inside a callback,
%% rather than short of CPU time.
-spec is_blocked(pid()) -> boolean().
is_blocked(Pid) when node(Pid) =/= node() ->
    false;
is_blocked(Pid) ->
    case process_info(Pid, [status, message_queue_len]) of
        [{_, waiting}, {_, Count}] -> Count > 0;
        _ -> false
    end.

%% @doc Returns the links of a process of the caller's sandbox. Any other process isn't asked for
%% them: a registry may be linked with all sandboxes of the node, and listing links doesn't yield.
-spec own_links(pid()) -> {links, [pid() | port()]} | undefined.
own_links(Pid) ->
    case process_info(Pid, group_leader) =:= {group_leader, group_leader()} of
        true -> process_info(Pid, links);
        false -> undefined
    end.

%% Internals

by_initial_call({_, {supervisor, _, _}}, _) ->
    supervisor;
by_initial_call({_, {quorate_tree_wrapper, _, _}}, _) ->
    tree;
by_initial_call({_, {Module, _, _}}, _) when Module =:= gen_event; Module =:= supervisor_bridge ->
    server;
by_initial_call({_, {Module, Function, Arity}}, Pid) ->
    case {erlang:function_exported(Module, system_continue, 3),
          {Function, Arity} =:= {init, 1} andalso is_behaviour(Module)} of
        {true, _} -> task_or(server, Pid);
        {_, true} -> task_or(server, Pid);
        _ -> by_stack(Pid, ?SAMPLES)
    end;
by_initial_call(_, Pid) ->
    %% It was not started by proc_lib, or it has not run yet.
    case process_info(Pid, [initial_call, reductions]) of
        [{_, {proc_lib, _, _}}, {_, 0}] -> pause(), of_process(Pid);
        [_, _] -> plain;
        undefined -> ended
    end.

is_behaviour(Module) ->
    lists:any(fun({Function, Arity}) -> erlang:function_exported(Module, Function, Arity) end,
              [{handle_call, 3}, {handle_cast, 2}, {handle_info, 2}, {callback_mode, 0}]).

%% A module of a server may start tasks, too.
task_or(Kind, Pid) ->
    case sample(Pid) of
        task -> task;
        ended -> ended;
        _ -> Kind
    end.

by_stack(Pid, Samples) ->
    case sample(Pid) of
        hibernating -> probe(Pid);
        deep when Samples > 0 -> pause(), by_stack(Pid, Samples - 1);
        deep -> by_backtrace(Pid);
        Kind -> Kind
    end.

sample(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {_, []} -> hibernating;
        {_, Stack} -> by_bottom(lists:reverse(Stack), length(Stack) >= ?DEPTH);
        undefined -> ended
    end.

by_bottom([{proc_lib, _, _, _} | Above], _) -> by_bottom(Above, false);
by_bottom([{'Elixir.Task.Supervised', _, _, _} | _], _) -> task;
by_bottom(_, true) -> deep;
by_bottom([{_, Function, _, _} | _], _) when Function =:= call; Function =:= do_call -> plain;
by_bottom([{Module, _, _, _} | _], _)
  when Module =:= gen_server; Module =:= gen_statem; Module =:= gen; Module =:= sys -> server;
by_bottom([], _) -> deep; % it is just starting or waking up
by_bottom(_, _) -> plain.

%% The backtrace has all frames, but also all their terms as text. So it is the last resort.
by_backtrace(Pid) ->
    case process_info(Pid, backtrace) of
        {_, Text} ->
            Has = fun(Frames) -> binary:match(Text, Frames) =/= nomatch end,
            case {Has([<<"('Elixir.Task.Supervised':">>]),
                  Has([<<"(gen_server:try_">>, <<"(gen_server:init_it">>, <<"(sys:">>,
                       <<"(gen_statem:loop">>])} of
                {true, _} -> task;
                {_, true} -> server;
                _ -> plain
            end;
        undefined ->
            ended
    end.

%% Before OTP 27 a hibernating process has no stack. A plain process takes the message and waits
%% again without an answer.
probe(Pid) ->
    Alias = erlang:monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {system, {self(), [alias | Alias]}, {debug, {statistics, get}}},
    Kind = await_probe(Pid, Alias, ?PROBE_SAMPLES),
    true = erlang:demonitor(Alias, [flush]),
    receive {[alias | Alias], _} -> server after 0 -> Kind end.

await_probe(Pid, Alias, Samples) ->
    receive
        {[alias | Alias], _} -> server;
        {'DOWN', Alias, process, _, _} -> ended
    after ?SAMPLE_MS ->
        case process_info(Pid, [status, current_function, message_queue_len]) of
            [{_, waiting}, {_, {erlang, hibernate, _}}, {_, 0}] -> plain;
            [{_, waiting}, _, _] -> after_probe(sample(Pid), Pid, Alias, Samples);
            _ -> after_probe(deep, Pid, Alias, Samples)
        end
    end.

after_probe(Unknown, Pid, Alias, Samples) when Unknown =:= deep; Unknown =:= hibernating ->
    case Samples of
        0 -> by_backtrace(Pid);
        _ -> await_probe(Pid, Alias, Samples - 1)
    end;
after_probe(Kind, _, _, _) ->
    Kind.

pause() ->
    receive after ?SAMPLE_MS -> ok end.
