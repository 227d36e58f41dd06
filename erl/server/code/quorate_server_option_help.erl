%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says what is wrong with an option of a server or of a call, and what was expected. Pure.
-module(quorate_server_option_help).

-export([explain/2]).

-import(quorate_server_option_table, [find/2, rows/1]).

%% @doc Explains the `What' of an error `{badarg, What}'.
-spec explain(quorate_wording:syntax(), What :: term()) -> {ok, binary()} | none.
explain(Syntax, {unknown_option, Key}) ->
    {ok, quorate_wording:say(Syntax, {"unknown option ~ts~ts", [{key, Key}, instead(Key)]})};
explain(Syntax, update_function) ->
    {ok, quorate_wording:say(Syntax, {"update_all/3 takes a function of the key and the state, or "
                                      "{Module, Function, Args} of an exported function that "
                                      "takes these two before Args", []})};
explain(Syntax, servers) ->
    {ok, quorate_wording:say(Syntax, {"no server can match; give the module of a server, {Module, "
                                      "Key}, an id with a slash such as \"Shop.Order/7\", "
                                      "{:name, Name} without a slash, or :all", []})};
explain(Syntax, bookmark) ->
    {ok, quorate_wording:say(Syntax, {":after and :before take a bookmark, or a position as an "
                                      "integer", []})};
explain(_, tape) ->
    {ok, <<"read/3 takes a top-level field in which the server's state has a tape">>};
explain(_, job_name) ->
    {ok, <<"the name of a job or wait is incomplete; give all of it, or only its first element">>};
explain(_, ttl) ->
    {ok, <<"the ttl of a lock is a number of milliseconds from 1,000 to 60,000">>};
explain(Syntax, {Key, _}) when Key =:= budget; Key =:= placement; Key =:= resources ->
    explain(Syntax, Key);
explain(Syntax, Key) ->
    Texts = [quorate_server_option_table:expected(find(Of, Key)) || Of <- [server, call, other]],
    case [Text || Text <- Texts, Text =/= none] of
        [] -> none;
        [Text | _] -> {ok, quorate_wording:say(Syntax, {"invalid value for ~ts; expected " ++ Text,
                                                        [{value, Key}]})}
    end.

%% Internals

%% Suggests what was meant. The error doesn't say which function got the option, so an option that
%% exists elsewhere is taken to be in the wrong place.
instead(Key) ->
    OfServers = quorate_server_option_table:names(server),
    Known = OfServers ++ [Name || {Name, _} <- rows(call) ++ rows(other)],
    case {habit(Key), quorate_wording:near(Key, Known)} of
        {none, {ok, Key}} ->
            case lists:member(Key, OfServers) of
                true -> {"; it is an option of the server's module", []};
                false -> {"; it is an option of call/3", []}
            end;
        {none, {ok, Meant}} -> {"; did you mean ~ts?", [{value, Meant}]};
        {none, none} -> {"; the documentation of the function lists its options", []};
        {Text, _} -> {"; " ++ Text, []}
    end.

%% Options that users know from GenServer, child specifications, Oban or other functions of Quorate.
habit(mode) -> "a server is always strong, since its replies have to be durable";
habit(restart) -> "a server is always restarted; :restarts limits how often on one worker";
habit(shutdown) -> "a server has saved its state before each reply, and needs no time to stop";
habit(hibernate_after) -> "an idle server hibernates; :sleep_after says when its process stops";
habit(max_attempts) ->
    "it is an option of the actions :job and :send; retry_jobs/2 takes it in :job_options";
habit(queue) -> "give the action :job the option :limit";
habit(unique) -> "a server has one job of each name, and a call may have a :request_id";
habit(limit) ->
    "it is an option of the action :job, and of keys/2; retry_jobs/2 takes it in :job_options";
habit('after') -> "it is an option of keys/2 and stream/2";
habit(max_failures) -> "it is an option of update_all/3";
habit(concurrency) -> "it is an option of a limit for jobs, and of update_all/3";
habit(Key) when Key =:= status; Key =:= function; Key =:= error; Key =:= id; Key =:= older_than;
                Key =:= newer_than; Key =:= wait ->
    "it is a filter of jobs/2, and of the actions on jobs";
habit(Key) when Key =:= summary; Key =:= values -> "it is an option of jobs/2";
habit(Key) when Key =:= call; Key =:= max_queued; Key =:= forget; Key =:= job_options ->
    "it is an option of retry_jobs/2";
habit(Key) when Key =:= dry_run; Key =:= progress ->
    "it is an option of update_all/3, and of the actions on jobs";
habit(action_id) -> "it is an option of the actions on jobs";
habit(exact) -> "it is an option of revert/3";
habit(keep) -> "it is an option of publish/2";
habit(replay) -> "it is an option of subscribe/2";
habit(Key) ->
    case {find(job, Key), find(call, Key), find(server, Key)} of
        {#{}, none, none} when Key =:= backoff ->
            "it is an option of the action :job; retry_jobs/2 takes it in :job_options";
        {#{}, none, none} -> "it is an option of the action :job";
        _ -> none
    end.
