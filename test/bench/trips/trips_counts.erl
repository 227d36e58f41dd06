%% SPDX-License-Identifier: Apache-2.0
%% How many network trips and fsyncs a call waits for, one after the other: its time while only
%% the links or only the disks have a long delay, divided by that delay.
-module(trips_counts).
-export([table/2]).
-import(trips_cluster, [ask/2, ask/3, delays/2, on/2, new_key/0, key_on/1, setting/2]).

-define(SERVER(Key), {trips_server, Key}).
-define(ATTEMPTS, 6).

%% The caller is on a follower's node, except in the table `leader'.
table(leader, [L, F, O]) ->
    print("on the leader's node", [L, F, O],
          [Row || {Name, _, _, _, _} = Row <- rows(calls, L),
                  lists:member(Name, [write, create, wake, peek])]);
table(ra, [L, F, O] = Nodes) ->
    print("ra", [F, L, O], ra_rows(trips_cluster:start_ra(Nodes)));
table(Part, [L, F, O]) ->
    print(atom_to_list(Part), [F, L, O], rows(Part, F)).

%% {Name, Title, Keys, Before, Op}. Op returns the owner's node or `none', and may add when it was
%% done.
rows(calls, _) ->
    Pause = fun(Key) -> read(Key), timer:sleep(10 * delay_us() div 1000) end,
    Subscribe = fun(Key) -> {ok, _} = quorate_server:subscribe(?SERVER(Key)), none end,
    [{read, "read", awake, fun warm/1, fun read/1},
     {paused_read, "read after a pause", awake, Pause, fun read/1},
     {write, "write", awake, fun warm/1, fun add/1},
     {create, "write to a new key", new, fun none/1, fun add/1},
     {wake_read, "read that wakes", sleeping, fun none/1, fun read/1},
     {wake, "write that wakes", sleeping, fun none/1, fun add/1},
     {peek, "peek", awake, fun none/1, fun peek/1},
     {subscribe, "subscribe", awake, fun none/1, Subscribe}];
rows(outbox, Caller) ->
    Sender = with_outbox(Caller),
    Send = fun(Key) -> ask(Sender, {send, Key, self()}), saved() end,
    [{first_job, "a key's first job", awake, fun warm/1, fun job/1},
     {job, "a further job", outbox, fun warm/1, fun job/1},
     {first_send, "the first message to a key", awake, fun warm/1, Send},
     {send, "a further message", outbox, fun(Key) -> Send(Key), warm(Key) end, Send}];
rows(evicted, _) ->
    [{evicted_read, "read that wakes an evicted key", evicted, fun none/1, fun read/1},
     {evicted, "write that wakes an evicted key", evicted, fun none/1, fun add/1},
     {evicted_peek, "peek at an evicted key", evicted, fun none/1, fun peek/1}].

ra_rows(Leader) ->
    Read = fun(_) -> {ok, _, _} = ra:consistent_query(Leader, fun erlang:map_size/1), none end,
    Write = fun(Key) -> {ok, ok, _} = ra:process_command(Leader, {store, Key, 1}), none end,
    [{ra_read, "consistent query", new, fun none/1, Read},
     {ra_write, "command", new, fun none/1, Write}].

none(_) -> ok.

read(Key) -> ask(Key, get).

warm(Key) -> read(Key), read(Key).

add(Key) -> ask(Key, add, #{}).

peek(Key) -> {ok, _} = quorate_server:peek(?SERVER(Key)), none.

job(Key) -> ask(Key, {job, self()}), saved().

saved() -> receive {saved, Node, At} -> {Node, At} after 30000 -> error(not_saved) end.

with_outbox(N) ->
    Key = key_on(N),
    on(N, fun() -> job(Key) end),
    Key.

%% The caller is on the first node.
print(Title, Nodes, Rows) ->
    Heads = ["caller's", "second", "third"],
    io:format("~n~-48s|~-27s|~s~n~-48s|~9s~9s~9s|~9s~9s~9s~n",
              [Title, " one-way trips", " fsyncs", "  the owner's node:"] ++ Heads ++ Heads),
    [io:format("~-14s~-34s|~s|~s~n",
               [Name, Text | [cells(steps(Nodes, Row, Part, #{}, ?ATTEMPTS), Nodes)
                              || Part <- [link, disk]]])
     || {Name, Text, _, _, _} = Row <- Rows, trips_cluster:is_wanted(Name)].

cells(Steps, Nodes) ->
    [case maps:get(Node, Steps, maps:get(none, Steps, unseen)) of
         unseen -> "        -";
         Count -> io_lib:format("~9b", [Count])
     end || #{node := Node} <- Nodes].

%% Whole delays, by owner. Work and other load only add time, so the least time counts, rounded
%% down. Samples are taken until each owner has had its least count twice.
steps(Nodes, Row, Part, Before, Left) ->
    Add = fun({Owner, Us}, Counts) ->
                  Counts#{Owner => lists:sort([Us / delay_us() | maps:get(Owner, Counts, [])])}
          end,
    All = lists:foldl(Add, Before, samples(Nodes, Row, Part)),
    case Left =:= 1 orelse lists:all(fun is_sure/1, maps:values(All)) of
        true -> maps:map(fun(_, Counts) -> trunc(hd(Counts)) end, All);
        false -> steps(Nodes, Row, Part, All, Left - 1)
    end.

is_sure([A, B | _]) -> trunc(A) =:= trunc(B) andalso A - trunc(A) < 0.75;
is_sure(_) -> false.

samples([Caller | _] = Nodes, {_, _, Kind, Before, Op}, Part) ->
    Keys = keys(Kind, Nodes),
    delays(Nodes, #{Part => delay_us()}),
    %% The replicas commit LMDB after 50 ms without work, which takes two fsyncs.
    Pause = case Part of
                link -> 2 * delay_us() div 1000;
                disk -> 60 + 3 * delay_us() div 1000
            end,
    Sample = fun({Key, Owner}) ->
                     Timed = fun() -> timer:sleep(Pause), Before(Key), timed(Op, Key, Owner) end,
                     hd(servers_load:together([Timed]))
             end,
    Samples = on(Caller, fun() -> lists:map(Sample, Keys) end),
    delays(Nodes, #{}),
    Samples.

timed(Op, Key, Owner) ->
    Start = os:perf_counter(microsecond),
    case Op(Key) of
        {Node, At} -> {Node, At - Start};
        none -> {Owner, os:perf_counter(microsecond) - Start};
        Node -> {Node, os:perf_counter(microsecond) - Start}
    end.

%% An awake key on each node, or three keys that the cluster will place.
keys(awake, Nodes) -> [{key_on(N), Node} || #{node := Node} = N <- Nodes];
keys(outbox, Nodes) -> [{with_outbox(N), Node} || #{node := Node} = N <- Nodes];
keys(new, Nodes) -> [{new_key(), none} || _ <- Nodes];
keys(Kind, Nodes) -> [{Key, none} || Key <- trips_cluster:asleep(Kind, lists:last(Nodes), 3)].

%% Above 40 ms, timeouts of routes would change the path of a call.
delay_us() -> 1000 * setting("DELAY_MS", 20).
