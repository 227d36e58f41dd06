%% SPDX-License-Identifier: Apache-2.0
%% A write costs what it changes, whatever else its server has stored. Each case makes the same
%% writes beside 20 KB and beside STEPS (1,000) KB, enough of them to include a compaction. It
%% checks the server's reductions and the bytes of its writes. The CPU time, and the bytes that the
%% MEMBERS (1) have sent, are only printed, in a line that begins with `bench:'. If a replica has
%% `refused' appends, which have overtaken a compaction, its repair sends the value again.
-module(write_cost_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(FEW, 20).
-define(BYTES_MAX, 5000).
%% Of the 1,000 that an outbox takes.
-define(ITEMS_MAX, 900).

suite() -> [{timetrap, {minutes, 5}}].

all() ->
    [a_step_beside_steps, a_step_beside_a_state, a_step_beside_failed_jobs, a_write_beside_steps,
     a_write_beside_messages, a_write_beside_signals, an_id_beside_long_ids, with_a_history,
     old_binaries_fit_their_limit].

init_per_suite(Config) ->
    Context = quorate_ct:start(write_cost),
    Count = number("MEMBERS", 1),
    {Ports, HttpPorts} = lists:split(Count, quorate_ct:free_ports(2 * Count)),
    Voters = [{lists:concat([q, N]), Port} || {N, Port} <- lists:enumerate(Ports)],
    [Member | _] = Members =
        [quorate_ct:start_member(Context,
                                 quorate_ct:member(Context, Name, Voters, ct_metrics:listen(Http)))
         || {{Name, _}, Http} <- lists:zip(Voters, HttpPorts)],
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, critical]),
    _ = quorate_ct:settled(Node, Members),
    OsPids = [map_get(os_pid, Node) | [ct_os:member_os_pid(Context, Each) || Each <- Members]],
    [{context, Context}, {node, Node}, {http_ports, HttpPorts}, {os_pids, OsPids} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

a_step_beside_steps(Config) -> compare(?FUNCTION_NAME, fun steps/2, step, Config).

a_step_beside_a_state(Config) ->
    Fill = fun(Key, KB) -> call(Key, {put, [result(N) || N <- lists:seq(1, KB)]}) end,
    compare(?FUNCTION_NAME, Fill, step, Config).

a_step_beside_failed_jobs(Config) ->
    Options = #{on_failure => keep, max_attempts => 1},
    Fill = fun(Key, KB) ->
        Count = add(Key, KB, fun(N, Bytes) -> {job, N, {?MODULE, fail, [Bytes]}, Options} end),
        true = quorate_ct:await(failed, fun() ->
            {ok, [#{message := Counts}]} = quorate:timers(id(Key)),
            maps:get(failed, Counts, 0) =:= Count
        end)
    end,
    compare(?FUNCTION_NAME, Fill, step, Config).

a_write_beside_steps(Config) -> compare(?FUNCTION_NAME, fun steps/2, write, Config).

a_write_beside_messages(Config) ->
    Send = fun(Key) -> fun(_, Bytes) -> {send, {?MODULE, <<Key/binary, "-stuck">>}, Bytes} end end,
    compare(?FUNCTION_NAME, fun(Key, KB) -> add(Key, KB, Send(Key)) end, write, Config).

a_write_beside_signals(Config) ->
    Fill = fun(Key, KB) ->
        _ = run(Key),
        add(Key, KB, fun(N, Bytes) -> {signal, j, N, Bytes} end)
    end,
    compare(?FUNCTION_NAME, Fill, write, Config).

%% The ids of the measured writes expire while they run. After a pause a call may get `expired'.
an_id_beside_long_ids(Config) ->
    Fill = fun(Key, KB) ->
        [call(Key, {echo, rand:bytes(780)}, #{request_id => N, keep_for => 3600000})
         || N <- lists:seq(1, KB)]
    end,
    compare(?FUNCTION_NAME, Fill, id, Config).

%% Both the member and the next owner fold the long chain.
with_a_history(Config) ->
    Count = kilobytes(),
    Fill = fun(Key, KB) ->
        call(Key, {put, first}),
        ok = quorate:change_sandbox(id(Key), #{history => true}),
        steps(Key, KB)
    end,
    Key = compare(?FUNCTION_NAME, Fill, step, Config),
    Times = quorate_ct:on(?config(node, Config), fun() ->
        Versions = write_until_long(Key, 10),
        {ok, Stored, _} = quorate_chain_store:read(id(Key), 0, 60000),
        {OpenUs, History} = timer:tc(quorate_history, open, [Stored, #{max_age => infinity}, 0]),
        {ReadUs, {ok, _, _}} = timer:tc(quorate, recover_state, [id(Key)]),
        ?assertEqual(length(Versions), length(quorate_history:heads(History))),
        [begin
             {ok, Value, _} = quorate:state_at(id(Key), Version),
             {Bytes, _} = quorate_history:content(Place, History),
             ?assert(Value =:= quorate_etf:decode(Bytes))
         end || {Place, #{version := Version}} <- lists:enumerate(Versions),
                Place < 3 orelse Place rem (length(Versions) div 5) =:= 0],
        exit(call(Key, pid), kill),
        call(Key, {count, 0}, #{idempotent => true}),
        {ok, {_, _, #{outbox := Outbox}}, _} = quorate:recover_state(id(Key)),
        #{steps := Steps} = quorate_outbox:find({job, quorate_untrusted:key(j)}, Outbox),
        ?assert(Steps =:= maps:from_list([{quorate_untrusted:key(N),
                                           quorate_untrusted:encode(result(N))}
                                          || N <- lists:seq(1, Count)])),
        [length(Versions), OpenUs div 1000, ReadUs div 1000]
    end),
    ct:pal("bench: an owner opens ~b records in ~b ms, and a member reads them in ~b ms", Times).

%% Above that limit every second garbage collection is a full sweep, which costs little at the
%% default size of this suite. The room is given back with the job.
old_binaries_fit_their_limit(Config) ->
    Key = <<"binaries">>,
    quorate_ct:on(?config(node, Config), fun() ->
        Pid = call(Key, pid),
        Default = process_info(Pid, min_bin_vheap_size),
        Run = run(Key),
        ok = ct_job:do(Run, fun() ->
            lists:foreach(fun(N) -> quorate_server:step(N, fun() -> rand:bytes(100000) end) end,
                          lists:seq(1, 40))
        end),
        _ = [erlang:garbage_collect(Pid, [{type, Type}]) || Type <- [major, minor]],
        {_, Info} = process_info(Pid, garbage_collection_info),
        ?assertMatch(#{bin_old_vheap_size := Words, bin_old_vheap_block_size := Limit}
                       when Words > 500000 andalso Words < Limit, maps:from_list(Info)),
        call(Key, [{cancel_task, j}]),
        ?assertEqual(Default, process_info(Pid, min_bin_vheap_size))
    end).

%% Returns the versions of a chain with more than 256 records.
write_until_long(Key, Rounds) when Rounds > 0 ->
    case quorate:state_history(id(Key)) of
        {ok, Versions} when length(Versions) > 256 -> Versions;
        {ok, _} -> _ = (operation(write, Key))(1, 100), write_until_long(Key, Rounds - 1)
    end.

%% Returns the key of the large server.
compare(Case, Fill, Kind, Config) ->
    Large = kilobytes(),
    [{_, Few}, {Key, Many}] =
        [begin
             Each = <<(atom_to_binary(Case))/binary, (integer_to_binary(KB))/binary>>,
             {Each, quorate_ct:on(?config(node, Config), fun() ->
                 _ = Fill(Each, KB),
                 measure(operation(Kind, Each), KB div 2 + 200, Each, Config)
             end)}
         end || KB <- [?FEW, Large]],
    ct:pal("bench: ~s, ~b KB: ~w; ~b KB: ~w; CPU ~.2f times",
           [Case, ?FEW, Few, Large, Many, map_get(cpu_us, Many) / map_get(cpu_us, Few)]),
    ?assert(map_get(reductions, Many) =< 2 * map_get(reductions, Few)),
    ?assertMatch(#{bytes := Bytes} when Bytes > 0 andalso Bytes =< ?BYTES_MAX, Many),
    Key.

measure(Operation, Count, Key, Config) ->
    Pid = call(Key, pid),
    Read = fun() ->
        #{reductions => element(2, process_info(Pid, reductions)),
          cpu_us => 1000 * ct_os:cpu_ms(?config(os_pids, Config)),
          refused => total("quorate_state_appends_refused_total ", Config),
          sent => total("quorate_links_sent_bytes_total ", Config),
          bytes => total("quorate_state_appended_bytes_total ", Config)
                       + total("quorate_state_compacted_bytes_total ", Config)}
    end,
    Operation(1, 2),
    Before = Read(),
    Operation(3, Count + 2),
    maps:map(fun(refused, After) -> After - map_get(refused, Before);
                (What, After) -> round((After - map_get(What, Before)) / Count)
             end, Read()).

total(Metric, Config) ->
    lists:sum([ct_metrics:metric(Metric, [{http, Port}]) || Port <- ?config(http_ports, Config)]).

operation(write, Key) ->
    fun(From, To) -> [call(Key, {count, N}) || N <- lists:seq(From, To)] end;
operation(id, Key) ->
    fun(From, To) ->
        [quorate_server:call({?MODULE, Key}, {count, N}, #{request_id => -N, timeout => 60000})
         || N <- lists:seq(From, To)]
    end;
%% In a second job, since a job has at most 10,000 steps. The outbox takes 16 MiB of both.
operation(step, Key) ->
    call(Key, [ct_job:job(second, [])]),
    {Run, _} = ct_job:next(second),
    fun(From, To) -> steps(Run, From, To) end.

%% Filling a server

kilobytes() -> number("STEPS", 1000).

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

run(Key) ->
    call(Key, [ct_job:job(j, [])]),
    element(1, ct_job:next(j)).

steps(Key, KB) -> steps(run(Key), 1, KB).

steps(Run, From, To) ->
    ok = ct_job:do(Run, fun() ->
        lists:foreach(fun(N) -> quorate_server:step(N, fun() -> result(N) end) end,
                      lists:seq(From, To))
    end).

result(N) -> element(1, rand:bytes_s(1000, rand:seed_s(exsss, N))).

add(Key, KB, Action) ->
    Count = min(KB div 4, ?ITEMS_MAX),
    call(Key, [Action(N, rand:bytes(1000 * KB div Count)) || N <- lists:seq(1, Count)]),
    Count.

id(Key) -> quorate_server:id({?MODULE, Key}).

call(Key, Request) -> call(Key, Request, #{}).

call(Key, Request, Options) ->
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, Options#{timeout => 60000}),
    Reply.

%% The server

options() -> #{keep_request_ids => 200}.

init(_) -> {ok, {0, none}}.

handle_call({count, N}, _, {_, Data}) -> {reply, ok, {N, Data}};
handle_call({put, Data}, _, {N, _}) -> {reply, ok, {N, Data}};
handle_call({echo, Reply}, _, State) -> {reply, Reply, State};
handle_call(pid, _, State) -> {reply, self(), State};
handle_call(Actions, _, State) -> {reply, ok, State, Actions}.

handle_cast(_, _) -> receive after infinity -> ok end.

handle_async(_, _, State) -> {noreply, State}.

fail(_) -> exit(failed).
