%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc For tests of servers: advances the clock of one test, and waits for the work of its servers.
%% Each test has a scope, a prefix of ids with a clock of its own (quorate_server_table).
%%
%% The clock stops at each timer on the way. So timers fire in their order, and the timers that
%% their callbacks set fire too. With `await_jobs' it also stops at the timeouts of jobs, and waits
%% for running work before it moves.
%%
%% It looks at all servers at the beginning and at the end, and in between only at those that have
%% done something (quorate_server_table:take_touched/1).
-module(quorate_server_clock).

-include("../quorate_server.hrl").

-export([advance/1, await_tasks/1, share/2]).

-record(clock, {scope :: binary(),
                target :: non_neg_integer(), % an offset
                %% When each server's next timer or timeout is due, and the same in their order.
                times = #{} :: #{quorate:id() => integer()},
                order = gb_sets:empty() :: gb_sets:set({integer(), quorate:id()}),
                slow = [] :: [{quorate:id(), tuple()}]}). % work that has used up its wait

-define(PAGE, 1000).
-define(CALL_MS, 15000).
-define(LOOK_MS, 2).
-define(AWAIT_JOBS_MS, 5000).
%% With `skip_pauses', work that has failed so often in a row would be repeated for ever.
-define(FAILURES_MAX, 25).

%% @doc Returns once the effects of all timers up to the new time are saved.
-spec advance(non_neg_integer()) -> ok | {error, quorate_server:reason()}.
advance(Ms) when is_integer(Ms), Ms >= 0 ->
    case quorate_server_table:scope() of
        <<>> ->
            {error, {badarg, no_test}};
        Scope ->
            %% A delay is rounded up by a millisecond.
            Rounding = case quorate_server_table:is_manual() of true -> 0; false -> 1 end,
            Target = quorate_server_table:offset() + Ms + Rounding,
            try step(all, #clock{scope = Scope, target = Target})
            catch throw:{error, Reason} -> {error, Reason}
            end
    end.

%% @doc Returns once no server of the test is working, and all results are saved. `failing': with
%% the test's options this work would have to succeed, and doesn't.
-spec await_tasks(pos_integer()) ->
          ok | {error, {busy, [quorate:id()]} | {failing, quorate:id(), quorate_server:work()}
                       | quorate_server:reason()}.
await_tasks(Timeout) ->
    case quorate_server_table:scope() of
        <<>> ->
            {error, {badarg, no_test}};
        Scope ->
            try await_tasks(Scope, [], quorate_deadline:in(Timeout))
            catch throw:{error, Reason} -> {error, Reason}
            end
    end.

%% @doc Sets the clock of a scope on this node, for a test on another node.
%% The offset is how many ms that clock has been advanced.
-spec share(Scope :: binary(), Offset :: non_neg_integer()) -> ok.
share(Scope, Offset) ->
    ok = quorate_server_table:adopt_scope(Scope),
    quorate_server_table:put_offset(Offset).

%% Internals

%% Polls the servers. A server may pass work to a server that was asked before it, so two passes
%% have to find no server busy and the same stored versions. Then the calling process waits for the
%% notices of its subscriptions.
await_tasks(Scope, Before, Until) ->
    Now = [{Id, activity(Server)} || #{id := Id} = Server <- servers(Scope)],
    Changed = [Id || {Id, _} <- (Now -- Before) ++ (Before -- Now)],
    case {lists:usort([Id || {Id, busy} <- Now] ++ Changed), quorate_deadline:left(Until)} of
        {[], _} ->
            lists:foreach(fun({Id, _}) -> quorate_server_relay:catch_up(Id, unknown, Until) end,
                          Now);
        {Busy, 0} when Before =/= [] -> {error, {busy, Busy}};
        _ -> receive after ?LOOK_MS -> await_tasks(Scope, Now, Until) end
    end.

%% Returns `busy' if the server has tasks or running or queued work, and else its stored version.
activity(#{id := Id, status := sleeping}) ->
    stored_work(Id);
activity(#{id := Id}) ->
    case quorate:call(Id, {?REQUEST, tasks, #{}}, ?CALL_MS) of
        {ok, {ok, 0}} -> stored_work(Id);
        _ -> busy
    end.

stored_work(Id) ->
    case quorate_outbox_client:read(Id) of
        {ok, Work, Version} ->
            IsActive = fun(#{status := Status}) -> Status =:= running orelse Status =:= queued end,
            case end_pauses(Id, [Item || #{status := waiting} = Item <- Work,
                                         not quorate_server_namesakes:is_behind(Item)])
                orelse lists:any(IsActive, Work) of
                true -> busy;
                false -> Version
            end;
        {error, Reason} ->
            throw({error, Reason})
    end.

%% Returns whether the paused work of a server is attempted now. With the test's option
%% `repeat_projections', project/3 gets each version twice. If only the second call fails, the row
%% is correct, and no assertion of the test would notice; so that failure is an error here.
end_pauses(_, []) ->
    false;
end_pauses(Id, Paused) ->
    Skips = quorate_server_table:has_flag(skip_pauses),
    Repeats = quorate_server_table:has_flag(repeat_projections),
    IsFailing = fun(#{failures := Failures}) when Skips -> Failures >= ?FAILURES_MAX;
                   (#{failures := Failures, kind := Kind}) ->
                        Repeats andalso Kind =:= projection andalso Failures > 0
                end,
    case lists:filter(IsFailing, Paused) of
        [Item | _] -> throw({error, {failing, Id, Item}});
        [] when Skips -> _ = quorate_server_work:skip_pauses(Id), true; % else the next pass does
        [] -> false
    end.

%% Looks at these servers and the touched ones, moves the clock to the earliest timer, has its
%% server fire it, and repeats that up to the target.
step(Ids, #clock{scope = Scope, target = Target} = Before) ->
    Seen = tell_new(look(Ids, Scope), #{}, Scope),
    {Servers, Left} =
        case quorate_server_table:has_flag(await_jobs) of
            true -> await_jobs(maps:keys(Seen), Before, none, quorate_deadline:in(?AWAIT_JOBS_MS));
            false -> {Seen, []}
        end,
    Note = fun(Id, _, Clock) ->
        Timeouts = [At || {Own, {run, _, At}} <- Left, Own =:= Id],
        put_time(Id, lists:min([infinity | Timeouts] ++ [At || #{at := At} <- timers(Id)]), Clock)
    end,
    #clock{order = Order} = Clock = maps:fold(Note, Before#clock{slow = Left}, Servers),
    Offset = quorate_server_table:offset(),
    Now = quorate_server_table:now() - Offset,
    case gb_sets:next(gb_sets:iterator(Order)) of
        {{At, Id}, _} when At - Now =< Target ->
            ok = set(Scope, max(Offset, At - Now)),
            ok = tell([Id]),
            step([Id | [Working || {Working, _} <- Left]], Clock);
        _ when Offset < Target ->
            ok = set(Scope, Target),
            step(all, Clock);
        _ ->
            ok
    end.

%% While a server is told, it may pass work on. A server that was told before is left to the next
%% step, or a busy one would keep the clock from moving.
tell_new(Found, Told, Scope) ->
    _ = [quorate_server_table:touch(Scope, Id) || Id <- maps:keys(Found), is_map_key(Id, Told)],
    case lists:sort(maps:to_list(maps:without(maps:keys(Told), Found))) of
        [] ->
            Told;
        New ->
            ok = tell([Id || {Id, #{status := Status}} <- New, Status =/= sleeping]),
            tell_new(look([], Scope), maps:merge(Told, Found), Scope)
    end.

put_time(Id, At, #clock{times = Times, order = Before} = Clock) ->
    Order = gb_sets:delete_any({maps:get(Id, Times, infinity), Id}, Before),
    case At of
        infinity -> Clock#clock{times = maps:remove(Id, Times), order = Order};
        _ -> Clock#clock{times = Times#{Id => At}, order = gb_sets:insert({At, Id}, Order)}
    end.

%% Returns the rows of these servers and of the touched ones. A deleted server counts as sleeping.
look(Ids, Scope) ->
    Answers = quorate_remote:multicall(nodes(), quorate_server_table, take_touched, [Scope],
                                       ?CALL_MS),
    Touched = quorate_server_table:take_touched(Scope) ++ [Id || {ok, Some} <- Answers, Id <- Some],
    case Ids of
        all -> maps:from_list([{Id, Row} || #{id := Id} = Row <- servers(Scope)]);
        _ -> maps:from_list([{Id, server(Id)} || Id <- lists:usort(Ids ++ Touched)])
    end.

server(Id) ->
    case quorate_client:sandbox(Id, #{}) of
        {ok, Row} -> Row;
        {error, not_found} -> #{id => Id, status => sleeping};
        {error, Reason} -> throw({error, Reason})
    end.

%% Returns the servers, and the work that is still under way. As in await_tasks/3, two passes have
%% to agree. Pauses are left to the clock.
await_jobs(Ids, #clock{scope = Scope, slow = Slow} = Clock, Before, Until) ->
    Servers = look(Ids, Scope),
    Now = [{Id, Each} || {Id, Row} <- lists:sort(maps:to_list(Servers)), Each <- progress(Row)],
    Active = [Pair || {_, Each} = Pair <- Now, element(1, Each) =/= version],
    case Now =:= Before andalso Active -- Slow =:= [] orelse quorate_deadline:left(Until) =:= 0 of
        true -> {Servers, Active};
        false -> receive after ?LOOK_MS -> await_jobs(maps:keys(Servers), Clock, Now, Until) end
    end.

%% Returns the runs and the active work of a server, or its stored version if it has neither.
progress(#{id := Id} = Server) ->
    Runs = runs(Server),
    case quorate_outbox_client:read(Id) of
        {ok, Work, Version} ->
            case Runs ++ [{work, maps:with([kind, id, to], Item)}
                          || #{status := Status} = Item <- Work,
                             Status =:= running orelse Status =:= queued] of
                [] -> [{version, Version}];
                Active -> Active
            end;
        {error, Reason} ->
            throw({error, Reason})
    end.

runs(#{status := sleeping}) ->
    [];
runs(#{id := Id}) ->
    case quorate:call(Id, {?REQUEST, runs, #{}}, ?CALL_MS) of
        {ok, {ok, Runs}} -> [{run, Number, Deadline} || {Number, Deadline} <- Runs];
        _ -> [] % it has just ended, and the stored work tells what is left
    end.

%% The test's next server may start on any node, so all nodes get the time. Failures are ignored,
%% since some nodes may not run Quorate.
set(Scope, Offset) ->
    _ = quorate_remote:multicall(nodes(), ?MODULE, share, [Scope, Offset], ?CALL_MS),
    quorate_server_table:put_offset(Offset).

servers(Scope) ->
    Range = #{prefix => Scope, 'after' => Scope, limit => ?PAGE, consistency => linearizable},
    case quorate_pagination:all(quorate_pagination:new(fun quorate:sandboxes/1, id, Range)) of
        {error, Reason} -> throw({error, Reason});
        Rows -> Rows
    end.

timers(Id) ->
    case quorate:timers(Id) of
        {ok, Timers} -> Timers;
        {error, not_found} -> [];
        {error, Reason} -> throw({error, Reason})
    end.

%% Sends servers the clock's offset. A server answers after its earlier messages, and after it has
%% fired what is due.
tell(Ids) ->
    Request = {?REQUEST, {clock, quorate_server_table:offset()}, #{}},
    lists:foreach(fun(Id) ->
                          case quorate:call(Id, Request, ?CALL_MS) of
                              {ok, {ok, ok}} -> ok;
                              {ok, {error, Reason}} -> throw({error, Reason});
                              {error, not_found} -> ok;
                              {error, {ended, _}} -> ok; % it was deleted, or fell asleep
                              {error, Reason} -> throw({error, Reason})
                          end
                  end, Ids).
