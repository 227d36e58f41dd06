%% SPDX-License-Identifier: Apache-2.0
%% Each option of a server is added, changed and removed in its code. The effect follows, or the log
%% says why not.
-module(server_options_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).

-define(HOUR, 3600000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [stored_options, store, profile, app, history, timeline],
    [{local, [], Cases ++ [all_are_covered, name, vsn, sleep_after, max_queue, keep_request_ids,
                           max_request_ids, max_long_request_ids, delete_after, project,
                           project_concurrency, on_failure, delete_waits_for, a_shared_name,
                           a_kept_reply_gains_fields, save_as, handle_delete]},
     {cluster, [], Cases ++ [allow_move, isolation]}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% The module of a case has a server with the key 1 and a saved state. The case gets the warnings.
on(Config, Fun) -> ct_outbox_group:on(Config, fun() ->
    put(module, list_to_atom("options_" ++ atom_to_list(?config(test, Config)))),
    everywhere(logger, set_primary_config, [level, warning]),
    everywhere(logger, add_primary_filter, [?MODULE, {fun ?MODULE:forward/2, self()}]),
    try
        options(#{}),
        {ok, ok} = put_state(1, first),
        Fun()
    after
        everywhere(logger, remove_primary_filter, [?MODULE])
    end
end).

forward(#{msg := {Format, Args}} = Event, Test) when is_list(Format) ->
    Test ! {log, unicode:characters_to_binary(io_lib:format(Format, Args))},
    Event;
forward(Event, _) ->
    Event.

all_are_covered(Config) -> on(Config, fun() ->
    Cases = [Name || {_, _, Names} <- groups(), Name <- Names],
    Names = quorate_server_option_table:names(server),
    ?assertEqual([], Names -- (Cases ++ [Key || {Key, _} <- stored()]))
end).

%% The sandbox carries these out, which other suites test. The last value is that after the removal.
stored() ->
    [{rf, [2, 1, 3]},
     {priority, [8, 2, 5]},
     {resources, [#{cpu => 1}, #{memory => 1}, #{}]},
     {placement, [#{group => a}, #{preferred => #{disk => ssd}}, #{}]},
     {budget, [#{processes => 100}, #{memory => 100}, #{}]},
     {restarts, [#{max => 1}, #{max => 2}, #{max => 10, period => 5000}]}].

stored_options(Config) -> on(Config, fun() ->
    [begin
         change(maps:from_list([{Key, lists:nth(N, Values)} || {Key, Values} <- stored(), N < 3])),
         [await_stored(Key, lists:nth(N, Values)) || {Key, Values} <- stored()]
     end || N <- [1, 2, 3]]
end).

%% These members have no database, and local mode ignores the option.
store(Config) -> on(Config, fun() ->
    change(#{store => members}),
    await_stored(store, members),
    change(#{}),
    await_log("keep their store members, although the option was removed"),
    change(#{store => postgres}),
    true = await(changed, fun() ->
        stored(store) =:= postgres orelse has_log("the change to #{store => postgres} failed")
    end)
end).

profile(Config) -> on(Config, fun() ->
    Text = "keep their profile, since that option can't be changed",
    change(#{profile => pack}),
    await_log(Text),
    {ok, ok} = put_state(2, first),
    ?assertMatch({ok, _, #{profile := pack}}, quorate_chain_store:read(id(2), 0, 30000)),
    [begin change(Options), await_log(Text) end || Options <- [#{profile => random}, #{}]]
end).

app(Config) -> on(Config, fun() ->
    change(#{app => one}),
    await_stored(app, one),
    change(#{app => other}),
    true = await(changed, fun() ->
        stored(app) =:= other orelse has_log("the change to #{app => other} failed")
    end),
    change(#{}),
    await_log("since that option can't be removed")
end).

history(Config) -> on(Config, fun() ->
    [begin
         change(Options),
         await_stored(history, maps:get(history, Options, false)),
         true = await({versions, Options}, fun() ->
             [{ok, ok} = put_state(1, make_ref()) || _ <- [1, 2]],
             IsKept =:= (element(1, quorate_server:state_at(server(1), previous)) =:= ok)
         end)
     end || {Options, IsKept} <- [{#{history => true}, true},
                                  {#{history => #{max_age => ?HOUR}}, true}, {#{}, false}]]
end).

timeline(Config) -> on(Config, fun() ->
    [begin
         change(Options),
         await_stored(history, true),
         Job = {job, Outcome, {erlang, abs, [1]}},
         {ok, ok} = call(1, fun(State) -> {reply, ok, State, [Job]} end, #{}),
         true = await(handled, fun() -> state(1) =:= {ok, {Outcome, {ok, 1}}} end),
         {ok, Events} = quorate_server:timeline(server(1)),
         ?assertMatch([_, #{event := ended, outcome := Outcome} | _], lists:reverse(Events))
     end || {Options, Outcome} <- [{#{timeline => true}, ok}, {#{history => true}, unknown}]],
    change(#{}),
    await_stored(history, false),
    ?assertEqual({error, {badarg, no_history}}, quorate_server:timeline(server(1)))
end).

allow_move(Config) -> on(Config, fun() ->
    Move = fun() ->
        {ok, #{worker := From}} = quorate:sandbox(id(1), #{consistency => linearizable}),
        [To] = workers() -- [From],
        case quorate:move_sandbox(id(1), To, #{timeout => 30000}) of
            {ok, _} -> moved;
            {error, Reason} -> Reason
        end
    end,
    everywhere(ct_code, load, [options_allows, ["allow_move(_, _, _) -> true."]]),
    everywhere(ct_code, load, [options_refuses, ["allow_move(_, _, _) -> false."]]),
    [begin
         change(Options),
         await_stored(allow_move, maps:get(allow_move, Options, undefined)),
         true = await({move, Options}, fun() -> Move() =:= Expected end)
     end || {Options, Expected} <- [{#{allow_move => options_refuses}, not_moved},
                                    {#{allow_move => options_allows}, moved},
                                    {#{allow_move => options_refuses}, not_moved}, {#{}, moved}]]
end).

%% ct_outbox is on the code path of isolated machines. Its worker reads the options at each start.
isolation(Config) -> on(Config, fun() ->
    ct_outbox:act(1, [plain], []),
    Policy = #{priority => normal, functions => #{put_row => {ct_outbox, put_row, []}}},
    Restart = fun(Options) ->
        ct_outbox:await(work, 1, []), % work that is due would wake it again at once
        ct_outbox:set(options, Options),
        ct_outbox:sleep(1),
        true = await(isolated, fun() ->
            ct_outbox:call(1, fun erlang:node/0) =:= {ok, nonode@nohost}
        end)
    end,
    Send = fun() -> ct_outbox:call(1, {[], [ct_outbox:send(2, hello)]}) end,
    Restart(#{isolation => Policy#{send => [ct_outbox]}}),
    ?assertEqual({ok, ok}, Send()),
    ct_outbox:await(items, 2, [hello]),
    Restart(#{isolation => Policy}),
    ?assertMatch({error, {exception, error, {cannot_send, _, forbidden}, _}}, Send()),
    Restart(#{}),
    await_log("stay isolated, since the option isolation can't be removed")
end).

%% Another name means other servers. Those of the former name stay as they are.
name(Config) -> on(Config, fun() ->
    [begin
         options(#{name => Name}),
         ?assertEqual({ok, new}, state(1)),
         {ok, ok} = put_state(1, Name)
     end || Name <- [one, other]],
    options(#{}),
    ?assertEqual({ok, first}, state(1))
end).

a_shared_name(Config) -> on(Config, fun() ->
    Name = get(module),
    [begin
         put(module, Module),
         options(#{name => Name}),
         {ok, _} = state(Key),
         await_log(lists:concat(["and of ", Module, " have the same name"])),
         {ok, _} = state(Key),
         ?assertNot(has_log("have the same name"))
     end || {Module, Key} <- [{with_the_same_key, 1}, {with_another_key, 2}]]
end).

a_kept_reply_gains_fields(Config) -> on(Config, fun() ->
    Old = #{'__struct__' => receipt, total => 5},
    Pay = fun() -> call(1, fun(first) -> {reply, [Old], paid} end, #{request_id => pay}) end,
    {ok, [Old]} = Pay(),
    ok = ct_code:load(receipt, ["'__struct__'() -> #{'__struct__' => receipt, tax => 0}."]),
    ?assertEqual({ok, [Old#{tax => 0}]}, Pay()),
    ok = quorate:sleep(id(1)),
    ?assertEqual({ok, [Old#{tax => 0}]}, Pay())
end).

vsn(Config) -> on(Config, fun() ->
    [begin
         options(#{vsn => Vsn}),
         ?assertMatch({ok, {loaded, From, _}} when From =:= Vsn - 1, state(1)),
         {ok, ok} = put_state(1, Vsn)
     end || Vsn <- [2, 3]],
    options(#{}),
    ?assertEqual({error, {newer_state, 3, 1}}, state(1)),
    await_log("deploy code whose vsn is at least that of the state")
end).

sleep_after(Config) -> on(Config, fun() ->
    change(#{sleep_after => 100}),
    ct_outbox:await(status, server(1), sleeping),
    change(#{sleep_after => infinity}),
    await_stored(sleep_after, infinity),
    change(#{}),
    await_stored(sleep_after, 300000)
end).

%% The server casts to itself, while it reads nothing. Its mailbox may have other messages too.
max_queue(Config) -> on(Config, fun() ->
    Server = server(1),
    Fill = fun(State) ->
        {reply, length([N || N <- lists:seq(1, 40), quorate_server:cast(Server, N, 30000) =:= ok]),
         State}
    end,
    [begin
         change(Options),
         {ok, Count} = quorate_ct:retry(cast, [busy], fun() -> call(1, Fill, #{}) end),
         ?assert(Min =< Count andalso Count =< Max)
     end || {Options, Min, Max} <- [{#{max_queue => 5}, 0, 5}, {#{max_queue => 20}, 6, 20},
                                    {#{}, 40, 40}]]
end).

%% A call replies with a new number each time that it runs. One that travels for longer than its id
%% is kept is refused.
keep_request_ids(Config) -> on(Config, fun() ->
    Call = fun(Id) ->
        Number = fun(State) -> {reply, erlang:unique_integer(), State} end,
        {ok, _} = quorate_ct:retry(call, [expired], fun() ->
            call(1, Number, #{request_id => Id, keep_for => 1})
        end)
    end,
    [begin
         change(Options),
         Id = make_ref(),
         First = Call(Id),
         case IsKept of
             true -> timer:sleep(20), ?assertEqual(First, Call(Id));
             false -> true = await(forgotten, fun() -> Call(Id) =/= First end)
         end
     end || {Options, IsKept} <- [{#{keep_request_ids => 1}, false},
                                  {#{keep_request_ids => ?HOUR}, true},
                                  {#{keep_request_ids => 1}, false}, {#{}, true}]]
end).

max_request_ids(Config) ->
    limits_ids(Config, max_request_ids, #{}).

max_long_request_ids(Config) ->
    limits_ids(Config, max_long_request_ids, #{keep_for => ?HOUR}).

limits_ids(Config, Option, CallOptions) -> on(Config, fun() ->
    Read = fun(State) -> {reply, ok, State} end,
    [begin
         change(Options#{keep_request_ids => ?HOUR}),
         Answers = [call(1, Read, CallOptions#{request_id => make_ref()}) || _ <- [1, 2, 3]],
         ?assertEqual(Taken, length([ok || {ok, ok} <- Answers]))
     end || {Options, Taken} <- [{#{Option => 1}, 1}, {#{Option => 3}, 2}, {#{}, 3}]]
end).

delete_after(Config) -> on(Config, fun() ->
    Advance = fun(Hours) -> ok = quorate_server_clock:advance(Hours * ?HOUR) end,
    change(#{delete_after => ?HOUR}),
    Advance(2),
    ?assertEqual(none, ct_outbox:items(server(1))),
    {ok, ok} = put_state(1, second),
    options(#{delete_after => 4 * ?HOUR}),
    Advance(2),
    ?assertEqual(second, ct_outbox:items(server(1))),
    options(#{}),
    Advance(8),
    ?assertEqual(second, ct_outbox:items(server(1)))
end).

delete_waits_for(Config) -> on(Config, fun() ->
    Jobs = [{failed, {erlang, error, [declined]}, #{max_attempts => 1, on_failure => keep}},
            {waiting, {quorate_server, snooze, [20 * ?HOUR]}, #{}},
            {awaiting, {quorate_server, sleep, [nap, 100 * ?HOUR]}, #{}},
            {finished, {erlang, node, []}, #{}}],
    Left = fun(Options) ->
        options(Options#{delete_after => ?HOUR}),
        [start_job(Status, Call, JobOptions) || {Status, Call, JobOptions} <- Jobs],
        ok = quorate_server_clock:advance(3 * ?HOUR),
        [Status || {Status, _, _} <- Jobs, ct_outbox:items(server(atom_to_list(Status))) =/= none]
    end,
    ?assertEqual([], Left(#{delete_waits_for => nothing})),
    await_log("with the unfinished jobs [finished]"),
    ?assertEqual([failed, waiting, awaiting, finished], Left(#{})),
    ?assertEqual([], Left(#{delete_waits_for => nothing})),
    ?assertEqual([failed, waiting, awaiting, finished], Left(#{delete_waits_for => jobs})),
    {ok, #{changed := 1}} = quorate_server:discard_jobs(server("failed")),
    ok = quorate_server_clock:advance(2 * ?HOUR),
    ?assertEqual(none, ct_outbox:items(server("failed"))),
    ?assertEqual([], Left(#{delete_waits_for => nothing}))
end).

%% The job and its key are named after the status that it is to reach.
start_job(Status, Call, Options) ->
    Key = atom_to_list(Status),
    Job = {job, Status, Call, Options#{if_exists => replace}},
    {ok, ok} = call(Key, fun(_) -> {reply, ok, busy, [Job]} end, #{}),
    true = await(Status, fun() ->
        {ok, #{jobs := Found}} = quorate_server:jobs(server(Key), #{status => Status}),
        Found =/= []
    end).

save_as(Config) -> on(Config, fun() ->
    [begin
         options(Options#{vsn => 3}),
         {ok, ok} = put_state(1, {loaded, Stored, new}),
         ?assertEqual({ok, #{Stored => 1}}, quorate_server:versions(get(module)))
     end || {Options, Stored} <- [{#{save_as => 1}, 1}, {#{save_as => 2}, 2}, {#{}, 3}]]
end).

handle_delete(Config) -> on(Config, fun() ->
    [begin
         options(Options),
         {ok, ok} = put_state(1, first),
         case {quorate_server:delete(server(1), 30000), IsAsked} of
             {{error, {exception, exit, asked, _}}, true} -> ok;
             {ok, false} -> ok
         end
     end || {Options, IsAsked} <- [{#{handle_delete => true}, true},
                                   {#{handle_delete => false}, false}, {#{}, false}]]
end).

project(Config) -> on(Config, fun() ->
    true = register(?MODULE, self()),
    Projected = fun(View) -> receive {project, Pid, {changed, View}} -> Pid ! go end end,
    change(#{project => true}),
    Projected(first),
    ct_outbox:await(work, server(1), []),
    change(#{project => false}),
    {ok, ok} = put_state(1, second),
    ?assertEqual([], ct_outbox:work(server(1))),
    change(#{project => true}),
    Projected(second),
    change(#{}),
    await_log("never call project/3, since the module lacks the option project => true")
end).

project_concurrency(Config) -> on(Config, fun() ->
    true = register(?MODULE, self()),
    Keys = lists:seq(2, 6),
    [begin
         options(Options#{project => true}),
         [{ok, ok} = put_state(Key, Limit) || Key <- Keys],
         Running = [receive {project, Pid, _} -> Pid end || _ <- lists:seq(1, Limit)],
         receive {project, _, _} -> error({more_than, Limit}) after 50 -> ok end,
         [Pid ! go || Pid <- Running],
         [receive {project, Pid, _} -> Pid ! go end || _ <- lists:seq(Limit + 1, length(Keys))],
         [ct_outbox:await(work, server(Key), []) || Key <- Keys]
     end || {Options, Limit} <- [{#{project_concurrency => 1}, 1}, {#{project_concurrency => 2}, 2},
                                 {#{}, 4}]]
end).

%% A job keeps the value that the option had when it was added.
on_failure(Config) -> on(Config, fun() ->
    Add = fun(Name) ->
        Job = {job, Name, {erlang, exit, [bug]}, [{max_attempts, 1}]},
        {ok, ok} = call(1, fun(State) -> {reply, ok, State, [Job]} end, #{})
    end,
    change(#{on_failure => keep}),
    Add(kept),
    ct_outbox:await(work, server(1), [{job, failed}]),
    [begin
         change(Options),
         Add(Name),
         true = await({handled, Name}, fun() -> state(1) =:= {ok, {Name, {exit, bug}}} end)
     end || {Name, Options} <- [{first, #{on_failure => handle_async}}, {second, #{}}]],
    ?assertEqual([{job, failed}], ct_outbox:work(server(1)))
end).

%% Helpers

%% Recompiles the module on all workers.
options(Options) ->
    Functions = [io_lib:format("options() -> ~p.", [Options]),
                 "init(_) -> {ok, new}.",
                 "load(Vsn, Saved) -> case maps:get(vsn, options(), 1) of Vsn -> Saved;"
                 "                        _ -> {loaded, Vsn, Saved} end.",
                 "handle_call(Fun, _, State) -> Fun(State).",
                 "handle_async(Name, Result, _) when Name =/= finished ->"
                 "    {noreply, {Name, Result}}.",
                 "handle_cast(_, State) -> {noreply, State}."],
    Project = ["project(_, Change, _) ->"
               "    server_options_SUITE ! {project, self(), Change}, receive go -> ok end."
               || whereis(?MODULE) =:= self()],
    Dump = ["dump(Vsn, {loaded, Vsn, Saved}) -> Saved." || is_map_key(save_as, Options)],
    Delete = ["handle_delete(_, _) -> exit(asked)." || is_map_key(handle_delete, Options)],
    everywhere(ct_code, load, [get(module), Functions ++ Project ++ Dump ++ Delete]).

%% The server reads its options with the next call.
change(Options) ->
    options(Options),
    true = await(loaded, fun() -> element(1, state(1)) =:= ok end).

workers() -> lists:usort([node() | [Node || #{name := Node} <- quorate:workers()]]).

everywhere(Module, Function, Args) ->
    [ok = erpc:call(Node, Module, Function, Args) || Node <- workers()].

server(Key) -> {get(module), Key}.

id(Key) -> quorate_server:id(server(Key)).

call(Key, Fun, Options) -> quorate_server:call(server(Key), Fun, Options#{timeout => 30000}).

state(Key) -> call(Key, fun(State) -> {reply, State, State} end, #{}).

put_state(Key, State) -> call(Key, fun(_) -> {reply, ok, State} end, #{}).

stored(Key) ->
    case quorate_chain_store:read(id(1), 0, 30000) of
        {ok, _, Options} -> maps:get(Key, Options, none);
        {error, Reason} -> Reason
    end.

await_stored(Key, Value) -> true = await({Key, Value}, fun() -> stored(Key) =:= Value end).

has_log(Text) ->
    receive {log, Line} -> string:find(Line, Text) =/= nomatch orelse has_log(Text)
    after 0 -> false
    end.

await_log(Text) -> true = await(Text, fun() -> has_log(Text) end).
