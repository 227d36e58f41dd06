%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The processes of this node that have a name of a tree: the relays, which this server starts,
%% and the holders of `{via, quorate_tree, Name}'. A row lasts as long as its process.
%%
%% In an isolated virtual machine and in {@link quorate_tree:check/3} the application may not run,
%% so there the first registration starts the server.
-module(quorate_tree_name_table).
-behaviour(gen_server).

-export([start_link/0, run/1, holder/1, register/2, unregister/1]).
-export([relay/1, relays/0, address/1, start_relay/2, set_status/2, retire/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-compile({no_auto_import, [register/2, unregister/1]}).

-type status() :: serving | leaving.
-type state() :: #{RowKey :: term() => Monitor :: reference()}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    case gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 1000}]) of
        {error, {already_started, Pid}} -> true = link(Pid), {ok, Pid};
        Started -> Started
    end.

%% @doc Runs a function in the server, so that the processes that it starts belong to no tree.
-spec run(fun(() -> term())) -> ok.
run(Fun) -> call({run, Fun}).

-spec holder(term()) -> pid() | undefined.
holder(Name) -> alive({name, Name}).

-spec register(term(), pid()) -> yes | no.
register(Name, Pid) when node(Pid) =:= node() -> call({register, {name, Name}, Pid}).

-spec unregister(term()) -> ok.
unregister(Name) -> call({unregister, {name, Name}}).

-spec relay(Address :: term()) -> {status(), pid()} | none.
relay(Address) ->
    case lookup({relay, Address}) of
        [{_, Pid, Status}] -> {Status, Pid};
        [] -> none
    end.

-spec relays() -> [{pid(), Address :: term()}].
relays() ->
    try ets:select(?MODULE, [{{{address, '$1'}, '$2'}, [], [{{'$1', '$2'}}]}])
    catch error:badarg -> []
    end.

%% @doc Returns what a relay of this node stands for.
-spec address(term()) -> {ok, Address :: term()} | error.
address(Pid) ->
    case lookup({address, Pid}) of
        [{_, Address}] -> {ok, Address};
        [] -> error
    end.

%% @doc Starts a relay, unless it runs. It must not descend from its first caller, which may belong
%% to a sandbox. `no_member': Quorate doesn't run on this node.
-spec start_relay(Address :: term(), {module(), atom(), [term()]}) ->
          ok | {error, no_member | system_limit}.
start_relay(Address, Start) ->
    try gen_server:call(?MODULE, {start, {relay, Address}, Start}, infinity)
    catch exit:_ -> {error, no_member}
    end.

%% @doc For the relay itself.
-spec set_status(Address :: term(), status()) -> ok.
set_status(Address, Status) ->
    try ets:insert(?MODULE, {{relay, Address}, self(), Status}) of
        true -> ok
    catch
        error:badarg -> exit(shutdown) % Quorate has stopped
    end.

%% @doc For the relay itself, which leaves its address to another.
-spec retire(Address :: term()) -> ok.
retire(Address) -> call({unregister, {relay, Address}}).

-spec init([]) -> {ok, state()}.
init([]) ->
    true = group_leader(whereis(init), self()), % or it could end with the tree that has started it
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    {ok, #{}}.

-spec handle_call(tuple(), gen_server:from(), state()) ->
          {reply, yes | no | ok | {error, system_limit}, state()}.
handle_call({run, Fun}, _, Monitors) ->
    _ = Fun(),
    {reply, ok, Monitors};
handle_call({register, Key, Pid}, _, Monitors) ->
    case alive(Key) of
        undefined -> {reply, yes, add(Key, Pid, Monitors)};
        _ -> {reply, no, Monitors}
    end;
handle_call({unregister, Key}, _, Monitors) ->
    {reply, ok, remove(Key, Monitors)};
handle_call({start, {relay, Address} = Key, {Module, Function, Args}}, _, Monitors) ->
    case alive(Key) of
        undefined ->
            try spawn(Module, Function, Args) of
                Pid ->
                    true = ets:insert(?MODULE, {{address, Pid}, Address}),
                    {reply, ok, add(Key, Pid, Monitors)}
            catch
                error:system_limit -> {reply, {error, system_limit}, Monitors}
            end;
        _ ->
            {reply, ok, Monitors}
    end.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_, Monitors) -> {noreply, Monitors}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({{down, Key}, Ref, process, _, _}, Monitors) when map_get(Key, Monitors) =:= Ref ->
    {noreply, remove(Key, Monitors)};
handle_info(_, Monitors) ->
    {noreply, Monitors}.

%% Internals

call(Request) ->
    _ = gen_server:start({local, ?MODULE}, ?MODULE, [], []),
    gen_server:call(?MODULE, Request, infinity).

lookup(Key) ->
    try ets:lookup(?MODULE, Key)
    catch error:badarg -> []
    end.

alive(Key) ->
    case [Pid || {_, Pid, _} <- lookup(Key), is_process_alive(Pid)] of
        [Pid] -> Pid;
        [] -> undefined
    end.

add(Key, Pid, Before) ->
    Monitors = remove(Key, Before),
    true = ets:insert(?MODULE, {Key, Pid, serving}),
    Monitors#{Key => erlang:monitor(process, Pid, [{tag, {down, Key}}])}.

remove(Key, Monitors) ->
    case maps:take(Key, Monitors) of
        {Ref, Others} ->
            true = erlang:demonitor(Ref),
            [{_, Pid, _}] = ets:take(?MODULE, Key),
            true = ets:delete(?MODULE, {address, Pid}),
            Others;
        error ->
            Monitors
    end.
