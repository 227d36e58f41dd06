%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixture with what 0.9.0 adds to states: a tree, a timeline, awaited request ids, a
%% paused limit, the id of an action on a job, and the count of a job's crashes.
-module(compat_write_trees).
-export([fixture/0, records/0]).
-import(compat, [on/2]).
-import(compat_facts, [record/2]).
-import(compat_write_jobs, [act/3, await_wait/3, ended/4]).
-import(compat_write_servers, [sleep/2]).

-define(TREE, <<"tree">>).
-define(SAVED, #{save => true, timeout => 30000}).
%% The fixture is opened after `keep_request_ids', so only the hold keeps this id.
-define(AWAITED, #{await => true, request_id => <<"order">>, timeout => 3600000}).
-define(NO_QUARANTINE, ["--quarantine", "false"]).

fixture() ->
    [#{name := Name} = Member] = compat_write:members([trees], ?NO_QUARANTINE),
    ok = compat_write_faults:await_version(Name),
    {Worker, Crashed} = crashes(compat_write:settings([Name])),
    Facts = lists:append([Part(Worker) || Part <- [fun tree/1, fun answered/1, fun pending/1,
                                                   fun corrected/1, fun paused/1]]),
    compat_write_servers:finish("trees", [Member], [Worker], [],
                                [{open, members}, {arguments, ?NO_QUARANTINE} | Facts ++ Crashed]).

%% Trees with the key `records' in an entry, and with each rule.
records() ->
    [#{name := Name} = Member] = compat_write:members([records], []),
    ok = compat_write_faults:await_version(Name),
    Worker = compat:worker("worker", compat_write:settings([Name]), []),
    Rules = [{atom_to_binary(Rule), #{children => #{compat_ledger => Rule}}}
             || Rule <- [keep, skip_terminate, compat_ledger]],
    Sound = [ledger(Worker, Id, steady, Tree) || {Id, Tree} <- [{<<"plain">>, true} | Rules]],
    Grown = ledger(Worker, <<"grown">>, growing, true),
    Facts = [{start_failed, Grown, {cannot_restore, [], {other_record, account}}}
             | [{call, quorate, call, [Id, {add, 0}, 30000], {ok, 70}} || Id <- Sound]],
    compat_write_servers:finish("records", [Member], [Worker], [], [{open, members} | Facts]).

ledger(Worker, Id, Kind, Tree) ->
    {ok, 70} = on(Worker, fun() ->
        {ok, _} = quorate:create_sandbox(Id, {compat_ledger, start_link, [Kind]}, #{tree => Tree}),
        quorate:call(Id, {add, 70}, ?SAVED)
    end),
    ok = sleep(Worker, Id),
    Id.

%% Two workers are killed during the job. Returns the third.
crashes(Settings) ->
    Server = {compat_workflow, "crashes"},
    First = compat:worker("worker0", Settings, []),
    ok = act(First, Server, [{job, hang, {compat_order, hang, []}, #{max_attempts => 9}}]),
    true = await_attempt(First, Server, 0),
    Last = lists:foldl(fun(Count, Old) ->
        ok = compat:kill_node(Old),
        New = compat:worker(lists:concat([worker, Count]), Settings, []),
        true = await_attempt(New, Server, Count),
        New
    end, First, [1, 2]),
    {ok, [#{id := Id}]} = on(Last, fun() -> quorate_server:work(Server) end),
    {Last, [{job, Server, ended(Last, Id, hang, {ok, opened})}]}.

await_attempt(Worker, Server, Crashes) ->
    compat:await({crashes, Crashes}, fun() ->
        case on(Worker, fun() -> quorate_outbox_client:jobs(quorate_server:id(Server)) end) of
            {ok, {[{_, #{attempts := Attempts} = Job}], _}} when Attempts > Crashes ->
                maps:get(crashes, Job, 0) =:= Crashes orelse Job;
            Other -> Other
        end
    end).

tree(Worker) ->
    ok = on(Worker, fun() ->
        {ok, _} = quorate:create_sandbox(?TREE, {compat_tree, start_link, []},
                                         #{tree => #{children => #{cache => fresh}}}),
        _ = [{ok, _} = quorate:call({?TREE, Child}, Request, ?SAVED)
             || {Child, Request} <- [{cash, {add, 70}}, {spare, {add, 5}}, {index, {open, a}},
                                     {index, {open, b}}, {index, {add, b, 30}}]],
        quorate_tree:reset(?TREE, spare)
    end),
    ok = sleep(Worker, ?TREE),
    Call = fun(Child, Request, Count) ->
        {call, quorate, call, [{?TREE, Child}, Request, 30000], {ok, Count}}
    end,
    [Call(cash, {add, 0}, 70), Call(spare, {add, 0}, 0), Call(index, {add, a, 0}, 0),
     Call(index, {add, b, 0}, 30),
     {call, quorate_tree, info, [?TREE],
      {ok, #{not_carried => [], set_aside => [#{path => [spare], reason => reset}]}}},
     %% The stored specification has the rule that makes this child start fresh.
     Call(cache, {add, 1}, 1), {asleep, ?TREE, sleeping}, Call(cache, {add, 0}, 0)].

answered(Worker) ->
    Server = {compat_order, "answered"},
    {_, _, _, _, {ok, {{ok, writing}, _}}} = Reply =
        record(Worker, {call, quorate_server, call, [Server, {place, charge}, ?AWAITED]}),
    ok = sleep(Worker, Server),
    {_, _, _, _, {ok, [_ | _]}} = Timeline =
        record(Worker, {call, quorate_server, timeline, [Server, #{values => [charge]}]}),
    [Timeline, Reply].

pending(Worker) ->
    Server = {compat_order, "pending"},
    Call = [Server, {place, approve}, ?AWAITED],
    _ = on(Worker, fun() -> spawn(quorate_server, call, Call) end),
    _ = await_wait(Worker, Server, decision),
    [{signaled, Server, order, {ok, done}},
     {call, quorate_server, call, Call, {ok, {{ok, {ok, yes}}, #{charge => writing}}}}].

corrected(Worker) ->
    Server = {compat_workflow, "corrected"},
    Retry = fun(Id) -> {call, quorate_server, retry_jobs, [Server, #{action_id => Id}]} end,
    ok = act(Worker, Server, [{job, pay, {compat_workflow, refuse, []},
                               #{on_failure => keep, max_attempts => 1}}]),
    _ = record(Worker, {failed, Server}),
    {_, _, _, _, {ok, #{changed := 1}}} = record(Worker, Retry(<<"first">>)),
    _ = record(Worker, {failed, Server}),
    ok = sleep(Worker, Server),
    [erlang:append_element(Retry(Id), {ok, #{changed => Count}})
     || {Id, Count} <- [{<<"first">>, 0}, {<<"second">>, 1}]].

paused(Worker) ->
    Server = {compat_workflow, "paused"},
    ok = on(Worker, fun() -> quorate_server:set_limit(mail, #{concurrency => 2}) end),
    ok = on(Worker, fun() -> quorate_server:pause_limit(mail) end),
    ok = act(Worker, Server, [{job, mail, {compat_workflow, phase, []}, #{limit => mail}}]),
    {queued, _, [#{id := Id}]} = record(Worker, {queued, Server}),
    [{limit, mail, {ok, #{paused => true, concurrency => 2}}},
     {queued, Server, [#{id => Id, status => queued}]},
     {call, quorate_server, resume_limit, [mail], ok},
     {job, Server, ended(Worker, Id, mail, {ok, opened})}].
