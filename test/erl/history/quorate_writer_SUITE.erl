%% SPDX-License-Identifier: Apache-2.0
%% Writes while a sandbox gets its first option for a chain, or a replica is behind. The process of
%% the case is the member, and chooses its answers. test/unit/node/states has the member's part.
-module(quorate_writer_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(ID, <<"s">>).
-define(EPOCH, 7).
-define(WAIT_MS, 20000).

all() ->
    [a_refused_write_is_repeated, a_loaded_write_is_acknowledged, a_loaded_write_is_not_repeated,
     another_write_with_that_number_was_loaded, a_refused_checkpoint_is_not_acknowledged,
     patches_leave_time_for_a_plain_write, a_mark_is_set_in_the_background,
     the_mark_failed_comes_last,
     a_mark_outlasts_the_attempts_of_its_member, appends_beside_a_late_replica].

%% A plain sandbox with the state `old'.
init_per_testcase(_, Config) ->
    true = register(quorate_local, self()),
    ok = quorate_node_table:new(),
    ok = quorate_node_table:put_members([local]),
    ok = quorate_node_table:add(?ID, ?EPOCH, group_leader(), self()),
    ok = quorate_node_table:put_role(?ID, ?EPOCH, open),
    put(options, #{}),
    {ok, _} = serve(write(old, #{})),
    Config.

end_per_testcase(_, _) ->
    ok = quorate_chain_writer:stop(?ID),
    true = ets:delete(quorate_node_table),
    true = unregister(quorate_local).

a_refused_write_is_repeated(_) ->
    Plain = write(new, #{}),
    {From, _} = take(replicate_state),
    put(options, #{timers => true}),
    ok = serve(set_timer()),
    ok = gen_server:reply(From, {error, not_owner}),
    {ok, _} = serve(Plain),
    ?assertEqual(new, stored()).

%% In this case and the next two a minority had stored a write when the state moved.
a_loaded_write_is_acknowledged(_) ->
    Plain = write(new, #{}),
    {From, Write} = take(replicate_state),
    {ok, #{version := Version}} = carry_out(Write),
    put(options, #{timers => true}),
    ok = gen_server:reply(From, {error, not_owner}),
    ?assertMatch({ok, #{version := Version}}, serve(Plain)),
    ok = serve(set_timer()),
    ?assertEqual(new, stored()).

a_loaded_write_is_not_repeated(_) ->
    Plain = write(new, #{}),
    {From, Write} = take(replicate_state),
    {ok, #{version := Version}} = carry_out(Write),
    {ok, #{version := Newer}} = serve(write(newer, #{expect => Version})),
    ok = gen_server:reply(From, {error, not_owner}),
    ?assertEqual({error, {stale_version, Newer}}, serve(Plain)),
    ?assertEqual(newer, stored()).

another_write_with_that_number_was_loaded(_) ->
    Plain = write(new, #{}),
    {From, {replicate_state, [Id, Epoch, _, Options]}} = take(replicate_state),
    {ok, #{version := Version}} = carry_out({replicate_state, [Id, Epoch, other, Options]}),
    put(options, #{timers => true}),
    ok = gen_server:reply(From, {error, not_owner}),
    ?assertEqual({error, {stale_version, Version}}, serve(Plain)),
    ?assertEqual(other, stored()).

a_refused_checkpoint_is_not_acknowledged(_) ->
    Mark = quorate_writer:mark(?ID, ?EPOCH),
    Saver = run(fun() -> quorate_writer:write_after(Mark, ?ID, ?EPOCH, {new, #{}}, ?WAIT_MS) end),
    {From, _} = take(replicate_state),
    {error, {conflict, _}} = serve(write(never, #{expect => undefined})),
    ok = gen_server:reply(From, {error, not_owner}),
    ?assertEqual(superseded, serve(Saver)),
    ?assertNot(quorate_writer:is_acknowledged_after(Mark, ?ID, ?EPOCH)).

%% The write of a small server has 10 s.
patches_leave_time_for_a_plain_write(_) ->
    Storage = quorate_server_writer:new(#{id => ?ID, epoch => ?EPOCH}),
    Timers = quorate_timer_set:new(#{}),
    Server = run(fun() -> quorate_server_writer:write(large, 16384, Timers, Storage) end),
    {From, {stored_value, [_, _, #{timeout := Ms}]}} = take(stored_value),
    ok = gen_server:reply(From, {error, unsupported}),
    {ok, _} = serve(Server),
    ?assertEqual(large, stored()),
    ?assert(Ms =< 5000).

%% No call is answered until follow/3 has returned.
a_mark_is_set_in_the_background(_) ->
    Marker = follow(#{failing => 1}, quorate_server_job_mark:new(#{})),
    [begin
         {From, {_, [?ID, #{job_status := {failing, ?EPOCH}}]}} = take(change_sandbox),
         ?assertEqual(Marker, follow(#{failing => 1}, Marker)),
         ok = gen_server:reply(From, Answer)
     end || Answer <- [{error, no_quorum}, {error, unsupported}, ok]].

%% Or a repeated change to `none' would hide the failed job.
the_mark_failed_comes_last(_) ->
    {_, Setter} = Marker = follow(#{}, quorate_server_job_mark:new(#{job_status => {failed, 1}})),
    {First, {_, [_, #{job_status := {none, _}}]}} = take(change_sandbox),
    Writer = run(fun() ->
        quorate_server_job_mark:before_write(#{failed => 1}, Marker, {?ID, ?EPOCH}, ?WAIT_MS)
    end),
    true = quorate_ct:await(stop, fun() -> process_info(Setter, messages) =/= {messages, []} end),
    ok = gen_server:reply(First, {error, no_quorum}),
    {Second, {_, [_, #{job_status := {failed, _}}]}} = take(change_sandbox),
    ?assertNot(is_process_alive(Setter)),
    ok = gen_server:reply(Second, ok),
    {ok, _} = serve(Writer).

%% A member tries a call for 5 s. After an election it may apply the waiting calls in any order.
a_mark_outlasts_the_attempts_of_its_member(_) ->
    Began = quorate_deadline:now_ms(),
    Marker = follow(#{}, quorate_server_job_mark:new(#{job_status => {failed, 1}})),
    {_, {_, [_, #{job_status := {none, _}}]}} = take(change_sandbox),
    Writer = run(fun() ->
        quorate_server_job_mark:before_write(#{failed => 1}, Marker, {?ID, ?EPOCH}, ?WAIT_MS)
    end),
    {Second, {_, [_, #{job_status := {failed, _}}]}} = take(change_sandbox),
    ?assertMatch(Ms when Ms > 5000, quorate_deadline:now_ms() - Began),
    ok = gen_server:reply(Second, ok),
    {ok, _} = serve(Writer).

follow(Counts, Marker) -> quorate_server_job_mark:follow(Counts, Marker, {?ID, ?EPOCH}).

%% Appends have overtaken a large whole write, so each answer names a version from before it. The
%% median leaves out garbage collections, and the writes that send the earlier appends again.
appends_beside_a_late_replica(_) ->
    Large = <<0:(8 bsl 20)/unit:8>>,
    Write = fun(N, Before) ->
        {_, Start} = process_info(self(), reductions),
        State = quorate_patch:parts([{0, Large}, {1, <<N:32>>}]),
        {ok, Added} = quorate_chain_store:put(#{state => State}, Before),
        {ok, Store} = quorate_chain_store:flush(?WAIT_MS, Added),
        {element(2, process_info(self(), reductions)) - Start, Store}
    end,
    Writer = run(fun() ->
        Store = quorate_chain_store:open(?ID, ?EPOCH, #{patches => true}, none),
        element(1, lists:mapfoldl(Write, quorate_chain_store:lengthen(Store), lists:seq(1, 1000)))
    end),
    [ok = gen_server:reply(element(1, take(write_chain)), {ok, 0, 3, {?EPOCH, 0}})
     || _ <- lists:seq(1, 1000)],
    Costs = serve(Writer),
    Median = fun(From) -> lists:nth(10, lists:sort(lists:sublist(Costs, From, 20))) end,
    ?assertMatch({Early, Late} when Late =< 2 * Early, {Median(1), Median(981)}).

%% Callers

run(Fun) ->
    {_, Ref} = spawn_monitor(fun() -> exit({result, Fun()}) end),
    Ref.

write(State, Options) ->
    run(fun() -> quorate_writer:write(?ID, ?EPOCH, State, Options#{timeout => ?WAIT_MS}) end).

set_timer() ->
    run(fun() -> quorate_writer:change_timers(?ID, ?EPOCH, #{a => {{in, 3600000}, x}}) end).

%% The member

%% Answers all calls until this caller has its result.
serve(Ref) ->
    receive
        {'$gen_call', From, {_, Function, Args}} -> answer({From, {Function, Args}}), serve(Ref);
        {'DOWN', Ref, process, _, Reason} -> {result, Result} = Reason, Result
    after ?WAIT_MS -> ct:fail(no_result)
    end.

take(Function) ->
    receive {'$gen_call', From, {_, Function, Args}} -> {From, {Function, Args}}
    after ?WAIT_MS -> ct:fail({not_called, Function})
    end.

answer({From, Call}) -> ok = gen_server:reply(From, carry_out(Call)).

carry_out({replicate_state, [_, _, State, #{seq := Seq}]}) ->
    put(stored, {{?EPOCH, Seq}, quorate_chain_store:encode(State)}),
    {ok, #{version => {?EPOCH, Seq}}};
carry_out({write_chain, [_, _, Bytes, Base, #{seq := Seq}]}) ->
    put(stored, {{?EPOCH, Seq}, quorate_local_history:append(get(stored), ?EPOCH, Bytes, Base)}),
    {ok, 0, 1, none};
carry_out({stored_value, _}) ->
    {ok, get(stored), term_to_binary(get(options))};
carry_out({change_sandbox, [_, Changes]}) ->
    put(options, maps:merge(get(options), Changes)),
    ok.

stored() -> element(2, quorate_local_history:state(get(stored))).
