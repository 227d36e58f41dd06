%% SPDX-License-Identifier: Apache-2.0
%% Callbacks that stop or delete their server, with actions; and the messages for an Erlang module's
%% mistakes. In local mode, with three members and two workers, and isolated.
-module(server_endings_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [call/2, send/2, set/2, id/1, items/1, await/3]).

-define(CALLBACKS, [call, cast, message, info, timer, task, job, undelivered]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [each_callback_deletes, each_callback_stops, other_actions, refused_actions,
             later_messages, a_crash_after_the_deletion, a_server_without_a_state],
    [{local, [], Cases ++ [a_full_outbox, in_erlang]},
     {cluster, [], Cases ++ [isolated, the_node_dies]}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) -> ct_outbox_group:on(Config, Fun).

each_callback_deletes(Config) -> on(Config, fun() ->
    [begin
         Server = saved(atom_to_binary(Callback)),
         cause(Callback, Server, case Callback of
                                     call -> {delete, ok, [send(1, Callback)]};
                                     _ -> {delete, [send(1, Callback)]}
                                 end)
     end || Callback <- ?CALLBACKS],
    [cause(Callback, saved(<<"bare ", (atom_to_binary(Callback))/binary>>), delete)
     || Callback <- ?CALLBACKS -- [call]],
    await_items(1, ?CALLBACKS),
    true = quorate_ct:await(deleted, fun() -> quorate_server:keys(ct_ending) =:= {ok, []} end),
    [await(status, {ct_ending, atom_to_binary(Each)}, not_found) || Each <- [call, cast, job]]
end).

%% The server sleeps after the work. It would stay awake if that work had to wake it.
each_callback_stops(Config) -> on(Config, fun() ->
    Servers = [begin
                   Server = saved(atom_to_binary(Callback)),
                   Actions = [send(1, Callback)],
                   cause(Callback, Server, case Callback of
                                               call -> {stop, normal, ok, stopped, Actions};
                                               _ -> {stop, normal, stopped, Actions}
                                           end),
                   Server
               end || Callback <- ?CALLBACKS],
    await_items(1, ?CALLBACKS),
    [await(items, Server, stopped) || Server <- Servers],
    Server = saved(1),
    Task = {async, task, fun() -> {return, {noreply, finished}} end},
    {ok, ok} = call(Server, {return, {stop, normal, ok, stopped, [Task]}}),
    await(items, Server, finished),
    await(status, Server, sleeping)
end).

%% Its first write has the message and the request id, and no state.
a_server_without_a_state(Config) -> on(Config, fun() ->
    Request = {return, {delete, done, [send(2, last)]}},
    [?assertEqual({ok, done}, quorate_server:call({ct_ending, 1}, Request,
                                                  #{request_id => once, timeout => 30000}))
     || _ <- [1, 2]],
    await(work, {ct_ending, 1}, []),
    ?assertEqual({[last], none}, {items(2), items({ct_ending, 1})})
end).

other_actions(Config) -> on(Config, fun() ->
    Server = saved(1),
    Test = self(),
    {ok, _} = quorate_server:subscribe(Server, 30000),
    Actions = [{publish, bye}, {after_save, fun() -> Test ! saved end}, {cancel, a},
               {cancel_task, b}],
    ?assertEqual({ok, done}, call(Server, {return, {delete, done, Actions}})),
    receive saved -> ok end,
    receive {quorate_server, _, {event, bye}} -> ok end,
    receive {quorate_server, _, deleted} -> ok end,
    Answer = fun(From) -> {return, {delete, [{reply, From, answered}]}} end,
    [?assertEqual({ok, answered},
                  call(saved(Key), {run, fun(From, State) -> {noreply, State, [Task(From)]} end}))
     || {Key, Task} <- [{2, fun(From) -> {async, task, fun() -> Answer(From) end} end},
                        {3, fun(From) -> {async, {answer, From}, fun() -> ok end} end}]]
end).

refused_actions(Config) -> on(Config, fun() ->
    Server = saved(1),
    [begin
         {error, Reason} = call(Server, {return, {delete, ok, [send(2, lost), Action]}}),
         ?assertMatch({exception, error, {bad_return, {ct_ending, handle_call, _}}, _}, Reason),
         says("can't go with a deletion", Reason)
     end || Action <- [{job, a, {erlang, node, []}}, {async, a, fun erlang:node/0},
                       {timer, a, {in, 1}, none}]],
    ?assertEqual({saved, not_found}, {items(Server), ct_outbox:status(2)})
end).

%% Each message takes effect once and in order, also those behind a deletion in one delivery.
later_messages(Config) -> on(Config, fun() ->
    Server = saved(1),
    ct_outbox:act(1, [], [send(Server, Message)
                          || Message <- [{add, a}, {return, {delete, [send(2, last)]}},
                                         {add, b}, {add, c}]]),
    await(work, 1, []),
    await(items, 2, [last]),
    ?assertEqual({c, {b, new}}, items(Server))
end).

%% The restart delivers the message, and its resume/2 doesn't bring the server back.
a_crash_after_the_deletion(Config) -> on(Config, fun() ->
    Server = saved(<<"resumed">>),
    Pid = delete_with_a_waiting_message(Server),
    Ref = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    await_the_last_message(Server)
end).

the_node_dies(Config) ->
    [_, #{node := Node} = Other] = ?config(workers, Config),
    Server = {ct_ending, <<"resumed">>},
    Scoped = fun(Fun) ->
        quorate_ct:on(hd(?config(workers, Config)), fun() ->
            ok = quorate_server_table:put_scope(self(), <<"the_node_dies-">>),
            Fun()
        end)
    end,
    Scoped(fun() ->
        Server = saved(<<"resumed">>),
        true = quorate_ct:await(moved, fun() ->
            _ = quorate:move_sandbox(id(Server), Node),
            node(pid(Server)) =:= Node
        end),
        delete_with_a_waiting_message(Server)
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Other),
    Scoped(fun() -> await_the_last_message(Server) end).

%% The jobs that a deletion ends don't count against its message.
a_full_outbox(Config) -> on(Config, fun() ->
    Server = saved(1),
    Jobs = [{job, N, {ct_ending, same, [<<0:(7 bsl 23)>>]}, [{limit, unknown}]} || N <- [1, 2]],
    {ok, ok} = call(Server, {return, {reply, ok, saved, Jobs}}),
    Last = <<0:(3 bsl 23)>>,
    ?assertEqual({error, busy}, call(Server, {return, {reply, ok, saved, [send(2, Last)]}})),
    ?assertEqual({ok, ok}, call(Server, {return, {delete, ok, [send(2, Last)]}})),
    true = quorate_ct:await(delivered, fun() -> items(2) =:= [Last] end)
end).

in_erlang(Config) -> on(Config, fun() ->
    Server = saved(1),
    [says(Text, element(2, call(Server, {return, Result})))
     || {Result, Text} <-
            [{{ok, secret}, "it must return {reply, Reply, State}, {noreply, State}"},
             {secret, "got an atom"},
             {{reply, ok, secret, [{timer, pay, 900000, none}]}, "for a delay write {in, 900000}"},
             {{reply, ok, secret, [{job, pay, {m, f, []}, #{max_atempts => 1}}]},
              "{job, pay, ...} is invalid: unknown option max_atempts; "
              "did you mean max_attempts?"}]],
    Unix = os:system_time(millisecond) + 3600000,
    {ok, ok} = call(Server, {return, {reply, ok, saved, [{timer, pay, Unix, none}]}}),
    ?assertMatch({ok, [#{at := Unix}]}, quorate_server:timers(Server)),
    [begin
         set(options, Options),
         says(Text, element(2, call(1, {[], []})))
     end || {Options, Text} <- [{#{priority => high}, "priority; expected an integer from 0 to 9"},
                                {#{sleep_afer => 100}, "did you mean sleep_after?"}]]
end).

isolated(Config) -> on(Config, fun() ->
    Server = saved(1),
    ok = quorate:change_sandbox(id(Server), #{isolation => #{priority => normal,
                                                             send => [ct_outbox]}}),
    true = quorate_ct:await(isolated, fun() ->
        call(Server, {run, fun(_, State) -> {reply, node(), State} end}) =:= {ok, nonode@nohost}
    end),
    [?assertEqual({Function, {ok, {error, forbidden}}},
                  {Function, call(Server, {run, fun(_, State) ->
                      {reply, apply(quorate_server, Function, Args), State}
                  end})})
     || {Function, Args} <-
            [{Name, [Server]} || Name <- [peek, subscribe, history, timers, work, held_work,
                                          release_work, discard_work, reproject, delete]]
            ++ [{Name, [ct_ending]} || Name <- [keys, stream, reproject, limit, reset_limit]]
            ++ [{Name, [Server, previous]} || Name <- [state_at, revert, call, cast]]
            ++ [{set_limit, [mail, #{concurrency => 1}]}, {await_work, [all, 1000]}]],
    %% A fun can't leave the virtual machine, so this error comes as text.
    {error, Reason} = call(Server, {return, {delete, secret, [{async, a, fun erlang:node/0}]}}),
    says("can't go with a deletion", Reason),
    {ok, ok} = call(Server, {return, {stop, normal, ok, stopped, [send(2, first)]}}),
    await(items, 2, [first]),
    await(status, Server, sleeping),
    cause(job, Server, {delete, [send(2, last)]}),
    await(items, 2, [first, last]),
    await(items, Server, none)
end).

%% Helpers

saved(Key) ->
    {ok, ok} = call({ct_ending, Key}, {return, {reply, ok, saved}}),
    {ct_ending, Key}.

pid(Server) ->
    case call(Server, {run, fun(_, State) -> {reply, self(), State} end}) of
        {ok, Pid} -> Pid;
        {error, _} -> pid(Server) % a move
    end.

%% Has a callback return this result.
cause(call, Server, Result) -> {ok, ok} = call(Server, {return, Result});
cause(cast, Server, Result) -> ok = quorate_server:cast(Server, {return, Result}, 30000);
cause(message, Server, Result) -> ct_outbox:act(0, [], [send(Server, {return, Result})]);
cause(info, Server, Result) -> pid(Server) ! {return, Result};
cause(timer, Server, Result) -> act(Server, {timer, name, {in, 0}, {return, Result}});
cause(task, Server, Result) -> act(Server, {async, name, fun() -> {return, Result} end});
cause(job, Server, Result) -> act(Server, {job, name, {ct_ending, same, [{return, Result}]}});
cause(undelivered, Server, Result) ->
    act(Server, {send, {ct_ending, <<"failing">>}, {fail, Result}, [{max_attempts, 1}]}).

act(Server, Action) -> {ok, ok} = call(Server, {return, {reply, ok, saved, [Action]}}).

await_items(Key, Expected) ->
    true = quorate_ct:await({items, Expected}, fun() ->
        case items(Key) of
            none -> false;
            Items -> lists:sort(Items) =:= lists:sort(Expected)
        end
    end).

delete_with_a_waiting_message(Server) ->
    set(failing, [last]),
    Send = {send, {ct_outbox, 2}, last, [{max_attempts, 99}]},
    {ok, Pid} = call(Server, {run, fun(_, _) -> {delete, self(), [Send]} end}),
    Pid.

await_the_last_message(Server) ->
    set(failing, []),
    await(items, 2, [last]),
    await(work, Server, []),
    ?assertEqual({[last], none}, {items(2), items(Server)}).

says(Text, Reason) ->
    Message = quorate_server:format_error(Reason),
    ?assertNotEqual({Message, nomatch}, {Message, string:find(Message, Text)}),
    ?assertEqual(nomatch, string:find(Message, "secret")).
