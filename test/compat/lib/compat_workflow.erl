%% SPDX-License-Identifier: Apache-2.0
%% A server whose jobs wait and fail. The fixtures contain its name, its states, the functions of
%% its jobs, and the names of their steps and waits, so these must stay as they are.
-module(compat_workflow).
-export([init/1, handle_call/3, handle_async/3, view/1]).
-export([approval/0, nap/1, long/0, fragile/0, declined/0, phase/0, refuse/0, repair/2]).
-export([in_doubt/0]).

-define(MONTH_MS, (30 * 86400000)).
-define(STEPS, 450).

init(_Key) -> {ok, []}.

handle_call({actions, Actions}, _, Got) -> {reply, ok, Got, Actions};
handle_call({job_info, Name}, _, Got) -> {reply, quorate_server:job_info(Name), Got}.

handle_async(Name, Result, Got) ->
    #{id := Id} = quorate_server:ended_job(),
    {noreply, Got ++ [{Name, without_stack(Result), quorate_server:idempotency_key(Id, charge)}]}.

without_stack({exit, {Reason, Stack}}) when is_list(Stack) -> {exit, Reason};
without_stack(Result) -> Result.

view(Got) -> Got.

%% Jobs

%% A fixture has it at `approval', with each kind of saved result, and with the signal `note'.
approval() ->
    Asked = quorate_server:step(ask, fun() ->
        ok = quorate_server:publish(asked, #{keep => true}),
        phase()
    end),
    Error = try quorate_server:step(ship, fun() -> throw(phase()) end, #{save_error => true})
            catch throw:Thrown -> Thrown
            end,
    Missed = quorate_server:await(missed, #{timeout => 0, signal => note}),
    Paid = quorate_server:await(paid),
    Approval = quorate_server:await(approval, #{timeout => ?MONTH_MS, signal => decision}),
    {Asked, Error, Missed, Paid, Approval, quorate_server:await(note, #{timeout => 0})}.

nap(Ms) ->
    Before = quorate_server:step(before, fun phase/0),
    ok = quorate_server:sleep(nap, Ms),
    {Before, phase()}.

%% The first step makes the stored value large, so that the others make a long chain.
long() ->
    Large = quorate_server:step(large, fun() -> {phase(), binary:copy(<<"step">>, 1 bsl 18)} end),
    Small = [quorate_server:step({small, N}, fun() -> {N, phase()} end)
             || N <- lists:seq(1, ?STEPS)],
    Decision = quorate_server:await(decision),
    {Phase, Bytes} = Large,
    {Decision, Phase, erlang:crc32(Bytes), Small =:= [{N, writing} || N <- lists:seq(1, ?STEPS)]}.

%% It fails after its step while a fixture is written.
fragile() ->
    Charged = quorate_server:step(charge, fun(Key) -> {phase(), Key} end),
    case phase() of
        writing -> refuse();
        opened -> Charged
    end.

declined() -> quorate_server:step(charge, fun refuse/0, #{save_error => true}).

-spec in_doubt() -> no_return().
in_doubt() -> quorate_server:step(charge, fun refuse/0).

refuse() -> error(declined).

%% Tells a saved result from that of a step that has run again.
phase() ->
    case os:getenv("COMPAT_OUT") of
        false -> opened;
        _ -> writing
    end.

%% For update_all/3, on the states of compat_server.
repair(_Key, #{count := 91} = State) -> {ok, State#{count := 19}};
repair(_Key, #{count := 13}) -> delete;
repair(_Key, _State) -> same.
