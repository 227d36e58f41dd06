%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A chain (quorate_chain) in the memory of its owner. Pure.
%%
%% ```
%%   stored   [ older <- ... <- older <- whole ][ -> appended -> ... -> appended ]
%% '''
%%
%% A new version is appended as a patch against the previous one. Its inverse is kept in memory,
%% so that a compaction can store the newest version whole, and the earlier versions backwards from
%% it, without comparing any states again.
-module(quorate_history).
-compile({no_auto_import, [size/1]}).

-export([is_option/1, limits/1, open/3, configure/2, newest/1, add/4, is_to_compact/2, compact/2]).
-export([size/1, bytes_from/2, heads/1, content/2, content_max/0, pin/2, empty/2, forget/1]).
-export([timers/1, newest_head/1, is_too_short/1, lengthen/1]).
-export([keeps_versions/1, set_timeline/2, drop_newest/1]).

-export_type([history/0, limits/0, stored/0, content/0, pinned/0]).

-type limits() :: #{max_age := pos_integer() | infinity, max_size => pos_integer()} | none.
%% As in a start order: the version byte of a term, and the stored value.
-type stored() :: {quorate:version(), binary()} | none.
%% Both are external terms, or empty.
-type content() :: {State :: binary(), Timers :: binary()}.
-type pinned() :: {quorate_chain:head(), content()}.

-record(history, {limits :: limits(),
                  newest = none :: {quorate_chain:head(), quorate_patch:bytes()} | none,
                  older = [] :: [quorate_chain:entry()], % see quorate_thinning
                  pinned = [] :: [pinned()],             % kept whatever the limits
                  parts = [] :: [binary()],              % of the stored value, the last first
                  size = 0 :: non_neg_integer(),         % of those
                  compacted = {0, 0} :: {Size :: non_neg_integer(), At :: integer()},
                  appended = 0 :: non_neg_integer(),     % records since then
                  has_timeline = false :: boolean(),     % see set_timeline/2
                  is_long = false :: boolean(),          % see lengthen/1
                  folds = 0 :: number(), % how often a reader copies the content, if it is long
                  is_due = true :: boolean()}).          % the next write must be a compaction

-opaque history() :: #history{}.

-define(KIB, 1024).
-define(MIB, (1024 * 1024)).
-define(AGE_DEFAULT_MS, (7 * 24 * 3600 * 1000)).
-define(SIZE_DEFAULT_MIN, (16 * ?KIB)).
%% A chain has to fit into a call as a term, too.
-define(CHAIN_MAX, (64 * ?MIB - 256)).
%% Smaller contents are never patched: with a history, and without one.
-define(PATCHED_MIN, 128).
-define(APPENDED_MIN, (8 * ?KIB)).
-define(APPEND_MAX, (4 * ?MIB)).
%% Appended records, and the bytes that a start copies to apply them.
-define(RECORDS_MIN, 16).
-define(RECORDS_MAX, 128).
-define(FOLD_MAX, (512 * ?MIB)).
%% A long chain gets a record for each ?RECORD_SHARE bytes, which is then the mean cost of its
%% compactions. With the earlier versions they must not exceed CHAIN_RECORDS_MAX of state/chain.h.
-define(RECORD_SHARE, (2 * ?KIB)).
-define(LONG_RECORDS_MAX, 8000).
%% A timeline keeps this many writes. It appends fewer records, so that a chain that isn't long
%% stays within 256.
-define(TIMELINE_WRITES, 100).
-define(TIMELINE_RECORDS_MAX, 80).
-define(TIMELINE_SIZE_DEFAULT_MIN, (256 * ?KIB)).

%% @doc Checks the option `history' as the members do.
-spec is_option(term()) -> boolean().
is_option(#{} = Limits) ->
    lists:all(fun({max_age, infinity}) -> true;
                 ({max_age, Ms}) -> is_integer(Ms) andalso Ms > 0 andalso Ms < 1 bsl 63;
                 ({max_size, Size}) -> is_integer(Size) andalso Size > 0 andalso Size =< 64 * ?MIB;
                 (_) -> false
              end, maps:to_list(Limits));
is_option(Other) ->
    is_boolean(Other).

%% @doc Reads the option `history', which the members have checked.
-spec limits(Options :: map()) -> limits().
limits(#{history := true}) -> #{max_age => ?AGE_DEFAULT_MS};
limits(#{history := #{} = Given}) -> maps:merge(#{max_age => ?AGE_DEFAULT_MS}, Given);
limits(#{}) -> none.

%% @doc Returns the greatest size of a state together with its timers.
-spec content_max() -> pos_integer().
content_max() -> ?CHAIN_MAX - 256.

%% @doc Reads a stored value. A plain state becomes the first version. Raises `badarg' for a value
%% that can't be read.
-spec open(stored(), limits(), Now :: integer()) -> history().
open(none, Limits, _) ->
    #history{limits = Limits};
open({Version, <<131, Value/binary>> = Term}, Limits, Now) ->
    case quorate_chain:decode(Value) of
        plain ->
            #history{limits = Limits, newest = {head(Version, Now, {Term, <<>>}, <<>>), Term}};
        Records ->
            try fold(Records, #history{limits = Limits}) of
                #history{newest = {Head, Content}} = History ->
                    History#history{newest = {Head, quorate_patch:flatten(Content)},
                                    has_timeline = Limits =/= none andalso had_timeline(History)}
            catch error:_ -> error(badarg)
            end
    end.

-spec configure(limits(), history()) -> history().
configure(Limits, #history{limits = Limits} = History) -> History;
configure(none, History) ->
    History#history{limits = none, older = [], has_timeline = false, is_due = true};
configure(Limits, History) -> History#history{limits = Limits, is_due = true}.

%% @doc Follows a server's option `timeline', with which compactions spare the newest writes. Until
%% then the newest records decide, because a revert or a start may write before the code is loaded.
-spec set_timeline(boolean(), history()) -> history().
set_timeline(HasTimeline, History) -> History#history{has_timeline = HasTimeline}.

%% @doc Sets the versions that every compaction keeps, the newest first. The caller makes sure
%% that they fit beside the newest version.
-spec pin([pinned()], history()) -> history().
pin(Pinned, History) -> History#history{pinned = Pinned, is_due = true}.

%% @doc Drops all earlier versions that are not pinned, with the next write.
-spec forget(history()) -> history().
forget(#history{newest = {Head, Content}} = History) ->
    History#history{newest = {Head#{after_gap := true}, Content}, older = [], is_due = true}.

%% @doc Returns a version without a state.
-spec empty(quorate:version(), Now :: integer()) -> pinned().
empty(Version, Now) -> {head(Version, Now, {<<>>, <<>>}, <<>>), {<<>>, <<>>}}.

-spec newest(history()) -> {quorate:version(), content()} | none.
newest(#history{newest = {#{version := Version} = Head, Content}}) ->
    {Version, split(Head, Content)};
newest(#history{newest = none}) ->
    none.

-spec newest_head(history()) -> quorate_chain:head() | none.
newest_head(#history{newest = {Head, _}}) -> Head;
newest_head(#history{newest = none}) -> none.

%% @doc Returns the timers of the newest version, without joining the parts of its state.
-spec timers(history()) -> binary().
timers(#history{newest = {_, {_, [{state, _}, {timers, Timers}]}}}) -> Timers;
timers(#history{newest = {Head, Content}}) -> element(2, split(Head, Content));
timers(#history{newest = none}) -> <<>>.

%% @doc Appends a version. Its time is never before that of the previous version.
-spec add({quorate:version(), Now :: integer()}, {State :: quorate_patch:bytes(), binary()},
          Extras :: binary(), history()) -> history().
add({Version, Now}, Parts, Extras, #history{newest = Newest} = History) ->
    Content = join(Parts),
    Time = case Newest of
               {#{time := Before}, _} -> max(Now, Before);
               none -> Now
           end,
    All = case History#history.has_timeline of
              true -> list_to_binary([Extras, quorate_chain:timeline_extra(newest_head(History))]);
              false -> Extras
          end,
    Head = head(Version, Time, Parts, All),
    Record = {Head, body(content_size(Head), Content, History)},
    #history{parts = Stored, size = Size, appended = Appended, is_due = IsDue} = History,
    (follow(Record, Content, History))#history{
      parts = lists:reverse(quorate_chain:encode(Record), Stored),
      size = Size + quorate_chain:size(Record), appended = Appended + 1,
      folds = folds(Record, History),
      is_due = IsDue orelse is_large(Record, History)}.

%% @doc Returns whether it keeps earlier versions, which expire by their age.
-spec keeps_versions(history()) -> boolean().
keeps_versions(#history{limits = Limits}) -> Limits =/= none.

%% @doc Returns whether the next write should be a compaction instead of an append.
-spec is_to_compact(Now :: integer(), history()) -> boolean().
is_to_compact(Now, #history{limits = Limits, size = Total, compacted = {Size, At}} = History) ->
    History#history.is_due
        orelse Total > min(?CHAIN_MAX, Size + max(Size, ?SIZE_DEFAULT_MIN))
        orelse is_full(History)
        orelse (Limits =/= none andalso 4 * (Now - At) > map_get(max_age, Limits)).

%% @doc Returns whether the chain has all the records that it may have, but a long chain would not.
-spec is_too_short(history()) -> boolean().
is_too_short(#history{is_long = false} = History) ->
    is_full(History) andalso not is_full(lengthen(History));
is_too_short(_) ->
    false.

%% @doc Allows a large content thousands of records between two compactions.
-spec lengthen(history()) -> history().
lengthen(History) -> History#history{is_long = true}.

%% @doc Stores the newest version whole, and thins the earlier ones.
-spec compact(Now :: integer(), history()) -> history().
compact(Now, #history{limits = Limits, newest = {Head, Newest}, older = All} = History) ->
    Content = quorate_patch:flatten(Newest),
    Older = lists:takewhile(fun({Each, _}) -> not quorate_chain:is_deleted(Each) end, All),
    Whole = {Head, {whole, Content}},
    Pinned = [{Each#{after_gap := true}, {whole, join(Bytes)}}
              || {Each, Bytes} <- History#history.pinned],
    [{Thinned, _} | Kept] = Versions =
        case Limits of
            none ->
                [{Head#{after_gap := true}, {whole, Content}}];
            #{} ->
                Defaults = #{max_size => default_size(byte_size(Content), Older),
                             room => ?CHAIN_MAX - 4 - lists:sum([quorate_chain:size(Record)
                                                                 || Record <- [Whole | Pinned]]),
                             keep => versions(Pinned)},
                quorate_thinning:thin([Whole | Older], Now,
                                      maps:merge(with_timeline(Defaults, History), Limits))
        end,
    %% Thinning drops pinned versions only from the end, so these are the oldest.
    Cut = [Record || Record <- Pinned, versions([Record]) -- versions(Versions) =/= []],
    Parts = [Part || Record <- Versions ++ Cut, Part <- lists:reverse(quorate_chain:encode(Record))]
        ++ [quorate_chain:magic()],
    Size = iolist_size(Parts),
    History#history{newest = {Thinned, Newest}, older = Kept, parts = Parts, size = Size,
                    compacted = {Size, Now}, appended = 0, folds = 0, is_due = false}.

%% @doc Returns the size of the stored value. There is none before the first compaction.
-spec size(history()) -> non_neg_integer().
size(#history{size = Size}) -> Size.

%% @doc Returns the end of the stored value, from an earlier {@link size/1} or from 0.
-spec bytes_from(non_neg_integer(), history()) -> binary().
bytes_from(Offset, #history{parts = Parts, size = Size}) ->
    iolist_to_binary(last_parts(Size - Offset, Parts, [])).

%% @doc Lists the versions, the newest first.
-spec heads(history()) -> [quorate_chain:head()].
heads(#history{newest = none}) -> [];
heads(#history{newest = {Head, _}, older = Older}) -> [Head | [Each || {Each, _} <- Older]].

%% @doc Returns the content of a version, by its place in {@link heads/1}.
-spec content(pos_integer(), history()) -> content().
content(Place, #history{newest = {First, Bytes}, older = Older}) ->
    Newest = {First, quorate_patch:flatten(Bytes)},
    {Head, Content} = lists:foldl(fun({Each, {whole, Whole}}, _) -> {Each, Whole};
                                     ({Each, {next, Patch}}, {_, Base}) ->
                                          {Each, quorate_patch:splice(Patch, Base)}
                                  end, Newest, lists:sublist(Older, Place - 1)),
    split(Head, Content).

%% @doc For a reader of all versions: makes the version before the newest the newest.
-spec drop_newest(history()) -> history().
drop_newest(#history{older = []} = History) ->
    History#history{newest = none};
drop_newest(#history{older = [{Head, {whole, Whole}} | Older]} = History) ->
    History#history{newest = {Head, Whole}, older = Older};
drop_newest(#history{newest = {_, Base}, older = [{Head, {next, Patch}} | Older]} = History) ->
    History#history{newest = {Head, quorate_patch:apply(Patch, quorate_patch:flatten(Base))},
                    older = Older}.

%% Internals

%% `quorate backup restore' may have appended a record of its own.
had_timeline(History) ->
    lists:any(fun(Head) -> quorate_chain:follows(Head) =/= unknown end,
              lists:sublist(heads(History), 2)).

with_timeline(#{max_size := Size} = Defaults, #history{has_timeline = true}) ->
    Defaults#{max_size := max(Size, ?TIMELINE_SIZE_DEFAULT_MIN), recent => ?TIMELINE_WRITES};
with_timeline(Defaults, _) ->
    Defaults.

records_max(#history{has_timeline = true}) -> ?TIMELINE_RECORDS_MAX;
records_max(#history{}) -> ?RECORDS_MAX.

head(Version, Time, {State, Timers}, Extras) ->
    #{version => Version, time => Time, state_size => quorate_patch:size(State),
      timers_size => byte_size(Timers), after_gap => false, extras => Extras}.

content_size(#{state_size := State, timers_size := Timers}) -> State + Timers.

is_full(#history{appended = Appended}) when Appended < ?RECORDS_MIN ->
    false;
is_full(#history{is_long = false, newest = {Head, _}, appended = Appended} = History) ->
    Appended >= records_max(History) orelse Appended * content_size(Head) >= ?FOLD_MAX;
is_full(#history{newest = {Head, _}, appended = Appended, compacted = {Size, _},
                 folds = Folds} = History) ->
    Share = max(Size, content_size(Head)) div ?RECORD_SHARE,
    Appended >= max(records_max(History), min(Share, ?LONG_RECORDS_MAX))
        orelse Folds * content_size(Head) >= ?FOLD_MAX.

folds({_, {previous, Patch}}, #history{is_long = true, folds = Folds}) ->
    Folds + quorate_patch:joins(Patch);
folds(_, #history{folds = Folds}) ->
    Folds.

join({{_, _} = Parts, Timers}) -> quorate_patch:parts([{state, Parts}, {timers, Timers}]);
join({State, <<>>}) -> State;
join({State, Timers}) -> <<State/binary, Timers/binary>>.

versions(Records) -> [Version || {#{version := Version}, _} <- Records].

split(#{state_size := Size}, Content) -> split_binary(quorate_patch:flatten(Content), Size).

%% A write that wipes a large state must not push that state out of the history.
default_size(Newest, Older) ->
    Shrunk = [2 * (Size - Newest) || {#{state_size := Size}, _} <- Older],
    lists:max([?SIZE_DEFAULT_MIN, Newest | Shrunk]).

%% Copies keep the loaded value from being held as a whole.
fold([{Head, {next, Patch}} | [{_, {Kind, _}} | _] = Rest], History) when Kind =/= previous ->
    fold(Rest, push({Head, {next, binary:copy(Patch)}}, step_back(History)));
fold([{#{state_size := StateSize, timers_size := TimersSize}, Body} = Record | Rest], History) ->
    Content = case {Body, History#history.newest} of
                  {{whole, Whole}, _} -> binary:copy(Whole);
                  {{previous, Patch}, {_, Base}} -> quorate_patch:splice(Patch, Base)
              end,
    true = quorate_patch:size(Content) =:= StateSize + TimersSize,
    fold(Rest, follow(Record, Content, History));
fold([], History) ->
    History.

%% Makes a record the newest version.
follow({Head, {previous, Patch}}, Content, #history{newest = {Before, Base}} = History)
  when History#history.limits =/= none ->
    (push({Before, {next, quorate_patch:invert(Patch, Base)}}, History))#history{
      newest = {Head, Content}};
follow({Head, _}, Content, History) ->
    (step_back(History))#history{newest = {Head, Content}}.

step_back(#history{limits = none} = History) ->
    History#history{newest = none};
step_back(#history{newest = {Head, Content}} = History) ->
    push({Head, whole(Content)}, History#history{newest = none});
step_back(History) ->
    History.

push(_, #history{limits = none} = History) -> History;
push(Record, #history{older = Older} = History) -> History#history{older = [Record | Older]}.

body(Size, Content, #history{limits = Limits, newest = {_, Base}, is_due = IsDue})
  when Limits =/= none, Size >= ?PATCHED_MIN;
       not IsDue, Size >= ?APPENDED_MIN ->
    case quorate_patch:diff(Base, Content) of
        {ok, Patch} -> {previous, Patch};
        none -> whole(Content)
    end;
body(_, Content, _) ->
    whole(Content).

whole(Content) -> {whole, quorate_patch:flatten(Content)}.

%% Without a history, a whole record is as good as a compaction.
is_large({_, {whole, _}}, #history{limits = none}) -> true;
is_large(Record, _) -> quorate_chain:size(Record) > ?APPEND_MAX.

last_parts(0, _, Parts) -> Parts;
last_parts(Left, [Part | Earlier], Parts) when Left >= byte_size(Part) ->
    last_parts(Left - byte_size(Part), Earlier, [Part | Parts]).
