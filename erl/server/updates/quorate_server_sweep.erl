%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Visits each saved state of a module, in the order of the keys, and counts the outcomes. The
%% states are read without waking their servers.
%%
%% It works in rounds of `concurrency' keys, each in a process of its own. Nothing is under way
%% between two rounds, so a report is exact up to its `last' key. It keeps only one page of ids, the
%% states of one round, and the report. These sweeps and rounds are unrelated to those of evicted
%% sandboxes.
-module(quorate_server_sweep).

-export([run/4]).

-export_type([options/0, outcome/0]).

%% `name' is for the log. `check' runs about once a second, and its error stops the sweep.
-type options() :: #{name := atom(), 'after' := binary() | undefined, prefix := binary(),
                     concurrency := pos_integer(), max_failures := pos_integer() | infinity,
                     progress := fun((map()) -> term()),
                     check := fun(() -> ok | {error, term()}), atom() => term()}.
%% `Count' names the counter to raise, such as `same' or a `vsn'. A `sample' is a change that a dry
%% run would make, and counts as `changed'. `gone': the key has no saved state.
-type outcome() :: {ok, Count :: term()} | {sample, Before :: term(), After :: term()} | gone
                 | {error, term()}.
-type visit() :: fun((quorate_server_options:address(), quorate_server_view:stored()) -> outcome()).

-record(sweep, {module :: module(),
                scope :: binary(),
                prefix :: binary(),
                visit :: visit(),
                options :: options(),
                report :: map(), % with the newest failure and sample first
                tell_at :: quorate_deadline:deadline(),
                log_at :: quorate_deadline:deadline()}).

-define(PAGE, 5000).
-define(SAMPLES_MAX, 10).
-define(FAILED_MAX, 1000).
-define(WHOLE_REASONS_MAX, 100).
-define(TELL_MS, 1000).
-define(LOG_MS, 10000).
-define(READ_MS, 5000).

%% @doc Returns the counts, beginning with `Counts', together with `failed', `failed_count' and
%% `samples'. The module's options must be valid.
-spec run(module(), visit(), Counts :: map(), options()) ->
          {ok, map()} | {error, {stopped, Why :: term(), map()}}.
run(Module, Visit, Counts, #{'after' := After, prefix := OfKeys} = Options) ->
    Scope = quorate_server_table:scope(),
    {ok, Prefix} = quorate_server_options:prefix(Module, Scope),
    First = case After of
                undefined -> Prefix;
                _ -> <<Prefix/binary, After/binary>>
            end,
    Range = #{prefix => <<Prefix/binary, OfKeys/binary>>, limit => ?PAGE},
    rounds(quorate_server_pages:new(Range, First, [id, status, epoch]),
           #sweep{module = Module, scope = Scope, prefix = Prefix, visit = Visit, options = Options,
                  report = Counts#{failed => [], failed_count => 0, samples => [], last => After},
                  tell_at = quorate_deadline:in(?TELL_MS), log_at = quorate_deadline:in(?LOG_MS)}).

%% Internals

rounds(Before, #sweep{options = #{concurrency := Size, progress := Progress}} = Sweep) ->
    case quorate_pagination:next(Size, Before) of
        {ok, Rows, Pages} ->
            round(Rows, Pages, Sweep);
        done ->
            _ = Progress(report(Sweep)),
            {ok, maps:remove(last, report(Sweep))};
        {error, Reason} ->
            stopped(Reason, Sweep)
    end.

round(_, _, #sweep{report = #{failed_count := Count}, options = #{max_failures := Max}} = Sweep)
  when is_integer(Max), Count >= Max ->
    stopped(max_failures, Sweep);
round(Rows, Pages, #sweep{visit = Visit} = Before) ->
    case tell_if_due(Before) of
        {ok, Sweep} ->
            Servers = [{address(Row, Sweep), Row} || Row <- Rows],
            Outcomes = quorate_server_pages:concurrently(fun(Each) -> visit(Visit, Each) end,
                                                         Servers),
            rounds(Pages, lists:foldl(fun visited/2, Sweep, lists:zip(Servers, Outcomes)));
        {error, Reason} ->
            stopped(Reason, Before)
    end.

stopped(Why, Sweep) -> {error, {stopped, Why, report(Sweep)}}.

report(#sweep{report = #{failed := Failed, samples := Samples} = Report}) ->
    Report#{failed := lists:reverse(Failed), samples := lists:reverse(Samples)}.

address(#{id := Id}, #sweep{module = Module, scope = Scope, prefix = Prefix}) ->
    {_, Key} = split_binary(Id, byte_size(Prefix)),
    #{id => Id, module => Module, key => Key, scope => Scope}.

visit(Visit, {Address, Row}) ->
    case quorate_server_pages:retry(fun() -> read(Row) end) of
        {ok, #{is_isolated := true}} -> {error, isolated};
        {ok, #{value := undefined}} -> gone;
        {ok, Stored} -> Visit(Address, Stored);
        {error, Reason} -> {error, Reason}
    end.

%% A server that is awake may have a write under way, which its restart could still undo, so it
%% needs the costlier read_lasting/2. A later epoch shows that a server has woken since it was
%% listed.
read(#{id := Id, status := sleeping, epoch := Listed}) ->
    case quorate_server_view:read(Id, ?READ_MS) of
        {ok, #{version := {Epoch, _}}} when Epoch > Listed -> read(#{id => Id});
        Result -> Result
    end;
read(#{id := Id}) ->
    quorate_server_view:read_lasting(Id, quorate_deadline:in(?READ_MS)).

visited({{#{key := Key}, _}, Outcome}, #sweep{report = Report} = Sweep) ->
    count(Key, Outcome, Sweep#sweep{report = Report#{last := Key}}).

count(_, gone, Sweep) ->
    Sweep;
count(_, {ok, Count}, #sweep{report = Report} = Sweep) ->
    Sweep#sweep{report = maps:update_with(Count, fun(N) -> N + 1 end, 1, Report)};
count(Key, {sample, Before, After}, #sweep{report = #{samples := Samples} = Report} = Sweep) ->
    Kept = case length(Samples) < ?SAMPLES_MAX of
               true -> [{Key, Before, After} | Samples];
               false -> Samples
           end,
    count(Key, {ok, changed}, Sweep#sweep{report = Report#{samples := Kept}});
count(Key, {error, Reason}, #sweep{report = Report} = Sweep) ->
    #{failed := Failed, failed_count := Count} = Report,
    Kept = if
               Count < ?WHOLE_REASONS_MAX -> [{Key, Reason} | Failed];
               Count < ?FAILED_MAX -> [{Key, without_details(Reason)} | Failed];
               true -> Failed
           end,
    Sweep#sweep{report = Report#{failed := Kept, failed_count := Count + 1}}.

%% An exception and its stack trace may contain the whole state.
without_details({exception, Class, Reason, _}) ->
    {exception, Class, quorate_user_term:shorten(Reason, 1024), []};
without_details(Reason) ->
    Reason.

tell_if_due(#sweep{tell_at = At, options = #{progress := Progress, check := Check}} = Sweep) ->
    case quorate_deadline:left(At) of
        0 ->
            _ = Progress(report(Sweep)),
            case Check() of
                ok -> {ok, log_if_due(Sweep#sweep{tell_at = quorate_deadline:in(?TELL_MS)})};
                {error, Reason} -> {error, Reason}
            end;
        _ ->
            {ok, Sweep}
    end.

%% The log has the last key, in case the caller is killed.
log_if_due(#sweep{log_at = At, report = Report, options = #{name := Name}} = Sweep) ->
    case quorate_deadline:left(At) of
        0 ->
            Counts = maps:without([last, samples, failed], Report),
            logger:notice("quorate: ~ts of ~ts has reached the key ~0tp: ~0tp",
                          [Name, Sweep#sweep.module, map_get(last, Report), Counts]),
            Sweep#sweep{log_at = quorate_deadline:in(?LOG_MS)};
        _ ->
            Sweep
    end.
