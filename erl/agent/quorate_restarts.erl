%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Prioritizes new sandboxes over the restarts of a lost worker's sandboxes. Pure.
%%
%% Orders for restarts come in batches. If a batch were started at once, its processes would fill
%% the run queues and occupy the CPUs of the host, and a new sandbox would wait for all of them.
%% So while sandboxes are created here, restarts queue up, and begin in short turns:
%%
%% ```
%%   new       |=|          |=|
%%   restarts     |=|=|=|      |=|=|=|       |=|=|=|
%%                ^ when a new one runs      ^ or after some milliseconds
%% '''
%%
%% The longer the queue, the longer the turns, so the leader sets the pace by the size of its
%% batches. A start that outlasts a turn waits for something of its own, and holds up no other.
-module(quorate_restarts).

-export([new/1, created/3, add/2, next/2, done/2, turn/1, is_idle/1, is_creating/1]).

-export_type([restarts/0]).

%% After a creation, more are expected.
-define(CREATING_MS, 50).
%% Restarts of a turn: for each one that may run at a time, or this part of the queue.
-define(TURN_MIN, 3).
-define(TURN_PART, 8).
%% Orders that wait. Further ones push the first ones out.
-define(QUEUE_MAX, 1024).

-record(restarts,
        {width :: pos_integer(),                 % how many may run at a time
         queue = queue:new() :: queue:queue(map()),
         length = 0 :: non_neg_integer(),
         begun = #{} :: #{quorate:id() => boolean()}, % don't run yet; true: in this turn
         left = 0 :: integer(),                  % how many more may begin in it
         is_slow = false :: boolean(),           % a start has outlasted the last turn
         created :: quorate:id() | undefined,    % the last new one, and when
         created_at :: integer() | undefined}).

-opaque restarts() :: #restarts{}.

%% @doc Beside creations, restarts get half of the schedulers.
-spec new(Schedulers :: pos_integer()) -> restarts().
new(Schedulers) ->
    turn(#restarts{width = max(1, Schedulers div 2)}).

%% @doc Notes a start that somebody waits for.
-spec created(quorate:id(), Now :: integer(), restarts()) -> restarts().
created(Id, Now, Restarts) ->
    Restarts#restarts{created = Id, created_at = Now}.

-spec add(#{id := quorate:id(), _ => _}, restarts()) -> restarts().
add(Order, #restarts{queue = Queue, length = Length} = Restarts) ->
    Restarts#restarts{queue = queue:in(Order, Queue), length = Length + 1}.

%% @doc Returns the order to be carried out now.
-spec next(Now :: integer(), restarts()) -> {map(), restarts()} | none.
next(Now, #restarts{queue = Queue, length = Length, begun = Begun, left = Left} = Restarts) ->
    case Length > 0 andalso may_begin(Now, Restarts) of
        true ->
            {{value, #{id := Id} = Order}, Rest} = queue:out(Queue),
            {Order, Restarts#restarts{queue = Rest, length = Length - 1,
                                      begun = Begun#{Id => true}, left = Left - 1}};
        false ->
            none
    end.

%% @doc Notes that a sandbox runs. After the last new one the next restarts may begin: the members
%% are busy with it now, and this node is awake anyway.
-spec done(quorate:id(), restarts()) -> {restarted | created | other, restarts()}.
done(Id, #restarts{begun = Begun} = Restarts) when is_map_key(Id, Begun) ->
    {restarted, Restarts#restarts{begun = maps:remove(Id, Begun), is_slow = false}};
done(Id, #restarts{created = Id} = Restarts) ->
    {created, turn(Restarts#restarts{created = undefined})};
done(_, Restarts) ->
    {other, Restarts}.

%% @doc Begins the next turn, since the time of one is over, or there is nothing to do.
-spec turn(restarts()) -> restarts().
turn(#restarts{width = Width, length = Length, begun = Begun} = Restarts) ->
    Recent = maps:from_list([{Id, false} || {Id, true} <- maps:to_list(Begun)]),
    Restarts#restarts{begun = Recent, left = max(?TURN_MIN * Width, Length div ?TURN_PART),
                      is_slow = map_size(Recent) < map_size(Begun)}.

%% @doc Returns whether no restart waits, or has begun lately.
-spec is_idle(restarts()) -> boolean().
is_idle(#restarts{length = Length, begun = Begun}) ->
    Length =:= 0 andalso map_size(Begun) =:= 0.

%% @doc Returns whether the last new sandbox has not begun to run.
-spec is_creating(restarts()) -> boolean().
is_creating(#restarts{created = Id}) -> Id =/= undefined.

%% Internals

may_begin(Now, #restarts{created_at = At, length = Length})
  when At =:= undefined; Now - At >= ?CREATING_MS; Length > ?QUEUE_MAX ->
    true;
may_begin(_, #restarts{width = Width, begun = Begun, left = Left, is_slow = IsSlow}) ->
    Left > 0 andalso (IsSlow orelse map_size(Begun) < Width).
