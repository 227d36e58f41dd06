%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A relay's copy of the kept events of its server (quorate_server_kept), from which each
%% subscriber with `replay' is served at its own offset. Pure, except for fetch/4.
%%
%% A part that doesn't continue the copy is left out, and the next refresh fetches the rest of its
%% run. So only the store can declare a gap: its answer lacks the events, or the whole run.
-module(quorate_server_replay).

-export([add/3, lose/2, is_complete/1, is_over/2, ended/1, offsets/1, trim/1]).
-export([notices/3, has_news/2, ending/3, events/1, fetch/4]).

-export_type([runs/0, run/0, offsets/0]).

%% The copy reaches to `size', and the run is known to reach to `total'. `chunks' are the events by
%% their offsets, newest first, and may have holes. `passing' is one that the store hasn't kept.
-record(run, {id :: quorate_server_kept:run_id(),
              chunks = [] :: [chunk()],
              passing = [] :: [chunk()],
              size = 0 :: non_neg_integer(),
              total = 0 :: non_neg_integer(),
              status = open :: open | {ended, quorate:version() | none} | lost}).

-opaque run() :: #run{}.
-type runs() :: #{Name :: term() => run()}.
-type offsets() :: #{quorate_server_kept:run_id() => non_neg_integer()}.
-type chunk() :: {At :: non_neg_integer(), binary()}.
-type notice() :: {started | gap | ended, Name :: term()} | {kept, Name :: term(), [term()]}.

-define(FETCH_MS, 1000).

%% @doc Adds a part to the run that has its name, if any. `replaces': the part is of a later run.
%% `How' is `fetched' for the answer of the store, which has all that is left of the run.
-spec add(quorate_server_kept:part(), How :: sent | fetched, run() | none) ->
          {ok | replaces, run()} | outdated.
add(#{run := Id} = Part, How, #run{id = Id} = Run) -> {ok, extend(Part, How, Run)};
add(#{run := Id}, _, #run{id = Later}) when Id < Later -> outdated;
add(#{status := {ended, _}}, fetched, _) -> outdated; % it has ended here since it was asked for
add(#{run := Id} = Part, How, none) -> {ok, extend(Part, How, #run{id = Id})};
add(#{run := Id} = Part, How, #run{}) -> {replaces, extend(Part, How, #run{id = Id})}.

%% @doc Marks the runs whose store no longer has them, or can't be reached.
-spec lose([quorate_server_kept:run_id()], runs()) -> runs().
lose(Ids, Runs) ->
    Lost = maps:from_keys(Ids, true),
    maps:map(fun(_, #run{id = Id, status = {ended, _}, total = Total} = Run)
                   when is_map_key(Id, Lost) -> Run#run{size = Total};
                (_, #run{id = Id} = Run) when is_map_key(Id, Lost) -> Run#run{status = lost};
                (_, Run) -> Run
             end, Runs).

%% @doc Returns whether a run needs no refresh.
-spec is_complete(run()) -> boolean().
is_complete(#run{size = Size, total = Total, status = Status}) ->
    Size =:= Total andalso Status =:= open.

%% @doc Returns whether a run has ended, and the relay has its events and the view with its result.
-spec is_over(run(), Known :: quorate:version() | none) -> boolean().
is_over(#run{status = {ended, Version}, size = Size, total = Size}, Known) -> Version =< Known;
is_over(_, _) -> false.

%% @doc After a refresh, which has read the newest view: returns the runs that are over.
-spec ended(runs()) -> runs().
ended(Runs) ->
    maps:filter(fun(_, #run{status = {ended, _}, size = Size, total = Total}) -> Size =:= Total;
                   (_, #run{status = Status}) -> Status =:= lost
                end, Runs).

-spec offsets(runs()) -> offsets().
offsets(Runs) -> maps:from_list([{Id, Size} || #run{id = Id, size = Size} <- maps:values(Runs)]).

%% @doc Drops an event that is beyond a limit, once the subscribers that keep up have got it.
-spec trim(run()) -> run().
trim(Run) -> Run#run{passing = []}.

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
%% lacks, and waits until it has that. `Owner' is `none' if the server doesn't run. Returns the runs
%% that are lost with their node, and whether the others are complete now.
-spec fetch(quorate:id(), Owner :: {node, node()} | none | unknown, Relay :: pid(), offsets()) ->
          {Lost :: [quorate_server_kept:run_id()], IsDone :: boolean()}.
fetch(Id, Owner, Relay, Offsets) ->
    ByNode = maps:groups_from_list(fun({_, _, Store}) -> node(Store) end, maps:keys(Offsets)),
    Nodes = case Owner of
                {node, Node} -> maps:merge(#{Node => []}, ByNode);
                _ -> ByNode
            end,
    Failed = maps:filter(fun(Each, Runs) -> ask(Each, Id, Relay, maps:with(Runs, Offsets)) =/= ok
                         end, Nodes),
    case Owner of
        unknown -> {[], map_size(Failed) =:= 0};
        none -> {lists:append(maps:values(Failed)), true};
        {node, Own} -> {lists:append(maps:values(maps:remove(Own, Failed))),
                        not is_map_key(Own, Failed)}
    end.

%% Internals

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
    Store = {quorate_server_kept, Node},
    Ref = erlang:monitor(process, Store, [{alias, demonitor}]),
    Tag = {Ref, maps:keys(Offsets)},
    _ = erlang:send(Store, {fetch, Id, Relay, Tag, Offsets}),
    Result = receive
                 {Ref, fetched} -> ok;
                 {'DOWN', Ref, process, _, noproc} when map_size(Offsets) =:= 0 -> ok;
                 {'DOWN', Ref, process, _, _} -> error
             after ?FETCH_MS -> error
             end,
    true = erlang:demonitor(Ref, [flush]),
    Result.
