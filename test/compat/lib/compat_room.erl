%% SPDX-License-Identifier: Apache-2.0
%% A server for trees with a name, timers, a monitor and a generator. The fixtures contain its name,
%% its states, its messages and must_save/1, so these must stay as they are.
-module(compat_room).
-export([start_link/1, call/2, must_save/1, stored/2, timers/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(CALL_MS, 30000).
-define(TICK_MS, 500).

-spec start_link(binary()) -> gen_server:start_ret().
start_link(Id) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, [], []).

-spec call(binary(), term()) -> term().
call(Id, Request) -> gen_server:call({via, quorate_tree, Id}, Request, ?CALL_MS).

-spec must_save(term()) -> boolean().
must_save({put, draft, _}) -> false;
must_save(_) -> true.

%% Returns a field of the saved state.
-spec stored(binary(), atom()) -> term().
stored(Id, Key) ->
    case quorate:recover_state(Id) of
        {ok, Value, _} ->
            {ok, [#{state := State}]} = quorate_tree:decode(Value),
            maps:get(Key, State, none);
        Error ->
            Error
    end.

-spec timers(binary()) -> [Message :: term()] | {error, term()}.
timers(Id) ->
    case quorate_tree:info(Id) of
        {ok, Info} -> [Message || #{message := Message} <- maps:get(timers, Info, [])];
        Error -> Error
    end.

-spec init([]) -> {ok, map()}.
init([]) -> {ok, #{}}.

-spec handle_call(term(), gen_server:from(), map()) -> tuple().
handle_call({put, Key, Value}, _, State) ->
    {reply, ok, State#{Key => Value}};
handle_call({get, Key}, _, State) ->
    {reply, maps:get(Key, State, none), State};
handle_call({checksum, Key}, _, State) ->
    {reply, erlang:crc32(map_get(Key, State)), State};
handle_call({timer, Ms, Message}, _, State) ->
    _ = erlang:send_after(Ms, self(), Message),
    {reply, ok, State};
handle_call({timeout, Ms}, _, State) ->
    {reply, ok, State, Ms};
handle_call(poll, _, State) ->
    self() ! poll,
    {reply, ok, State};
handle_call({seed, Seed}, _, State) ->
    _ = rand:seed(exsss, Seed),
    {reply, ok, State};
handle_call(roll, _, State) ->
    {reply, rand:uniform(), State};
handle_call({join, Name}, _, State) ->
    Pid = whereis(Name),
    _ = erlang:send_after(3600000, Pid, reminder),
    {reply, ok, State#{Pid => monitor(process, Pid)}};
handle_call({watch, Id}, _, State) ->
    Pid = quorate_tree:whereis_name(Id),
    {reply, ok, State#{watched => {monitor(process, Pid), Pid}}};
handle_call({forward, Request}, _, #{watched := {_, Pid}} = State) ->
    {reply, gen_server:call(Pid, Request, ?CALL_MS), State}.

-spec handle_cast(term(), map()) -> {noreply, map()}.
handle_cast(Message, State) -> handle_info(Message, State).

-spec handle_info(term(), map()) -> {noreply, map()}.
handle_info({'DOWN', Ref, process, Pid, _}, #{watched := {Ref, Pid}} = State) ->
    {noreply, State#{received => down}};
handle_info(tick, State) ->
    _ = erlang:send_after(?TICK_MS, self(), tick),
    {noreply, State#{received => tick}};
%% It stays in the mailbox while a fixture is written.
handle_info(poll, State) ->
    case compat_workflow:phase() of
        opened ->
            {noreply, State#{received => poll}};
        _ ->
            self() ! poll,
            {noreply, State}
    end;
%% It crashes the server while a fixture is written.
handle_info(poison, State) ->
    opened = compat_workflow:phase(),
    {noreply, State#{received => poison}};
handle_info(Message, State) ->
    {noreply, State#{received => Message}}.
