%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A relay's copy of the kept events of its server (quorate_server_kept), from which each
%% subscriber with `replay' is served at its own offset. Pure, except for fetch/4.
%%
%% The events of a run form one log of bytes. The original is in the process quorate_server_kept on
%% the run's node, here called the store. It sends the log in parts, each with its offset. A part
%% that doesn't continue the copy is left out, and the next refresh fetches the rest of its run. So
%% only the store can declare a gap: its answer lacks the events, or the whole run.
-module(quorate_server_replay).

-export([new/0, follow/1, runs/1, offsets/1, add/5, lose/2, fetch_done/2, refreshed/1]).
-export([notices/3, has_news/2, ending/3, events/1, fetch/4]).

-export_type([copy/0, runs/0, run/0, offsets/0, news/0]).

%% The copy reaches to `size', and the run is known to reach to `total'. `chunks' are the events by
%% their offsets, newest first, and may have holes. `passing' is one that the store hasn't kept.
-record(run, {id :: quorate_server_kept:run_id(),
              chunks = [] :: [chunk()],
              passing = [] :: [chunk()],
              size = 0 :: non_neg_integer(),
              total = 0 :: non_neg_integer(),
              status = open :: open | {ended, quorate:version() | none} | lost}).

%% `runs' is `none' until a subscriber wants them, and then `fetching' until the first answer, since
%% earlier parts may be of a run that has ended before the subscription. `is_fetched': the last
%% fetch has reached the stores.
-record(copy, {runs = none :: runs() | none | fetching, is_fetched = true :: boolean()}).

-opaque copy() :: #copy{}.
-opaque run() :: #run{}.
-type news() :: {grown | over, Name :: term(), run()}. % for the subscribers
-type runs() :: #{Name :: term() => run()}.
-type offsets() :: #{quorate_server_kept:run_id() => non_neg_integer()}.
-type chunk() :: {At :: non_neg_integer(), binary()}.
-type notice() :: {started | gap | ended, Name :: term()} | {kept, Name :: term(), [term()]}.

-define(FETCH_MS, 1000).

-spec new() -> copy().
new() -> #copy{}.

%% @doc Has the next refresh begin the copy.
-spec follow(copy()) -> copy().
follow(#copy{runs = none} = Copy) -> Copy#copy{runs = fetching};
follow(Copy) -> Copy.

-spec runs(copy()) -> runs().
runs(#copy{runs = #{} = Runs}) -> Runs;
runs(#copy{}) -> #{}.

-spec offsets(copy()) -> offsets() | none.
offsets(#copy{runs = none}) -> none;
offsets(Copy) -> maps:from_list([{Id, At} || #run{id = Id, size = At} <- maps:values(runs(Copy))]).

%% @doc Adds a part. `How' is `fetched' for the answer of the store, which has all that is left of
%% the run. A part from an owner before `Epoch' is taken only if the copy already has a run of that
%% name, since that owner has been replaced. `Version' is that of the relay's view.
%% `incomplete': a refresh has to follow.
-spec add(quorate_server_kept:part(), How :: sent | fetched, Epoch :: non_neg_integer(),
          Version :: quorate:version() | none, copy()) -> {ok | incomplete, [news()], copy()}.
add(#{run := {Of, _, _}, name := Name} = Part, How, Epoch, Version, #copy{runs = #{}} = Copy) ->
    Known = maps:get(Name, runs(Copy), none),
    case add(Part, How, Known) of
        {ok, Run} when Known =/= none; Of >= Epoch -> put_run(Name, Run, [], Version, Copy);
        {replaces, Run} -> put_run(Name, Run, [{over, Name, Known}], Version, Copy);
        _ -> {ok, [], Copy}
    end;
add(_, _, _, _, Copy) ->
    {ok, [], Copy}.

%% @doc After an answer to a fetch: marks the runs whose store no longer has them, or can't be
%% reached.
-spec lose([quorate_server_kept:run_id()], copy()) -> copy().
lose(Ids, Copy) ->
    Lost = maps:from_keys(Ids, true),
    Mark = fun(_, #run{id = Id, status = {ended, _}, total = Total} = Run)
                 when is_map_key(Id, Lost) -> Run#run{size = Total};
              (_, #run{id = Id} = Run) when is_map_key(Id, Lost) -> Run#run{status = lost};
              (_, Run) -> Run
           end,
    Copy#copy{runs = maps:map(Mark, runs(Copy))}.

-spec fetch_done(IsDone :: boolean(), copy()) -> copy().
fetch_done(IsDone, Copy) -> Copy#copy{is_fetched = IsDone}.

%% @doc After a refresh, which has read the newest view: ends the runs that have waited for it.
-spec refreshed(copy()) -> {ok | incomplete, [news()], copy()}.
refreshed(#copy{runs = #{} = All, is_fetched = IsFetched} = Copy) ->
    Over = [{over, Name, Run} || {Name, Run} <- maps:to_list(All),
                                 Run#run.status =:= lost orelse has_ended(Run)],
    Runs = maps:without([Name || {_, Name, _} <- Over], All),
    case IsFetched andalso lists:all(fun is_complete/1, maps:values(Runs)) of
        true -> {ok, Over, Copy#copy{runs = Runs}};
        false -> {incomplete, Over, Copy#copy{runs = Runs}}
    end;
refreshed(Copy) ->
    {ok, [], Copy}.

%% @doc Returns what a subscriber lacks, and its offset after that. `new': it doesn't know the run.
-spec notices(Name :: term(), run(), non_neg_integer() | new) -> {[notice()], non_neg_integer()}.
notices(Name, Run, new) ->
    {Notices, At} = notices(Name, Run, 0),
    {[{started, Name} | Notices], At};
notices(Name, #run{chunks = Chunks, passing = Passing, size = Size}, From) ->
    Missing = lists:takewhile(fun({At, _}) -> At >= From end, Passing ++ Chunks),
    {join(Name, lists:reverse([{Size, <<>>} | Missing]), From, []), Size}.

-spec has_news(run(), non_neg_integer() | new) -> boolean().
has_news(#run{size = Size}, At) -> At =/= Size.

%% @doc Returns the last notices of a run for a subscriber at this offset.
-spec ending(Name :: term(), run(), non_neg_integer()) -> [notice()].
ending(Name, #run{status = {ended, _}, total = Total}, Total) -> [{ended, Name}];
ending(Name, #run{}, _) -> [{gap, Name}, {ended, Name}].

%% @doc Decodes a log, or a part of it.
-spec events(binary()) -> [term()].
events(Log) -> [quorate_etf:decode(Event) || <<Size:32, Event:Size/binary>> <= Log].

%% @doc In a refresh: has the stores of the owner and of the known runs send the relay what it
%% lacks, and waits until it has that. `Owner' is `none' if the server doesn't run. Then tells the
%% relay which runs are lost with their node, and whether the others are complete now.
-spec fetch(quorate:id(), quorate_server_watchers:owner() | none | unknown, Relay :: pid(),
            offsets() | none) -> ok.
fetch(_, _, _, none) ->
    ok;
fetch(Id, Owner, Relay, Offsets) ->
    Own = case Owner of
              #{sandbox := Sandbox} -> #{node(Sandbox) => []};
              _ -> #{}
          end,
    ByNode = maps:groups_from_list(fun({_, _, Store}) -> node(Store) end, maps:keys(Offsets)),
    Failed = maps:filter(fun(Each, Runs) -> ask(Each, Id, Relay, maps:with(Runs, Offsets)) =/= ok
                         end, maps:merge(Own, ByNode)),
    Lost = case Owner of
               unknown -> #{};
               _ -> maps:without(maps:keys(Own), Failed)
           end,
    Relay ! {fetch_done, lists:append(maps:values(Lost)), Lost =:= Failed},
    ok.

%% Internals

%% `replaces': the part is of a later run with the same name.
add(#{run := Id} = Part, How, #run{id = Id} = Run) -> {ok, extend(Part, How, Run)};
add(#{run := Id}, _, #run{id = Later}) when Id < Later -> outdated;
add(#{status := {ended, _}}, fetched, _) -> outdated; % it has ended here since it was asked for
add(#{run := Id} = Part, How, none) -> {ok, extend(Part, How, #run{id = Id})};
add(#{run := Id} = Part, How, #run{}) -> {replaces, extend(Part, How, #run{id = Id})}.

%% A run is over once the relay has all its events, and the view with its result. An event that is
%% beyond a limit only goes to the subscribers that keep up.
put_run(Name, #run{status = {ended, At}, size = Size, total = Size} = Run, News, Version, Copy)
  when At =< Version ->
    {ok, News ++ [{over, Name, Run}], Copy#copy{runs = maps:remove(Name, runs(Copy))}};
put_run(Name, Run, News, _, #copy{is_fetched = IsFetched} = Copy) ->
    {case is_complete(Run) orelse not IsFetched of true -> ok; false -> incomplete end,
     News ++ [{grown, Name, Run}], Copy#copy{runs = (runs(Copy))#{Name => Run#run{passing = []}}}}.

is_complete(#run{size = Size, total = Total, status = Now}) -> Size =:= Total andalso Now =:= open.

has_ended(#run{status = {ended, _}, size = Size, total = Total}) -> Size =:= Total;
has_ended(#run{}) -> false.

extend(#{at := At, bytes := Bytes, size := Total, status := Status} = Part, How,
       #run{size = Size} = Before) ->
    Run = Before#run{total = max(Total, Before#run.total),
                     status = case Status of open -> Before#run.status; _ -> Status end},
    End = At + byte_size(Bytes),
    Added = case At =< Size andalso Size < End of
                true -> add_chunk(Part, {Size, binary_part(Bytes, Size - At, End - Size)},
                                  Run#run{size = End});
                false -> Run
            end,
    case How of
        sent -> Added;
        fetched -> Added#run{size = max(Total, Added#run.size)}
    end.

add_chunk(#{is_kept := true}, Chunk, #run{chunks = Chunks} = Run) ->
    Run#run{chunks = [Chunk | Chunks]};
add_chunk(#{is_kept := false}, Chunk, Run) ->
    Run#run{passing = [Chunk]}.

%% Makes one notice of adjacent chunks. `Batch' has their bytes, newest first.
join(Name, [{At, Bytes} | Rest], At, Batch) ->
    join(Name, Rest, At + byte_size(Bytes), [Bytes | Batch]);
join(Name, [{At, _} | _] = Chunks, _, Batch) ->
    join(Name, [], At, Batch) ++ [{gap, Name} | join(Name, Chunks, At, [])];
join(Name, [], _, Batch) ->
    case lists:flatmap(fun events/1, lists:reverse(Batch)) of
        [] -> [];
        Events -> [{kept, Name, Events}]
    end.

%% The answer goes to the relay, which passes the tag on. A node without a store has an earlier
%% release, or Quorate has stopped there; so it has no runs.
ask(Node, Id, Relay, Offsets) ->
    try quorate_remote:run(fun() -> ask_store(Node, Id, Relay, Offsets) end, ?FETCH_MS)
    catch error:{erpc, timeout} -> error
    end.

ask_store(Node, Id, Relay, Offsets) ->
    Store = {quorate_server_kept, Node},
    Ref = erlang:monitor(process, Store, [{alias, demonitor}]),
    Tag = {Ref, maps:keys(Offsets)},
    Store ! {fetch, Id, Relay, Tag, Offsets},
    Result = receive
                 {Ref, fetched} -> ok;
                 {'DOWN', Ref, process, _, noproc} when map_size(Offsets) =:= 0 -> ok;
                 {'DOWN', Ref, process, _, _} -> error
             after ?FETCH_MS -> error
             end,
    true = erlang:demonitor(Ref), % OTP before 25.3 leaks an alias that is active at the exit
    Result.
