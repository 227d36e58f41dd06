%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The request ids that a server has carried out, with their replies, so that a repeated call
%% gets the same reply and doesn't run again. They are saved in the same write as the state. Pure,
%% except for {@link new_id/0}, {@link time/1}, {@link new/1} and {@link reply/4}.
%%
%% Each attempt of a call carries the time of its first attempt, by the caller's clock. An id is
%% forgotten `Keep' ms after that time or after it ran, whichever is later, and `horizon' is the
%% newest time that was forgotten. An unknown id that is not newer than the horizon may have run,
%% so it is refused. Wrong clocks can therefore refuse a call, and never repeat one.
%% A horizon in the future refuses all new ids, so ids expire by the `steady' time of quorate_clock.
%%
%% The id of a call with `keep_for' is `long': its time is that much later. Nothing else marks it in
%% the stored value. Long ids have limits of their own, so that they can't block other calls for
%% days.
%%
%% The id of a call with `await' has a `hold': its time is raised, so that it outlasts the caller's
%% timeout. It is long while the call is pending. An answered id counts as its own kind again, and
%% expires by its own time if space is scarce. A hold is stored as a second entry, which earlier
%% releases take for another long id.
%%
%% An id that Quorate didn't make may be kept after its expiry (quorate_server_outside_ids).
%%
%% The ids are stored as a map. They are also listed in groups, in the order of their arrival, so
%% that an expiry reads few of them.
-module(quorate_server_requests).

-export([new_id/0, time/1, horizon/1, lower_horizon/2, issued/2, kind/1]).
-export([new/1, stored/1, find/5, put/5, prolong/4, reply/4, forget_replies/1]).
-export([mark_outside/2, hold/4, settle/4, pending/1, expires_between/5, expire/4]).
-export([is_empty/1, long_until/1, changed/1, saved/1]).

-export_type([requests/0, stored/0, outcome/0, kind/0]).

%% Inlined, because every later reply runs it.
-compile({inline, [has_id/2]}).

-type time() :: integer(). % Unix time in ms
%% `none': the reply has not been given yet, or was deleted with the state.
-type outcome() :: {ok, Reply :: term()} | none.
-type stored() :: {Horizon :: time(), #{term() => {time(), outcome()}}}.
-type kind() :: short | long.
%% With the kind and the time that the id would have without it.
-type hold() :: {pending | answered, kind(), time()}.
-type error() :: expired | busy | {not_saved, {limit, long_request_ids}}.

-record(group, {ids :: [term(), ...], % the newest first
                count :: pos_integer(),
                oldest :: time(),
                newest :: time(),
                bytes :: non_neg_integer()}).

%% The ids of one kind. In shared groups a few long ids would keep many small groups alive.
-record(table, {groups = [] :: [#group{}], % the newest first
                count = 0 :: non_neg_integer(),
                bytes = 0 :: non_neg_integer()}).

-record(requests, {ids = #{} :: #{term() => {time(), outcome()}},
                   holds = #{} :: #{term() => hold()},
                   short = #table{} :: #table{},
                   long = #table{} :: #table{},
                   outside = quorate_server_outside_ids:new()
                       :: quorate_server_outside_ids:outside(),
                   changed = [] :: [term()], % ids, since the last write
                   horizon = 0 :: time(),
                   expired_at = 0 :: time()}).

-opaque requests() :: #requests{}.

%% Limits the ids of one kind with their replies, since the stored value contains all of them.
-define(BYTES_MAX, 8 * 1024 * 1024).
-define(EXPIRE_EVERY_MS, 100).
-define(GROUP_MAX, 64). % ids
-define(HOLD(Id), {'$quorate_await', Id}).

%% @doc Returns `qr-TIME-RANDOM'. Doesn't touch the caller's random seed, which tests repeat.
-spec new_id() -> binary().
new_id() ->
    Unique = erlang:md5(term_to_binary({make_ref(), os:getpid(), os:system_time()})),
    <<"qr-", (integer_to_binary(quorate_clock:read(now)))/binary, "-",
      (binary:encode_hex(binary_part(Unique, 0, 10)))/binary>>.

%% @doc Reads the clock in a server's process.
-spec time(quorate_clock:kind()) -> time().
time(Kind) -> (quorate_host:worker()):time(Kind, os:system_time(millisecond)).

%% @doc Returns the time in an id from {@link new_id/0}, and `Now' for other ids.
-spec issued(term(), time()) -> time().
issued(<<"qr-", Time:13/binary, "-", _:20/binary>>, Now) ->
    try binary_to_integer(Time)
    catch error:badarg -> Now
    end;
issued(_, Now) ->
    Now.

-spec kind(Meta :: map()) -> kind().
kind(#{keep_for := _}) -> long;
kind(#{}) -> short.

%% @doc An id whose time is ahead counts as long.
-spec new(stored() | none) -> requests().
new(none) ->
    #requests{};
new({Horizon, Ids}) ->
    Now = quorate_clock:read(now),
    lists:foldl(fun(Pair, Requests) -> load(Pair, Now, Requests) end,
                #requests{horizon = Horizon, ids = Ids}, lists:keysort(2, maps:to_list(Ids))).

-spec stored(requests()) -> stored() | none.
stored(#requests{horizon = 0, ids = Ids}) when map_size(Ids) =:= 0 -> none;
stored(#requests{horizon = Horizon, ids = Ids}) -> {Horizon, Ids}.

%% @doc Decides about a call with an id.
-spec find({term(), Issued :: time()}, kind(), time(), quorate_server_options:options(),
           requests()) -> new | {done, outcome()} | {error, error()}.
find({Id, Issued}, Kind, Now, #{keep_request_ids := Keep} = Options, Requests) ->
    case Requests of
        #requests{ids = #{Id := {_, Outcome}}} -> {done, Outcome};
        #requests{horizon = Horizon} when Issued =< Horizon; Issued < Now - Keep ->
            {error, expired};
        #requests{} -> admit(Kind, Options, Requests)
    end.

%% @doc Returns whether an id is known, and was due to expire between these times.
-spec expires_between(term(), time(), time(), quorate_server_options:options(), requests()) ->
          boolean().
expires_between(Id, From, To, #{keep_request_ids := Keep}, #requests{ids = Ids}) ->
    case Ids of
        #{Id := {Time, _}} -> From =< Time + Keep andalso Time + Keep =< To;
        #{} -> false
    end.

%% @doc Adds an id that {@link find/5} has not found. It is kept beyond the later of both times.
-spec put({term(), Issued :: time()}, kind(), time(), outcome(), requests()) -> requests().
put({Id, Issued}, Kind, Time, Outcome, #requests{ids = Ids} = Requests)
  when not is_map_key(Id, Ids) ->
    Known = {max(Issued, Time), Outcome},
    add(Kind, {Id, Known}, note([Id], Requests#requests{ids = Ids#{Id => Known}})).

%% @doc Has a new id retained after its expiry.
-spec mark_outside(term(), requests()) -> requests().
mark_outside(Id, #requests{ids = Ids, outside = Outside} = Requests) ->
    change(quorate_server_outside_ids:mark(Id, Ids, Outside), Requests).

%% @doc Keeps a known id as a long one, beyond the later of both times. `same': it is kept beyond
%% `Issued' already, as after an earlier copy of the same call.
-spec prolong({term(), Issued :: time()}, time(), quorate_server_options:options(), requests()) ->
          {ok, requests()} | same | {error, error()}.
prolong({Id, Issued}, Time, Options, #requests{ids = Ids, holds = Holds} = Requests) ->
    #{Id := {Until, Outcome}} = Ids,
    case maps:get(Id, Holds, {answered, short, Until}) of
        {_, _, Own} when Own >= Issued ->
            same;
        {Status, _, _} ->
            Without = remove(Id, Requests),
            case admit(long, Options, Without) of
                new -> {ok, insert(Id, {Until, Outcome}, {Status, long, max(Issued, Time)},
                                   Without)};
                {error, Reason} -> {error, Reason}
            end
    end.

%% @doc Keeps a known id beyond the deadline of a caller that awaits its reply, by the caller's
%% clock and by the server's. `same': an earlier copy of the call has done that.
-spec hold({term(), CallersDeadline :: time()}, kind(), Deadline :: time(), requests()) ->
          {ok, requests()} | same.
hold({Id, Wanted}, Kind, Deadline, #requests{ids = Ids, holds = Holds} = Requests) ->
    #{Id := {Until, Outcome}} = Ids,
    case maps:get(Id, Holds, {pending, Kind, Until}) of
        _ when Until >= Wanted ->
            same;
        {_, OwnKind, Own} ->
            {ok, insert(Id, {max(Wanted, Deadline), Outcome}, {pending, OwnKind, Own},
                        remove(Id, Requests))}
    end.

%% @doc Notes that the call of a pending id has its answer. The id still lasts until the deadline,
%% since the answer may get lost.
-spec settle(term(), time(), quorate_server_options:options(), requests()) -> requests().
settle(Id, Now, #{keep_request_ids := Keep}, #requests{ids = Ids, holds = Holds} = Requests) ->
    case Holds of
        #{Id := {pending, Kind, Own}} ->
            #{Id := {Deadline, Outcome}} = Ids,
            insert(Id, {Deadline - Keep, Outcome}, {answered, Kind, max(Own, Now)},
                   remove(Id, Requests));
        #{} ->
            Requests
    end.

-spec pending(requests()) -> [term()].
pending(#requests{holds = Holds}) -> [Id || {Id, {pending, _, _}} <- maps:to_list(Holds)].

%% @doc Notes a reply that was given later. The id's time starts again, since its caller may be
%% between two attempts. The time of the last expiry is recent enough for that. `same': the id is
%% unknown, or has a reply.
-spec reply(term(), term(), quorate_server_options:options(), requests()) ->
          {ok, requests()} | same.
reply(Id, Reply, Options, #requests{ids = Ids, holds = Holds, expired_at = Recently} = Requests) ->
    case {Ids, Holds} of
        {#{Id := {Time, none}}, #{Id := {_, _, _} = Hold}} ->
            Replied = insert(Id, {Time, {ok, Reply}}, Hold, remove(Id, Requests)),
            {ok, settle(Id, time(now), Options, Replied)};
        {#{Id := {Time, none}}, #{}} ->
            Later = if Time < Recently -> Recently; true -> Time end,
            case quorate_server_outside_ids:release(Id, Ids, Requests#requests.outside) of
                other -> {ok, update(has_id(Id, Time), Ids#{Id := {Later, {ok, Reply}}},
                                     note([Id], Requests))};
                _ -> {ok, put({Id, Later}, short, Later, {ok, Reply}, remove(Id, Requests))}
            end;
        _ ->
            same
    end.

%% @doc Keeps the ids without their replies, which may contain deleted data.
-spec forget_replies(requests()) -> requests().
forget_replies(#requests{ids = Ids} = Requests) ->
    Forget = fun(?HOLD(_), Hold) -> Hold; (_, {Time, _}) -> {Time, none} end,
    update(fun(_) -> true end, maps:map(Forget, Ids), Requests).

%% @doc Forgets old ids. The time of an id starts again instead while a caller waits for it.
-spec expire(time(), Waiting :: #{{id, term()} | reference() => term()},
             quorate_server_options:options(), requests()) -> requests().
expire(Now, _, _, #requests{expired_at = At} = Requests) when abs(Now - At) < ?EXPIRE_EVERY_MS ->
    Requests;
expire(Now, Waiting, #{keep_request_ids := Keep} = Options, #requests{ids = All} = Requests) ->
    Limit = Now - Keep,
    case [{Id, Time} || #group{oldest = Oldest, ids = Own} <- groups(Requests), Oldest < Limit,
                        Id <- Own, {Time, _} <- [map_get(Id, All)], Time < Limit]
        ++ dispensable(Limit, Options, Requests) of
        [] ->
            prune(Now, Options, Requests#requests{expired_at = Now});
        Old ->
            Expire = fun({Id, _}, R) when is_map_key({id, Id}, Waiting) -> renew(Id, Now, R);
                        ({Id, Time}, R) -> forget(Id, Time, R)
                     end,
            Expired = lists:foldl(Expire, Requests#requests{expired_at = Now}, Old),
            Latest = lists:max([element(1, map_get(Id, All)) || {Id, _} <- Old]),
            #requests{ids = Left} = Expired,
            Gone = [{Id, {Time, element(2, map_get(Id, All))}}
                    || {Id, Time} <- lists:keysort(2, Old), not is_map_key(Id, Left)],
            Updated = update(fun(#group{oldest = Oldest}) -> Oldest =< Latest end, Left, Expired),
            prune(Now, Options, lists:foldl(fun retain/2, Updated, Gone))
    end.

-spec horizon(requests()) -> time().
horizon(#requests{horizon = Horizon}) -> Horizon.

%% @doc Only for an operator: forgotten ids from after this time can then run again.
-spec lower_horizon(time(), requests()) -> requests().
lower_horizon(Time, #requests{horizon = Horizon} = Requests) when Time < Horizon ->
    Requests#requests{horizon = Time}.

-spec is_empty(requests()) -> boolean().
is_empty(#requests{ids = Ids}) -> map_size(Ids) =:= 0.

%% @doc Returns the latest time of a long, held or outside id, or 0.
-spec long_until(requests()) -> time().
long_until(#requests{holds = Holds, long = #table{groups = Long}, outside = Outside} = Requests) ->
    Groups = case map_size(Holds) of
                 0 -> Long;
                 _ -> groups(Requests)
             end,
    lists:max([quorate_server_outside_ids:until(Outside) | [G#group.newest || G <- Groups]]).

%% @doc Returns the ids that have changed since {@link saved/1}, as hints for their encoding.
-spec changed(requests()) -> [term()].
changed(#requests{changed = Changed}) -> Changed.

-spec saved(requests()) -> requests().
saved(#requests{changed = []} = Requests) -> Requests;
saved(Requests) -> Requests#requests{changed = []}.

%% Internals

note(Ids, #requests{changed = Changed} = Requests) -> Requests#requests{changed = Ids ++ Changed}.

change({Outside, Ids, Changed}, Requests) ->
    note(Changed, Requests#requests{ids = Ids, outside = Outside}).

retain(Pair, #requests{ids = Ids, outside = Outside} = Requests) ->
    change(quorate_server_outside_ids:retain(Pair, Ids, Outside), Requests).

prune(Now, #{max_request_ids := Max}, #requests{ids = Ids, outside = Outside} = Requests) ->
    change(quorate_server_outside_ids:prune({Now, Max}, Ids, Outside), Requests).

%% A hold is void once an earlier release has changed the time of its id, or deleted the state.
load({?HOLD(Id) = Key, Stored}, _, #requests{ids = Ids} = Requests) ->
    case {Stored, Ids} of
        {{Time, {ok, {_, _, _}}}, #{Id := {Time, _}}} -> Requests;
        _ -> note([Key], Requests#requests{ids = maps:remove(Key, Ids)})
    end;
load({Id, _} = Pair, Now, #requests{ids = Ids, horizon = Horizon, outside = Outside} = Requests) ->
    case quorate_server_outside_ids:load(Id, Horizon, Ids, Outside) of
        other -> load_id(Pair, Now, Requests);
        Change -> change(Change, Requests)
    end.

load_id({Id, {Time, Outcome}} = Pair, Now, #requests{ids = Ids, holds = Holds} = Requests) ->
    case Ids of
        #{?HOLD(Id) := {Time, {ok, {pending, _, _} = Hold}}} when Outcome =:= none ->
            add(long, Pair, Requests#requests{holds = Holds#{Id => Hold}});
        #{?HOLD(Id) := {Time, {ok, {_, Kind, Own}}}} ->
            add(Kind, Pair, Requests#requests{holds = Holds#{Id => {answered, Kind, Own}}});
        #{} when Time > Now -> add(long, Pair, Requests);
        #{} -> add(short, Pair, Requests)
    end.

%% An id whose own time is late enough needs no hold.
insert(Id, {Until, Outcome}, {_, Kind, Own}, Requests) when Own >= Until ->
    put({Id, Own}, Kind, Own, Outcome, Requests);
insert(Id, {Until, Outcome}, {Status, Kind, _} = Hold, #requests{ids = Ids} = Requests) ->
    Held = Requests#requests{ids = Ids#{?HOLD(Id) => {Until, {ok, Hold}}},
                             holds = (Requests#requests.holds)#{Id => Hold}},
    put({Id, Until}, case Status of pending -> long; answered -> Kind end, Until, Outcome,
        note([?HOLD(Id)], Held)).

remove(Id, #requests{ids = All, outside = Outside} = Before) ->
    Requests = case quorate_server_outside_ids:release(Id, All, Outside) of
                   other -> without_hold(Id, Before);
                   Change -> change(Change, Before)
               end,
    {{Time, _}, Ids} = maps:take(Id, Requests#requests.ids),
    update(has_id(Id, Time), Ids, Requests).

without_hold(Id, #requests{ids = Ids, holds = Holds} = Requests) when is_map_key(Id, Holds) ->
    note([?HOLD(Id)], Requests#requests{ids = maps:remove(?HOLD(Id), Ids),
                                        holds = maps:remove(Id, Holds)});
without_hold(_, Requests) ->
    Requests.

has_id(Id, Time) ->
    fun(#group{ids = Own, oldest = Oldest, newest = Newest}) ->
            Oldest =< Time andalso Time =< Newest andalso lists:member(Id, Own)
    end.

%% The answered ids that only their holds keep, if half of the space for their kind is used.
dispensable(_, _, #requests{holds = Holds}) when map_size(Holds) =:= 0 ->
    [];
dispensable(Limit, #{max_request_ids := Max, max_long_request_ids := LongMax}, Requests) ->
    #requests{holds = Holds, short = Short, long = Long} = Requests,
    Tables = [{short, Short, Max}, {long, Long, LongMax}],
    [{Id, Own} || {Scarce, #table{count = Count, bytes = Bytes}, Most} <- Tables,
                  2 * Count >= Most orelse 2 * Bytes >= ?BYTES_MAX,
                  {Id, {answered, Kind, Own}} <- maps:to_list(Holds), Kind =:= Scarce, Own < Limit].

%% These two leave the groups to their caller.
renew(Id, Now, Before) ->
    #requests{ids = #{Id := {Time, Outcome}} = Ids} = Requests = without_hold(Id, Before),
    note([Id], Requests#requests{ids = Ids#{Id := {max(Time, Now), Outcome}}}).

forget(Id, Time, Before) ->
    #requests{ids = Ids, horizon = Horizon} = Requests = without_hold(Id, Before),
    note([Id], Requests#requests{ids = maps:remove(Id, Ids), horizon = max(Horizon, Time)}).

admit(short, #{max_request_ids := Max}, #requests{short = #table{count = Count, bytes = Bytes}})
  when Count >= Max; Bytes >= ?BYTES_MAX ->
    {error, busy};
%% Not `busy', since there may be no space for days.
admit(long, #{max_long_request_ids := Max}, #requests{long = #table{count = Count, bytes = Bytes}})
  when Count >= Max; Bytes >= ?BYTES_MAX ->
    {error, {not_saved, {limit, long_request_ids}}};
admit(_, _, _) ->
    new.

groups(#requests{short = #table{groups = Short}, long = #table{groups = Long}}) -> Short ++ Long.

add(short, Pair, #requests{short = Table} = Requests) ->
    Requests#requests{short = append(Pair, Table)};
add(long, Pair, #requests{long = Table} = Requests) ->
    Requests#requests{long = append(Pair, Table)}.

append({Id, {Time, _}} = Pair, #table{groups = Groups, count = Count, bytes = Total}) ->
    Size = size_of(Pair),
    Next = case Groups of
               [#group{ids = Ids, oldest = Oldest, newest = Newest, bytes = Bytes} = Last | Older]
                 when Last#group.count < ?GROUP_MAX ->
                   [#group{ids = [Id | Ids], count = Last#group.count + 1, bytes = Bytes + Size,
                           oldest = min(Time, Oldest), newest = max(Time, Newest)} | Older];
               _ ->
                   [#group{ids = [Id], count = 1, oldest = Time, newest = Time, bytes = Size}
                    | Groups]
           end,
    #table{groups = Next, count = Count + 1, bytes = Total + Size}.

%% Replaces the ids, which differ only in the groups that `IsChanged' accepts.
update(IsChanged, Ids, #requests{short = Short, long = Long} = Requests) ->
    Requests#requests{ids = Ids, short = update_table(IsChanged, Ids, Short),
                      long = update_table(IsChanged, Ids, Long)}.

update_table(IsChanged, Ids, #table{groups = Groups, count = Count, bytes = Bytes}) ->
    update_groups(Groups, IsChanged, Ids, [], Count, Bytes).

update_groups([Old | Older], IsChanged, Ids, Newer, Count, Bytes) ->
    case IsChanged(Old) of
        false ->
            update_groups(Older, IsChanged, Ids, [Old | Newer], Count, Bytes);
        true ->
            %% One group, or none if all of its ids are gone.
            Pairs = [{Id, map_get(Id, Ids)} || Id <- Old#group.ids, is_map_key(Id, Ids)],
            #table{groups = New} = Left = lists:foldr(fun append/2, #table{}, Pairs),
            update_groups(Older, IsChanged, Ids, New ++ Newer,
                          Count - Old#group.count + Left#table.count,
                          Bytes - Old#group.bytes + Left#table.bytes)
    end;
update_groups([], _, _, Newer, Count, Bytes) ->
    #table{groups = lists:reverse(Newer), count = Count, bytes = Bytes}.

%% In the stored map a pair lacks the version byte and the header of the tuple.
size_of(Pair) -> byte_size(term_to_binary(Pair, [{minor_version, 2}])) - 3.
