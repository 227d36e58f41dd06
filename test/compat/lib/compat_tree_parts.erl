%% SPDX-License-Identifier: Apache-2.0
%% A server with the optional parts that 0.11.0 saves. The fixtures contain its name, its states and
%% its messages, so these must stay as they are. compat_room:call/2 calls it.
-module(compat_tree_parts).
-export([start_link/2, set_aside/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(REGISTRY, 'Elixir.Registry').

-type kind() :: plain | waiting | registry | events | expiring.

-spec start_link(binary(), kind()) -> gen_server:start_ret().
start_link(Id, Kind) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, {Kind, Id}, []).

%% Returns the states that are set aside after the next save.
-spec set_aside(binary()) -> [{Status :: atom(), State :: term()}] | {error, term()}.
set_aside(Id) ->
    case quorate_tree:run(Id, {erlang, node, []}, #{save => true, timeout => 30000}) of
        {ok, _} ->
            {ok, Value, _} = quorate:recover_state(Id),
            {ok, All} = quorate_tree:decode(Value),
            [{Status, State} || #{status := Status, state := State} <- All, Status =/= saved];
        Error ->
            Error
    end.

-spec init({kind(), binary()} | handler) -> {ok, map()}.
init({plain, _}) ->
    {ok, #{}};
init({waiting, _}) ->
    _ = erlang:send_after(3600000, self(), late),
    {ok, #{}};
init({registry, _}) ->
    true = code:add_path(os:getenv("COMPAT_ELIXIR_EBIN")),
    Start = {?REGISTRY, start_link, [[{keys, duplicate}, {name, ?MODULE}]]},
    _ = supervisor:start_child(kernel_safe_sup, #{id => ?MODULE, start => Start}),
    {ok, #{}};
init({events, _}) ->
    {ok, Manager} = gen_event:start_link(),
    {ok, #{manager => Manager}};
init(handler) ->
    {ok, #{events => 7}};
%% Its restart hangs while a fixture is written, so that the spent timer stays in the saved value.
init({expiring, Id}) ->
    ok = timer:sleep(persistent_term:get({?MODULE, Id}, 0)),
    _ = erlang:send_after(2000, self(), expired),
    {ok, #{id => Id}}.

-spec handle_call(term(), gen_server:from(), map()) -> tuple().
handle_call({label, Label}, _, State) ->
    _ = put('$process_label', Label),
    {reply, logger:update_process_metadata(#{label => Label}), State};
handle_call(labels, _, State) ->
    {reply, {get('$process_label'), maps:with([label], logger:get_process_metadata())}, State};
handle_call({algorithm, Algorithm}, _, State) ->
    _ = rand:seed(Algorithm),
    {reply, ok, State};
handle_call(algorithm, _, State) ->
    {reply, element(1, rand:export_seed()), State};
handle_call({register, Value}, _, State) ->
    {ok, _} = ?REGISTRY:register(?MODULE, topic, Value),
    {reply, ok, State};
handle_call(values, _, State) ->
    {reply, ?REGISTRY:values(?MODULE, topic, self()), State};
handle_call(add_handler, _, #{manager := Manager} = State) ->
    {reply, gen_event:add_handler(Manager, ?MODULE, handler), State};
handle_call(socket, _, State) ->
    {ok, Socket} = gen_tcp:listen(0, [{ip, loopback}]),
    {reply, ok, State#{socket => Socket}};
handle_call({request, Pid}, _, State) ->
    {reply, ok, State#{request => gen_server:send_request(Pid, unanswered)}};
handle_call(defer, From, State) ->
    {noreply, State#{caller => From}};
handle_call(crash, _, State) ->
    {stop, crash, State};
handle_call(Request, From, State) ->
    compat_room:handle_call(Request, From, State).

-spec handle_cast(term(), map()) -> {noreply, map()}.
handle_cast(_, State) -> {noreply, State}.

-spec handle_info(term(), map()) -> {noreply, map()} | {stop, normal, map()}.
handle_info(expired, #{id := Id} = State) ->
    case compat_workflow:phase() of
        opened when is_map_key(score, State) ->
            {noreply, State#{received => expired}};
        opened -> % a slow restore is yet to replace this state
            _ = erlang:send_after(2000, self(), expired),
            {noreply, State};
        _ ->
            ok = persistent_term:put({?MODULE, Id}, infinity),
            {stop, normal, State}
    end;
handle_info(Message, #{request := Request} = State) ->
    {error, {Reason, _}} = gen_server:check_response(Message, Request),
    {noreply, State#{received => Reason}};
handle_info(Message, State) ->
    compat_room:handle_info(Message, State).
