%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says what is wrong with an option of a server or of a call, and what was expected. Pure.
-module(quorate_server_option_help).

-export([explain/2]).

-define(OF_CALLS, [timeout, request_id, create, traceparent, idempotent, keep_for]).
%% Of keys/2, stream/2, revert/3, publish/2 and subscribe/2.
-define(OF_OTHERS, [limit, 'after', exact, keep, replay]).

%% @doc Explains the `What' of an error `{badarg, What}'.
-spec explain(quorate_wording:syntax(), What :: term()) -> {ok, binary()} | none.
explain(Syntax, {unknown_option, Key}) ->
    {ok, quorate_wording:say(Syntax, {"unknown option ~ts~ts", [{key, Key}, instead(Key)]})};
explain(Syntax, {Key, _}) when Key =:= budget; Key =:= placement; Key =:= resources ->
    explain(Syntax, Key);
explain(Syntax, Key) ->
    case expected(Key) of
        none -> none;
        Text -> {ok, quorate_wording:say(Syntax, {"invalid value for ~ts; expected " ++ Text,
                                                  [{value, Key}]})}
    end.

%% Internals

%% The error doesn't tell whose options were read, so each kind may stand in the other's place.
instead(Key) ->
    OfServers = quorate_server_options:names(),
    case {habit(Key), quorate_wording:near(Key, OfServers ++ ?OF_CALLS ++ ?OF_OTHERS)} of
        {none, {ok, Key}} ->
            case lists:member(Key, OfServers) of
                true -> {"; it is an option of the server's module", []};
                false -> {"; it is an option of call/3", []}
            end;
        {none, {ok, Meant}} -> {"; did you mean ~ts?", [{value, Meant}]};
        {none, none} -> {"; the documentation of the function lists its options", []};
        {Text, _} -> {"; " ++ Text, []}
    end.

%% Options of GenServer, of child specifications and of Oban.
habit(mode) -> "a server is always strong, since its replies have to be durable";
habit(restart) -> "a server is always restarted; :restarts limits how often on one worker";
habit(shutdown) -> "a server has saved its state before each reply, and needs no time to stop";
habit(hibernate_after) -> "an idle server hibernates; :sleep_after says when it leaves the memory";
habit(max_attempts) -> "it is an option of the actions :job and :send";
habit(queue) -> "give the action :job the option :limit";
habit(unique) -> "a server has one job of each name, and a call may have a :request_id";
habit(backoff) -> "it is an option of the action :job";
habit(limit) -> "it is an option of the action :job, and of keys/2";
habit('after') -> "it is an option of keys/2 and stream/2";
habit(exact) -> "it is an option of revert/3";
habit(keep) -> "it is an option of publish/2";
habit(replay) -> "it is an option of subscribe/2";
habit(_) -> none.

expected(rf) -> "a number of replicas from 1 to 7";
expected(priority) -> "an integer from 0 to 9, where 9 is the highest";
expected(store) -> ":members or :postgres";
expected(profile) -> ":spread, :balanced, :pack or :random";
expected(allow_move) -> "a module with allow_move/3";
expected(restarts) -> "the keys :max, from 0 to 1000, and :period, in milliseconds";
expected(resources) -> "the keys :cpu (millicores) and :memory (MiB) with integers, or :custom";
expected(placement) ->
    "constraints such as :required, :forbidden and :preferred with labels, or :group";
expected(budget) ->
    "a positive limit for :memory (MiB), :processes, :messages or :reductions, and as :action one "
        "of :report, :restart and :stop";
expected(vsn) -> "an integer of 0 or more";
expected(app) -> "the name of an application, as an atom";
expected(delete_after) -> "a positive number of milliseconds, or :infinity";
expected(keep_request_ids) -> "a positive number of milliseconds";
expected(Key) when Key =:= max_queue; Key =:= max_request_ids; Key =:= max_long_request_ids;
                   Key =:= project_concurrency; Key =:= limit ->
    "a positive integer";
expected(Key) when Key =:= create; Key =:= idempotent; Key =:= exact; Key =:= keep;
                   Key =:= replay ->
    "true or false";
expected(request_id) -> "true, or a term of at most 255 bytes";
expected(keep_for) -> "a positive number of milliseconds, up to ten years, beside a :request_id";
expected(sleep_after) -> "at least 100 milliseconds, or :infinity";
expected(timeout) -> "a positive number of milliseconds, or :infinity";
expected(name) -> "a string or an atom without a slash";
expected(history) -> "a boolean, or the keys :max_age (ms) and :max_size (bytes)";
expected(project) -> "a boolean; a projection needs true, and project/3";
expected(_) -> none.
