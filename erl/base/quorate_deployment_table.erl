%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What this node knows of deployments (c_src/node/releases/README.md),
%% for all of its processes:
%% the member's view, the deployment of each sandbox here, and which sandboxes have failed since
%% an open deployment began. The leader asks for these counts, and compares them.
%%
%% An outdated view only makes a sandbox keep an earlier state for longer.
-module(quorate_deployment_table).

-export([new/0, put_view/1, is_needed/1]).
-export([grant/3, join/2, regrant/2, forget/1, granted/1, origin/1, is_reverted/2, open_for/1]).
-export([deployed/1]).
-export([count/2, count_restart/1, count_write/1, timed_out/2, count_timeout/1, report/3]).

-export_type([view/0, order/0, grant/0, pin/0]).

%% `last' is the greatest number so far. `kept' are reverted, and not discarded.
-type view() :: #{last := non_neg_integer(), open := [{App :: binary(), pos_integer()}],
                  reverted := [pos_integer()], kept := [pos_integer()], atom() => term()}.
%% As in a start order; 0: the sandbox runs under no deployment.
-type order() :: {non_neg_integer(), view()} | none.
-type grant() :: #{app := binary(), deployment := non_neg_integer(), reverted := [pos_integer()]}.
%% Why a state is kept: a deployment began with it, or has written it and was reverted.
-type pin() :: {base | dropped, pos_integer()}.
-type kind() :: failed_starts | crashes | failed_calls | failed_checkpoints | exits
              | child_restarts.

-define(GRANTS, quorate_deployment_table).
-define(COUNTS, quorate_deployment_counts).
-define(NO_VIEW, #{last => 0, open => [], reverted => [], kept => []}).
%% Servers repeat a call with a request id after a second, which is no failure yet.
-define(TIMEOUT_MIN_MS, 1500).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    ?GRANTS = ets:new(?GRANTS, [named_table, public, {read_concurrency, true}]),
    ?COUNTS = ets:new(?COUNTS, [named_table, public, {write_concurrency, true}]),
    ok.

%% The view

-spec put_view(view()) -> ok.
put_view(#{last := Last, open := Open} = Given) ->
    View = maps:with(maps:keys(?NO_VIEW), Given),
    case view() of
        View ->
            ok;
        _ ->
            true = ets:insert(?GRANTS, {view, View}),
            Of = {element, 1, '$1'},
            HasEnded = [{'=<', Of, Last} | [{'=/=', Of, Number} || {_, Number} <- Open]],
            _ = ets:select_delete(?COUNTS, [{{'$1', '_'}, HasEnded, [true]}]),
            _ = [totals_before(App, Number, 0) || {App, Number} <- Open],
            ok
    end.

%% @doc Returns whether a state has to be kept. The owner of a reverted deployment keeps its base
%% until it is stopped.
-spec is_needed(pin()) -> boolean().
is_needed({Why, Number}) ->
    #{last := Last, open := Open, reverted := Reverted, kept := Kept} = view(),
    Number > Last orelse lists:keymember(Number, 2, Open)
        orelse lists:member(Number, case Why of base -> Reverted; dropped -> Kept end).

%% Sandboxes

%% @doc Notes a sandbox that starts, if it has the option `app'.
-spec grant(quorate:id(), Options :: term(), order()) -> ok.
grant(Id, #{app := App}, Order) when is_atom(App) ->
    ok = forget(Id),
    add_grant(Id, atom_to_binary(App), Order);
grant(Id, _, _) ->
    forget(Id).

%% @doc Notes a running sandbox that may have just got the option. The log allows that only on the
%% current release.
-spec join(quorate:id(), Options :: map()) -> ok.
join(Id, #{app := App}) when is_atom(App) ->
    add_grant(Id, atom_to_binary(App), none);
join(_, _) ->
    ok.

%% @doc Follows a sandbox that continues under a new epoch.
-spec regrant(quorate:id(), order()) -> ok.
regrant(Id, Order) ->
    case granted(Id) of
        #{app := App} -> true = ets:insert(?GRANTS, {{grant, Id}, of_order(App, Order)}), ok;
        none -> ok
    end.

-spec forget(quorate:id()) -> ok.
forget(Id) ->
    case granted(Id) of
        #{app := App} -> _ = totals(App, 0, -length(ets:take(?GRANTS, {grant, Id}))), ok;
        none -> ok
    end.

-spec granted(quorate:id()) -> grant() | none.
granted(Id) -> lookup({grant, Id}, none).

%% @doc Returns the sandboxes of an application that run here under a deployment.
-spec deployed(App :: binary()) -> [quorate:id()].
deployed(App) ->
    ets:select(?GRANTS, [{{{grant, '$1'}, #{app => App, deployment => '$2'}}, [{'>', '$2', 0}],
                          ['$1']}]).

%% @doc Describes the code that writes the state of a sandbox here.
-spec origin(quorate:id()) -> #{schema => non_neg_integer(), deployment => pos_integer()}.
origin(Id) ->
    case granted(Id) of
        #{app := App, deployment := Number} ->
            Origin = case quorate_release:schema(App) of
                         none -> #{};
                         Schema -> #{schema => Schema}
                     end,
            case Number of
                0 -> Origin;
                _ -> Origin#{deployment => Number}
            end;
        none ->
            #{}
    end.

%% @doc Returns whether the sandbox here has run under a deployment that the order calls reverted.
-spec is_reverted(quorate:id(), order()) -> boolean().
is_reverted(Id, {_, #{reverted := Reverted}}) ->
    lists:member(maps:get(deployment, origin(Id), 0), Reverted);
is_reverted(_, none) ->
    false.

%% @doc Returns the open deployment of the application of a sandbox here.
-spec open_for(quorate:id()) -> {ok, pos_integer()} | none.
open_for(Id) ->
    case {granted(Id), maps:from_list(maps:get(open, view()))} of
        {#{app := App}, Open} when is_map_key(App, Open) -> {ok, map_get(App, Open)};
        _ -> none
    end.

%% Failures

%% @doc Counts a sandbox once for each kind, so that one broken sandbox can't fail a release.
%% That the old release lacks a new module must not excuse failures of the new release.
-spec count(quorate:id(), kind() | no_code) -> ok.
count(Id, no_code) ->
    case origin(Id) of
        #{deployment := _} -> count(Id, failed_calls);
        #{} -> ok
    end;
count(Id, Kind) ->
    case granted(Id) of
        #{app := App} ->
            _ = [count_in({Number, current_round(Number)}, Kind, Id)
                 || {Of, Number} <- maps:get(open, view()), Of =:= App],
            ok;
        none ->
            ok
    end.

%% @doc Counts that a supervisor in a sandbox has restarted a child. Some do that all the time, so
%% the leader compares rates, and these restarts are counted outside of deployments too.
-spec count_restart(quorate:id()) -> ok.
count_restart(Id) ->
    case granted(Id) of
        #{app := App} -> ok = count(Id, child_restarts), _ = totals(App, 1, 0), ok;
        none -> ok
    end.

-spec count_write(Deployment :: non_neg_integer()) -> ok.
count_write(0) -> ok;
count_write(Number) -> add({Number, writes}).

%% @doc Tells the node of a process that a call to it has timed out. Only the caller knows that.
-spec timed_out(pid(), WaitedMs :: pos_integer()) -> ok.
timed_out(Pid, WaitedMs) ->
    _ = WaitedMs >= ?TIMEOUT_MIN_MS andalso maps:get(open, view()) =/= []
        andalso erlang:send({quorate_agent, node(Pid)}, {call_timed_out, Pid},
                            [noconnect, nosuspend]),
    ok.

%% @doc Counts such a call, on the node of the process.
-spec count_timeout(pid()) -> ok.
count_timeout(Pid) when node(Pid) =:= node() ->
    case process_info(Pid, group_leader) of
        {group_leader, Leader} ->
            case quorate_node_table:context(Leader) of
                {ok, Id, _} -> count(Id, failed_calls);
                error -> ok
            end;
        undefined ->
            ok
    end;
count_timeout(_) ->
    ok.

%% @doc Answers the leader's survey, after it has run the user's check. Each time that an
%% operator accepts the failures so far, a round with new counts begins.
-spec report(binary(), pos_integer(), Round :: non_neg_integer()) ->
          #{atom() => non_neg_integer() | binary()}.
report(App, Number, Round) ->
    _ = Round > current_round(Number) andalso ets:insert(?COUNTS, {{Number, round}, Round}),
    Check = case quorate_release:check(App, Number) of
                ok -> [];
                {error, Why} -> [{failed_check, Why}]
            end,
    Kinds = [failed_starts, crashes, failed_calls, failed_checkpoints, exits, child_restarts,
             crash_loops],
    {RestartsBefore, MsBefore} = totals_before(App, Number, Round),
    {Restarts, Ms} = totals(App, 0, 0),
    maps:from_list([{writes, counted({Number, writes})},
                    {restarts, Restarts - RestartsBefore}, {running_ms, max(1, Ms - MsBefore)},
                    {all_restarts, Restarts}, {all_running_ms, max(1, Ms)} | Check]
                   ++ [{Kind, counted({Number, Round, Kind})} || Kind <- Kinds]).

%% Internals

%% A sandbox that crashes a second time is in a crash loop.
count_in({Number, Round} = Stage, Kind, Id) ->
    case ets:insert_new(?COUNTS, {{Number, Round, Kind, Id}, 0}) of
        true -> add({Number, Round, Kind});
        false when Kind =:= crashes; Kind =:= failed_starts -> count_in(Stage, crash_loops, Id);
        false -> ok
    end.

view() -> lookup(view, ?NO_VIEW).

%% Callers need not be workers.
lookup(Key, Default) ->
    Rows = case ets:whereis(?GRANTS) of
               undefined -> [];
               _ -> ets:lookup(?GRANTS, Key)
           end,
    case Rows of
        [{_, Value}] -> Value;
        _ -> Default
    end.

add_grant(Id, App, Order) ->
    case ets:insert_new(?GRANTS, {{grant, Id}, of_order(App, Order)}) of
        true -> _ = totals(App, 0, 1), ok;
        false -> ok
    end.

%% Adds restarts or sandboxes to an application. Returns its restarts on this node, and the running
%% time of all its sandboxes: the sum of their ends, or of the present, minus that of their starts.
totals(App, NewRestarts, NewSandboxes) ->
    Now = quorate_deadline:now_ms(),
    Changes = [{2, NewRestarts}, {3, NewSandboxes}, {4, -NewSandboxes * Now}],
    [Restarts, Running, Sum] = ets:update_counter(?GRANTS, {totals, App}, Changes, {key, 0, 0, 0}),
    {Restarts, Sum + Running * Now}.

%% Returns the totals of when this node first heard of a round.
totals_before(App, Number, Round) ->
    Key = {Number, Round, totals},
    case ets:lookup(?COUNTS, Key) of
        [{_, Totals}] ->
            Totals;
        [] ->
            Totals = totals(App, 0, 0),
            true = ets:insert(?COUNTS, {Key, Totals}),
            Totals
    end.

current_round(Number) -> counted({Number, round}).

counted(Key) -> lists:sum([Count || {_, Count} <- ets:lookup(?COUNTS, Key)]).

add(Key) ->
    _ = ets:update_counter(?COUNTS, Key, 1, {Key, 0}),
    ok.

of_order(App, {Number, #{reverted := Reverted}}) ->
    #{app => App, deployment => Number, reverted => Reverted};
of_order(App, none) ->
    #{app => App, deployment => 0, reverted => []}.
