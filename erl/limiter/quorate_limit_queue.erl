%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of the work that waits for a limit starts next, and when. Pure.
%%
%% Tenants take turns, and the work of a tenant starts in the order of its entries. Only tenants
%% that their own bounds allow to start are in line for a turn, so a step takes logarithmic time
%% however many are blocked. A rate is a sliding window over the times of the starts. Work
%% that was taken and has not started yet has a reservation, which counts like a start.
-module(quorate_limit_queue).

-export([new/1, configure/2, add/3, remove/3, take/2, enter/2, leave/2, usage/1, is_idle/1]).
-export([unreserve/2, count/3, restore/2, has_waiting/1, has_waiting/2, holds/3]).

-export_type([queue/0, limit/0, entry/0, hold/0]).

%% `tenants' has bounds for single tenants, in place of `per_tenant'.
-type limit() :: #{concurrency => pos_integer(), rate => {pos_integer(), pos_integer()},
                   per_tenant => quorate_limit:bounds(), paused => boolean(),
                   tenants => #{quorate_limit:tenant() => quorate_limit:bounds()}}.
-type entry() :: {Since :: integer(), Key :: term()}.
%% The bound that keeps work from starting. A rate allows no start before `Until'.
-type hold() :: {rate | tenant_rate, Until :: integer()} | {concurrency | tenant_concurrency, none}.

-record(tenant, {waiting = gb_sets:new() :: gb_sets:set(entry()),
                 running = 0 :: non_neg_integer(),
                 started = 0 :: non_neg_integer(), % within the period, or reserved
                 starts = queue:new() :: queue:queue(integer()), % its own of `tenant_starts'
                 turn = none :: non_neg_integer() | none}).

-record(queue, {limit :: limit(),
                tenants = #{} :: #{quorate_limit:tenant() => #tenant{}},
                turns = gb_trees:empty() :: gb_trees:tree(integer(), quorate_limit:tenant()),
                next_turn = 0 :: non_neg_integer(),
                waiting = 0 :: non_neg_integer(),
                running = 0 :: non_neg_integer(),
                started = 0 :: non_neg_integer(), % `starts' and reservations
                starts = queue:new() :: queue:queue(integer()),
                tenant_starts = queue:new() :: queue:queue({integer(), quorate_limit:tenant()})}).

-opaque queue() :: #queue{}.

%% Beyond this, only tenants with few entries are admitted, and beyond twice this none.
-define(WAITING_MAX, 50000).
-define(FEW, 10).

-spec new(limit()) -> queue().
new(Limit) -> #queue{limit = Limit}.

-spec configure(limit(), queue()) -> queue().
configure(Limit, #queue{limit = Limit} = Queue) ->
    Queue;
configure(Limit, #queue{tenants = Tenants} = Queue) ->
    maps:fold(fun put_tenant/3, Queue#queue{limit = Limit}, Tenants).

-spec add(quorate_limit:tenant(), entry(), queue()) -> {ok, queue()} | full.
add(Name, Entry, #queue{waiting = Count} = Queue) ->
    #tenant{waiting = Entries} = Tenant = tenant(Name, Queue),
    case Count < ?WAITING_MAX orelse Count < 2 * ?WAITING_MAX andalso gb_sets:size(Entries) < ?FEW
    of
        true -> {ok, put_tenant(Name, Tenant#tenant{waiting = gb_sets:insert(Entry, Entries)},
                                Queue#queue{waiting = Count + 1})};
        false -> full
    end.

-spec remove(quorate_limit:tenant(), entry(), queue()) -> queue().
remove(Name, Entry, #queue{waiting = Count} = Queue) ->
    #tenant{waiting = Entries} = Tenant = tenant(Name, Queue),
    put_tenant(Name, Tenant#tenant{waiting = gb_sets:delete(Entry, Entries)},
               Queue#queue{waiting = Count - 1}).

%% @doc Takes the entry that may start now, which then counts as running until {@link leave/2},
%% and has a reservation until {@link unreserve/2}.
%% Otherwise returns after how long a rate may allow a start.
-spec take(Now :: integer(), queue()) ->
          {ok, entry(), queue()} | {wait, pos_integer() | infinity, queue()}.
take(Now, Before) ->
    #queue{limit = Limit, turns = Turns} = Queue = expire_tenants(Now, expire(Now, Before)),
    case not gb_trees:is_empty(Turns)
        andalso allows(Limit, Queue#queue.running, Queue#queue.started) of
        true ->
            {_, Name, Others} = gb_trees:take_smallest(Turns),
            #tenant{waiting = Entries} = Tenant = tenant(Name, Queue),
            {Entry, Rest} = gb_sets:take_smallest(Entries),
            Taken = put_tenant(Name, Tenant#tenant{waiting = Rest, turn = none},
                               Queue#queue{turns = Others, waiting = Queue#queue.waiting - 1}),
            {ok, Entry, enter(Name, add_reserved(Name, 1, Taken))};
        false ->
            {wait, next_expiry(Now, Queue), Queue}
    end.

%% @doc Counts work as running, also beyond the limit.
-spec enter(quorate_limit:tenant(), queue()) -> queue().
enter(Name, Queue) -> add_running(Name, 1, Queue).

-spec leave(quorate_limit:tenant(), queue()) -> queue().
leave(Name, Queue) -> add_running(Name, -1, Queue).

-spec unreserve(quorate_limit:tenant(), queue()) -> queue().
unreserve(Name, Queue) -> add_reserved(Name, -1, Queue).

%% @doc Counts a start for the rates, also beyond the limit.
-spec count(quorate_limit:tenant(), At :: integer(), queue()) -> queue().
count(Name, At, Queue) -> count_tenant_start(Name, At, count_start(At, Queue)).

%% @doc Counts starts that an earlier limiter has saved.
-spec restore([{At :: integer(), quorate_limit:tenant() | none, Count :: pos_integer()}],
              queue()) -> queue().
restore(Saved, #queue{starts = Starts, tenant_starts = TenantStarts} = Before) ->
    All = [{At, Name} || {At, Name, Count} <- lists:sort(Saved), _ <- lists:seq(1, Count)],
    Merge = fun(New, Known) -> queue:from_list(lists:merge(New, queue:to_list(Known))) end,
    Queue = Before#queue{
              started = Before#queue.started + length(All),
              starts = Merge([At || {At, _} <- All], Starts),
              tenant_starts = Merge([Start || {_, Name} = Start <- All, Name =/= none],
                                    TenantStarts)},
    Add = fun(Name, Times, Q) ->
        change_starts(Name, length(Times), fun(Known) -> Merge(Times, Known) end, Q)
    end,
    ByTenant = maps:groups_from_list(fun({_, Name}) -> Name end, fun({At, _}) -> At end, All),
    maps:fold(Add, Queue, maps:remove(none, ByTenant)).

%% @doc Returns what holds back the work of these tenants, after {@link take/2} has found none. Of
%% several bounds that is the rate that is used up for longest.
-spec holds([quorate_limit:tenant()], Now :: integer(), queue()) ->
          #{quorate_limit:tenant() => hold()}.
holds(Names, Now, #queue{limit = Limit, running = Running, started = Started} = Queue) ->
    Bounds = per_tenant(Limit),
    Rate = used_up(rate, Limit, Started, Queue#queue.starts, Now),
    Hold = fun(Name) ->
        #tenant{running = Own} = Tenant = tenant(Name, Queue),
        Rates = used_up(tenant_rate, Bounds, Tenant#tenant.started, Tenant#tenant.starts, Now),
        lists:reverse(lists:keysort(2, Rates ++ Rate)) ++ full(tenant_concurrency, Bounds, Own)
            ++ full(concurrency, Limit, Running)
    end,
    maps:from_list([{Name, First} || Name <- Names, [First | _] <- [Hold(Name)]]).

-spec has_waiting(queue()) -> boolean().
has_waiting(#queue{waiting = Waiting}) -> Waiting > 0.

-spec has_waiting(quorate_limit:tenant(), queue()) -> boolean().
has_waiting(Name, Queue) -> not gb_sets:is_empty((tenant(Name, Queue))#tenant.waiting).

-spec usage(queue()) -> #{running | waiting := non_neg_integer(), oldest := integer() | none}.
usage(#queue{running = Running, waiting = Waiting, tenants = Tenants}) ->
    Firsts = [gb_sets:smallest(Entries) || #tenant{waiting = Entries} <- maps:values(Tenants),
                                           not gb_sets:is_empty(Entries)],
    #{running => Running, waiting => Waiting,
      oldest => lists:min([none | [Since || {Since, _} <- Firsts]])}.

%% @doc Returns whether a new queue would do the same.
-spec is_idle(queue()) -> boolean().
is_idle(#queue{tenants = Tenants, started = Started}) -> map_size(Tenants) + Started =:= 0.

%% Internals

tenant(Name, #queue{tenants = Tenants}) -> maps:get(Name, Tenants, #tenant{}).

add_running(Name, Count, #queue{running = Total} = Queue) ->
    #tenant{running = Running} = Tenant = tenant(Name, Queue),
    put_tenant(Name, Tenant#tenant{running = Running + Count},
               Queue#queue{running = Total + Count}).

%% Every change of a tenant ends here, which keeps the line up to date.
put_tenant(Name, #tenant{turn = Turn} = Tenant, #queue{turns = Turns, next_turn = Next} = Queue) ->
    case {may_start(Name, Tenant, Queue#queue.limit), Turn} of
        {true, none} ->
            store(Name, Tenant#tenant{turn = Next},
                  Queue#queue{turns = gb_trees:insert(Next, Name, Turns), next_turn = Next + 1});
        {false, _} when Turn =/= none ->
            store(Name, Tenant#tenant{turn = none},
                  Queue#queue{turns = gb_trees:delete(Turn, Turns)});
        _ ->
            store(Name, Tenant, Queue)
    end.

store(Name, #tenant{running = Running, started = Started} = Tenant, Queue) ->
    case Running + Started + gb_sets:size(Tenant#tenant.waiting) of
        0 -> Queue#queue{tenants = maps:remove(Name, Queue#queue.tenants)};
        _ -> Queue#queue{tenants = (Queue#queue.tenants)#{Name => Tenant}}
    end.

may_start(Name, #tenant{waiting = Entries, running = Running, started = Started}, Limit) ->
    Bounds = case Limit of
                 #{tenants := #{Name := Own}} -> Own;
                 #{} -> per_tenant(Limit)
             end,
    not gb_sets:is_empty(Entries) andalso allows(Bounds, Running, Started).

per_tenant(Limit) -> maps:get(per_tenant, Limit, #{}).

allows(#{concurrency := Max}, Running, _) when Running >= Max -> false;
allows(#{rate := {Max, _}}, _, Started) -> Started < Max;
allows(#{}, _, _) -> true.

full(Rule, #{concurrency := Max}, Running) when Running >= Max -> [{Rule, none}];
full(_, #{}, _) -> [].

%% Internals: rates

%% More than `Max' may have started, if the rate was lowered. Reservations are about to be starts.
used_up(Rule, #{rate := {Max, Ms}}, Started, Starts, Now) when Started >= Max ->
    [{Rule, nth(Started - Max, Starts, Now) + Ms}];
used_up(_, #{}, _, _, _) ->
    [].

nth(Skipped, Starts, Default) ->
    case queue:peek(Starts) of
        {value, At} when Skipped =:= 0 -> At;
        {value, _} -> nth(Skipped - 1, queue:drop(Starts), Default);
        empty -> Default
    end.

count_start(Now, #queue{limit = #{rate := _}, started = Started, starts = Starts} = Queue) ->
    Queue#queue{started = Started + 1, starts = insert(Now, Starts)};
count_start(_, Queue) ->
    Queue.

count_tenant_start(Name, Now, #queue{limit = #{per_tenant := #{rate := _}}} = Queue) ->
    change_starts(Name, 1, fun(Starts) -> insert(Now, Starts) end,
                  Queue#queue{tenant_starts = insert({Now, Name}, Queue#queue.tenant_starts)});
count_tenant_start(_, _, Queue) ->
    Queue.

%% Only under a test's clock can a start be earlier than the last start.
insert(Start, Starts) ->
    case queue:is_empty(Starts) orelse time_of(queue:get_r(Starts)) =< time_of(Start) of
        true -> queue:in(Start, Starts);
        false -> queue:in(queue:get_r(Starts), insert(Start, queue:drop_r(Starts)))
    end.

time_of({At, _}) -> At;
time_of(At) -> At.

add_reserved(Name, Count, #queue{started = Started} = Queue) ->
    change_starts(Name, Count, fun(Same) -> Same end, Queue#queue{started = Started + Count}).

change_starts(Name, Count, Change, Queue) ->
    #tenant{started = Started, starts = Starts} = Tenant = tenant(Name, Queue),
    put_tenant(Name, Tenant#tenant{started = Started + Count, starts = Change(Starts)}, Queue).

expire(Now, #queue{limit = Limit, starts = Starts, started = Started} = Queue) ->
    Ended = Now - quorate_limit:period_ms(Limit),
    case queue:peek(Starts) of
        {value, At} when At =< Ended ->
            expire(Now, Queue#queue{starts = queue:drop(Starts), started = Started - 1});
        _ ->
            Queue
    end.

expire_tenants(Now, #queue{limit = Limit, tenant_starts = Starts} = Queue) ->
    Ended = Now - quorate_limit:period_ms(per_tenant(Limit)),
    case queue:peek(Starts) of
        {value, {At, Name}} when At =< Ended ->
            expire_tenants(Now, change_starts(Name, -1, fun queue:drop/1,
                                              Queue#queue{tenant_starts = queue:drop(Starts)}));
        _ ->
            Queue
    end.

next_expiry(_, #queue{waiting = 0}) ->
    infinity;
next_expiry(Now, #queue{limit = Limit, starts = Starts, tenant_starts = TenantStarts}) ->
    Total = case queue:peek(Starts) of
                {value, At} -> At + quorate_limit:period_ms(Limit) - Now;
                empty -> infinity
            end,
    case queue:peek(TenantStarts) of
        {value, {First, _}} ->
            min(Total, First + quorate_limit:period_ms(per_tenant(Limit)) - Now);
        empty -> Total
    end.
