%% SPDX-License-Identifier: Apache-2.0
%% One call of each kind that members take, asked of one member: what others of another
%% version have to understand, since most of them are forwarded or become an entry of the log.
-module(upgrade_calls).

-export([wrong/3]).

-define(RESOURCES, #{cpu => 100, memory => 10}).

%% The functions that gave another answer than they should. `Id' is of no sandbox yet.
-spec wrong(quorate_ct:peer(), quorate_ct:member(), binary()) -> [{atom(), term()}].
wrong(Client, Member, Id) ->
    Ask = fun(M, F, A) -> quorate_ct:ask(Client, Member, {M, F}, A) end,
    Options = #{resources => ?RESOURCES, rf => 3, durability => majority_disk, profile => spread,
                priority => 3, timeout => 9000, checkpoint => #{interval => 60000},
                restarts => #{max => 1, period => 1000}, mode => strong},
    Created = Ask(quorate, create_sandbox, [Id, ct_counter:spec(), Options]),
    Epoch = case Created of
                {ok, #{epoch := E}} -> E;
                _ -> 0
            end,
    Available = <<Id/binary, " available">>,
    Answers =
        [{create_sandbox, Created},
         {create_available, Ask(quorate, create_sandbox, [Available, ct_counter:spec(),
                                                          #{mode => available}])},
         {create_again, Ask(quorate, create_sandbox, [Id, ct_counter:spec()])},
         {sandbox, Ask(quorate, sandbox, [Id])},
         {sandboxes, Ask(quorate, sandboxes, [#{limit => 1, consistency => linearizable}])},
         {status, status(Client, Member)},
         {members, Ask(quorate, members, [])},
         {workers, Ask(quorate, workers, [])},
         {token, Ask(quorum_manager, token, [#{required => 2}])},
         {replicate_state, Ask(state_replicator, replicate_state, [Id, Epoch, {Id, 1}])},
         {replicate_next, Ask(state_replicator, replicate_state,
                              [Id, Epoch, {Id, 2}, #{seq => 2, timeout => 9000}])},
         {recover_state, Ask(state_replicator, recover_state, [Id])},
         {replicas, Ask(state_replicator, replicas, [Id])},
         {names, Ask(consistency_manager, names, [#{limit => 1}])},
         {select, Ask(node_selector, select, [?RESOURCES, #{}])},
         {partition_report, Ask(partition_detector, partition_report, [])},
         {conflicts, Ask(conflict_resolver, conflicts, [])},
         {copies, Ask(conflict_resolver, copies, [Id])},
         {resolve, Ask(conflict_resolver, resolve_duplicate_sandboxes, [Id])},
         {transfer_leadership,
          ct_cluster:transfer_leadership(Client, Member, map_get(node, Member))},
         {delete_state, Ask(state_replicator, delete_state, [Id, Epoch])},
         {stop_sandbox, Ask(quorate, stop_sandbox, [Id])},
         {stop_available, Ask(quorate, stop_sandbox, [Available])},
         {stopped, Ask(quorate, sandbox, [Id])}],
    [{Function, Answer} || {Function, Answer} <- Answers, not is_right(Function, Answer, Id)].

%% Unlike other reads, `status' doesn't wait for the end of an election.
status(Client, Member) ->
    quorate_ct:await(quorum, fun() ->
        case quorate_ct:ask(Client, Member, {quorate, status}, [#{consistency => linearizable}]) of
            #{quorum := false} -> false;
            Answer -> {true, Answer}
        end
    end).

is_right(create_sandbox, {ok, #{status := running}}, _) -> true;
is_right(create_available, {ok, #{status := running}}, _) -> true;
is_right(create_again, {error, {already_exists, #{id := Id}}}, Id) -> true;
is_right(sandbox, {ok, #{id := Id, status := running}}, Id) -> true;
is_right(sandboxes, [#{id := _}], _) -> true;
is_right(status, #{quorum := true, members_up := 3}, _) -> true;
is_right(members, [#{up := true}, #{up := true}, #{up := true}], _) -> true;
is_right(workers, [_ | _], _) -> true;
is_right(token, {ok, _}, _) -> true;
is_right(replicate_state, {ok, #{version := {_, 1}}}, _) -> true;
is_right(replicate_next, {ok, #{version := {_, 2}}}, _) -> true;
is_right(recover_state, {ok, {Id, 2}, {_, 2}}, Id) -> true;
is_right(replicas, {ok, [_, _, _]}, _) -> true;
is_right(names, [#{name := _}], _) -> true;
is_right(select, {ok, #{node := _}}, _) -> true;
is_right(partition_report, #{verdict := _}, _) -> true;
is_right(conflicts, [], _) -> true;
is_right(copies, [], _) -> true;
is_right(resolve, ok, _) -> true;
is_right(transfer_leadership, {ok, _}, _) -> true;
is_right(delete_state, ok, _) -> true;
is_right(stop_sandbox, ok, _) -> true;
is_right(stop_available, ok, _) -> true;
is_right(stopped, {error, not_found}, _) -> true;
is_right(_, _, _) -> false.
