%% SPDX-License-Identifier: Apache-2.0
%% A sandbox for tests that holds any term. A timer adds its key and message to the term, which must
%% then be a list. `Saves': it saves that change itself, instead of leaving it to a checkpoint.
-module(ct_any_term).
-behaviour(gen_server).

-export([spec/1, start_link/2, run/2, write/2, write/3, read/1, await/2, sleep/1, kill/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

spec(Saves) -> #{id => notebook, start => {?MODULE, start_link, [Saves]}}.

start_link(Saves, Context) -> gen_server:start_link(?MODULE, {Saves, Context}, []).

%% Runs `Fun(State)' in the sandbox; it returns `{Reply, NewState}'.
run(Id, Fun) ->
    {ok, Reply} = quorate:call(Id, {run, Fun}, 60000),
    Reply.

write(Id, State) ->
    {ok, #{version := Version}} = write(Id, State, #{timeout => 50000}),
    Version.

write(Id, State, Options) ->
    run(Id, fun(Before) ->
        case quorate:replicate_state(State, Options) of
            {ok, _} = Written -> {Written, State};
            Error -> {Error, Before}
        end
    end).

read(Id) -> run(Id, fun(State) -> {State, State} end).

%% Waits for a stored state, without waking the sandbox.
await(Id, State) ->
    quorate_ct:await({Id, State}, fun() ->
        case quorate:recover_state(Id) of
            {ok, State, _} -> true;
            _ -> false
        end
    end).

sleep(Id) ->
    ok = quorate:sleep(Id),
    quorate_ct:await({Id, sleeping}, fun() ->
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end).

kill(Id) ->
    {ok, #{pid := Pid}} = quorate:await_sandbox(Id),
    Ref = monitor(process, Pid),
    true = exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end.

init({Saves, #{state := Saved}}) ->
    undefined = put(saves, Saves),
    {ok, case Saved of {ok, State} -> State; undefined -> [] end}.

handle_call({run, Fun}, _, State) ->
    {Reply, Next} = Fun(State),
    {reply, Reply, Next}.

handle_cast(_, State) -> {noreply, State}.

handle_info({quorate_timer, Key, Message}, State) ->
    Next = [{Key, Message} | State],
    _ = [{ok, _} = quorate:replicate_state(Next, #{timeout => 50000}) || get(saves)],
    {noreply, Next}.
