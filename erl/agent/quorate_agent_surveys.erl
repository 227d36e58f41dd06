%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that answers questions of members (node/workers/surveys.c). Each
%% question runs in a separate process, which sends the agent `{survey, Request}'.
-module(quorate_agent_surveys).

-include("quorate_agent.hrl").

-export([asked/2, handle/2]).

-type envelope() :: {Origin :: term(), Number :: term(), Worker :: term(), term()}.

-spec asked(envelope(), #state{}) -> #state{}.
asked({_, _, _, Question} = Envelope, #state{table = Table, leave_until = Leaving} = State) ->
    Agent = self(),
    Answer = fun(Term) -> Agent ! {survey, {answer, setelement(4, Envelope, Term)}}, ok end,
    _ = case Question of
            {checkpoint, Id, Epoch, Ms} ->
                spawn(fun() -> Answer(quorate_checkpointer:here(Id, Epoch, Ms)) end);
            {compare, Ms} ->
                spawn(fun() -> Answer(quorate_registry_check:run(Agent, Ms)) end);
            {save, Member, Ms} ->
                {Boxes, _} = quorate_sandbox_table:take_all(Table),
                case Leaving of
                    undefined -> quorate_hold:ask(Boxes, {Member, Ms}, Answer);
                    _ -> spawn(fun() -> await_handover(Boxes), Answer(0) end)
                end;
            _ ->
                Answer(no_answer)
        end,
    State.

-spec handle(term(), #state{}) -> #state{}.
handle({answer, Envelope}, State) ->
    quorate_agent_reports:report({answer, Envelope}, State);
handle({boxes, To}, #state{table = Table} = State) ->
    To ! {boxes, element(1, quorate_sandbox_table:take_all(Table))},
    State;
%% The member compares these with the log, as after an attach, and sends its orders.
handle({running, Rows}, #state{lease = Lease} = State) ->
    quorate_agent_reports:report({running, {quorate_lease:incarnation(Lease), Rows}}, State);
handle({confirm, Id, Epoch}, State) ->
    quorate_agent_reports:confirm(Id, Epoch, State).

%% Internals

%% A node that is stopping takes its final checkpoints anyway.
await_handover(Boxes) ->
    Refs = [erlang:monitor(process, Sandbox) || #{sandbox := Sandbox} <- Boxes],
    lists:foreach(fun(_) -> receive {'DOWN', _, process, _, _} -> ok end end, Refs).
