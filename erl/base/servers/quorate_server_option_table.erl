%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The options of servers, calls, jobs, and the other functions of `quorate_server'. Their
%% checks, defaults and messages come from these rows, and so do the manual's tables (`make docs').
-module(quorate_server_option_table).

-export([rows/1, find/2, names/1, column/2, implied/2, accepts/2, expected/1]).

-type table() :: server | call | job | other.
%% `custom': the module that reads the option checks it.
-type type() :: positive | {integer, integer(), integer() | infinity} | {or_infinity, type()}
              | boolean | atom | map | {one_of, [atom()]} | custom.
%% Without the option, its `default' is filled in, or its reader assumes the `implied' value. The
%% value `off' counts as absent. With `for', the server's sandbox gets the option too, and `cluster'
%% leaves its check to the cluster; `undo' resets it there once the code has dropped it. `expected'
%% is for the message about a wrong value. `meaning' and `shown', the default, are for the manual.
-type row() :: #{type := type(), default => term(), implied => term(), off => term(),
                 for => sandbox | cluster, undo => term(), expected => string(),
                 meaning => string(), shown => string()}.

-spec rows(table()) -> [{atom(), row()}].
rows(server) ->
    [{vsn, #{type => {integer, 0, infinity}, default => 1, expected => "an integer of 0 or more",
         meaning => "the [version of the state](changing-servers.md#a-new-shape-of-the-state)"}},
     {save_as, #{type => {integer, 0, infinity},
         expected => "a number below :vsn, in a module with dump/2 and load/2",
         meaning => "an older `vsn` under which states are saved, so that a deployment [can be "
             "undone](changing-servers.md#a-new-shape-of-the-state)"}},
     {sleep_after, #{type => custom, for => sandbox, default => 300000,
         expected => "at least 100 milliseconds, or :infinity",
         meaning => "how long a server is idle before it sleeps, or `:infinity`"}},
     {delete_after, #{type => {or_infinity, {integer, 1, (1 bsl 42) - 1}}, off => infinity,
         expected => "a positive number of milliseconds, or :infinity",
         meaning => "[deletes](timers.md#deleting-idle-servers) a server that got no call, cast or "
             "message for this long"}},
     {delete_waits_for, #{type => {one_of, [jobs, nothing]}, implied => jobs,
         expected => ":jobs or :nothing",
         meaning => "what [postpones](timers.md#deleting-idle-servers) `delete_after`: all "
             "`:jobs`, or `:nothing`"}},
     {handle_delete, #{type => boolean, off => false,
         expected => "a boolean; true needs handle_delete/2",
         meaning => "calls `handle_delete/2` [before a "
             "deletion](servers.md#stopping-and-deleting-with-actions)"}},
     {on_failure, #{type => {one_of, [keep, handle_async]}, implied => handle_async,
         expected => ":keep or :handle_async",
         meaning => "the default for its jobs. With `:keep`, a job that gives up [stays, and can "
             "be retried](jobs.md#keeping-failed-jobs)"}},
     {history, #{type => custom, for => sandbox, off => false, undo => false,
         expected => "a boolean, or the keys :max_age (ms) and :max_size (bytes)",
         meaning => "keeps [earlier states](history.md): `true`, or the limits `max_age` and "
             "`max_size`"}},
     {timeline, #{type => boolean, off => false,
         expected => "a boolean; a timeline needs the history, so :history can't be false",
         meaning => "keeps the last 100 writes and the results of jobs in the history, for "
             "`timeline/2`"}},
     {project, #{type => boolean, off => false,
         expected => "a boolean; a projection needs true, and project/3",
         meaning => "copies the view into [a table of your application](projections.md)"}},
     {name, #{type => custom, shown => "the module",
         expected => "a string or an atom without a slash",
         meaning => "the first part of each server's id; no slash. Set it when you [rename the "
             "module](changing-servers.md#renaming-a-module)"}},
     {max_queue, #{type => positive, default => 10000,
         meaning => "with this many waiting messages, calls and casts get `:busy`, and other "
             "messages are dropped"}},
     {keep_request_ids, #{type => positive, default => 60000,
         expected => "a positive number of milliseconds",
         meaning => "how long a [request id](servers.md#request-ids) is kept at least. An id that "
             "Quorate didn't make is kept for [96 hours](servers.md#webhooks)"}},
     {max_request_ids, #{type => positive, default => 10000,
         meaning => "with this many ids within `keep_request_ids`, a call with a new id gets "
             "`:busy`. As many older ids are kept"}},
     {max_long_request_ids, #{type => positive, default => 10000,
         meaning => "the limit for the ids of [calls with the option](servers.md#webhooks) "
             "`keep_for`"}},
     {project_concurrency, #{type => positive, implied => 4,
         meaning => "how many projections of the module run [at a "
             "time](projections.md#a-few-at-a-time) on a node"}},
     {app, #{type => custom, for => sandbox, expected => "the name of an application, as an atom",
         meaning => "the application whose [canary and blue-green releases](releases.md) it "
             "follows"}},
     {restarts, #{type => custom, for => cluster, default => #{max => 10, period => 5000},
         shown => "10 in 5,000",
         expected => "the keys :max, from 0 to 1000, and :period, in milliseconds",
         meaning => "after `max` crashes within `period`, it [restarts on another "
             "node](lifecycle.md#restarts), with a backoff"}},
     {rf, #{type => {integer, 1, 7}, for => cluster, undo => 3,
         expected => "a number of replicas from 1 to 7",
         meaning => "on how many nodes the state is stored"}},
     {store, #{type => {one_of, [members, postgres]}, for => cluster,
         shown => "the setting `state_store`", expected => ":members or :postgres",
         meaning => "`:members` for the cluster's own disks, or `:postgres` for "
             "[PostgreSQL](../operations/postgres.md)"}},
     {priority, #{type => {integer, 0, 9}, for => cluster, undo => 5,
         expected => "an integer from 0 to 9, where 9 is the highest",
         meaning => "0 to 9. After the loss of a node, servers with a higher priority restart "
             "first"}},
     {resources, #{type => map, for => cluster, undo => #{},
         expected => "the keys :cpu (millicores) and :memory (MiB) with integers, or :custom",
         meaning => "the CPU and memory that it [reserves on its node](placement.md)"}},
     {placement, #{type => map, for => cluster, undo => #{},
         expected => "constraints such as :required, :forbidden and :preferred with labels, or "
             ":group",
         meaning => "[on which nodes](placement.md) it may run, for example only on those with a "
             "GPU"}},
     {profile, #{type => {one_of, [spread, balanced, pack, random]}, for => cluster,
         implied => spread, expected => ":spread, :balanced, :pack or :random",
         meaning => "how its first node is [chosen](placement.md): `:spread`, `:balanced`, `:pack` "
             "or `:random`"}},
     {allow_move, #{type => atom, for => cluster, undo => undefined,
         expected => "a module with allow_move/3",
         meaning => "a module that can [veto its moves](placement.md#vetoing-moves)"}},
     {budget, #{type => custom, for => sandbox, undo => #{},
         expected => "a positive limit for :memory (MiB), :processes, :messages or :reductions, "
             "and as :action one of :report, :restart and :stop",
         meaning => "[limits](budgets.md) that catch leaks and loops. They are not a security "
             "boundary"}},
     {isolation, #{type => custom, for => sandbox, off => false, shown => "none",
         meaning => "a policy that [confines](isolation.md) code that you don't trust"}},
     %% Quorate sets these itself.
     {timers, #{type => {one_of, [true]}, for => sandbox}},
     {outbox, #{type => {one_of, [true]}, for => sandbox}}];
rows(call) ->
    [{timeout, #{type => {or_infinity, positive}, implied => 5000,
         expected => "a positive number of milliseconds, or :infinity",
         meaning => "how long the caller waits. `:infinity` is one hour"}},
     {request_id, #{type => custom,
         expected => "true, a string of at most 249 bytes, or a term that encodes to at most 255",
         meaning => "`true`, or [an id](servers.md#request-ids), such as a string of up to 249 "
             "bytes. The call is then retried until its timeout, and takes effect once"}},
     {keep_for, #{type => {integer, 1, 3650 * 24 * 3600000},
         expected => "a positive number of milliseconds, up to ten years, with a :request_id",
         meaning => "keeps the request id for at least this long, up to ten years, in place of "
             "the [default](servers.md#webhooks)"}},
     {await, #{type => boolean, implied => false,
         meaning => "waits for [a job's result](workflows.md#waiting-for-the-result), through "
             "deployments and crashes. It implies a request id"}},
     {idempotent, #{type => boolean, implied => false,
         meaning => "the call is [safe to run twice](servers.md#calls-that-are-safe-to-repeat), so "
             "it is retried without an id or a write"}},
     {create, #{type => boolean, implied => true,
         meaning => "with `false`, a key without a saved state answers `:not_found`"}},
     {traceparent, #{type => custom,
         meaning => "continues that [trace](../operations/tracing.md)"}}];
rows(job) ->
    [{max_attempts, #{type => positive, implied => 5,
         expected => "a positive integer, such as 1000 for work that should almost never give up",
         meaning => "how many attempts may fail before `handle_async/3` or `handle_undelivered/4` "
             "gets the failure"}},
     {timeout, #{type => {or_infinity, {integer, 1, (1 bsl 32) - 1}}, implied => infinity,
         expected => "a positive number of milliseconds below 49 days, or :infinity",
         meaning => "an attempt that takes longer is killed, and fails with `:timeout`"}},
     {backoff, #{type => custom, shown => "`{1000, 3600000}`",
         expected => "a pause in milliseconds, or {First, Longest} with the shorter pause first",
         meaning => "the first and the longest pause between attempts. One number is a constant "
             "pause"}},
     {limit, #{type => custom, expected => "the name of a limit, or {Name, Tenant}",
         meaning => "a name, or `{name, tenant}`: [how many such jobs run in the "
             "cluster](job-limits.md)"}},
     {on_failure, #{type => {one_of, [keep, handle_async]}, shown => "that of the server",
         expected => ":keep or :handle_async",
         meaning => "with `:keep`, the job [stays as failed](jobs.md#keeping-failed-jobs) after "
             "its last attempt, and `handle_async/3` doesn't run"}},
     {if_exists, #{type => {one_of, [replace, keep, error]}, shown => "refuse a call, else wait",
         expected => ":replace, :keep or :error",
         meaning => "if [a job has this name](jobs.md#jobs-with-the-same-name): `:replace` cancels "
             "that job, `:keep` drops the new one, and `:error` also refuses a call"}}];
rows(other) ->
    [{timeout, #{type => {or_infinity, positive}, implied => 5000,
         meaning => "how long `subscribe/2` waits for the first view"}},
     {replay, #{type => boolean, implied => false,
         meaning => "`subscribe/2` also gets the [kept events](streams.md) of running jobs and "
             "tasks, from their beginning"}},
     {keep, #{type => boolean, implied => false,
         meaning => "`publish/2` keeps the event for such subscribers until this run is over"}},
     %% Of keys/2, stream/2 and revert/3, whose documentation has them.
     {limit, #{type => positive}},
     {'after', #{type => custom, expected => "a key, or for jobs the :next of a result"}},
     {prefix, #{type => custom, expected => "the beginning of keys, as a non-empty string"}},
     %% Of delete/2.
     {force, #{type => boolean}},
     %% Of held_work/2, release_work/2 and discard_work/2.
     {kind, #{type => custom, expected => ":job, :message or :projection"}},
     %% Of jobs/2 and the actions on jobs.
     {status, #{type => custom,
         expected => "one or several of :failed, :failing, :waiting, :queued and :awaiting; for "
             "retry_jobs/2 also :finished; and for jobs/2 also :running, :held and :finished"}},
     {function, #{type => custom,
         expected => "a module, {Module, Function}, {Module, Function, Arity}, or that as text"}},
     {error, #{type => custom, expected => "the kind of an error, as an atom or a string"}},
     {id, #{type => custom, expected => "the id of a job, with 32 hexadecimal digits"}},
     {older_than, #{type => custom,
         expected => "a number of milliseconds, below that of :newer_than"}},
     {newer_than, #{type => custom, expected => "a number of milliseconds"}},
     {action_id, #{type => custom,
         expected => "a string of up to 255 bytes; with :after, that of the continued action"}},
     {summary, #{type => boolean}},
     {values, #{type => custom,
         expected => "true, false, or a list of the names of steps, waits and signals"}},
     {forget, #{type => custom,
         expected => "a list of the complete names of steps and waits, such as [{:charge, 1}]"}},
     {job_options, #{type => custom,
         expected => "one or several of :timeout, :max_attempts, :backoff, :limit and :on_failure, "
             "with values as for a new job; nil removes a timeout or a limit"}},
     {call, #{type => custom,
         expected => "a function that takes and returns {Module, Function, Args}"}},
     {max_queued, #{type => positive}},
     %% Of update_all/3 and upgrade/2, whose guide has them.
     {dry_run, #{type => boolean, implied => false}},
     {concurrency, #{type => {integer, 1, 1024}, implied => 32,
         expected => "an integer from 1 to 1024"}},
     {max_failures, #{type => {or_infinity, positive}, implied => 100,
         expected => "a positive integer, or :infinity"}},
     {progress, #{type => custom, expected => "a function with one argument"}},
     {exact, #{type => boolean}}].

-spec find(table(), Name :: term()) -> row() | none.
find(Table, Name) ->
    case lists:keyfind(Name, 1, rows(Table)) of
        {_, Row} -> Row;
        false -> none
    end.

%% @doc Returns the options that the manual lists.
-spec names(table()) -> [atom()].
names(Table) -> [Name || {Name, #{meaning := _}} <- rows(Table)].

%% @doc Returns a field of the rows that have it, by the names of their options. Each start of
%% a server needs several columns, so they are kept, for each version of this module.
-spec column(table(), Field :: atom()) -> #{atom() => term()}.
column(Table, Field) ->
    Key = {?MODULE, module_info(md5), Table, Field},
    case persistent_term:get(Key, none) of
        none ->
            Column = maps:from_list([{Name, Value} || {Name, #{Field := Value}} <- rows(Table)]),
            ok = persistent_term:put(Key, Column),
            Column;
        Column ->
            Column
    end.

-spec implied(table(), Name :: atom()) -> term().
implied(Table, Name) -> map_get(implied, find(Table, Name)).

-spec accepts(type(), term()) -> boolean().
accepts(positive, Value) -> is_integer(Value) andalso Value > 0;
accepts({integer, Min, Max}, Value) -> is_integer(Value) andalso Value >= Min andalso Value =< Max;
accepts({or_infinity, Type}, Value) -> Value =:= infinity orelse accepts(Type, Value);
accepts(boolean, Value) -> is_boolean(Value);
accepts(atom, Value) -> is_atom(Value);
accepts(map, Value) -> is_map(Value);
accepts({one_of, Words}, Value) -> lists:member(Value, Words);
accepts(custom, _) -> true.

-spec expected(row() | none) -> string() | none.
expected(#{expected := Text}) -> Text;
expected(#{type := positive}) -> "a positive integer";
expected(#{type := boolean}) -> "true or false";
expected(_) -> none.
