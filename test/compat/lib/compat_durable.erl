%% SPDX-License-Identifier: Apache-2.0
%% A server with the waits and the work that only a durable tree saves. The fixtures contain its
%% name, its states and its messages, so these must stay as they are. compat_room:call/2 calls it.
-module(compat_durable).
-export([start_link/1, is_member/1]).
-export([start_child/2, refuse_once/1, is_deleted/1, scores/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-spec start_link(binary()) -> gen_server:start_ret().
start_link(Id) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, [], []).

-spec is_member(binary()) -> boolean().
is_member(Id) -> lists:member(compat_room:call(Id, pid), pg:get_members(?MODULE, group)).

-spec start_child({module(), atom(), [binary()]}, map()) -> {ok, pid()}.
start_child(Start, Options) ->
    quorate_supervisor:start_child(supervisor(), #{start => Start, restart => transient}, Options).

%% A start function that fails the first time after its fixture was opened.
-spec refuse_once(binary()) -> gen_server:start_ret().
refuse_once(Id) ->
    case {compat_workflow:phase(), persistent_term:get({?MODULE, Id}, first)} of
        {opened, first} -> persistent_term:put({?MODULE, Id}, later), {error, refused};
        _ -> compat_room:start_link(Id)
    end.

-spec is_deleted(binary()) -> true | not_yet.
is_deleted(Id) -> quorate:sandbox(Id) =:= {error, not_found} orelse not_yet.

-spec scores() -> [{ChildId :: binary(), term()}].
scores() ->
    [{Id, gen_server:call(Pid, {get, score}, 30000)}
     || {Id, Pid, _, _} <- quorate_supervisor:which_children(supervisor())].

supervisor() ->
    _ = quorate_supervisor:start_link(#{name => rooms, registry => quorate_tree, prefix => "room:",
                                        key => fun(Id) -> Id end,
                                        checkpoint => #{interval => 3600000}}),
    rooms.

-spec init([]) -> {ok, map()}.
init([]) ->
    %% A service of the node, outside of the tree.
    _ = supervisor:start_child(kernel_safe_sup,
                               #{id => ?MODULE, start => {pg, start_link, [?MODULE]}}),
    {ok, #{timer => erlang:send_after(3600000, self(), of_init)}}.

-spec handle_call(term(), gen_server:from(), map()) -> {reply, term(), map()}.
handle_call(pid, _, State) ->
    {reply, self(), State};
handle_call(cancel, _, #{timer := Timer} = State) ->
    {reply, is_integer(erlang:cancel_timer(Timer)), State};
handle_call(interval, _, State) ->
    {ok, _} = timer:send_interval(500, beat),
    {reply, ok, State};
handle_call(join, _, State) ->
    {reply, pg:join(?MODULE, group, self()), State};
handle_call({members, Pids}, _, State) ->
    {reply, ok, State#{members => maps:from_list([{monitor(process, Pid), Pid} || Pid <- Pids])}};
handle_call(monitor, _, State) ->
    {reply, ok, State#{work => spawn_monitor(timer, sleep, [infinity])}};
handle_call(link, _, State) ->
    _ = process_flag(trap_exit, true),
    {reply, ok, State#{work => spawn_link(timer, sleep, [infinity])}};
handle_call(Request, From, State) ->
    compat_room:handle_call(Request, From, State).

-spec handle_cast(term(), map()) -> {noreply, map()}.
handle_cast(_, State) -> {noreply, State}.

-spec handle_info(term(), map()) -> {noreply, map()}.
handle_info({'DOWN', Ref, process, Pid, Why}, #{work := {Pid, Ref}} = State) ->
    {noreply, State#{received => {down, Why}}};
handle_info({'DOWN', Ref, process, Pid, _}, #{members := Members} = State) ->
    case maps:take(Ref, Members) of
        {Pid, None} when map_size(None) =:= 0 -> {noreply, State#{received => all_left}};
        {Pid, Rest} -> {noreply, State#{members := Rest}}
    end;
handle_info({'EXIT', Pid, Why}, #{work := Pid} = State) ->
    {noreply, State#{received => {exit, Why}}};
handle_info(beat, State) ->
    case compat_workflow:phase() of
        opened -> {noreply, State#{received => beat}};
        _ -> {noreply, State}
    end.
