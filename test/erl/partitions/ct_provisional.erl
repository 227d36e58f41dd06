%% SPDX-License-Identifier: Apache-2.0
%% Creates provisional sandboxes on the hosts of ct_partitioned, and waits until one copy is left.
-module(ct_provisional).

-export([create/3, create/4, provisional/3, one_left/3]).

-import(ct_partitioned, [ask/4, running/2, spec/0, with_checkpoints/1]).

%% Longer than it takes to lose a lease and to ask each member once.
-define(WAIT_MS, 40000).

create(Worker, Id, Options) -> create(Worker, Id, spec(), Options).

create(Worker, Id, Spec, Options) ->
    quorate_ct:call(Worker, quorate, create_sandbox,
                    [Id, Spec, maps:merge(#{mode => available}, with_checkpoints(Options))]).

provisional(#{node := Node} = Worker, Id, Options) ->
    #{id := Id, epoch := 0, worker := Node, pid := Pid} =
        quorate_ct:await({provisional, Id}, fun() ->
            case create(Worker, Id, Options) of
                {ok, #{status := provisional} = Sandbox} -> {true, Sandbox};
                {error, {already_exists, #{status := provisional} = Sandbox}} -> {true, Sandbox};
                {error, Reason} when Reason =:= no_quorum; Reason =:= timeout;
                                     Reason =:= no_member -> false
            end
        end, ?WAIT_MS),
    Pid.

one_left(Config, Workers, Id) ->
    quorate_ct:await({one_left, Id}, fun() ->
        case {ask(Config, quorate, sandbox, [Id]), running(Workers, Id)} of
            {{ok, #{status := running, worker := Node, epoch := Epoch} = Sandbox},
             [{Node, Epoch}]} -> {true, Sandbox};
            _ -> false
        end
    end, ?WAIT_MS).
