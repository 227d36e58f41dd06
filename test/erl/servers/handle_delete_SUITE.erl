%% SPDX-License-Identifier: Apache-2.0
%% handle_delete/2. This module is the server: it sends its state to a ct_server when it is
%% deleted.
-module(handle_delete_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(MS, 30000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}].

groups() ->
    Cases = [each_deletion_asks, a_failure_keeps_the_state, resume_does_not_run,
             delete_after_tries_again, personal_data_goes_on_time],
    [{local, [], [it_needs_its_option, each_message_arrives_once | Cases]}, {member, [], Cases}].

init_per_group(Mode, Config) -> ct_single_node:start(Mode, Config).

end_per_group(Mode, Config) -> ct_single_node:stop(Mode, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on_node(Config, Options, Fun) ->
    ct_single_node:on_node(Config, fun() ->
        Name = lists:concat([get(test), ".deleted"]),
        ok = persistent_term:put(?MODULE, maps:merge(#{name => Name, handle_delete => true},
                                                     Options)),
        ok = persistent_term:put({?MODULE, fault}, none),
        Fun()
    end).

fault(Fault) -> persistent_term:put({?MODULE, fault}, Fault).

call(Key, Request) ->
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, #{request_id => true}),
    Reply.

delete(Key) -> quorate_server:delete({?MODULE, Key}, ?MS).

peek(Key) -> quorate_server:peek({?MODULE, Key}, ?MS).

sleep(Key) ->
    Id = quorate_server:id({?MODULE, Key}),
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(Id) end),
    ?awaitMatch({ok, #{status := sleeping}}, quorate:sandbox(Id)).

received() ->
    ok = quorate_server:await_work(?MODULE, ?MS),
    {ok, Items} = ct_server:call(<<"log">>, items, #{request_id => true}),
    lists:sort([Message || {cast, Message} <- Items]).

%% Cases

each_deletion_asks(Config) -> on_node(Config, #{}, fun() ->
    _ = [call(Key, {put, Key}) || Key <- lists:seq(1, 6)],
    sleep(2),
    ?assertEqual([ok, ok, ok], lists:map(fun delete/1, [1, 2, 1])),
    _ = call(7, get),
    ok = delete(7),
    ok = quorate_server:delete({?MODULE, 3}, #{force => true, timeout => ?MS}),
    {ok, _} = quorate_server_work:erase(quorate_server:id({?MODULE, 4})),
    ok = call(5, delete),
    ?assertMatch({ok, #{changed := 1, failed := []}},
                 quorate_server:update_all(?MODULE, fun(_, _) -> delete end)),
    ?assertEqual([{request, 1}, {request, 2}, {request, 6}], received()),
    ?assertEqual({ok, []}, quorate_server:keys(?MODULE)),
    ?assertEqual({error, {badarg, force}}, quorate_server:delete({?MODULE, 1}, #{force => yes}))
end).

a_failure_keeps_the_state(Config) -> on_node(Config, #{}, fun() ->
    call(1, {put, kept}),
    Delete = fun(Fault) -> fault(Fault), delete(1) end,
    ?assertMatch({error, {exception, error, bug, _}}, Delete(raises)),
    [?assertMatch({error, {exception, error, {bad_return, _}, _}}, Delete({returns, Wrong}))
     || Wrong <- [ok, [{async, name, fun() -> ok end}]]],
    Many = lists:duplicate(1001, {send, {ct_server, <<"log">>}, many}),
    ?assertEqual({error, {not_saved, {limit, outbox_count}}}, Delete({returns, Many})),
    ?assertEqual({ok, kept}, peek(1)),
    ok = quorate_server:delete({?MODULE, 1}, #{force => true, timeout => ?MS}),
    ?assertEqual({{error, not_found}, []}, {peek(1), received()})
end).

%% The restart's resume/2 fails, so the deletion finds no loaded state.
resume_does_not_run(Config) -> on_node(Config, #{}, fun() ->
    [begin
         fault(none),
         call(Key, {put, Key}),
         fault(resume),
         sleep(Key),
         {error, {exception, error, bug, _}} = quorate_server:call({?MODULE, Key}, get, ?MS)
     end || Key <- [1, 2]],
    ?assertEqual(ok, delete(1)),
    fault(raises),
    {error, _} = delete(2),
    %% A state that stays has to be resumed before the next call.
    fault(resume),
    ?assertMatch({error, {exception, error, bug, _}}, quorate_server:call({?MODULE, 2}, get, ?MS)),
    fault(none),
    ?assertEqual([{request, 1}], received())
end).

delete_after_tries_again(Config) -> on_node(Config, #{delete_after => 50}, fun() ->
    fault(raises),
    call(1, {put, idle}),
    true = quorate_ct:await(failed, fun() ->
        {ok, [#{failures := Count}]} = quorate_server:timers({?MODULE, 1}),
        Count > 0
    end),
    ?assertEqual({ok, idle}, peek(1)),
    fault(none),
    ?awaitMatch({error, not_found}, peek(1)),
    ?assertEqual([{idle, idle}], received())
end).

personal_data_goes_on_time(Config) ->
    on_node(Config, #{delete_after => 50, delete_waits_for => nothing}, fun() ->
        fault(raises),
        call(1, {put, idle}),
        ?awaitMatch({error, not_found}, peek(1))
    end).

it_needs_its_option(Config) -> on_node(Config, #{}, fun() ->
    Functions = ["init(_) -> {ok, 0}.", "handle_call(N, _, _) -> {reply, ok, N}."],
    ok = ct_code:load(own, ["handle_delete(_, _) -> error(unrelated)." | Functions]),
    Use = fun() ->
        {ok, ok} = quorate_server:call({own, 1}, 1, ?MS),
        ok = quorate_server:delete({own, 1}, ?MS)
    end,
    ?assertMatch([_], [Text || [<<_/binary>> = Text] <- ct_job:logged("quorate: ", Use),
                               string:find(Text, "handle_delete => true") =/= nomatch]),
    ok = ct_code:load(own, ["options() -> #{handle_delete => true}." | Functions]),
    ?assertEqual({error, {badarg, handle_delete}}, quorate_server:call({own, 1}, 1, ?MS))
end).

each_message_arrives_once(Config) -> on_node(Config, #{}, fun() ->
    Delete = fun Again() -> delete(1) =:= ok orelse Again() end,
    Test = fun() ->
        call(1, {put, once}),
        _ = quorate_explore:concurrently([Delete, Delete]),
        quorate_explore:await_tasks(),
        ?assertEqual({ok, [{cast, {request, once}}]}, quorate_server:peek({ct_server, <<"log">>}))
    end,
    Result = quorate_explore:run(Test, #{budget => infinity}),
    ?assertMatch({ok, #{schedules := Count}} when Count > 5, Result, quorate_explore:format(Result))
end).

%% The server

options() -> persistent_term:get(?MODULE).

init(_) -> {ok, none}.

resume(State, _) ->
    persistent_term:get({?MODULE, fault}) =/= resume orelse error(bug),
    {ok, State}.

handle_call({put, State}, _, _) -> {reply, ok, State};
handle_call(get, _, State) -> {reply, State, State};
handle_call(delete, _, _) -> {delete, ok}.

handle_delete(Reason, State) ->
    case persistent_term:get({?MODULE, fault}) of
        raises -> error(bug);
        {returns, Returned} -> Returned;
        _ -> [{send, {ct_server, <<"log">>}, {Reason, State}}]
    end.
