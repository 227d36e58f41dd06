%% SPDX-License-Identifier: Apache-2.0
%% One table of values for the options of calls. Whatever a member refuses, local mode must refuse
%% too, or warn of with the member's error. It must not warn of anything else.
-module(local_options_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

%% Local mode refuses these options, or their calls, whatever the value.
-define(NOT_LOCAL, [isolation, address, await_starts, how, unfinished_starts, timers_held,
                    run_work]).
%% The library takes these out before either mode sees them.
-define(OF_LIBRARY, [node, tree]).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [the_table_has_each_option, both_modes_agree].

init_per_suite(Config) -> [{context, quorate_ct:start(local_options)} | Config].

end_per_suite(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Each row has a call, the path of an option, and values beside those of common/0.
table() ->
    Labels = [#{disk => ssd}, #{<<"disk">> => <<>>}, #{disk => "ssd"}, #{disk => 1}, #{'' => a},
              labels(16), labels(17)],
    [{change, [resources], [#{mem => 64}, #{<<"cpu">> => 1}]},
     {change, [resources, cpu], around(16#7fffffff)},
     {change, [resources, memory], [<<"64Mi">> | around(16#7fffffff)]},
     {change, [resources, custom],
      [#{<<"gpu">> => 1}, maps:from_keys([a, b, c, d], 1), maps:from_keys([a, b, c, d, e], 1)
       | [#{gpu => Amount} || Amount <- [0.5 | around(1000000000)]]]},
     {change, [placement],
      [#{require => #{}}, #{near => a, apart => <<"a">>}, #{near => a, apart => b},
       #{group => a, near => a, max_per_worker => 1}, #{group => a, near => a},
       #{required => #{a => b}, forbidden => #{a => b}}, #{required => #{a => b, <<"a">> => c}},
       #{required => #{a => b}, preferred => #{a => c}},
       #{required => labels(9), preferred => labels(9)}
       | [#{group => a, domain => zone, Key => Count}
          || Key <- [max_per_worker, max_skew, max_unavailable], Count <- [0 | around(1000000)]]]},
     {change, [placement, close_to], [a@b, <<"a@">>, <<"@b">>]},
     {change, [rf], around(7)},
     {change, [priority], around(9)},
     {change, [checkpoint], [manual, #{padding => <<0:20000/unit:8>>}]},
     {change, [sleep_after], around(99) ++ around(16#ffffffff)},
     {change, [budget], [#{memory => 64}, #{mem => 64}]},
     {change, [history], [#{max_age => 5}, #{age => 5}, #{max_size => 1 bsl 40}]},
     {change, [job_status], [{none, 1}, {none, -1}]},
     {change, [app], [list_to_atom(lists:duplicate(Size, $a)) || Size <- around(63)]},
     {change, [store], [members]},
     {create, [mode], [strong, available]},
     {create, [durability], [majority_disk]},
     {create, [profile], [pack, packed]},
     {create, [resources], [#{mem => 64}]},
     {list, [timeout], around(3600000)},
     {list, [limit], around(10000)},
     {list, [consistency], [local]},
     {get, [in_memory], []},
     {write, [seq], around(1 bsl 63 - 1)},
     {revert, [hold_timers], []},
     {lock, [ttl], around(999) ++ around(60000)},
     {lock, [holder], []},
     {lock, [wait], around(3600000)},
     {lock, [ephemeral], []},
     {token, [required], around(1024)}]
        ++ [{change, [placement, Key], Labels} || Key <- [required, forbidden, preferred]]
        ++ [{change, [placement, Key], [binary:copy(<<"a">>, Size) || Size <- around(255)]}
            || Key <- [group, domain, near, apart, max_per_worker, max_skew, max_unavailable]]
        ++ [{change, [Key], []}
            || Key <- [restarts, conflict, allow_move, spec, if_spec, timers, patches, outbox,
                       periodic_timers, job_options, job_states, long_request_ids, timeout]]
        ++ [{list, [Key], []} || Key <- ['after', prefix, failed_jobs, with_alarm, worker]].

common() -> [-1, 0, 1, 0.5, true, false, nil, infinity, '', <<>>, <<"a">>, "a", #{}, {a, b}].

around(Limit) -> [Limit, Limit + 1].

labels(Count) -> maps:from_keys([integer_to_binary(N) || N <- lists:seq(1, Count)], yes).

the_table_has_each_option(_) ->
    Nested = "\\{\"(\\w+)\", AS_",
    Known = [[Key] || Key <- keys("api/options.c", "\\{IF\\(\\w+, \"(\\w+)\"")]
        ++ [[resources, Key] || Key <- keys("api/arguments.c", Nested)]
        ++ [[placement, Key] || Key <- keys("placement/demands.c", Nested)],
    Covered = [Path || {_, Path, _} <- table()] ++ [[Key] || Key <- ?NOT_LOCAL ++ ?OF_LIBRARY],
    ?assertEqual([], Known -- Covered).

keys(File, Pattern) ->
    {ok, Source} = file:read_file(filename:join([quorate_ct:top(), "c_src", File])),
    {match, Found} = re:run(Source, Pattern, [global, {capture, all_but_first, binary}]),
    [binary_to_atom(Key) || [Key] <- Found].

both_modes_agree(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"], []),
    Worker = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    true = ct_backup:await_version(Worker, Members),
    Local = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Local, [{member, local}]),
    true = ct_nodes:await_one([Local]),
    Calls = [{Call, lists:foldr(fun(Key, Inner) -> #{Key => Inner} end, Value, Path)}
             || {Call, Path, Values} <- table(), Value <- Values ++ common()],
    [OfMember, OfLocal] = [quorate_ct:on(Node, fun() -> verdicts(Calls) end)
                           || Node <- [Worker, Local]],
    ?assertEqual([], [Row || {_, There, Here} = Row <- lists:zip3(Calls, OfMember, OfLocal),
                             not agree(There, Here)]),
    ?assert(lists:member({warned, {unknown_option, mem}}, OfLocal)).

agree({refused, What}, {warned, What}) -> true;
agree({refused, _}, {refused, _}) -> true;
agree(There, Here) -> {There, Here} =:= {accepted, accepted}.

verdicts(Calls) ->
    {ok, _} = quorate:create_sandbox(there, {?MODULE, start_idle, []}, #{timeout => 30000}),
    lists:map(fun verdict/1, Calls).

start_idle(_Context) -> gen_event:start_link().

%% Past the library's own checks, which both modes share.
verdict({Call, Options}) ->
    {Module, Function, Args} = request(Call),
    Ask = fun() -> put(answer, quorate_client:once(Module, Function, Args ++ [Options], 30000)) end,
    Warnings = ct_job:logged("only local mode accepts", Ask),
    case {get(answer), Warnings} of
        {{error, {badarg, What}}, _} -> {refused, What};
        {_, [[_, _, {error, {badarg, What}}, _]]} -> {warned, What};
        {_, []} -> accepted
    end.

%% The options are checked first, and then these calls change nothing.
request(change) -> {quorate, change_sandbox, [missing]};
request(create) -> {quorate, create_sandbox, [there, {?MODULE, start_idle, []}]};
request(list) -> {quorate, sandboxes, []};
request(get) -> {quorate, sandbox, [there]};
request(write) -> {state_replicator, replicate_state, [missing, 1, state]};
request(revert) -> {state_replicator, revert_state, [missing, {1, 1}]};
request(lock) -> {quorum_manager, acquire_lock, [there]};
request(token) -> {quorum_manager, token, []}.
