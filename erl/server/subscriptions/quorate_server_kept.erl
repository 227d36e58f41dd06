%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the events that the tasks and jobs on this node publish with `keep', and sends them to
%% the relays (quorate_server_replay). Nothing is durable, since a crash repeats a job.
%%
%% The events of a run form a log, in which an offset is a number of bytes. One process appends to
%% all logs and sends all parts of them, so the events of a job's several processes have one order,
%% and the answer to a relay's `fetch' has its place among the later events. It never waits for a
%% connection: a relay notices a missing part by its offset, and fetches it.
%%
%% At a limit a log stops growing, but offsets go on. So a subscriber that keeps up still gets all
%% events. Other nodes use the registered name and the messages.
%%
%% A run that skips a saved step has a gap until it keeps its next event. Subscribers then get
%% `ended' and `started', and all events that this run has kept. Further saved steps of the same run
%% cause no more notices.
-module(quorate_server_kept).
-behaviour(gen_server).

-export([start_link/0, keep/3, close/1, read/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([run/0, run_id/0, part/0]).

%% What a server calls through quorate_host.
-callback keep(run(), binary() | skipped, IsOpen :: fun(() -> boolean())) -> ok.
-callback close(run()) -> ok.
-callback read(run()) -> {ok | gap, Log :: binary()}.

%% `server' and `number' identify the run. `began' is a monotonic unique integer of this node from
%% before its first event.
-type run() :: #{id := quorate:id(), epoch := quorate:epoch(), server := pid(), name := term(),
                 number := non_neg_integer(), began := integer()}.
%% Sorts the runs of a server by their age.
-type run_id() :: {quorate:epoch(), integer(), Store :: pid()}.
%% `bytes' are events from the offset `at' on, and the run has reached `size'. An ended run names
%% the version of the view with its result.
-type part() :: #{run := run_id(), name := term(), at := non_neg_integer(), bytes := binary(),
                  size := non_neg_integer(), is_kept := boolean(),
                  status := open | {ended, quorate:version() | none}}.

%% Events are missing from `bytes' if `size' is larger. `skip' is `gap' while the only missing
%% events are those of saved steps, and `passed' once the run has published beyond them.
-record(log, {id :: run_id(),
              name :: term(),
              name_bytes :: non_neg_integer(),
              bytes = <<>> :: binary(),
              size = 0 :: non_neg_integer(),
              status = open :: open | {ended, quorate:version() | none},
              skip = none :: none | gap | passed,
              monitor :: reference()}).
%% `used' counts the open logs only.
-record(owner, {logs = #{} :: #{key() => #log{}}, used = 0 :: non_neg_integer()}).
-record(store, {began :: integer(),
                owners = #{} :: #{quorate:id() => #owner{}},
                ended = gb_trees:empty() :: gb_trees:tree(integer(), {quorate:id(), key()}),
                used = 0 :: non_neg_integer()}).

-type key() :: {Server :: pid(), Number :: non_neg_integer()}.

-define(RUN_MAX, (1 bsl 20)).
-define(SERVER_MAX, (8 bsl 20)).
-define(NODE_MAX, (64 bsl 20)).
%% What a log costs beside its name and its events.
-define(LOG_BYTES, 512).
%% An ended log stays this long for relays that lack its last part, unless its memory is needed.
-define(LINGER_MS, 30000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 5000}]).

%% @doc Publishes an encoded event, if the run is still open when the store gets to it. `refused'
%% leaves a gap. So does `skipped', for the events of a saved step, but only until the next event.
-spec keep(run(), binary() | refused | skipped, IsOpen :: fun(() -> boolean())) -> ok.
keep(Run, Event, IsOpen) ->
    try gen_server:call(?MODULE, {keep, Run, Event, IsOpen}, infinity)
    catch exit:_ -> ok % the next store begins this log with a gap
    end.

%% @doc Ends a run of the calling server.
-spec close(run()) -> ok.
close(#{id := Id, epoch := Epoch} = Run) ->
    gen_server:cast(?MODULE, {close, Id, key(Run), quorate_server_watchers:last_change(Id, Epoch)}).

%% @doc Returns the log of a run. `gap': it lacks the later events.
-spec read(run()) -> {ok | gap, Log :: binary()}.
read(Run) ->
    try gen_server:call(?MODULE, {read, Run}, infinity)
    catch exit:_ -> {gap, <<>>}
    end.

-spec init([]) -> {ok, #store{}}.
init([]) -> {ok, #store{began = erlang:unique_integer([monotonic, positive])}}.

-spec handle_call(term(), gen_server:from(), #store{}) -> {reply, term(), #store{}}.
handle_call({keep, Run, Event, IsOpen}, _, Store) ->
    {reply, ok, case IsOpen() of
                    true -> add(Run, Event, Store);
                    false -> Store
                end};
handle_call({read, #{id := Id, began := Began} = Run}, _, Store) ->
    {reply, case find(Id, key(Run), Store) of
                #log{bytes = Bytes, size = Size} when Size =:= byte_size(Bytes) -> {ok, Bytes};
                #log{bytes = Bytes} -> {gap, Bytes};
                none when Began < Store#store.began -> {gap, <<>>};
                none -> {ok, <<>>}
            end, Store};
handle_call(_, _, Store) ->
    {reply, {error, unknown}, Store}.

-spec handle_cast(term(), #store{}) -> {noreply, #store{}}.
handle_cast({close, Id, Key, Version}, Store) -> {noreply, close(Id, Key, Version, Store)};
handle_cast(_, Store) -> {noreply, Store}.

-spec handle_info(term(), #store{}) -> {noreply, #store{}}.
%% The answer has the open runs, and the rest of each run that the relay has begun to follow.
handle_info({fetch, Id, Relay, Tag, #{} = Offsets}, Store) when is_pid(Relay) ->
    Parts = [rest(maps:get(Run, Offsets, 0), Log)
             || #log{id = Run, status = Status} = Log <- maps:values((owner(Id, Store))#owner.logs),
                Status =:= open orelse is_map_key(Run, Offsets)],
    _ = erlang:send(Relay, {fetched, Tag, Parts}, [noconnect, nosuspend]),
    {noreply, Store};
handle_info({{server, Id, Key}, _, process, _, _}, Store) ->
    {noreply, close(Id, Key, none, Store)};
handle_info({forget, Age}, Store) ->
    {noreply, forget(Age, Store)};
handle_info(_, Store) ->
    {noreply, Store}.

%% Internals

key(#{server := Server, number := Number}) -> {Server, Number}.

owner(Id, #store{owners = Owners}) -> maps:get(Id, Owners, #owner{}).

find(Id, Key, Store) -> maps:get(Key, (owner(Id, Store))#owner.logs, none).

%% A run beyond a limit still gets a log, which tells of its gap. Only an isolated server that
%% invents runs can reach twice its limit with these.
add(#{id := Id} = Run, Event, Store) ->
    case find(Id, key(Run), Store) of
        #log{status = open} = Log -> append(Run, Log, Event, Store);
        #log{} -> Store;
        none ->
            case (owner(Id, Store))#owner.used < 2 * ?SERVER_MAX of
                true -> add(Run, Event, open(Run, Store));
                false -> Store
            end
    end.

open(#{id := Id, epoch := Epoch, server := Server, name := Name, began := Began} = Run, Store) ->
    Log = #log{id = run_id(Epoch), name = Name, name_bytes = memory(Name),
               size = case Began < Store#store.began of true -> 1; false -> 0 end,
               monitor = erlang:monitor(process, Server, [{tag, {server, Id, key(Run)}}])},
    put_log(Id, key(Run), Log, cost(Log), make_room(cost(Log), Store)).

append(Run, #log{skip = none, bytes = Bytes, size = Size} = Log, skipped, Store)
  when Size =:= byte_size(Bytes) ->
    leave_gap(Run, Log#log{skip = gap}, Store);
append(_, _, skipped, Store) ->
    Store;
append(Run, Log, refused, Store) ->
    leave_gap(Run, Log#log{skip = passed}, Store);
%% A page shows nothing after a gap. So the log begins again under a new id, without the gap. That
%% repeats its earlier events, and so happens only once in a run.
append(#{id := Id, epoch := Epoch} = Run, #log{skip = gap, bytes = Bytes} = Before, Event, Store) ->
    Log = Before#log{id = run_id(Epoch), skip = passed, size = byte_size(Bytes)},
    ok = quorate_server_watchers:kept(Id, part(0, Bytes, Log)),
    append(Run, Log, Event, Store);
append(#{id := Id} = Run, #log{bytes = Bytes, size = Size} = Before, Event, Full) ->
    Entry = <<(byte_size(Event)):32, Event/binary>>,
    Cost = byte_size(Entry),
    Store = make_room(min(Cost, ?RUN_MAX), Full),
    Grown = Before#log{size = Size + Cost},
    {Log, Added} = case {Size =:= byte_size(Bytes), limit(Id, Size, Cost, Store)} of
                       {true, none} -> {Grown#log{bytes = <<Bytes/binary, Entry/binary>>}, Cost};
                       {true, Limit} -> ok = warn(Run, Limit), {Grown, 0};
                       {false, _} -> {Grown, 0}
                   end,
    ok = quorate_server_watchers:kept(Id, (part(Size, Entry, Log))#{is_kept := Added > 0}),
    put_log(Id, key(Run), Log, Added, Store).

run_id(Epoch) -> {Epoch, erlang:unique_integer([monotonic]), self()}.

leave_gap(#{id := Id} = Run, #log{size = Size} = Before, Store) ->
    Log = Before#log{size = Size + 1},
    ok = quorate_server_watchers:kept(Id, part(Size + 1, <<>>, Log)),
    put_log(Id, key(Run), Log, 0, Store).

limit(_, Size, Cost, _) when Size + Cost > ?RUN_MAX -> {"one run", ?RUN_MAX};
limit(_, _, Cost, #store{used = Used}) when Used + Cost > ?NODE_MAX -> {"this node", ?NODE_MAX};
limit(Id, _, Cost, Store) ->
    case (owner(Id, Store))#owner.used + Cost > ?SERVER_MAX of
        true -> {"one server", ?SERVER_MAX};
        false -> none
    end.

warn(#{id := Id, name := Name}, {Whose, Max}) ->
    logger:warning("quorate: server ~ts keeps no further events of ~0tP, because those of ~ts have "
                   "reached ~b MiB; later subscribers get a gap. Publish fewer or smaller events",
                   [quorate_log:text(Id), quorate_redact:term(Name), 20, Whose, Max bsr 20]).

put_log(Id, Key, Log, Added, #store{owners = Owners, used = Used} = Store) ->
    #owner{logs = Logs, used = Own} = owner(Id, Store),
    Store#store{owners = Owners#{Id => #owner{logs = Logs#{Key => Log}, used = Own + Added}},
                used = Used + Added}.

cost(#log{name_bytes = NameBytes, bytes = Bytes}) -> ?LOG_BYTES + NameBytes + byte_size(Bytes).

%% A list takes up to 16 times its encoded size on the heap, and large binaries are outside of it.
memory(Term) ->
    erts_debug:flat_size(Term) * erlang:system_info(wordsize) + erlang:external_size(Term).

part(At, Bytes, #log{id = Run, name = Name, size = Size, status = Status}) ->
    #{run => Run, name => Name, at => At, bytes => Bytes, size => Size, is_kept => true,
      status => Status}.

rest(At, #log{bytes = Bytes} = Log) ->
    {_, Rest} = split_binary(Bytes, min(At, byte_size(Bytes))),
    part(At, Rest, Log).

close(Id, Key, Version, #store{ended = Ended, used = Used} = Store) ->
    case find(Id, Key, Store) of
        #log{id = {_, Age, _}, status = open, size = Size, monitor = Monitor} = Open ->
            true = erlang:demonitor(Monitor, [flush]),
            Log = Open#log{status = {ended, Version}},
            ok = quorate_server_watchers:kept(Id, part(Size, <<>>, Log)),
            _ = erlang:send_after(?LINGER_MS, self(), {forget, Age}),
            Closed = put_log(Id, Key, Log, -cost(Log), Store),
            Closed#store{ended = gb_trees:insert(Age, {Id, Key}, Ended), used = Used};
        _ ->
            Store
    end.

make_room(Cost, #store{ended = Ended, used = Used} = Store) ->
    case Used + Cost > ?NODE_MAX andalso not gb_trees:is_empty(Ended) of
        true -> make_room(Cost, forget(element(1, gb_trees:smallest(Ended)), Store));
        false -> Store
    end.

forget(Age, #store{owners = Owners, ended = Before, used = Used} = Store) ->
    case gb_trees:take_any(Age, Before) of
        {{Id, Key}, Ended} ->
            #owner{logs = All} = Owner = owner(Id, Store),
            {Log, Logs} = maps:take(Key, All),
            Store#store{owners = case map_size(Logs) of
                                     0 -> maps:remove(Id, Owners);
                                     _ -> Owners#{Id := Owner#owner{logs = Logs}}
                                 end,
                        ended = Ended, used = Used - cost(Log)};
        error ->
            Store
    end.
