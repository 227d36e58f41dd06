%% SPDX-License-Identifier: Apache-2.0
%% The cluster of the suites that run ct_worker_model: one member, two workers, and a node that
%% takes no sandboxes and runs the steps.
-module(ct_worker_cluster).

-export([start/2, stop/1, run/4]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).

start(Suite, Config) ->
    Context = quorate_ct:start(Suite),
    [Member] = Members = quorate_ct:members(Context, ["q1"], ["--rebalance", "none"]),
    Driver = quorate_ct:worker(Context, "driver", Members, ?CAPACITY#{sandboxes := 0}),
    Workers = [quorate_ct:worker(Context, Name, Members, ?CAPACITY) || Name <- ["a", "b"]],
    _ = [quorate_ct:await_worker(Driver, Member, Worker) || Worker <- [Driver | Workers]],
    [{context, Context}, {member, Member}, {driver, Driver}, {workers, Workers} | Config].

stop(Config) ->
    quorate_ct:stop(the(context, Config), the(priv_dir, Config)).

%% The steps run in a process on the driver, which returns here when the member has to stop.
run(Form, Interval, Steps, Config) ->
    Workers = [Node || #{node := Node} <- the(workers, Config)],
    Runner = quorate_ct:on(the(driver, Config), fun() ->
        spawn(fun() ->
            Restart = fun(Root) -> ok = yield({member, Root}), yield(restarted) end,
            Cluster = #{workers => Workers, member => Restart},
            yield({done, catch ct_worker_model:run(Form, Interval, Steps, Cluster)})
        end)
    end),
    serve(Runner, Config).

yield(Event) ->
    receive {next, From} -> From ! {self(), Event}, ok end.

serve(Runner, Config) ->
    Driver = the(driver, Config),
    Next = fun() -> Runner ! {next, self()}, receive {Runner, Event} -> Event end end,
    case quorate_ct:call(Driver, erlang, apply, [Next, []], infinity) of
        {done, Result} ->
            Result;
        restarted ->
            serve(Runner, Config);
        {member, Root} ->
            Context = the(context, Config),
            0 = quorate_ct:stop_member(Context, the(member, Config), "TERM"),
            %% The end of the lease kills the sandbox.
            ok = quorate_ct:on(Driver, fun() ->
                Ref = monitor(process, Root),
                receive {'DOWN', Ref, process, _, _} -> ok end
            end),
            _ = quorate_ct:start_member(Context, the(member, Config)),
            serve(Runner, Config)
    end.

the(Key, Config) ->
    proplists:get_value(Key, Config).
