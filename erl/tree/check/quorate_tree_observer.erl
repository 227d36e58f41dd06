%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records for quorate_tree_check what the processes of one run of a tree do. It gets the
%% events from the collector, because a process has only one tracer before OTP 27.
-module(quorate_tree_observer).

-export([start/0, follow/3, follow_test/1, watch_terminate/2, facts/1, stop/1]).

-export_type([facts/0]).

%% `calls' are the newest since `init', and `first_timers' those from before the restore. `found'
%% has the processes that a test has looked up without Quorate.
-type facts() :: #{pid() => #{calls => [{mfa(), Result :: term()}], tables => [ets:table()],
                              asks_alive => [{pid(), Caller :: module()}], starts => [pid()],
                              init_sends => [term()], restored => quorate_tree:path(),
                              first_timers => [{Kind :: term(), Ms :: integer(), At :: integer()}],
                              early_tables => [ets:table()], early_sends => [term()],
                              settings => [{ApplicationOrName :: term(), Value :: term()}],
                              sent => [quorate_tree_contacts:sent()], found => [pid()],
                              reads_clock => true, terminate_sends => true, atom() => term()}}.

-include("../quorate_tree_otp.hrl").

-define(CLOCKS, [{os, system_time}, {os, timestamp}, {erlang, system_time}, {erlang, timestamp},
                 {erlang, universaltime}, {erlang, localtime}]).
-define(SETTINGS, [{application, get_env}, {application, get_all_env}, {os, getenv}]).
-define(STARTS, [{supervisor, start_child}, {'Elixir.DynamicSupervisor', start_child}]).
-define(LOOKUPS, [{erlang, whereis}, {global, whereis_name}]).
-define(IS_LOOKUP(Name), (Name =:= whereis orelse Name =:= whereis_name orelse Name =:= lookup)).
-define(DRIVERS, ["Ecto", "DBConnection", "Postgrex", "MyXQL", "Tds", "Mongo"]).
-define(LIST_MAX, 1000).

-spec start() -> pid().
start() ->
    Caller = self(),
    spawn(fun() ->
                  _ = erlang:monitor(process, Caller),
                  loop(quorate_tree_collector:observe(patterns()), #{})
          end).

%% @doc Follows these processes and what they spawn. Their earlier calls are forgotten.
-spec follow([pid()], Flags :: [send], Observer :: pid()) -> ok.
follow(Pids, Flags, Observer) -> ask({follow, Pids, Flags}, Observer).

%% @doc Follows the calling process, which runs the exercise, and what it spawns.
-spec follow_test(Observer :: pid()) -> ok.
follow_test(Observer) ->
    ok = follow([self()], [send], Observer),
    ask({test, self()}, Observer).

%% @doc The messages of `terminate' include those for files and database connections.
-spec watch_terminate([module()], Observer :: pid()) -> ok.
watch_terminate(Modules, Observer) ->
    ask({observe, quorate_tree_trace:terminates(lists:usort(Modules)) ++ patterns()}, Observer).

-spec facts(Observer :: pid()) -> facts().
facts(Observer) -> ask(facts, Observer).

-spec stop(Observer :: pid()) -> ok.
stop(Observer) -> ask(stop, Observer).

%% Internals

ask(Request, Observer) ->
    ok = quorate_tree_collector:await_events(),
    Alias = erlang:monitor(process, Observer, [{alias, reply_demonitor}]),
    Observer ! {Request, Alias},
    receive
        {Alias, Answer} -> Answer;
        {'DOWN', Alias, process, _, Reason} -> exit(Reason)
    end.

patterns() ->
    _ = code:ensure_modules_loaded([quorate_tree_local_keys, 'Elixir.Registry', ?QUERY_MODULE]),
    Caller = [{'_', [], [{message, {caller}}]}],
    %% The guard of `with_lock' ends with that call, so there is nothing to carry.
    SkipGuard = {[quorate_lock_sup, '_'], [], [{message, false}]},
    for([{erlang, monotonic_time}, {erlang, is_process_alive} | ?SETTINGS ++ ?LOOKUPS],
        quorate_tree_trace:arguments())
        ++ for(?STARTS, [SkipGuard | quorate_tree_trace:arguments()])
        ++ for([{quorate_tree_local_keys, holder}], [{[{key, '_', '_'}], [], []}])
        ++ quorate_tree_trace:reporters()
        ++ quorate_tree_trace:queries()
        ++ for(?CLOCKS, Caller)
        ++ quorate_tree_trace:local_data().

for(Functions, Match) ->
    [{{Module, Name, Arity}, Match} || {Module, Name} <- Functions, Arity <- lists:seq(0, 5),
                                       erlang:function_exported(Module, Name, Arity)].

loop(Trace, Facts) ->
    receive
        {trace_ts, Pid, spawned, Parent, _, _} when is_map_key(Parent, Facts) ->
            Inherited = maps:with([is_test], map_get(Parent, Facts)),
            loop(Trace, Facts#{Pid => Inherited#{works_for => employer(Parent, Facts)}});
        Event when element(1, Event) =:= trace_ts ->
            loop(Trace, event(element(2, Event), Event, Facts));
        {{follow, Pids, Flags}, Alias} ->
            _ = [quorate_tree_trace:follow(Pid, [procs | Flags], Trace) || Pid <- Pids],
            Alias ! {Alias, ok},
            Known = maps:merge(maps:from_keys(Pids, #{}), Facts),
            loop(Trace, maps:map(fun(_, Own) -> maps:without([calls, tables], Own) end, Known));
        {{observe, Patterns}, Alias} ->
            _ = quorate_tree_collector:observe(Patterns),
            Alias ! {Alias, ok},
            loop(Trace, Facts);
        {{test, Pid}, Alias} ->
            Alias ! {Alias, ok},
            loop(Trace, Facts#{Pid => #{is_test => true}});
        {facts, Alias} ->
            Alias ! {Alias, Facts},
            loop(Trace, Facts);
        {stop, Alias} ->
            _ = [quorate_tree_trace:release(Pid, all, Trace) || Pid <- maps:keys(Facts)],
            Alias ! {Alias, ok};
        {'DOWN', _, process, _, _} ->
            ok
    end.

is_early(Own) -> is_map_key(has_started, Own) andalso not is_map_key(restored, Own).

%% What a task does counts for the server that has started it before its restore.
employer(Parent, Facts) ->
    case is_early(map_get(Parent, Facts)) of
        true -> Parent;
        false -> none
    end.

event(Pid, Event, Facts) ->
    case {Event, Facts} of
        {{_, _, End, {Module, Name, _}, _, _}, #{Pid := #{skips := {Module, Name}} = Own}}
          when End =:= return_from; End =:= exception_from ->
            Facts#{Pid := maps:remove(skips, Own)};
        {_, #{Pid := #{skips := _}}} ->
            Facts;
        {{_, _, send, _, _, _}, #{Pid := #{works_for := Employer}}} when is_pid(Employer) ->
            Facts#{Employer := early_send(Event, map_get(Employer, Facts))};
        {_, #{Pid := Own}} ->
            Facts#{Pid := note(Event, with_sent(Event, Own))};
        _ ->
            Facts % of another tree
    end.

with_sent({_, _, send, Message, To, _}, Own)
  when is_map_key(has_started, Own); is_map_key(is_test, Own) ->
    Sent = [Each
            || not is_service(To),
               Each <- quorate_tree_contacts:summary(Message, quorate_tree_events:process(To))],
    lists:foldl(fun(Each, Acc) -> add(sent, Each, Acc) end, Own, Sent);
with_sent(_, Own) ->
    Own.

%% Quorate.Tree.Registry asks for the holder of a local key before it calls `Registry'.
note({_, _, call, {quorate_tree_local_keys, holder, _}, _}, Own) ->
    Own#{has_alias => true};
note({_, _, call, {Module, Name, _}, {_, Caller}, _}, Own) when ?IS_LOOKUP(Name) ->
    case {Module, Own, quorate_tree_events:caller(Caller)} of
        {_, _, library} when element(1, Caller) =/= ?CALL_MODULE -> Own#{is_direct => false};
        {'Elixir.Registry', #{has_alias := true}, _} ->
            Own#{has_alias := false, is_direct => false};
        _ -> Own#{is_direct => true}
    end;
note({_, _, return_from, {_, Name, _}, Result, _}, #{is_direct := true, is_test := _} = Own)
  when ?IS_LOOKUP(Name) ->
    case Result of
        [{Pid, _}] -> add(found, Pid, Own);
        _ when is_pid(Result) -> add(found, Result, Own);
        _ -> Own
    end;
note({_, _, return_from, {timer, _, _}, {ok, {once, _}}, _}, Own)
  when not is_map_key(has_started, Own) ->
    Own#{init_delays => true};
%% What `init' does is done again.
note({_, _, call, {proc_lib, init_ack, _}, _, _}, Own) ->
    Clocks = [Call || {{_, monotonic_time, _}, _} = Call <- maps:get(calls, Own, [])],
    Own#{calls => Clocks, has_started => true, works_for => none};
note({_, _, call, {quorate_tree_trace, _, _}, {restored, Path}, _}, Own) ->
    Own#{restored => Path, sent => []};
note({_, _, call, {Module, _, _}, {Args, _}, _}, Own) when Module =:= application; Module =:= os ->
    Own#{setting => hd(Args ++ [all])};
note({_, _, return_from, {Module, _, _}, Value, _}, #{setting := Of} = Own)
  when Module =:= application orelse Module =:= os, not is_map_key(restored, Own) ->
    add(settings, {Of, Value}, Own);
note({_, _, call, {ets, _, _}, {Table, Caller}, _}, Own) when is_atom(Table); is_reference(Table) ->
    case {is_driver(Caller) orelse quorate_tree_outside:is_quorate(Caller), is_early(Own)} of
        {true, _} -> Own;
        {false, true} -> add(tables, Table, add(early_tables, Table, Own));
        {false, false} -> add(tables, Table, Own)
    end;
%% A test often has no subscriber, so no message shows this broadcast.
note({_, _, call, {'Elixir.Registry', dispatch, _}, Registry, _}, Own)
  when is_atom(Registry), not is_map_key(restored, Own) ->
    add(early_sends, whereis(Registry), Own);
note(Event, Own) when element(3, Event) =:= call, element(2, element(4, Event)) =:= terminate ->
    Own#{terminates => true};
note({_, _, call, {Module, Name, _}, _}, Own) when ?IS_REPORTER(Module, Name) ->
    Own#{skips => {Module, Name}}; % its handlers read settings and clocks, and send messages
note({_, _, call, {?QUERY_MODULE, Name, _}, _}, Own) ->
    Own#{skips => {?QUERY_MODULE, Name}}; % its messages only fetch a connection for a read
note({_, _, call, {pg, Name, _}, {_, {quorate_tree_subscriptions, _, _}}, _}, Own) ->
    Own#{skips => {pg, Name}}; % Quorate itself leaves or joins the group
note({_, _, call, {pg, leave, _}, _, _}, #{terminates := true} = Own) ->
    Own#{skips => {pg, leave}}; % that flushes nothing
note({_, _, send, _, To, _}, #{terminates := true} = Own) ->
    case is_service(To) of
        true -> Own;
        false -> Own#{terminate_sends => true}
    end;
note({_, _, send, Message, To, _}, Own) when not is_map_key(has_started, Own) ->
    case quorate_tree_otp:is_mail(Message) andalso not is_io(Message) of
        true -> add(init_sends, quorate_tree_events:process(To), Own);
        false -> Own
    end;
note({_, _, call, {erlang, is_process_alive, _}, {[Pid], {Module, _, _} = Caller}, _}, Own) ->
    case quorate_tree_events:caller(Caller) of
        user -> add(asks_alive, {Pid, Module}, Own);
        _ -> Own
    end;
note({_, _, return_from, {Module, start_child, _}, {ok, Pid}, _}, Own)
  when is_pid(Pid), Module =/= ?TASK_SUPERVISOR ->
    add(starts, Pid, Own);
note({_, _, send, _, _, _} = Event, Own) ->
    case is_early(Own) of
        true -> early_send(Event, Own);
        false -> Own
    end;
note({_, _, call, _, {_, _, _} = Caller, _}, Own) when not is_map_key(restored, Own) ->
    case quorate_tree_events:caller(Caller) of
        user -> Own#{reads_clock => true};
        _ -> Own
    end;
note({_, _, call, Function, {Args, Caller}, At}, Own)
  when is_list(Args), Function =/= ?LOOP_FUNCTION ->
    case quorate_tree_events:caller(Caller) of
        user -> call(Function, Args, At div 1000000, Own#{Function => called});
        _ -> Own
    end;
note({_, _, return_from, Function, Result, _}, Own) when is_map_key(Function, Own) ->
    add(calls, {Function, Result}, maps:remove(Function, Own));
note(_, Own) ->
    Own.

call({erlang, Name, _}, [Ms, _, Message | _], At, Own)
  when Name =/= monitor, is_integer(Ms), not is_map_key(restored, Own) ->
    add(first_timers, {quorate_tree_init_timers:kind(Message), Ms, At}, Own);
call(_, _, _, Own) ->
    Own.

early_send({_, _, send, Message, To, _}, Own) ->
    case is_reference(To) orelse is_internal(Message) orelse is_service(To) of
        true -> Own;
        false -> add(early_sends, quorate_tree_events:process(To), Own)
    end.

is_internal({{quorate_freeze, _, _}, _}) -> true;
is_internal({Tag, _}) -> is_reference(Tag) orelse is_list(Tag); % a reply
is_internal(_) -> false.

%% The user's application owns their tables, but these hold only queries and connections.
is_driver({Module, _, _}) ->
    case string:split(atom_to_list(Module), ".", all) of
        ["Elixir", Library | _] -> lists:member(Library, ?DRIVERS);
        _ -> false
    end;
is_driver(_) ->
    false.

is_io({io_request, _, _, _}) -> true;
is_io(_) -> false.

is_service(To) ->
    Services = [code_server, quorate_table_index, quorate_tree_collector],
    lists:member(To, Services ++ lists:map(fun erlang:whereis/1, Services)).

add(Key, Value, Own) ->
    Before = maps:get(Key, Own, []),
    case lists:member(Value, Before) of
        true -> Own;
        false -> Own#{Key => lists:sublist([Value | Before], ?LIST_MAX)}
    end.
