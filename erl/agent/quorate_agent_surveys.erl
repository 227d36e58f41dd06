%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that answers questions of members (node/workers/surveys.c). Each
%% question runs in a separate process, which sends the agent `{survey, Request}'.
-module(quorate_agent_surveys).

-include("quorate_agent.hrl").

-export([asked/2, handle/2, member_has_exited/1, renewed/2]).

%% A member's last steps, after the time that it gives for final checkpoints.
-define(EXIT_MS, 4000).

-define(FLUSH_MS, 5000).
%% Members take answers of up to 1 MiB.
-define(IDS_BYTES, 1000000).

-type envelope() :: {Origin :: term(), Number :: term(), Worker :: term(), term()}.

-spec asked(envelope(), #state{}) -> #state{}.
asked({_, Survey, _, Question} = Envelope, #state{table = Table, leave_until = Leaving} = State) ->
    Agent = self(),
    Answer = fun(Term) -> Agent ! {survey, {answer, setelement(4, Envelope, Term)}}, ok end,
    _ = case Question of
            {checkpoint, Id, Epoch, Ms} ->
                spawn(fun() -> Answer(quorate_checkpointer:here(Id, Epoch, Ms)) end);
            {compare, Ms} ->
                spawn(fun() -> Answer(quorate_registry_check:run(Agent, Ms)) end);
            {security, {About, Argument}} ->
                spawn(fun() -> Answer(quorate_credentials:answer(About, Argument)) end);
            {Kind, _, _, _} when Kind =:= config_validate; Kind =:= config_applied ->
                spawn(fun() -> Answer(quorate_config_server:answer(Question)) end);
            {deployment, App, Number, Round} ->
                spawn(fun() -> Answer(deployment(App, Number, Round)) end);
            code ->
                spawn(fun() -> Answer(quorate_code_identity:get()) end);
            starts ->
                spawn(fun() -> Answer(quorate_start_review:verdict()) end);
            free_resources ->
                Answer(quorate_reclaimer:lacks(resources));
            tasks ->
                spawn(fun() -> Answer(tasks()) end);
            {usage, 0} ->
                spawn(fun() -> Answer(quorate_load_sample:totals()) end);
            {usage, Count} when is_integer(Count), Count > 0 ->
                quorate_heaviest:sample(Count, Answer);
            {tree, Id} ->
                gen_server:cast(quorate_server_reporter, {tree, Id, Answer});
            {server, Id} ->
                gen_server:cast(quorate_server_reporter, {details, Id, Answer});
            {jobs, Right, Request} ->
                gen_server:cast(quorate_job_console, {jobs, Right, Request, Survey, Answer});
            report_spans ->
                spawn(fun() -> Answer(clock_after(quorate_trace_buffer:flush(?FLUSH_MS))) end);
            {save, Member, Ms} ->
                {Entries, _} = quorate_sandbox_table:take_all(Table),
                case Leaving of
                    undefined -> quorate_hold:ask(Entries, {Member, Ms}, Answer);
                    _ -> spawn(fun() -> await_handover(Entries), Answer(0) end)
                end;
            _ ->
                Answer(no_answer)
        end,
    close(Question, State).

%% @doc Handles the exit of a member that has asked for final checkpoints.
-spec member_has_exited(#state{}) -> #state{}.
member_has_exited(#state{closing = {Count, After}} = State) when Count > 1 ->
    State#state{closing = {Count - 1, After}};
member_has_exited(#state{closing = {_, _}} = State) ->
    State#state{closing = {0, quorate_os:clock()}};
member_has_exited(State) ->
    State.

%% @doc Lets sandboxes start again if this answer of a member shows that there is a majority.
-spec renewed(term(), #state{}) -> #state{}.
renewed(#{lease := _, clock := Clock}, #state{closing = {_, After}} = State) when Clock >= After ->
    State#state{closing = undefined};
renewed(_, State) ->
    State.

-spec handle(term(), #state{}) -> #state{}.
handle({answer, Envelope}, State) ->
    quorate_agent_reports:report({answer, Envelope}, State);
handle({entries, To}, #state{table = Table} = State) ->
    To ! {entries, element(1, quorate_sandbox_table:take_all(Table))},
    State;
%% The member compares these with the log, as after an attach, and sends its orders.
handle({running, Rows}, #state{lease = Lease} = State) ->
    quorate_agent_reports:report({running, {quorate_lease:incarnation(Lease), Rows}}, State);
handle({confirm, Id, Epoch}, State) ->
    quorate_agent_reports:confirm(Id, Epoch, State).

%% Internals

deployment(App, Number, Round) ->
    maps:merge(quorate_raised_versions:report(App, Number),
               quorate_deployment_table:report(App, Number, Round)).

tasks() ->
    Failures = quorate_start_failures:for_rebalancer(),
    within(?IDS_BYTES - erlang:external_size(Failures), quorate_task_table:ids()) ++ Failures.

within(Bytes, [Id | Ids]) when Bytes > 0 -> [Id | within(Bytes - byte_size(Id) - 5, Ids)];
within(_, _) -> [].

clock_after(ok) -> os:system_time(microsecond);
clock_after({error, _}) -> no_answer.

%% A sandbox that starts after the final checkpoints would answer calls, and be killed at the end
%% of the lease without having saved them.
close({save, Member, Ms}, #state{closing = Closing} = State) ->
    _ = quorate_remote:monitor({quorate, Member}, member_has_exited),
    Count = case Closing of
                {Before, _} -> Before;
                undefined -> 0
            end,
    State#state{closing = {Count + 1, quorate_os:clock() + Ms + ?EXIT_MS}};
close(_, State) ->
    State.

%% A node that is stopping takes its final checkpoints anyway.
await_handover(Entries) ->
    Refs = [erlang:monitor(process, Sandbox) || #{sandbox := Sandbox} <- Entries],
    lists:foreach(fun(_) -> receive {'DOWN', _, process, _, _} -> ok end end, Refs).
