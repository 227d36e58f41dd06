%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The bytes of a chain: the stored value of a sandbox with `history', `timers', `patches' or
%% `app'. erl/state/README.md describes them, and state/chain.c is the members' reader.
-module(quorate_chain).
-compile({no_auto_import, [size/1]}).

-export([magic/0, is_chained/1, encode/1, size/1, decode/1, describe/1]).
-export([extras/2, release_extra/2, mark_deleted/1, is_deleted/1]).
-export([same_state_extra/2, state_since/1, is_filler/1, timeline_extra/1, follows/1]).

-export_type([head/0, body/0, entry/0]).

%% The content of a record is the state, and after it the timers. Unknown `extras' are kept.
-type head() :: #{version := quorate:version(), time := non_neg_integer(),
                  state_size := non_neg_integer(), timers_size := non_neg_integer(),
                  after_gap := boolean(), extras := binary()}.
%% A patch has the content of the previous or of the next record as its base.
-type body() :: {whole, binary()} | {previous | next, quorate_patch:patch()}.
-type entry() :: {head(), body()}.

-define(MAGIC, 16#C8, "QH").
-define(FORMAT, 1).
-define(HEAD_SIZE, 40).
-define(TIMERS, 1).
-define(REVERT, 2).
-define(RELEASE, 3).
-define(DELETED, 4).
-define(SAME_STATE, 5).
-define(TIMELINE, 6).
%% Readers must know the tags of extras from here on.
-define(REQUIRED, 128).

%% @doc Returns the bytes before the first record.
-spec magic() -> <<_:32>>.
magic() -> <<?MAGIC, ?FORMAT>>.

%% @doc Returns whether a sandbox with these options stores chains.
-spec is_chained(map()) -> boolean().
is_chained(Options) ->
    is_map_key(history, Options) orelse is_map_key(timers, Options)
        orelse is_map_key(patches, Options) orelse is_map_key(app, Options).

-spec encode(entry()) -> [binary()].
encode({#{version := {Epoch, Seq}, time := Time, state_size := StateSize,
          timers_size := TimersSize, after_gap := IsAfterGap, extras := Extras}, {Kind, Body}}) ->
    [<<(case Kind of whole -> 0; previous -> 1; next -> 2 end),
       (case IsAfterGap of true -> 1; false -> 0 end), Epoch:64, Seq:64, Time:64, StateSize:32,
       TimersSize:32, (byte_size(Extras)):16, (byte_size(Body)):32>>, Extras, Body].

%% @doc Returns the number of bytes of an encoded record.
-spec size(entry()) -> pos_integer().
size({#{extras := Extras}, {_, Body}}) -> ?HEAD_SIZE + byte_size(Extras) + byte_size(Body).

%% @doc Returns the records, the oldest first. Raises `badarg' for a damaged chain, and for one of
%% a later release. `plain': the bytes are no chain.
-spec decode(binary()) -> [entry(), ...] | plain.
decode(<<?MAGIC, ?FORMAT, Records/binary>>) when Records =/= <<>> -> records(Records);
decode(<<16#C8, _/binary>>) -> error(badarg);
decode(_) -> plain.

%% @doc Returns the extras of a new record.
-spec extras(quorate_timer_set:set(), RevertedTo :: quorate:version() | none) -> binary().
extras(Timers, none) ->
    case map_size(quorate_timer_set:timers(Timers)) of
        0 -> <<>>;
        Count -> <<?TIMERS, 12, Count:32, (quorate_timer_set:alarm(Timers)):64>>
    end;
extras(Timers, {Epoch, Seq}) ->
    <<(extras(Timers, none))/binary, ?REVERT, 16, Epoch:64, Seq:64>>.

%% @doc Returns the extra that names the deployment (0: none) and the schema of a record.
-spec release_extra(non_neg_integer(), non_neg_integer() | none) -> binary().
release_extra(_, none) -> <<>>;
release_extra(Deployment, Schema) -> <<?RELEASE, 12, Deployment:64, Schema:32>>.

%% @doc Marks a version of a deleted server, which stays only as long as it is pinned.
-spec mark_deleted(head()) -> head().
mark_deleted(#{extras := Extras} = Head) ->
    case is_deleted(Head) of
        true -> Head;
        false -> Head#{extras := <<Extras/binary, ?DELETED, 0>>}
    end.

-spec is_deleted(head()) -> boolean().
is_deleted(#{extras := Extras}) ->
    lists:member(?DELETED, [Tag || <<Tag, Size, _:Size/binary>> <= Extras]).

%% @doc Returns the extra of a record in which a server has the same state as in the record before.
-spec same_state_extra(Before :: head(), HasSameTimers :: boolean()) -> binary().
same_state_extra(Before, HasSameTimers) ->
    {Epoch, Seq} = state_since(Before),
    <<?SAME_STATE, 17, Epoch:64, Seq:64, (case HasSameTimers of true -> 1; false -> 0 end)>>.

%% @doc Returns the version that has first written the state of a record.
-spec state_since(head()) -> quorate:version().
state_since(#{version := Version} = Head) ->
    case same_state(Head) of
        [<<Epoch:64, Seq:64, _/binary>> | _] -> {Epoch, Seq};
        _ -> Version
    end.

%% @doc Returns whether a record has the state and the timers of the record before it in the chain.
%% Only a server's outbox or its request ids differ.
-spec is_filler(head()) -> boolean().
is_filler(#{after_gap := IsAfterGap} = Head) ->
    case same_state(Head) of
        [<<_:128, 1, _/binary>> | _] -> not IsAfterGap;
        _ -> false
    end.

%% @doc Returns the extra of a record of a server with the option `timeline'. It names the version
%% before the record, since the numbers alone don't show whether the end of an epoch was dropped.
-spec timeline_extra(Before :: head() | none) -> binary().
timeline_extra(#{version := {Epoch, Seq}}) -> <<?TIMELINE, 16, Epoch:64, Seq:64>>;
timeline_extra(none) -> <<?TIMELINE, 0>>.

%% @doc Returns the version in that extra. `unknown': the record was written without the option.
-spec follows(head()) -> quorate:version() | none | unknown.
follows(#{extras := Extras}) ->
    case [Value || <<Tag, Size, Value:Size/binary>> <= Extras, Tag =:= ?TIMELINE] of
        [<<Epoch:64, Seq:64, _/binary>> | _] -> {Epoch, Seq};
        [_ | _] -> none;
        [] -> unknown
    end.

%% @doc Returns what {@link quorate:state_history/1} says of a record.
-spec describe(head()) -> quorate:state_version().
describe(#{version := Version, time := Time, state_size := Size, after_gap := IsAfterGap,
           extras := Extras}) ->
    read_extras(Extras, #{version => Version, time => Time, size => Size, timers => 0,
                          after_gap => IsAfterGap}).

%% Internals

same_state(#{extras := Extras}) ->
    [Value || <<Tag, Size, Value:Size/binary>> <= Extras, Tag =:= ?SAME_STATE].

records(<<Kind, Flags, Epoch:64, Seq:64, Time:64, StateSize:32, TimersSize:32, ExtrasSize:16,
          BodySize:32, Extras:ExtrasSize/binary, Body:BodySize/binary, Rest/binary>>)
  when Kind =< 2, Flags =< 1 ->
    _ = read_extras(Extras, #{}),
    [{#{version => {Epoch, Seq}, time => Time, state_size => StateSize, timers_size => TimersSize,
        after_gap => Flags =:= 1, extras => binary:copy(Extras)},
      {element(Kind + 1, {whole, previous, next}), Body}} | records(Rest)];
records(<<>>) ->
    [];
records(_) ->
    error(badarg).

read_extras(<<Tag, Size, Value:Size/binary, Rest/binary>>, About) when Tag < ?REQUIRED ->
    read_extras(Rest, read_extra(Tag, Value, About));
read_extras(<<>>, About) ->
    About;
read_extras(_, _) ->
    error(badarg).

read_extra(?TIMERS, <<Count:32, Next:64, _/binary>>, About) ->
    About#{timers => Count, next_timer => Next};
read_extra(?REVERT, <<Epoch:64, Seq:64, _/binary>>, About) ->
    About#{reverted_to => {Epoch, Seq}};
read_extra(?RELEASE, <<0:64, Schema:32, _/binary>>, About) ->
    About#{schema => Schema};
read_extra(?RELEASE, <<Deployment:64, Schema:32, _/binary>>, About) ->
    About#{schema => Schema, deployment => Deployment};
read_extra(_, _, About) ->
    About.
