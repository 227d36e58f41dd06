%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes changes of the cluster's configuration to this node's callbacks, and answers the
%% members' questions about them. It runs no callback itself, so a callback that hangs delays
%% only its own next values.
-module(quorate_config_server).
-behaviour(gen_server).
-compile({no_auto_import, [registered/0]}).

-export([start_link/0, changed/0, register/2, unregister/1, answer/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([reply/0, question/0]).

-type revision() :: non_neg_integer().
-type run() :: {reference(), revision()}.
-type options() :: #{prefix := binary(), timeout := pos_integer()}.
-type question() :: {config_validate, Base :: revision(), Ms :: integer(), Patch :: binary()}
                  | {config_applied, revision(), Ms :: integer(), Retries :: boolean()}.
-type reply() :: {applied | refused | applying, revision(), [{module(), Reason :: term()}]}.

-record(callback, {timeout :: pos_integer(),
                   view :: quorate_config_table:view(),
                   given :: quorate_config_items:values() | undefined, % at its last call
                   run :: run() | undefined,
                   done = -1 :: integer(),       % the last revision that it has finished
                   outcome = ok :: quorate_config_callback:outcome(),
                   is_quiet = false :: boolean(), % it has hidden values
                   callers = [] :: [gen_server:from()]}). % of register

-record(state, {revision :: revision() | undefined,
                callbacks = #{} :: #{module() => #callback{}},
                unregistered = #{} :: #{module() => run()}, % whose last call still runs
                %% Callers by their timers.
                waiting = #{} :: #{reference() => {received | applied, revision(),
                                                   gen_server:from()}}}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Tells the server that {@link quorate_config_table} has a new copy.
-spec changed() -> ok.
changed() -> gen_server:cast(?MODULE, changed).

%% @doc Returns once the module has been called with the present values, if there are any yet.
-spec register(module(), options()) -> ok | {error, not_started}.
register(Module, Options) -> call({register, Module, Options}, {error, not_started}).

-spec unregister(module()) -> ok | {error, not_started}.
unregister(Module) -> call({unregister, Module}, {error, not_started}).

%% @doc Answers a member's question. It blocks the caller.
-spec answer(question()) -> reply() | no_answer.
answer({config_validate, Base, Ms, Patch}) ->
    _ = call({await, received, Base, Ms div 4}, no_answer),
    case call({affected, Patch}, no_answer) of
        no_answer ->
            no_answer;
        {Revision, Affected} ->
            Runs = [{Module, quorate_config_callback:start(Module, [validate], Values,
                                                           min(max(1, Ms), Timeout))}
                    || {Module, Timeout, Values} <- Affected],
            Limits = [{quorate_limit, quorate_limit:check_stored(Key, Value)}
                      || {{Key, _}, {Value, _, _}}
                             <- maps:to_list(quorate_config_items:decode(Patch))],
            reply(Revision, Limits ++ [{Module, quorate_config_callback:await(Ref)}
                                       || {Module, Ref} <- Runs])
    end;
answer({config_applied, Revision, Ms, Retries}) ->
    _ = Retries andalso call(retry, no_answer),
    call({await, applied, Revision, Ms}, no_answer).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    Callbacks = maps:map(fun(_, Options) -> callback(Options) end, registered()),
    {ok, advance(#state{callbacks = Callbacks})}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({register, Module, Options}, From,
            #state{callbacks = Callbacks, unregistered = Unregistered} = State) ->
    ok = persistent_term:put(?MODULE, (registered())#{Module => Options}),
    #callback{timeout = Timeout, view = View} = New = callback(Options),
    %% Two calls of one module must not overlap: the older values could be applied last.
    #callback{callers = Callers} = Before =
        maps:get(Module, Callbacks, New#callback{run = maps:get(Module, Unregistered, undefined),
                                                 is_quiet = true}),
    Callback = Before#callback{timeout = Timeout, view = View, given = undefined,
                               callers = [From | Callers]},
    {noreply, advance(State#state{callbacks = Callbacks#{Module => Callback},
                                  unregistered = maps:remove(Module, Unregistered)})};
handle_call({unregister, Module}, _,
            #state{callbacks = Callbacks, unregistered = Unregistered} = State) ->
    ok = persistent_term:put(?MODULE, maps:remove(Module, registered())),
    _ = is_map_key(Module, Callbacks) andalso release(map_get(Module, Callbacks)),
    Running = case Callbacks of
                  #{Module := #callback{run = {_, _} = Run}} -> Unregistered#{Module => Run};
                  #{} -> Unregistered
              end,
    {reply, ok, advance(State#state{callbacks = maps:remove(Module, Callbacks),
                                    unregistered = Running})};
handle_call({affected, Patch}, _, State) ->
    Next = advance(State),
    {reply, affected(Patch, Next), Next};
handle_call(retry, _, #state{callbacks = Callbacks} = State) ->
    Again = fun(_, #callback{outcome = {error, _}, run = undefined} = Callback) ->
                    Callback#callback{given = undefined, done = -1};
               (_, Callback) ->
                    Callback
            end,
    {reply, ok, advance(State#state{callbacks = maps:map(Again, Callbacks)})};
handle_call({await, What, Revision, Ms}, From, #state{waiting = Waiting} = State) ->
    Timer = erlang:start_timer(Ms, self(), await),
    {noreply, advance(State#state{waiting = Waiting#{Timer => {What, Revision, From}}})}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, advance(State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({timeout, Timer, await}, #state{waiting = Waiting} = State) ->
    case Waiting of
        #{Timer := {_, _, From}} -> gen_server:reply(From, {applying, max(0, done(State)), []});
        #{} -> ok
    end,
    {noreply, State#state{waiting = maps:remove(Timer, Waiting)}};
handle_info({'DOWN', Ref, process, _, Exit},
            #state{callbacks = Callbacks, unregistered = Unregistered} = State) ->
    Finish = fun(Module, #callback{run = {Run, Revision}} = Callback) when Run =:= Ref ->
                     finished(Module, quorate_config_callback:outcome(Exit), Revision, Callback);
                (_, Callback) ->
                     Callback
             end,
    Running = maps:filter(fun(_, {Run, _}) -> Run =/= Ref end, Unregistered),
    {noreply, advance(State#state{callbacks = maps:map(Finish, Callbacks),
                                  unregistered = Running})};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

call(Request, Otherwise) ->
    try gen_server:call(?MODULE, Request, infinity)
    catch exit:_ -> Otherwise
    end.

%% Registrations outlive this process, and the change from local mode to a member.
registered() -> persistent_term:get(?MODULE, #{}).

callback(#{prefix := Prefix, timeout := Timeout}) ->
    #callback{timeout = Timeout, view = quorate_config_table:view(Prefix)}.

%% The modules whose values a patch would change, with those values.
affected(_, #state{revision = undefined}) ->
    no_answer;
affected(Patch, #state{revision = Revision, callbacks = Callbacks}) ->
    Changes = quorate_config_table:effect(Patch),
    {Revision, [{Module, Timeout, quorate_config_items:joined(New)}
                || {Module, #callback{timeout = Timeout, view = #{values := Old} = View}}
                       <- maps:to_list(Callbacks),
                   #{values := New} <- [quorate_config_table:changed(Changes, View)],
                   New =/= Old]}.

reply(Revision, Outcomes) ->
    case lists:sort([{Module, Reason} || {Module, {error, Reason}} <- Outcomes]) of
        [] -> {applied, Revision, []};
        Reasons -> {refused, Revision, Reasons}
    end.

advance(#state{callbacks = Before, waiting = Waiting} = State) ->
    Revision = quorate_config_table:revision(), % first, so that no view is older
    Follow = fun(Module, #callback{view = View} = Callback) ->
                     advance(Module, Callback#callback{view = quorate_config_table:follow(View)})
             end,
    Callbacks = maps:map(Follow, Before),
    Next = State#state{revision = Revision, callbacks = Callbacks},
    {_, Done, Reasons} = Reply =
        reply(max(0, done(Next)),
              [{Module, Outcome} || {Module, #callback{outcome = Outcome}}
                                        <- maps:to_list(Callbacks)]),
    Refusing = lists:join(", ", [name(Module) || {Module, _} <- Reasons]),
    ok = quorate_config_table:put_report(Done, iolist_to_binary(Refusing)),
    Next#state{waiting = maps:filter(fun(Timer, Waiter) -> waits(Timer, Waiter, Reply, Next) end,
                                     Waiting)}.

advance(_, #callback{view = #{revision := undefined}} = Callback) ->
    release(Callback);
advance(_, #callback{run = undefined, given = Values,
                     view = #{revision := Revision, values := Values}} = Callback) ->
    release(Callback#callback{done = Revision});
advance(Module, #callback{run = undefined, timeout = Timeout, view = View} = Callback) ->
    #{revision := Revision, values := Values, hidden := Hidden} = View,
    Ref = quorate_config_callback:start(Module, [validate, apply],
                                        quorate_config_items:joined(Values), Timeout),
    Callback#callback{run = {Ref, Revision}, given = Values, is_quiet = map_size(Hidden) > 0};
advance(_, Callback) ->
    Callback.

finished(Module, Outcome, Revision, #callback{given = Given} = Callback) ->
    case Outcome of
        {error, Reason} ->
            logger:warning("quorate: ~ts did not apply revision ~b of the configuration: ~ts",
                           [name(Module), Revision, shown(Reason, Callback)]);
        _ ->
            ok
    end,
    Next = Callback#callback{run = undefined, done = Revision, outcome = Outcome},
    case Given of
        undefined -> Next; % it was registered again during this run
        _ -> release(Next)
    end.

%% A reason may quote values.
shown(_, #callback{is_quiet = true}) -> "`quorate config status` has the reason";
shown(Reason, _) -> io_lib:format("~0tp", [quorate_redact:term(Reason)]).

name(Module) ->
    case atom_to_binary(Module) of
        <<"Elixir.", Alias/binary>> -> Alias;
        Name -> Name
    end.

release(#callback{callers = Callers} = Callback) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Callers),
    Callback#callback{callers = []}.

%% The last revision that all callbacks have finished; -1: none.
done(#state{revision = undefined}) ->
    -1;
done(#state{revision = Revision, callbacks = Callbacks}) ->
    lists:min([Revision | [Done || #callback{done = Done} <- maps:values(Callbacks)]]).

waits(Timer, {What, Wanted, From}, Reply, #state{revision = Revision} = State) ->
    Reached = case What of
                  received when is_integer(Revision) -> Revision;
                  _ -> done(State)
              end,
    Reached < Wanted orelse begin
                                _ = erlang:cancel_timer(Timer),
                                ok = gen_server:reply(From, Reply),
                                false
                            end.
