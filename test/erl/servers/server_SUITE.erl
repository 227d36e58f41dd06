%% SPDX-License-Identifier: Apache-2.0
%% Servers in a cluster: moves, deployments, lost workers and a lost majority. single_node_SUITE
%% tests what they do on one node.
-module(server_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(CALLERS, 4).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [no_call_fails_in_moves_and_sleep, a_newer_state_finds_newer_code, a_renamed_module,
     a_deadlock_across_nodes, once_across_a_failover, no_reply_without_a_majority].

not_in_postgres() ->
    #{no_reply_without_a_majority => "the write needs the database, and no majority of members"}.

init_per_suite(Config) ->
    Started = ct_cluster:start(quorate_ct:start(server), Config),
    Attached = ct_cluster:workers(["a", "b", "c"], ?CAPACITY, [], Started),
    %% Servers stay where a case has put them.
    ok = quorate_ct:call(hd(?config(workers, Attached)), quorate, pause_moves, [3600000]),
    Attached.

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    Workers = [W || #{peer := Peer} = W <- ?config(workers, Config), is_process_alive(Peer)],
    [configure(W, #{name => Case}) || W <- Workers],
    [{workers, Workers} | Config].

end_per_testcase(_, _) ->
    ok.

%% Without request ids.
no_call_fails_in_moves_and_sleep(Config) ->
    [A, B, C] = ?config(workers, Config),
    {ok, 1} = call(A, 1, {add, first}),
    Callers = [{W, start_callers(W, #{})} || W <- [A, B]],
    [begin
         move(C, 1, To),
         await_progress(C),
         ?assert(lists:member(quorate_ct:call(C, quorate, sleep, [id(C, 1)]), [ok, {error, busy}])),
         await_progress(C)
     end || To <- [A, B, C, A]],
    check_exactly_once(C, Callers).

a_newer_state_finds_newer_code(Config) ->
    [#{node := New} = A, B, _] = ?config(workers, Config),
    {ok, 1} = call(A, 1, {add, old}),
    configure(A, #{name => ?FUNCTION_NAME, vsn => 2}),
    move(A, 1, B),
    move(A, 1, A),
    {ok, 2} = call(B, 1, {add, new}),
    %% It doesn't stay on the worker with the old code.
    _ = quorate_ct:call(A, quorate, move_sandbox, [id(A, 1), maps:get(node, B)]),
    ?assertEqual({ok, 3}, call(B, 1, {add, more})),
    ?assertEqual(New, node(quorate_ct:call(B, ct_server, pid, [1]))),
    ?assertMatch({ok, {_, 1, #{vsn := 2, state := [more, new, old]}}, _},
                 quorate_ct:call(B, quorate, recover_state, [id(B, 1)])).

%% The old module exists on one worker at first, and then on none.
a_renamed_module(Config) ->
    [A, B, _] = Workers = ?config(workers, Config),
    [configure(W, #{name => other}) || W <- Workers],
    Forms = [begin
                 {ok, Tokens, _} = erl_scan:string(Text),
                 {ok, Form} = erl_parse:parse_form(Tokens),
                 Form
             end || Text <- ["-module(old_name).", "-export([options/0, init/1, handle_call/3]).",
                             "options() -> #{name => a_renamed_module}.", "init(_) -> {ok, []}.",
                             "handle_call(Item, _, Items) -> {reply, node(), [Item | Items]}."]],
    {ok, old_name, Beam} = compile:forms(Forms),
    {module, _} = quorate_ct:call(A, code, load_binary, [old_name, "old_name", Beam]),
    Old = fun(Item) -> quorate_ct:call(A, quorate_server, call, [{old_name, 1}, Item, 30000]) end,
    ?assertEqual({ok, maps:get(node, A)}, Old(a)),
    _ = quorate_ct:call(A, quorate, move_sandbox, [<<"a_renamed_module/1">>, maps:get(node, B)]),
    ?assertEqual({ok, maps:get(node, A)}, Old(b)),
    [configure(W, #{name => ?FUNCTION_NAME}) || W <- Workers],
    true = quorate_ct:call(A, code, delete, [old_name]),
    move(A, 1, B),
    ?assertEqual({ok, [b, a]}, call(B, 1, items)).

a_deadlock_across_nodes(Config) ->
    [A, B, C] = ?config(workers, Config),
    ok = quorate_ct:call(C, quorate_server, cast, [{ct_server, 1}, a, 30000]),
    {ok, [{cast, a}]} = call(C, 1, items),
    {ok, 1} = call(C, 2, {add, a}),
    {ok, []} = call(C, 3, items),
    move(C, 1, A),
    move(C, 2, B),
    ?assertEqual({ok, [<<"1">>, <<"2">>]}, quorate_ct:call(C, quorate_server, keys, [ct_server])),
    Nested = fun(Key, Request) ->
                     {run, fun(_, Items) -> {reply, ct_server:call(Key, Request), Items} end}
             end,
    ?assertEqual({ok, {ok, {error, {deadlock, [id(C, 2), id(C, 1), id(C, 2)]}}}},
                 call(C, 1, Nested(2, Nested(1, items)))).

%% The owner freezes with calls in its mailbox and replies on their way.
once_across_a_failover(Config) ->
    [A, B, C] = ?config(workers, Config),
    {ok, 1} = call(A, 1, {add, first}),
    move(A, 1, C),
    Callers = [{W, start_callers(W, #{request_id => true})} || W <- [A, B]],
    await_progress(A),
    ok = quorate_ct:signal(maps:get(os_pid, C), "STOP"),
    await_progress(A),
    check_exactly_once(A, Callers),
    quorate_ct:kill_node(?config(context, Config), C).

no_reply_without_a_majority(Config) ->
    Context = ?config(context, Config),
    [#{node := Node} = A | _] = ?config(workers, Config),
    [_ | Others] = ?config(members, Config),
    {ok, 1} = call(A, 1, {add, a}),
    move(A, 1, A),
    Ask = fun(Call) -> spawn(fun() -> persistent_term:put(answer, Call()) end) end,
    Pid = quorate_ct:on(A, fun() ->
        Held = ct_server:pid(1),
        Ask(fun() -> ct_server:run(1, fun(_, Items) ->
            persistent_term:put(inside, true),
            receive go -> {reply, ok, [b | Items]} end
        end) end),
        true = quorate_ct:await(inside, fun() -> persistent_term:get(inside, false) end),
        Held
    end),
    Node = node(Pid),
    [quorate_ct:kill_member(Context, M) || M <- Others],
    go = quorate_ct:call(A, erlang, send, [Pid, go]),
    {error, Reason} = quorate_ct:await(answer, fun() ->
        case quorate_ct:call(A, persistent_term, get, [answer, none]) of
            none -> false;
            Answer -> {true, Answer}
        end
    end, 60000),
    ?assertEqual(unknown, quorate_server:outcome(Reason)),
    [quorate_ct:start_member(Context, M) || M <- Others],
    {ok, Items} = quorate_ct:call(A, ct_server, call, [1, items, #{request_id => true}]),
    ?assert(Items =:= [a] orelse Items =:= [b, a]).

%% Helpers

configure(Worker, Options) ->
    ok = quorate_ct:call(Worker, ct_server, configure, [#{options => Options}]).

call(Worker, Key, Request) -> quorate_ct:call(Worker, ct_server, call, [Key, Request]).

id(Worker, Key) -> quorate_ct:call(Worker, quorate_server, id, [{ct_server, Key}]).

move(Worker, Key, #{node := To}) ->
    true = quorate_ct:await({moved, To}, fun() ->
        case quorate_ct:call(Worker, quorate, move_sandbox, [id(Worker, Key), To]) of
            {ok, #{worker := To}} -> true;
            _ -> _ = quorate_ct:call(Worker, quorate, wake, [id(Worker, Key)]), false
        end
    end).

await_progress(Worker) ->
    Count = fun() ->
                    {ok, Items} = quorate_ct:call(Worker, ct_server, call,
                                                  [1, items, #{request_id => true}]),
                    length(Items)
            end,
    Before = Count(),
    true = quorate_ct:await(progress, fun() -> Count() > Before + 4 * ?CALLERS end).

start_callers(Worker, Options) ->
    quorate_ct:on(Worker, fun() ->
        [spawn(?MODULE, caller, [{node(), N}, 1, Options, []]) || N <- lists:seq(1, ?CALLERS)]
    end).

caller(Name, N, Options, Results) ->
    receive
        {stop, From} -> From ! {self(), Results}
    after 10 ->
        Result = ct_server:call(1, {add, {Name, N}}, Options),
        caller(Name, N + 1, Options, [{{Name, N}, Result} | Results])
    end.

%% Each call has succeeded, and its reply is its position in the state.
check_exactly_once(Worker, Callers) ->
    Results = lists:append([quorate_ct:on(W, fun() ->
                                Pid ! {stop, self()},
                                receive {Pid, Made} -> Made end
                            end) || {W, Pids} <- Callers, Pid <- Pids]),
    ?assertEqual([], [Failed || {_, {error, _}} = Failed <- Results]),
    {ok, Items} = call(Worker, 1, items),
    ?assertEqual([{1, first} | lists:sort([{N, Item} || {Item, {ok, N}} <- Results])],
                 lists:enumerate(lists:reverse(Items))).
