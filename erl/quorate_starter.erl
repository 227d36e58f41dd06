%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the member when a node gets its name after the application has started. Until then
%% the node is idle, or in local mode. Local mode stays if it has sandboxes or names.
-module(quorate_starter).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type children() :: #{member := supervisor:child_spec(), local := supervisor:child_spec() | none}.
%% Both have the id `quorate_sup'. `local' runs under the caller, unless it is `none'.

-spec start_link(children()) -> gen_server:start_ret().
start_link(Children) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, {self(), Children}, []).

-spec init({pid(), children()}) -> {ok, {pid(), children()}}.
init(State) ->
    _ = process_flag(trap_exit, true),
    ok = net_kernel:monitor_nodes(true),
    ok = quorate_mode:expect_name(true),
    self() ! {nodeup, node()}, % It may have got its name just now.
    {ok, State}.

-spec handle_call(term(), gen_server:from(), State) -> {reply, ok, State | done}.
handle_call(_, _, State) ->
    {reply, ok, start_if_named(State)}.

-spec handle_cast(term(), State) -> {noreply, State}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), State) -> {noreply, State | done}.
handle_info(_, State) ->
    {noreply, start_if_named(State)}.

-spec terminate(term(), term()) -> ok.
terminate(_, _) ->
    quorate_mode:expect_name(false).

%% Internals

start_if_named({Supervisor, Children} = State) ->
    case is_alive() of
        true ->
            ok = quorate_mode:put_obstacle(none),
            ok = start(Supervisor, Children),
            ok = net_kernel:monitor_nodes(false),
            ok = quorate_mode:expect_name(false),
            done;
        false ->
            State
    end;
start_if_named(done) ->
    done.

start(Supervisor, #{member := Member, local := none}) ->
    case supervisor:start_child(Supervisor, Member) of
        {ok, _} -> ok;
        {error, Reason} -> failed(Reason, "Quorate stays idle")
    end;
start(Supervisor, #{member := Member, local := Local}) ->
    case quorate_local:retire() of
        ok ->
            ok = supervisor:terminate_child(Supervisor, quorate_sup),
            ok = supervisor:delete_child(Supervisor, quorate_sup),
            case supervisor:start_child(Supervisor, Member) of
                {ok, _} ->
                    ok;
                {error, Reason} ->
                    {ok, _} = supervisor:start_child(Supervisor, Local),
                    failed(Reason, "it stays in local mode")
            end;
        {in_use, Dir} ->
            logger:warning("quorate: this node has the name ~ts now, but stays in local mode, "
                           "because it has local sandboxes or names (in ~ts); for a cluster, give "
                           "the node its name at startup", [node(), Dir])
    end.

failed({[First | _] = Text, _Child}, Consequence) when is_integer(First) ->
    logger:error("quorate: the member of ~ts did not start, so ~ts: ~ts",
                 [node(), Consequence, Text]);
failed(Reason, Consequence) ->
    Text = io_lib:format("~0tP", [quorate_redact:term(Reason), 30]),
    failed({lists:flatten(Text), none}, Consequence).
