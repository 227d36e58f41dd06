%% SPDX-License-Identifier: Apache-2.0
%% The workers of the cluster simulator follow C versions of quorate_lease and
%% quorate_sandbox_table. This gives the Erlang modules each event of some seeds, and requires the
%% same decisions. test/sim/cluster/workers/record.c prints the terms.
-module(sim_workers_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-export([simulated_workers_decide_as_real_ones/1]).

-define(SEEDS, 24).
-define(SEEDS_WITH_NODES, 4).
-define(NEVER, 16#ffffffffffffffff).

%% The simulator counts its incarnations, where Erlang draws them.
-record(worker, {lease :: quorate_lease:lease() | undefined,
                 incarnations = #{} :: #{pos_integer() => quorate_lease:incarnation()},
                 table :: quorate_sandbox_table:table() | undefined,
                 sandboxes = #{} :: #{quorate:id() => pid()}}).

all() -> [simulated_workers_decide_as_real_ones].

simulated_workers_decide_as_real_ones(_) ->
    Seeds = lists:seq(1, ?SEEDS + ?SEEDS_WITH_NODES),
    Seen = lists:usort(lists:append([replay(Seed) || Seed <- Seeds])),
    ?assertEqual([], [attached, down, leave, lease_lost, members, probe, refused, renewed, tick,
                      bind, merged, kill_all, left, start, stop, kill, started, take_over,
                      nothing] -- Seen).

%% Returns the kinds of events, effects and decisions that have occurred.
replay(Seed) ->
    {Kinds, _} = lists:mapfoldl(fun(Term, Workers) -> replay(Seed, Term, Workers) end, #{},
                                record(Seed)),
    lists:usort(lists:append(Kinds)).

replay(Seed, {Number, Step}, Workers) ->
    {Expected, Found, Worker} = step(Step, maps:get(Number, Workers, #worker{})),
    ?assertEqual(Expected, Found, #{seed => Seed, worker => Number, step => Step}),
    {kinds(Step), Workers#{Number => Worker}}.

kinds({step, {Kind, _}, _, Effects, _}) -> [Kind | [Effect || {Effect, _, _} <- Effects]];
kinds({decide, _, _, Decision}) -> [Decision];
kinds(_) -> [].

record(Seed) ->
    Build = filename:join(quorate_ct:top(), os:getenv("BUILD", "_build/c")),
    Program = filename:join(Build, "plain/sim/cluster"),
    Port = open_port({spawn_executable, Program},
                     [{args, ["--seed", integer_to_list(Seed), "--record", "mishaps=10",
                              "duration_ms=30000", "postgres=0" | pins(Seed)]},
                      {line, 4096}, exit_status]),
    read_terms(Port).

pins(Seed) when Seed =< ?SEEDS -> ["has_nodes=0", "workers=3"];
pins(_) -> ["is_automatic=1", "has_nodes=1", "members=3", "discovery=1"].

read_terms(Port) ->
    receive
        {Port, {data, {eol, Line}}} ->
            {ok, Tokens, _} = erl_scan:string(Line),
            {ok, Term} = erl_parse:parse_term(Tokens),
            [Term | read_terms(Port)];
        {Port, {exit_status, Status}} ->
            ?assertEqual(0, Status),
            []
    end.

%% Returns the simulator's result, that of the Erlang module, and the worker.
step({new, Own, Others, Now, Incarnation}, #worker{incarnations = Known}) ->
    Lease = quorate_lease:new(member(Own), members(Others), Now),
    {ok, ok, #worker{lease = Lease, table = quorate_sandbox_table:new(),
                     incarnations = Known#{Incarnation => quorate_lease:incarnation(Lease)}}};
step({step, Event, Now, Expected, State}, #worker{lease = Before, incarnations = Known} = Worker) ->
    {Effects, Lease} = quorate_lease:step(event(Event, Known), Now, Before),
    Incarnations = add_incarnation(quorate_lease:incarnation(Lease), Known),
    {{[case Each of {kill_all, _, _} -> kill_all; _ -> Each end || Each <- Expected], State},
     {lists:append([effect(Effect, Incarnations) || Effect <- Effects]), state(Lease)},
     Worker#worker{lease = Lease, incarnations = Incarnations}};
step({decide, Id, Order, Expected}, #worker{table = Before} = Worker) ->
    {Decision, Table} = decide(Order, id(Id), Before),
    {spell_out(Expected, Order), Decision, Worker#worker{table = Table}};
step({change, Id, Change}, Worker) ->
    {ok, ok, change(Change, id(Id), Worker)}.

%% The lease

member(0) -> undefined;
member(Number) -> list_to_atom("m" ++ integer_to_list(Number) ++ "@sim").

members(Numbers) -> [member(Number) || Number <- Numbers].

number(undefined) -> 0;
number(Member) -> lists:nth(2, atom_to_list(Member)) - $0.

add_incarnation(Incarnation, Known) ->
    case lists:member(Incarnation, maps:values(Known)) of
        true -> Known;
        false -> Known#{lists:max(maps:keys(Known)) + 1 => Incarnation}
    end.

event({Kind, _}, _) when Kind =:= tick; Kind =:= leave ->
    Kind;
event({Kind, #{member := Member}}, _) when Kind =:= down; Kind =:= member_ready ->
    {Kind, member(Member)};
event({bind, #{cluster := Cluster}}, _) ->
    {bind, case Cluster of ?NEVER -> undecided; _ -> Cluster end};
event({merged, #{cluster := Source, member := Target}}, _) ->
    {merged, Source, member(Target)};
event({know, #{members := Members}}, _) ->
    {know, members(Members)};
event({members, #{clock := 0} = Body}, Known) ->
    event({members, maps:remove(clock, Body)}, Known);
event({Kind, #{member := Member, members := Members, incarnation := Number} = Body}, Known) ->
    {Kind, Body#{member := member(Member), members := members(Members),
                 incarnation := maps:get(Number, Known, <<0:128>>)}}.

effect({Kind, Member, Incarnation, _Clock}, Known) ->
    effect({Kind, Member, Incarnation}, Known);
effect({Kind, Member, <<Incarnation/binary>>}, Known) ->
    [{Kind, number(Member), Number} || {Number, I} <- maps:to_list(Known), I =:= Incarnation];
effect({monitor, Member}, _) ->
    [{monitor, number(Member), 0}];
effect({attached, Member, _}, _) ->
    [{attached, number(Member), 0}];
effect({kill_all, _}, _) ->
    [kill_all];
effect(Logged, _) when element(1, Logged) =:= members; element(1, Logged) =:= moving;
                       element(1, Logged) =:= refused ->
    [].

state(Lease) ->
    {clock(quorate_lease:deadline(Lease)), clock(quorate_lease:until(Lease)),
     quorate_lease:granted_after(Lease), cluster(quorate_lease:cluster(Lease)),
     number(quorate_lease:member(Lease)),
     [number(Member) || Member <- quorate_lease:members(Lease)]}.

cluster(undecided) -> ?NEVER;
cluster(Cluster) -> Cluster.

clock(infinity) -> ?NEVER;
clock(Time) -> Time.

%% The table

id(Number) -> integer_to_binary(Number).

new_pid() -> spawn(fun() -> ok end).

spell_out(absent, [confirm | _]) -> {failed, not_running};
spell_out(absent, [stop | _]) -> {stopped, not_running};
spell_out(Decision, _) -> Decision.

decide([start, Epoch, Prior], Id, Table) ->
    {decision(quorate_sandbox_table:start(Id, Epoch, Prior, Table)), Table};
decide([confirm, Epoch], Id, Table) ->
    case quorate_sandbox_table:confirm(Id, Epoch, Table) of
        {Report, Next} -> {decision({report, Report}), Next};
        nothing -> {nothing, Table}
    end;
decide([stop, Epoch], Id, Table) ->
    case quorate_sandbox_table:stop(Id, Epoch, Table) of
        {report, Report, Next} -> {decision({report, Report}), Next};
        Other -> {decision(Other), Table}
    end;
decide([ask], Id, Table) ->
    {decision(quorate_sandbox_table:ask(Id, {member(1), 0}, Table)), Table}.

decision({report, {started, _}}) -> started;
decision({report, {Ending, {_, _, Reason}}}) -> {Ending, Reason};
decision(Decision) when is_tuple(Decision) -> element(1, Decision);
decision(Decision) -> Decision.

change([add, Epoch, Mode], Id, #worker{table = Table, sandboxes = Sandboxes} = Worker) ->
    Pid = new_pid(),
    Worker#worker{table = quorate_sandbox_table:add(Id, Epoch, Mode, {Pid, Pid}, Table),
                  sandboxes = Sandboxes#{Id => Pid}};
change([refused, Epoch, Reason], Id, #worker{table = Table} = Worker) ->
    {_, Next} = quorate_sandbox_table:refused(Id, Epoch, Reason, Table),
    Worker#worker{table = Next};
change([take], Id, #worker{table = Table, sandboxes = Sandboxes} = Worker) ->
    {_, Next} = quorate_sandbox_table:take_others(maps:values(maps:remove(Id, Sandboxes)), Table),
    Worker#worker{table = Next};
change(Change, Id, #worker{table = Table, sandboxes = Sandboxes} = Worker) ->
    {ok, Entry} = quorate_sandbox_table:find(map_get(Id, Sandboxes), Table),
    Worker#worker{table = change_entry(Change, Entry, Table)}.

change_entry([started], #{sandbox := Sandbox}, Table) ->
    element(2, quorate_sandbox_table:started(Sandbox, new_pid(), Table));
change_entry([take_over, Epoch], Entry, Table) ->
    element(2, quorate_sandbox_table:take_over(Entry, Epoch, Table));
change_entry([stopping], Entry, Table) ->
    quorate_sandbox_table:stopping(Entry, Table);
change_entry([staying], Entry, Table) ->
    quorate_sandbox_table:staying(Entry, Table);
change_entry([ended, Ending, Reason], Entry, Table) ->
    element(2, quorate_sandbox_table:ended(Entry, Ending, Reason, Table)).
