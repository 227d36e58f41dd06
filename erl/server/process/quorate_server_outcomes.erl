%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts how the jobs, casts, tasks and messages of a server end, for the finding
%% `work_given_up'. A part of the server's process.
%%
%% Nothing repeats the callback of a cast or a task, so it has succeeded only once its batch is
%% saved. Until then it is counted in the process dictionary.
-module(quorate_server_outcomes).

-include("../quorate_server_process.hrl").

-export([count/2, handled/4, committed/2]).

-spec count(quorate_server_metrics:outcomes(), #server{}) -> ok.
count({Kind, Outcome, _} = Outcomes, #server{module = Module}) ->
    case Outcome =:= failed andalso quorate_health_config:accepts(Module, Kind) of
        true -> ok;
        false -> (quorate_host:worker()):count_outcomes(Outcomes)
    end.

%% @doc Takes the end of a callback that has no caller. `ignored': it has not run.
-spec handled(Callback :: atom(), Args :: [term()], succeeded | failed | ignored, #server{}) -> ok.
handled(handle_info, _, _, _) -> ok;
handled(handle_cast, _, succeeded, Server) -> await_commit(cast, Server);
handled(handle_cast, _, _, Server) -> count({cast, failed, 1}, Server);
handled(handle_async, [_, {ok, _}], Outcome, Server) when Outcome =/= failed ->
    await_commit(task, Server);
handled(handle_async, _, _, Server) -> count({task, failed, 1}, Server).

%% @doc Takes the result of a write.
-spec committed(succeeded | failed, #server{}) -> ok.
committed(Outcome, Server) ->
    case erase(?MODULE) of
        undefined -> ok;
        Counts -> maps:foreach(fun(Kind, N) -> count({Kind, Outcome, N}, Server) end, Counts)
    end.

%% Internals

await_commit(Kind, #server{batch = none} = Server) ->
    count({Kind, succeeded, 1}, Server);
await_commit(Kind, _) ->
    Counts = case get(?MODULE) of undefined -> #{}; Known -> Known end,
    _ = put(?MODULE, Counts#{Kind => maps:get(Kind, Counts, 0) + 1}),
    ok.
