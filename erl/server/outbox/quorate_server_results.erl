%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the result of a job to `handle_async/3', and a refused message to
%% `handle_undelivered/4'. A part of the server's process. The item is removed in the batch that has
%% the effect of its callback, so it changes the state once.
%%
%% An item of the outbox waits for its callback while it has a `result'. quorate_server_scheduler
%% first calls expect_failure/2, and then handle/3. If the callback fails, the item stays, and the
%% callback is repeated after a pause.
-module(quorate_server_results).

-include("../quorate_server_process.hrl").

-export([expect_failure/2, handle/3, ended_job/0, ended_steps/0]).

-type pair() :: {quorate_outbox:key(), quorate_outbox:item()}.

-define(PAUSE_MAX_MS, 3600000).
%% In the server's dictionary while `handle_async/3' has the result of a job.
-define(ENDED, '$quorate_ended_job').

%% @doc Counts a failure in advance, before the batch with the callback begins. A success removes
%% the item anyway. If the write is refused, or the callback crashes the process, there is no later
%% chance to count it, and the callback would be repeated without a pause.
-spec expect_failure(pair(), #server{}) -> #server{}.
expect_failure({Key, _}, Server) ->
    quorate_server_outbox:fail(Key, not_saved, ?PAUSE_MAX_MS, Server).

%% @doc Runs the callback, unless an earlier callback has cancelled or replaced the job.
-spec handle(pair(), quorate_server_actions:run(), #server{}) -> #server{}.
handle({Key, Item}, Run, Before) ->
    case is_waiting(Key, Before) of
        true ->
            {Outcome, Server} = run(Key, Item, Run, quorate_server_idle:used(Before)),
            case {is_waiting(Key, Server), Outcome} of
                {true, {ok, Result}} -> carry_out(Result, Key, Item, Server);
                {true, {_, Reason}} -> put_reason(Key, Reason, Server);
                {false, _} -> Server
            end;
        false ->
            Before
    end.

%% @doc See {@link quorate_server:ended_job/0}.
-spec ended_job() -> quorate_server:ended_job() | undefined.
ended_job() ->
    case get(?ENDED) of
        {About, _} -> About;
        undefined -> undefined
    end.

%% @doc See {@link quorate_server:ended_steps/0}.
-spec ended_steps() -> #{term() => term()} | undefined.
ended_steps() ->
    case get(?ENDED) of
        {_, Steps} -> Steps();
        undefined -> undefined
    end.

%% Internals

is_waiting(Key, Server) ->
    case quorate_server_outbox:find(Key, Server) of
        #{result := _} -> true;
        _ -> false
    end.

run({job, Name}, #{result := Result} = Job, Run, #server{id = Id} = Server) ->
    About = #{id => quorate_outbox:job_id(Id, Job), key => map_get(key, Server#server.arguments)},
    %% Other processes copy this dictionary, so the function must not hold the state.
    Names = {Server#server.module, Id, Server#server.arguments},
    _ = put(?ENDED, {About, fun() -> steps(Job, Names) end}),
    Handled = Run(handle_async, [quorate_etf:decode(Name), decode(Result, Server)],
                  #{repeats => true}, Server),
    _ = erase(?ENDED),
    Handled;
run(_, #{to := To, messages := [First | _], result := Reason}, Run, Server) ->
    Message = quorate_outbox:message_bytes(First),
    Args = [quorate_etf:decode(To), decode(Message, Server), decode(Reason, Server)],
    Run(handle_undelivered, Args, #{repeats => true}, Server).

steps(#{truncated := true}, _) ->
    undefined;
steps(Job, {Module, Id, Arguments}) ->
    Renames = {Module, quorate_server_finder:former(Id, Arguments)},
    maps:from_list([{quorate_etf:decode(Name),
                     quorate_server_structs:update(Renames, quorate_etf:decode(Bytes))}
                    || {Name, Bytes} <- maps:to_list(maps:get(steps, Job, #{}))]).

decode(Bytes, Server) -> quorate_server_loader:update(quorate_etf:decode(Bytes), Server).

%% If this callback gives the server its first saved state, the time of `delete_after' begins.
carry_out(Result, Key, Item, Before) ->
    Removed = quorate_server_outbox:change(fun(Outbox) -> remove(Key, Item, Outbox) end, Before),
    Server = quorate_server_actions:carry_out(Result, #{}, Removed),
    case quorate_server_batch:has_state(Before) of
        true -> Server;
        false -> quorate_server_timers:touch(Server)
    end.

remove(Key, #{messages := [First | _]}, Outbox) ->
    quorate_server_sender:remove(Key, quorate_outbox:message_number(First), Outbox);
%% The next job of that name takes its place at once, so that no newer job overtakes it.
remove(Key, _, Outbox) ->
    quorate_server_namesakes:advance(quorate_server_table:now(),
                                     quorate_outbox:remove(Key, Outbox)).

%% expect_failure/2 has already counted this failure and set the time of the next try, `at'. This
%% stores the real reason, and shortens the pause if the error is temporary.
put_reason(Key, Reason, Server) ->
    #{} = Item = quorate_server_outbox:find(Key, Server),
    Now = quorate_server_table:now(),
    Left = max(1, map_get(at, Item) - Now), % has its random part already
    Pause = case quorate_server_errors:pause_max(quorate_server_nested:cause(Reason), Left) of
                Left -> Left;
                Max -> quorate_outbox:shortened(Max)
            end,
    Failed = quorate_outbox:postpone(Now, Pause, Item#{reason => quorate_reason:kind(Reason)}),
    quorate_server_outbox:save_now(quorate_server_outbox:note_item(Key, Failed, Server)).
