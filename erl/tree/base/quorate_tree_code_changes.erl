%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sees each `sys:change_code' in the servers of trees, which passes no hook. A meta trace
%% needs no trace flags, so it also works with `carry => state' and beside a debugger.
%%
%% In the same way it sees the appups that ask for a conversion (quorate_tree_upgrades). It also
%% tells the trees of a downgrade, which an idle tree wouldn't notice.
-module(quorate_tree_code_changes).
-behaviour(gen_server).

-export([start_link/0, take/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

-type change() :: quorate_tree_code:description() | down.

-record(state,
        {begun = #{} :: #{pid() => {module(), Arguments :: [term()]}},
         changes = #{} :: #{pid() => change()},
         scripts = #{} :: #{pid() => Converted :: [module()]},
         downgraded = [] :: [{module(), LoadedVsn :: term()}]}).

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
    _ = code:ensure_loaded(element(1, ?SCRIPT_FUNCTION)),
    _ = put_pattern(?SCRIPT_FUNCTION),
    ok = case put_pattern(?CHANGE_FUNCTION) of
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
handle_info({trace_ts, Pid, call, {release_handler_1, _, [Script | _]}, _}, State) ->
    {noreply, State#state{scripts = (State#state.scripts)#{Pid => converted_by(Script)}}};
handle_info({trace_ts, Pid, return_from, ?SCRIPT_FUNCTION, _, _}, #state{scripts = All} = State) ->
    _ = [quorate_tree_upgrades:converted(Module, quorate_tree_code:checksum(Module), Vsn)
         || Module <- maps:get(Pid, All, []), quorate_tree_version:has_code_change(Module),
            {ok, Vsn} <- [quorate_tree_code:loaded_vsn(Module)]],
    {noreply, note_loads(State#state{scripts = maps:remove(Pid, All)})};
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
    _ = [put_pattern(Function) || Function <- [?CHANGE_FUNCTION, ?SCRIPT_FUNCTION],
                                  erlang:trace_info(Function, meta) =:= {meta, false}],
    {noreply, note_loads(State)};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

put_pattern(Function) ->
    erlang:trace_pattern(Function, [{'_', [], [{return_trace}]}], [{meta, self()}]).

%% The instruction is `{code_change, Modules}' or `{code_change, Direction, Modules}'.
converted_by(Script) when length(Script) >= 0 ->
    [Module || Step <- Script, is_tuple(Step), element(1, Step) =:= code_change,
               {Module, _Extra} <- element(tuple_size(Step), Step)];
converted_by(_) ->
    [].

note_loads(#state{downgraded = Before} = State) ->
    ok = quorate_tree_upgrades:forget(
           fun(Module, Vsn) -> quorate_tree_code:loaded_vsn(Module) =/= {ok, Vsn} end),
    Now = lists:usort([{Module, Loaded} || {Module, Vsn} <- quorate_tree_upgrades:versions(),
                                           {ok, Loaded} <- [quorate_tree_code:loaded_vsn(Module)],
                                           quorate_tree_code:is_newer(Vsn, Loaded)]),
    _ = [Wrapper ! {?TAG, code_loaded}
         || Now =/= Before, {_, Wrapper} <- quorate_tree_tasks:trees(),
            element(1, proc_lib:translate_initial_call(Wrapper)) =:= quorate_tree_wrapper],
    State#state{downgraded = Now}.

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
