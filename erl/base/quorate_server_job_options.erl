%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the options of the action `job', and returns them as fields of the job's item in the
%% outbox. Pure.
-module(quorate_server_job_options).

-export([parse/1, explain/1]).

-export_type([fields/0]).

%% `max': of attempts. `timeout': of one attempt, in ms. `backoff': the first and the longest pause
%% between attempts. `limit': the limiter that grants each attempt, and the tenant that it counts
%% for.
-type fields() :: #{max => pos_integer(), timeout => pos_integer(),
                    backoff => {First :: pos_integer(), Max :: pos_integer()},
                    limit => {quorate_limit:name(), quorate_limit:tenant()}}.

%% About 49 days, the longest timeout of a `receive'.
-define(IS_MS(Ms), (is_integer(Ms) andalso Ms > 0 andalso Ms < 1 bsl 32)).

%% @doc The error has the first option that is invalid.
-spec parse(term()) -> {ok, fields()} | {error, term()}.
parse(#{} = Options) -> parse(maps:to_list(Options), #{});
parse(Options) -> parse(Options, #{}).

%% @doc Says what is wrong with the option that {@link parse/1} has refused.
-spec explain(Option :: term()) -> quorate_wording:text().
explain({Key, Value}) ->
    case expected(Key) of
        none -> {"unknown option ~ts; ~ts", [{key, Key}, instead(Key)]};
        Text -> {"~ts is " ++ Text ++ "; got ~ts", [{value, Key}, {value, Value}]}
    end;
explain(Other) ->
    {"its options are pairs of a key and a value; got ~ts", [quorate_wording:kind(Other)]}.

%% Internals

expected(max_attempts) -> "a positive integer, such as 1000 for work that should hardly give up";
expected(timeout) -> "a positive number of milliseconds below 49 days, or :infinity";
expected(backoff) -> "a pause in milliseconds, or {First, Longest} with the shorter pause first";
expected(limit) -> "the name of a limit, or {Name, Tenant}";
expected(_) -> none.

%% Options of Oban.
instead(Key) when Key =:= queue; Key =:= priority ->
    {"a job has no queue, but may name a :limit", []};
instead(Key) when Key =:= unique; Key =:= replace ->
    {"a server has one job of each name, and a new job replaces it", []};
instead(Key) when Key =:= schedule_in; Key =:= scheduled_at ->
    {"set a timer, and return the job from handle_timer/3", []};
instead(Key) ->
    quorate_wording:suggestion(Key, [max_attempts, timeout, backoff, limit]).

parse([], Fields) ->
    {ok, Fields};
parse([{max_attempts, Max} | Rest], Fields) when is_integer(Max), Max > 0 ->
    parse(Rest, Fields#{max => Max});
parse([{timeout, infinity} | Rest], Fields) ->
    parse(Rest, Fields);
parse([{timeout, Ms} | Rest], Fields) when ?IS_MS(Ms) ->
    parse(Rest, Fields#{timeout => Ms});
parse([{backoff, {First, Max}} | Rest], Fields) when ?IS_MS(First), ?IS_MS(Max), First =< Max ->
    parse(Rest, Fields#{backoff => {First, Max}});
parse([{backoff, Ms} | Rest], Fields) when ?IS_MS(Ms) ->
    parse(Rest, Fields#{backoff => {Ms, Ms}});
parse([{limit, Limit} = Option | Rest], Fields) ->
    case limit(Limit) of
        {{ok, Name}, {ok, Tenant}} -> parse(Rest, Fields#{limit => {Name, Tenant}});
        _ -> {error, Option}
    end;
parse([Option | _], _) ->
    {error, Option};
parse(Other, _) ->
    {error, Other}.

limit({Name, Tenant}) -> {quorate_limit:name(Name), quorate_limit:tenant(Tenant)};
limit(Name) -> limit({Name, undefined}).
