%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The request ids that a server has carried out, with their replies, so that a repeated call
%% gets the same reply and doesn't run again. They are saved in the same write as the state. Pure,
%% except for {@link new_id/0} and {@link new/1}.
%%
%% Each attempt of a call carries the time of its first attempt, by the caller's clock. An id is
%% forgotten `Keep' ms after that time or after it ran, whichever is later, and `horizon' is the
%% newest time that was forgotten. An unknown id that is not newer than the horizon may have run,
%% so it is refused. Wrong clocks can therefore refuse a call, and never repeat one.
%%
%% The id of a call with `keep_for' is `long': its time is that much later. Nothing else marks it in
%% the stored value, so earlier releases keep it as long, and answer its repetitions. Long ids have
%% limits of their own, so that they can't block other calls for days.
%%
%% The ids are stored as a map, whose encoding may have its pairs in any order. They are kept
%% encoded in groups, in the order of their arrival, so a write or an expiry changes few groups.
-module(quorate_server_requests).

-export([new_id/0, issued/2, kind/1]).
-export([new/1, stored/1, find/5, put/5, prolong/4, reply/3, forget_replies/1, expire/3]).
-export([is_empty/1, long_until/1, parts/1]).

-export_type([requests/0, stored/0, outcome/0, kind/0]).

-type time() :: integer(). % Unix time in ms
%% `none': the reply has not been given yet, or was deleted with the state.
-type outcome() :: {ok, Reply :: term()} | none.
-type stored() :: {Horizon :: time(), #{term() => {time(), outcome()}}}.
-type kind() :: short | long.
-type error() :: expired | busy | {not_saved, {limit, long_request_ids}}.

-record(group, {number :: pos_integer(),
                ids :: [term(), ...], % the newest first
                count :: pos_integer(),
                oldest :: time(),
                newest :: time(),
                bytes :: binary()}).

%% The ids of one kind. In shared groups a few long ids would keep many small groups alive.
-record(table, {groups = [] :: [#group{}], % the newest first
                count = 0 :: non_neg_integer(),
                bytes = 0 :: non_neg_integer()}).

-record(requests, {ids = #{} :: #{term() => {time(), outcome()}},
                   short = #table{} :: #table{},
                   long = #table{} :: #table{},
                   added = 0 :: non_neg_integer(), % numbers the groups
                   horizon = 0 :: time(),
                   expired_at = 0 :: time()}).

-opaque requests() :: #requests{}.

%% Limits the ids of one kind with their replies, since the stored value contains all of them.
-define(BYTES_MAX, 8 * 1024 * 1024).
-define(EXPIRE_EVERY_MS, 100).
-define(GROUP_BYTES, 4096).
-define(SMALL_TUPLE_EXT, 104).
-define(MAP_EXT, 116).

%% @doc Returns `qr-TIME-RANDOM'. Doesn't touch the caller's random seed, which tests repeat.
-spec new_id() -> binary().
new_id() ->
    Unique = erlang:md5(term_to_binary({make_ref(), os:getpid(), os:system_time()})),
    <<"qr-", (integer_to_binary(os:system_time(millisecond)))/binary, "-",
      (binary:encode_hex(binary_part(Unique, 0, 10)))/binary>>.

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
    Now = os:system_time(millisecond),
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
    add(Kind, {Id, Known}, Requests#requests{ids = Ids#{Id => Known}}).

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
                   end, Ids#{Id := {Time, {ok, Reply}}}, Requests);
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
    {Old, Times} = lists:unzip([{Id, Time} || Group <- groups(Requests), HasOld(Group),
                                              Id <- Group#group.ids,
                                              {Time, _} <- [map_get(Id, All)], Time < Limit]),
    update(HasOld, maps:without(Old, All),
           Requests#requests{expired_at = Now, horizon = lists:max([Horizon | Times])}).

-spec is_empty(requests()) -> boolean().
is_empty(#requests{ids = Ids}) -> map_size(Ids) =:= 0.

%% @doc Returns the latest time of a long id, or 0.
-spec long_until(requests()) -> time().
long_until(#requests{long = #table{groups = Groups}}) ->
    lists:max([0 | [Newest || #group{newest = Newest} <- Groups]]).

%% @doc Returns {@link stored/1} as an external term without the version byte, in named parts: a
%% head, and the bytes of each group. A write then neither encodes nor compares unchanged groups.
%% `few': there is at most one group, and the caller encodes the ids as usual.
-spec parts(requests()) -> quorate_patch:parts() | few.
parts(#requests{horizon = Horizon, ids = Ids} = Requests) ->
    case groups(Requests) of
        [_, _ | _] = Groups ->
            Head = <<?SMALL_TUPLE_EXT, 2, (encode(Horizon))/binary, ?MAP_EXT, (map_size(Ids)):32>>,
            [{horizon, Head}
             | lists:reverse([{N, Bytes} || #group{number = N, bytes = Bytes} <- Groups])];
        _ ->
            few
    end.

%% Internals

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

add(short, Pair, #requests{short = Table, added = Added} = Requests) ->
    Requests#requests{short = append(Pair, Added + 1, Table), added = Added + 1};
add(long, Pair, #requests{long = Table, added = Added} = Requests) ->
    Requests#requests{long = append(Pair, Added + 1, Table), added = Added + 1}.

append({Id, {Time, _}} = Pair, Number, #table{groups = Groups, count = Count, bytes = Size}) ->
    New = encode_pair(Pair),
    Next = case Groups of
               [#group{ids = Ids, oldest = Oldest, newest = Newest, bytes = Bytes} = Last | Older]
                 when byte_size(Bytes) < ?GROUP_BYTES ->
                   [Last#group{ids = [Id | Ids], count = Last#group.count + 1,
                               oldest = min(Time, Oldest), newest = max(Time, Newest),
                               bytes = iolist_to_binary([Bytes, New])} | Older];
               _ ->
                   [#group{number = Number, ids = [Id], count = 1, oldest = Time, newest = Time,
                           bytes = New} | Groups]
           end,
    #table{groups = Next, count = Count + 1, bytes = Size + byte_size(New)}.

%% Replaces the ids, which differ only in the groups that `IsChanged' accepts.
update(IsChanged, Ids, #requests{short = Short, long = Long} = Requests) ->
    Requests#requests{ids = Ids, short = update_table(IsChanged, Ids, Short),
                      long = update_table(IsChanged, Ids, Long)}.

update_table(IsChanged, Ids, #table{groups = Before}) ->
    Groups = [New || Group <- Before, New <- update_group(IsChanged(Group), Group, Ids)],
    #table{groups = Groups, count = lists:sum([Count || #group{count = Count} <- Groups]),
           bytes = lists:sum([byte_size(Bytes) || #group{bytes = Bytes} <- Groups])}.

%% Encodes a changed group again, without the ids that are gone.
update_group(false, Group, _) ->
    [Group];
update_group(true, #group{ids = Own} = Group, Ids) ->
    case [{Id, map_get(Id, Ids)} || Id <- Own, is_map_key(Id, Ids)] of
        [] ->
            [];
        Pairs ->
            Bytes = iolist_to_binary([encode_pair(Pair) || Pair <- lists:reverse(Pairs)]),
            Times = [Time || {_, {Time, _}} <- Pairs],
            [Group#group{ids = [Id || {Id, _} <- Pairs], count = length(Pairs), bytes = Bytes,
                         oldest = lists:min(Times), newest = lists:max(Times)}]
    end.

%% A pair in an encoded map is its key followed by its value: an encoded 2-tuple without its header.
encode_pair(Pair) ->
    <<?SMALL_TUPLE_EXT, 2, KeyAndValue/binary>> = encode(Pair),
    KeyAndValue.

encode(Term) ->
    <<131, Bytes/binary>> = term_to_binary(Term, [{minor_version, 2}]),
    Bytes.
