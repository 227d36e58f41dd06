%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The request ids that a server has carried out, with their replies, so that a repeated call
%% gets the same reply and doesn't run again. They are saved in the same write as the state. Pure,
%% except for {@link new_id/0}, {@link time/1} and {@link new/1}.
%%
%% Each attempt of a call carries the time of its first attempt, by the caller's clock. An id is
%% forgotten `Keep' ms after that time or after it ran, whichever is later, and `horizon' is the
%% newest time that was forgotten. An unknown id that is not newer than the horizon may have run,
%% so it is refused. Wrong clocks can therefore refuse a call, and never repeat one.
%% A horizon in the future refuses all new ids, so ids expire by the `steady' time of quorate_clock.
%%
%% The id of a call with `keep_for' is `long': its time is that much later. Nothing else marks it in
%% the stored value, so earlier releases keep it as long, and answer its repetitions. Long ids have
%% limits of their own, so that they can't block other calls for days.
%%
%% The ids are stored as a map. They are also listed in groups, in the order of their arrival, so
%% that an expiry reads few of them.
-module(quorate_server_requests).

-export([new_id/0, time/1, horizon/1, lower_horizon/2, issued/2, kind/1]).
-export([new/1, stored/1, find/5, put/5, prolong/4, reply/3, forget_replies/1, expire/3]).
-export([is_empty/1, long_until/1, changed/1, saved/1]).

-export_type([requests/0, stored/0, outcome/0, kind/0]).

-type time() :: integer(). % Unix time in ms
%% `none': the reply has not been given yet, or was deleted with the state.
-type outcome() :: {ok, Reply :: term()} | none.
-type stored() :: {Horizon :: time(), #{term() => {time(), outcome()}}}.
-type kind() :: short | long.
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
                   short = #table{} :: #table{},
                   long = #table{} :: #table{},
                   changed = [] :: [term()], % ids, since the last write
                   horizon = 0 :: time(),
                   expired_at = 0 :: time()}).

-opaque requests() :: #requests{}.

%% Limits the ids of one kind with their replies, since the stored value contains all of them.
-define(BYTES_MAX, 8 * 1024 * 1024).
-define(EXPIRE_EVERY_MS, 100).
-define(GROUP_MAX, 64). % ids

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
    lists:foldl(fun({_, {Time, _}} = Pair, Requests) when Time > Now -> add(long, Pair, Requests);
                   (Pair, Requests) -> add(short, Pair, Requests)
                end, #requests{horizon = Horizon, ids = Ids}, lists:keysort(2, maps:to_list(Ids))).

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

%% @doc Adds an id that {@link find/5} has not found. It is kept beyond the later of both times.
-spec put({term(), Issued :: time()}, kind(), time(), outcome(), requests()) -> requests().
put({Id, Issued}, Kind, Time, Outcome, #requests{ids = Ids} = Requests)
  when not is_map_key(Id, Ids) ->
    Known = {max(Issued, Time), Outcome},
    add(Kind, {Id, Known}, note([Id], Requests#requests{ids = Ids#{Id => Known}})).

%% @doc Keeps a known id as a long one, beyond the later of both times. `same': it is kept beyond
%% `Issued' already, as after an earlier copy of the same call.
-spec prolong({term(), Issued :: time()}, time(), quorate_server_options:options(), requests()) ->
          {ok, requests()} | same | {error, error()}.
prolong({Id, Issued}, _, _, #requests{ids = Ids}) when element(1, map_get(Id, Ids)) >= Issued ->
    same;
prolong({Id, _} = Tagged, Time, Options, #requests{ids = Before} = Requests) ->
    {{_, Outcome}, Ids} = maps:take(Id, Before),
    Without = update(fun(#group{ids = Own}) -> lists:member(Id, Own) end, Ids, Requests),
    case admit(long, Options, Without) of
        new -> {ok, put(Tagged, long, Time, Outcome, Without)};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Notes a reply that was given later.
-spec reply(term(), term(), requests()) -> requests().
reply(Id, Reply, #requests{ids = Ids} = Requests) ->
    case Ids of
        #{Id := {Time, none}} ->
            update(fun(#group{ids = Own, oldest = Oldest, newest = Newest}) ->
                           Oldest =< Time andalso Time =< Newest andalso lists:member(Id, Own)
                   end, Ids#{Id := {Time, {ok, Reply}}}, note([Id], Requests));
        #{} ->
            Requests
    end.

%% @doc Keeps the ids without their replies, which may contain deleted data.
-spec forget_replies(requests()) -> requests().
forget_replies(#requests{ids = Ids} = Requests) ->
    update(fun(_) -> true end, maps:map(fun(_, {Time, _}) -> {Time, none} end, Ids), Requests).

-spec expire(time(), quorate_server_options:options(), requests()) -> requests().
expire(Now, _, #requests{expired_at = At} = Requests) when abs(Now - At) < ?EXPIRE_EVERY_MS ->
    Requests;
expire(Now, #{keep_request_ids := Keep}, #requests{ids = All, horizon = Horizon} = Requests) ->
    Limit = Now - Keep,
    HasOld = fun(#group{oldest = Oldest}) -> Oldest < Limit end,
    case lists:unzip([{Id, Time} || #group{oldest = Oldest, ids = Own} <- groups(Requests),
                                    Oldest < Limit, Id <- Own,
                                    {Time, _} <- [map_get(Id, All)], Time < Limit]) of
        {[], []} ->
            Requests#requests{expired_at = Now};
        {Old, Times} ->
            Expired = Requests#requests{expired_at = Now, horizon = lists:max([Horizon | Times])},
            update(HasOld, maps:without(Old, All), note(Old, Expired))
    end.

-spec horizon(requests()) -> time().
horizon(#requests{horizon = Horizon}) -> Horizon.

%% @doc Only for an operator: forgotten ids from after this time can then run again.
-spec lower_horizon(time(), requests()) -> requests().
lower_horizon(Time, #requests{horizon = Horizon} = Requests) when Time < Horizon ->
    Requests#requests{horizon = Time}.

-spec is_empty(requests()) -> boolean().
is_empty(#requests{ids = Ids}) -> map_size(Ids) =:= 0.

%% @doc Returns the latest time of a long id, or 0.
-spec long_until(requests()) -> time().
long_until(#requests{long = #table{groups = Groups}}) ->
    lists:max([0 | [Newest || #group{newest = Newest} <- Groups]]).

%% @doc Returns the ids that have changed since {@link saved/1}, as hints for their encoding.
-spec changed(requests()) -> [term()].
changed(#requests{changed = Changed}) -> Changed.

-spec saved(requests()) -> requests().
saved(#requests{changed = []} = Requests) -> Requests;
saved(Requests) -> Requests#requests{changed = []}.

%% Internals

note(Ids, #requests{changed = Changed} = Requests) -> Requests#requests{changed = Ids ++ Changed}.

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
