%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sees each `sys:change_code' in the servers of trees, which passes no hook. A meta trace
%% needs no trace flags, so it also works with `carry => state' and beside a debugger.
-module(quorate_tree_code_changes).
-behaviour(gen_server).

-export([start_link/0, take/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("../quorate_tree_otp.hrl").

-type change() :: quorate_tree_code:description() | down.

-record(state,
        {begun = #{} :: #{pid() => {module(), Arguments :: [term()]}},
         changes = #{} :: #{pid() => change()}}).

-define(REPAIR_MS, 2000).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    %% It has to reach a server before the next message does (quorate_tree_version).
    gen_server:start_link({local, ?MODULE}, ?MODULE, [],
                          [{spawn_opt, [{priority, high}]}, {hibernate_after, ?REPAIR_MS div 2}]).

%% @doc Returns the code for which the caller's state was last converted, only once.
-spec take() -> change() | none.
take() ->
    Ref = erlang:trace_delivered(self()),
    receive {trace_delivered, _, Ref} -> ok end,
    try gen_server:call(?MODULE, take, infinity)
    catch exit:_ -> none % in isolation, or under quorate_tree:check/3
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    {module, sys} = code:ensure_loaded(sys),
    _ = erlang:send_after(?REPAIR_MS, self(), repair),
    ok = case put_pattern() of
             1 -> ok;
             0 -> logger:warning("quorate: on this release of OTP, trees don't notice "
                                 "sys:change_code, and would convert such a state again; let them "
                                 "convert their states at their next start instead")
         end,
    {ok, #state{}}.

-spec handle_call(take, gen_server:from(), #state{}) -> {reply, change() | none, #state{}}.
handle_call(take, {Pid, _}, #state{changes = Changes} = State) ->
    {reply, maps:get(Pid, Changes, none), State#state{changes = maps:remove(Pid, Changes)}}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({trace_ts, Pid, call, {_, _, Arguments}, _}, #state{begun = Begun} = State) ->
    case quorate_tree_version:module(Pid) of
        {ok, Module} ->
            _ = erlang:monitor(process, Pid),
            {noreply, State#state{begun = Begun#{Pid => {Module, Arguments}}}};
        error ->
            {noreply, State}
    end;
handle_info({trace_ts, Pid, return_from, _, Result, _}, #state{changes = Changes} = State) ->
    case {maps:take(Pid, State#state.begun), Result} of
        {{Call, Begun}, {ok, After}} ->
            Change = changed(Pid, Call, After),
            {noreply, State#state{begun = Begun, changes = Changes#{Pid => Change}}};
        {{_, Begun}, _} ->
            {noreply, State#state{begun = Begun}};
        {error, _} ->
            {noreply, State}
    end;
handle_info({'DOWN', _, process, Pid, _}, #state{begun = Begun, changes = Changes} = State) ->
    {noreply, State#state{begun = maps:remove(Pid, Begun), changes = maps:remove(Pid, Changes)}};
%% A debugger such as recon_trace clears all meta traces.
handle_info(repair, State) ->
    _ = erlang:send_after(?REPAIR_MS, self(), repair),
    _ = erlang:trace_info(?CHANGE_FUNCTION, meta) =:= {meta, false} andalso put_pattern(),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

put_pattern() ->
    erlang:trace_pattern(?CHANGE_FUNCTION, [{'_', [], [{return_trace}]}], [{meta, self()}]).

changed(_, {_, [_, _, {down, _}, _, _]}, _) ->
    down;
changed(Pid, {Module, [Behaviour, _, _, _, Before]}, After) ->
    Code = quorate_tree_code:describe(Module),
    Check = fun(State) ->
                    {{ok, Old}, {ok, New}} = {Behaviour:system_get_state(Before),
                                              Behaviour:system_get_state(After)},
                    quorate_tree_version:unless_repeated(Code, {Old, New}, State)
            end,
    ok = quorate_tree_otp:send_function(Pid, Check),
    Code.
