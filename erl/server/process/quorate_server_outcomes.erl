%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts how the jobs, casts, tasks and messages of a server end, for the finding
%% `work_given_up'. A part of the server's process.
%%
%% They count for each function, so that one which always fails isn't hidden by the others. That of
%% a task is known by the atom in the task's name, that of a message by its receiver's module, and
%% all casts go to handle_cast/2.
%%
%% Nothing repeats the callback of a cast or a task, so it has succeeded only once its batch is
%% saved. Until then it is counted in the process dictionary.
-module(quorate_server_outcomes).

-include("../quorate_server_process.hrl").

-export([job/3, messages/4, handled/4, committed/2]).

%% As WORK_FUNCTION_NAME_MAX of the members.
-define(FUNCTION_MAX, 128).

-spec job(quorate_outbox:item(), succeeded | failed, #server{}) -> ok.
job(#{call := Call}, Outcome, Server) ->
    count({job, quorate_job_text:function(quorate_job_text:call(Call))}, Outcome, 1, Server).

-spec messages(quorate_outbox:key(), succeeded | failed, pos_integer(), #server{}) -> ok.
messages({send, Receiver, _}, Outcome, Count, Server) ->
    count({message, <<"to ", (quorate_server_metrics:module(Receiver))/binary>>}, Outcome, Count,
          Server).

%% @doc Takes the end of a callback that has no caller. `ignored': it has not run.
-spec handled(Callback :: atom(), Args :: [term()], succeeded | failed | ignored, #server{}) -> ok.
handled(handle_info, _, _, _) -> ok;
handled(handle_cast, _, succeeded, Server) -> await_commit({cast, <<>>}, Server);
handled(handle_cast, _, _, Server) -> count({cast, <<>>}, failed, 1, Server);
handled(handle_async, [Name, {ok, _}], Outcome, Server) when Outcome =/= failed ->
    await_commit(task(Name), Server);
handled(handle_async, [Name, _], _, Server) -> count(task(Name), failed, 1, Server).

%% @doc Takes the result of a write.
-spec committed(succeeded | failed, #server{}) -> ok.
committed(Outcome, Server) ->
    case erase(?MODULE) of
        undefined -> ok;
        Counts -> maps:foreach(fun(Work, N) -> count(Work, Outcome, N, Server) end, Counts)
    end.

%% Internals

count({Kind, Function}, Outcome, Count, #server{module = Module}) ->
    Short = binary_part(Function, 0, min(byte_size(Function), ?FUNCTION_MAX)),
    case Outcome =:= failed andalso quorate_health_config:accepts(Module, Kind) of
        true -> ok;
        false -> (quorate_host:worker()):count_outcomes({Kind, Short, Outcome, Count})
    end.

%% Any other part of a name may be personal data.
task(Name) when is_atom(Name) -> {task, quorate_job_text:atom(Name)};
task(Name) when is_atom(element(1, Name)) -> task(element(1, Name));
task(_) -> {task, <<>>}.

await_commit(Work, #server{batch = none} = Server) ->
    count(Work, succeeded, 1, Server);
await_commit(Work, _) ->
    Counts = case get(?MODULE) of undefined -> #{}; Known -> Known end,
    _ = put(?MODULE, Counts#{Work => maps:get(Work, Counts, 0) + 1}),
    ok.
