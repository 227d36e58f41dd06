%% SPDX-License-Identifier: Apache-2.0
%% Three hosts with a member each, whose links a case can cut, and counters on their workers.
-module(ct_partitioned).
-include_lib("common_test/include/ct.hrl").

-export([start/1, stop/1, begin_case/2, end_case/2, net/1, context/1, members/1, cut/1, heal/1,
         name/1, member/1, start_member/2, worker/3, worker/4, ask/4, create/3, spec/0,
         with_checkpoints/1, available/3, count/3, is_alive/2, ended/2, later/3, copies/2,
         await_copies/3, running/2]).

-define(HOSTS, [1, 2, 3]).
-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(TTL_LEADER_MS, 8000).
%% Shorter than the wait in goes_on_in_a_minority/1.
-define(STOP_BUDGET_MS, 2000).

start(Config) ->
    case test_net:build("qa" ++ os:getpid(), ?HOSTS) of
        {ok, Net} ->
            Context = quorate_ct:start(available),
            Whole = [{net, Net}, {context, Context} | Config],
            Members = [start_member(Whole, I) || I <- ?HOSTS],
            Client = node(Whole, "client", 2),
            _ = quorate_ct:await_leader(Client, Members),
            [{members, Members}, {client, Client} | Whole];
        {error, Why} ->
            ct_net:skip(Why)
    end.

stop(Config) ->
    ok = quorate_ct:stop(context(Config), ?config(priv_dir, Config)),
    test_net:tear_down(net(Config)).

begin_case(Case, Config) ->
    [{name, atom_to_list(Case)} | Config].

%% What the case ran exits gracefully, so that journals tell of it.
end_case(_, Config) ->
    ok = heal(Config),
    _ = [start_member(Config, I) || I <- ?HOSTS, not is_up(Config, I)],
    _ = quorate_ct:await_leader(client(Config), members(Config)),
    ok = stop_sandboxes(Config),
    #{node := Client} = client(Config),
    ok = lists:foreach(fun(Worker) ->
        ok = quorate_ct:call(Worker, application, stop, [quorate]),
        ok = quorate_ct:kill_node(context(Config), Worker)
    end, [P || #{node := Node} = P <- quorate_ct:peers(context(Config)), Node =/= Client]),
    true = quorate_ct:await(no_worker_left, fun() ->
        [] =:= [W || #{up := true} = W <- ask(Config, quorate, workers, [])]
    end),
    %% A worker may have offered provisional sandboxes since.
    stop_sandboxes(Config).

stop_sandboxes(Config) ->
    lists:foreach(fun(#{id := Id}) ->
        true = quorate_ct:await({stopped, Id}, fun() ->
            lists:member(ask(Config, quorate, stop_sandbox, [Id]), [ok, {error, not_found}])
        end)
    end, ask(Config, quorate, sandboxes, [])).

net(Config) -> ?config(net, Config).

context(Config) -> ?config(context, Config).

members(Config) -> ?config(members, Config).

client(Config) -> ?config(client, Config).

%% The first host on one side, the others on the other.
cut(Config) ->
    test_net:rules(net(Config), test_net:drop_all([{1, 2}, {2, 1}, {1, 3}, {3, 1}])).

heal(Config) -> test_net:rules(net(Config), []).

%% Members and workers

name(I) -> "q" ++ integer_to_list(I).

member(I) -> ct_net:member(I).

start_member(Config, I) ->
    #{work := Work} = context(Config),
    _ = ct_net:start_member(context(Config), net(Config), I, ?HOSTS,
                            ["--ttl-leader-ms", integer_to_list(?TTL_LEADER_MS),
                             "--stop-budget-ms", integer_to_list(?STOP_BUDGET_MS),
                             "--rebalance", "none"
                             | proplists:get_value(member_args, Config, [])]),
    #{node => list_to_atom(member(I)), port => 4370, dir => filename:join(Work, name(I)),
      args => []}.

is_up(Config, I) ->
    #{keeper := Keeper} = context(Config),
    gen_server:call(Keeper, {os_pid, name(I)}) =/= error.

node(Config, Name, I) ->
    ct_net:node(context(Config), net(Config), Name, I, ?HOSTS).

%% A worker on a host, which is attached to the member there, with a journal.
worker(Config, Letter, I) -> worker(Config, Letter, I, ?CAPACITY).

worker(Config, Letter, I, Capacity) ->
    #{work := Work} = context(Config),
    Name = ?config(name, Config) ++ "_" ++ Letter,
    Peer = node(Config, Name, I),
    Members = [list_to_atom(member(J)) || J <- [I | lists:delete(I, ?HOSTS)]],
    ok = quorate_ct:call(Peer, application, load, [quorate]),
    ok = quorate_ct:call(Peer, application, set_env,
                         [[{quorate, [{member, {existing, Members}}, {capacity, Capacity},
                                      {ownership_journal,
                                       #{dir => filename:join([Work, "journals", Name])}}]}]]),
    {ok, _} = quorate_ct:call(Peer, application, ensure_all_started, [quorate]),
    true = quorate_ct:await(own_member, fun() ->
        quorate_ct:on(Peer, fun() -> is_attached_or_asks(hd(Members)) end)
    end),
    _ = quorate_ct:await_worker(client(Config), hd(tl(members(Config))), Peer),
    Peer.

%% An agent goes to the next member if the first member takes a second to answer, and stays there.
is_attached_or_asks(Member) ->
    ok = gen_server:call(quorate_agent, await_attached, 20000),
    case quorate_node_table:members() of
        [Member | _] -> true;
        _ -> ok = quorate_agent:member_ready(Member), false
    end.

%% From the side of the majority.
ask(Config, M, F, A) ->
    quorate_ct:ask(client(Config), lists:nth(2, members(Config)), {M, F}, A).

%% A counter that saves nothing by itself, on the only worker that there is.
create(#{node := Node} = Worker, Id, Options) ->
    {ok, #{worker := Node} = Sandbox} =
        quorate_ct:call(Worker, quorate, create_sandbox, [Id, spec(), with_checkpoints(Options)]),
    Sandbox.

spec() -> ct_counter:spec(#{save => false}).

with_checkpoints(Options) -> maps:merge(#{checkpoint => #{interval => 600000}}, Options).

available(Worker, Id, Options) -> create(Worker, Id, Options#{mode => available}).

count(Worker, Pid, Count) ->
    [{ok, _} = quorate_ct:call(Worker, ct_counter, add, [Pid]) || _ <- lists:seq(1, Count)],
    ok.

is_alive(Worker, Pid) -> quorate_ct:call(Worker, erlang, is_process_alive, [Pid]).

ended(Worker, Pid) ->
    true = quorate_ct:await({ended, Pid}, fun() -> not is_alive(Worker, Pid) end).

%% Until it runs under a later epoch, as the majority knows it.
later(Config, Id, Epoch) ->
    quorate_ct:await({later, Id}, fun() ->
        case ask(Config, quorate, sandbox, [Id]) of
            {ok, #{status := running, epoch := E} = Sandbox} when E > Epoch -> {true, Sandbox};
            _ -> false
        end
    end, 40000).

copies(Config, Id) -> ask(Config, conflict_resolver, copies, [Id]).

await_copies(Config, Id, Count) ->
    quorate_ct:await({copies, Id}, fun() ->
        case copies(Config, Id) of
            Rows when length(Rows) =:= Count ->
                lists:all(fun(#{status := Status}) -> Status =:= kept end, Rows)
                    andalso {true, Rows};
            _ ->
                false
        end
    end, 40000).

%% Of this sandbox, what runs on all these workers.
running(Workers, Id) ->
    lists:append([quorate_ct:on(W, fun() ->
        [{node(), E} || #{id := Present, epoch := E} <- quorate_node_table:list(), Present =:= Id]
    end) || W <- Workers]).
