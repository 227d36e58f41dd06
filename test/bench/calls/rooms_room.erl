%% SPDX-License-Identifier: Apache-2.0
%% The room that is measured: a name in a shared Registry, 256 bytes, monitored members, and a turn
%% timer that each move sets again. Its id is its kind and a number:
%%
%%   durable  a tree; the last release needs the option `durable'
%%   exempt   the same, but `look' is exempt from saving
%%   server   a Quorate server (rooms_server)
%%   sql      a gen_server that writes each change to its row in PostgreSQL, found through `pg'
-module(rooms_room).
-export([cluster/3, connect/1, id/1, open/2, open/3, call/2, cast/2, local/0, members/1]).
-export([start_link/1, is_saved/1, new/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WAIT_MS, 120000).
-define(HOUR_MS, 3600000).
-define(CONNECTIONS, 10).

cluster(Numbers, Settings, Ebin) ->
    Boot = fun(Node) -> calls_kit:call(Node, erlang, apply, [fun boot/0, []]), Node end,
    Nodes = calls_kit:cluster(Numbers, Settings#{log_level => warn}, Ebin, Boot),
    Pause = fun() -> calls_kit:call(hd(Nodes), quorate, pause_moves, [?HOUR_MS]) =:= ok end,
    ok = calls_kit:until(Pause, ?WAIT_MS),
    Nodes.

%% On a node

boot() ->
    {ok, _} = application:ensure_all_started(elixir),
    {ok, _} = pg:start(pg),
    {ok, Registry} = 'Elixir.Registry':start_link([{keys, unique}, {name, rooms}]),
    unlink(Registry).

connect(Port) ->
    [begin
         {ok, Connection} = pgsql:connect([{host, "127.0.0.1"}, {port, Port}, {user, "admin"},
                                           {database, "quorate"}, {as_binary, true}]),
         {ok, _, _, _} = pgsql:prepare(Connection, "store",
                                       "UPDATE rooms SET state = $3, version = version + 1 "
                                       "WHERE id = $1 AND version = $2"),
         persistent_term:put({?MODULE, I}, Connection)
     end || I <- lists:seq(1, ?CONNECTIONS)].

id({Kind, I}) -> <<(atom_to_binary(Kind))/binary, ":", (integer_to_binary(I))/binary>>.

open(Room, Members) -> open(Room, Members, #{}).

open({server, _} = Room, Members, _) ->
    ok = call(Room, {join, Members});
open({sql, _} = Room, Members, _) ->
    {ok, _} = gen_server:start(?MODULE, Room, []),
    ok = call(Room, {join, Members});
open({Kind, _} = Room, Members, Options) ->
    Tree = case Kind of
               durable -> #{durable => true};
               exempt -> #{durable => true, save_calls => fun ?MODULE:is_saved/1}
           end,
    Spec = #{id => room, start => {?MODULE, start_link, [Room]}, restart => transient},
    {ok, _} = quorate:ensure_sandbox(id(Room), Spec, Options#{tree => Tree, timeout => ?WAIT_MS}),
    ok = call(Room, {join, Members}).

call({server, I}, Request) ->
    {ok, Reply} = quorate_server:call({rooms_server, I}, Request, ?WAIT_MS),
    Reply;
call({sql, _} = Room, Request) ->
    gen_server:call(hd(pg:get_members(Room)), Request, ?WAIT_MS);
call(Room, Request) ->
    gen_server:call(name(Room), Request, ?WAIT_MS).

cast(Room, Request) -> gen_server:cast(name(Room), Request).

%% Returns the ids and the servers of this node's trees.
local() -> 'Elixir.Registry':select(rooms, [{{'$1', '$2', '_'}, [], [{{'$1', '$2'}}]}]).

members(Count) -> [spawn(erlang, hibernate, [erlang, exit, [normal]]) || _ <- lists:seq(1, Count)].

name(Room) -> {via, 'Elixir.Quorate.Tree.Registry', {rooms, id(Room)}}.

%% The room

start_link(Room) -> gen_server:start_link(name(Room), ?MODULE, Room, []).

is_saved(Request) -> Request =/= look.

new() -> #{board => element(1, rand:bytes_s(256, rand:seed_s(exsss))), moves => 0, members => #{}}.

init({sql, I} = Room) ->
    ok = pg:join(Room, self()),
    {ok, (next_turn(new()))#{row => {I, 0}}};
init(_) ->
    {ok, next_turn(new())}.

handle_call(look, _, #{moves := Moves} = Room) ->
    {reply, Moves, Room};
handle_call(move, _, #{moves := Moves, timer := Timer} = Room) ->
    _ = erlang:cancel_timer(Timer),
    {reply, Moves + 1, store(next_turn(Room#{moves := Moves + 1}))};
handle_call({join, Pids}, _, #{members := Members} = Room) ->
    _ = [monitor(process, Pid) || Pid <- Pids],
    {reply, ok, store(Room#{members := maps:merge(Members, maps:from_keys(Pids, <<"player">>))})};
handle_call(close, _, Room) ->
    {stop, normal, ok, Room}.

handle_cast({tick, _} = Tick, Room) -> handle_info(Tick, Room).

handle_info({tick, Ms}, Room) ->
    _ = erlang:send_after(Ms, self(), {tick, Ms}),
    {noreply, Room#{ticks => maps:get(ticks, Room, 0) + 1}};
handle_info({'DOWN', _, _, Pid, _}, #{members := Members} = Room) ->
    {noreply, Room#{members := maps:remove(Pid, Members)}};
handle_info(turn, Room) ->
    {noreply, next_turn(Room)}.

next_turn(Room) -> Room#{timer => erlang:send_after(?HOUR_MS, self(), turn)}.

store(#{row := {I, Version}} = Room) ->
    Connection = persistent_term:get({?MODULE, rand:uniform(?CONNECTIONS)}),
    {ok, {'UPDATE', 1}} = pgsql:execute(Connection, "store", [I, Version, term_to_binary(Room)]),
    Room#{row := {I, Version + 1}};
store(Room) ->
    Room.
