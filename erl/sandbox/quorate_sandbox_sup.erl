%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parent of this node's sandboxes. It never restarts them: each sandbox restarts its own
%% child, and after that the cluster restarts the sandbox. It kills them when it stops.
%%
%% An OTP supervisor would log a report for each sandbox that is killed when a lease expires,
%% which takes longer than killing them. This server answers the calls by which tools walk a tree.
-module(quorate_sandbox_sup).
-behaviour(gen_server).

-export([start_link/0, start_sandbox/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    %% The agent waits for it, and runs at this priority.
    gen_server:start_link({local, ?MODULE}, ?MODULE, self(),
                          [{spawn_opt, [{priority, high}, {message_queue_data, off_heap}]}]).

%% @doc Starts the process of a sandbox, and returns at once. The sandbox reports to its
%% agent.
-spec start_sandbox(quorate_sandbox:arguments()) -> {ok, pid()}.
start_sandbox(Arguments) ->
    gen_server:call(?MODULE, {start_sandbox, Arguments}, infinity).

-spec init(pid()) -> {ok, pid()}.
init(Parent) ->
    _ = process_flag(trap_exit, true),
    {ok, Parent}.

-spec handle_call(term(), gen_server:from(), pid()) -> {reply, term(), pid()}.
handle_call({start_sandbox, Arguments}, _, Parent) ->
    {reply, quorate_sandbox:start_link(Arguments), Parent};
handle_call(which_children, _, Parent) ->
    {reply, [{undefined, Pid, worker, [quorate_sandbox]} || Pid <- children(Parent)], Parent};
handle_call(count_children, _, Parent) ->
    Count = length(children(Parent)),
    {reply, [{specs, 1}, {active, Count}, {supervisors, 0}, {workers, Count}], Parent};
handle_call(_, _, Parent) ->
    {reply, {error, unknown}, Parent}.

-spec handle_cast(term(), pid()) -> {noreply, pid()}.
handle_cast(_, Parent) ->
    {noreply, Parent}.

-spec handle_info(term(), pid()) -> {noreply, pid()}.
handle_info(_, Parent) ->
    {noreply, Parent}.

-spec terminate(term(), pid()) -> ok.
terminate(_, Parent) ->
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, children(Parent)).

%% Internals

children(Parent) ->
    {links, Links} = process_info(self(), links),
    [Pid || Pid <- Links, is_pid(Pid), Pid =/= Parent].
