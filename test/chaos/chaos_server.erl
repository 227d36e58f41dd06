%% SPDX-License-Identifier: Apache-2.0
%% The workload of servers. A client on each worker appends unique items to a few shared servers,
%% reads them and crashes them. Its record, `servers' and the number of the host, has one term a
%% line, since the node may be killed at any time. Servers with even keys are large, so that their
%% writes are appends and compactions; some of their items set a timer, which adds `{fired, Item}'.
%%
%%   {sent, Key, Item}              before a call that appends
%%   {at, Key, Item, Position}      a reply, of an append or a read, said that the item is there
%%   {absent, Key, Item}            the append failed, and its error said that it had no effect
%%   {failed, Key, Reason}          any error
-module(chaos_server).
-behaviour(quorate_server).

-export([client/1, is_server/1, mark/1, replies_since/1, check/2, items/1]).
-export([options/0, init/1, handle_call/3, handle_timer/3, save/1, load/2]).

-define(CALL_EVERY_MS, 40).
%% New keys at this interval keep the states small in long runs.
-define(KEYS_MS, 30000).
-define(TIMEOUT_MS, 10000).
%% Long enough for a server to fall asleep.
-define(TIMER_MS, 2000).

options() -> (chaos_isolated:server_options())#{name => "chaos-server", sleep_after => 500}.

init(_) -> {ok, []}.

save(Items) ->
    case lists:keymember(timed, 1, Items) of
        true -> {Items, binary:copy(<<"ballast ">>, 2048)};
        false -> Items
    end.

load(_, {Items, _}) -> Items;
load(_, Items) -> Items.

handle_timer(Item, none, Items) -> {noreply, [{fired, Item} | Items]}.

handle_call({append, {timed, _} = Item}, _, Items) ->
    {reply, {Item, length(Items) + 1}, [Item | Items],
     [{timer, Item, {in, rand:uniform(?TIMER_MS)}, none}]};
handle_call({append, Item}, _, Items) -> {reply, {Item, length(Items) + 1}, [Item | Items]};
handle_call(last, _, []) -> {reply, none, []};
handle_call(last, _, [Item | _] = Items) -> {reply, {Item, length(Items)}, Items};
handle_call(items, _, Items) -> {reply, lists:reverse(Items), Items};
handle_call(crash, _, _) -> exit(self(), kill), receive after infinity -> ok end.

-spec is_server(binary()) -> boolean().
is_server(Id) -> string:prefix(Id, "chaos-server") =/= nomatch.

%% Runs on a worker until it gets `quiet'.
-spec client(string()) -> ok.
client(Host) ->
    Path = filename:join(filename:dirname(os:getenv("CHAOS_CALLS")), "servers" ++ Host),
    {ok, File} = file:open(Path, [append, raw]),
    client(File, {list_to_integer(Host), quorate_os:clock()}, 1).

client(File, Run, N) ->
    receive
        quiet -> file:close(File)
    after rand:uniform(2 * ?CALL_EVERY_MS) ->
        ok = step(rand:uniform(200), key(), {Run, N}, File),
        client(File, Run, N + 1)
    end.

%% With EVICT=1, some calls go to keys that are evicted most of the time.
key() ->
    case os:getenv("EVICT") =:= "1" andalso rand:uniform(4) =:= 1 of
        true -> 10 * rand:uniform(30) - rand:uniform(2) + 1;
        false -> recent_key()
    end.

%% Two busy keys, and some that are called so rarely that they sleep in between.
recent_key() ->
    Number = case rand:uniform(10) of
                 1 -> 2 + rand:uniform(6);
                 _ -> rand:uniform(2)
             end,
    10 * (quorate_os:clock() div ?KEYS_MS) + Number.

step(1, Key, _, _) ->
    {error, _} = call(Key, crash, #{}),
    ok;
step(Dice, Key, _, File) when Dice =< 40 ->
    note(call(Key, last, #{}), Key, File);
step(Dice, Key, Number, File) ->
    Item = case Key rem 2 + Dice rem 3 of 0 -> {timed, Number}; _ -> Number end,
    ok = write(File, {sent, Key, Item}),
    Result = call(Key, {append, Item}, #{request_id => Dice > 80}),
    _ = case Result of
            {error, Reason} -> quorate_server:outcome(Reason) =:= no_effect
                                   andalso write(File, {absent, Key, Item});
            {ok, {Item, _}} -> ok
        end,
    note(Result, Key, File).

call(Key, Request, Options) ->
    chaos_worker:call_server({?MODULE, Key}, Request, Options#{timeout => ?TIMEOUT_MS}).

note({ok, none}, _, _) -> ok;
note({ok, {Item, Position}}, Key, File) -> write(File, {at, Key, Item, Position});
note({error, Reason}, Key, File) when is_tuple(Reason) ->
    note({error, element(1, Reason)}, Key, File);
note({error, Reason}, Key, File) -> write(File, {failed, Key, Reason}).

write(File, Term) -> file:write(File, io_lib:format("~w.~n", [Term])).

records(Work) -> filelib:wildcard(filename:join(Work, "servers*")).

%% Returns where the records end now.
-spec mark(file:filename()) -> [{file:filename(), non_neg_integer()}].
mark(Work) -> [{Path, filelib:file_size(Path)} || Path <- records(Work)].

-spec replies_since([{file:filename(), non_neg_integer()}]) -> non_neg_integer().
replies_since(Mark) ->
    lists:sum([length(binary:matches(New, <<"{at,">>))
               || {Path, Size} <- Mark,
                  {ok, <<_:Size/binary, New/binary>>} <- [file:read_file(Path)]]).

%% Runs on a worker, at the end.
-spec items([integer()]) -> [{integer(), {ok, [term()]} | {error, term()}}].
items(Keys) ->
    [begin
         ok = await_timers(Key, 60),
         {Key, call(Key, items, #{request_id => true})}
     end || Key <- Keys].

%% This doesn't wake the server; its timers must.
await_timers(Key, Tries) ->
    case quorate_server:timers({?MODULE, Key}) of
        {ok, []} -> ok;
        {error, not_found} -> ok;
        Left when Tries =:= 0 -> error({timers_left, Key, Left});
        _ -> receive after 500 -> await_timers(Key, Tries - 1) end
    end.

%% Compares the records with the final states, which `Items' returns for a list of keys.
-spec check(file:filename(), fun(([integer()]) -> [{integer(), term()}])) -> ok.
check(Work, Items) ->
    Lines = lists:append([element(2, {ok, _} = file:consult(Path)) || Path <- records(Work)]),
    ByKey = maps:groups_from_list(fun(Line) -> element(2, Line) end, Lines),
    Counts = [check(Key, Final, maps:get(Key, ByKey))
              || Key <- maps:keys(ByKey), {_, Final} <- Items([Key])],
    Replies = length([at || {at, _, _, _} <- Lines]),
    Errors = maps:map(fun(_, Same) -> length(Same) end,
                      maps:groups_from_list(fun(Reason) -> Reason end,
                                            [Reason || {failed, _, Reason} <- Lines])),
    _ = Replies > 0 orelse chaos_log:violation("no server has ever replied", []),
    _ = [chaos_log:violation("~b calls to servers failed with ~s", [Count, Reason])
         || {Reason, Count} <- maps:to_list(maps:with([exception, badarg, reply_lost], Errors))],
    chaos_log:say("servers: ~b keys, ~b items, ~b replies checked; errors: ~0p",
                  [length(Counts), lists:sum(Counts), Replies, Errors]).

check(Key, {ok, Items}, Lines) ->
    Positions = maps:from_list([{Item, Position} || {Position, Item} <- lists:enumerate(Items)]),
    Fired = [{fired, Item} || {timed, _} = Item <- Items],
    Wrong = [{twice, Item} || Item <- Items -- maps:keys(Positions)]
        ++ [{never_sent, Item}
            || Item <- maps:keys(Positions) -- (Fired ++ [I || {sent, _, I} <- Lines])]
        ++ [{timer_lost, Item} || Item <- Fired -- Items]
        ++ [{replied_at, Position, Item, now_at, maps:get(Item, Positions, nowhere)}
            || {at, _, Item, Position} <- Lines, maps:find(Item, Positions) =/= {ok, Position}]
        ++ [{failed_without_effect, Item} || {absent, _, Item} <- Lines,
                                             is_map_key(Item, Positions)],
    _ = Wrong =:= [] orelse chaos_log:violation("server ~b: ~0p", [Key, lists:sublist(Wrong, 10)]),
    length(Items);
check(Key, Error, _) ->
    _ = chaos_log:violation("server ~b can't be read in the end: ~0p", [Key, Error]),
    0.
