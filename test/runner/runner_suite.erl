%% SPDX-License-Identifier: Apache-2.0
%% Runs one Common Test suite, or a part of it, in the VM of its job, and writes the verdict on
%% each case to a file beside the job's log. It is both the hook that chooses the cases and the
%% handler of Common Test's events.
-module(runner_suite).
-behaviour(gen_event).

-export([main/1, results/1, print_cases/1]).
-export([init/2, post_groups/2, post_all/3, pre_init_per_testcase/4, pre_end_per_testcase/4,
         post_end_per_testcase/5]).
-export([init/1, handle_event/2, handle_call/2]).

-type verdict() :: passed | failed | skipped | slow.

%% A timetrap is there to end a case that hangs. Beside other jobs a case takes this much longer.
-define(CROWDING, 3).

%% Arguments: the suite, then any of `only=A,B' and `without=A,B' (names of groups, or of
%% cases in all/0), `cases=A,B' (in any group), `part=I/N', `store=postgres', and `partitioned=1'.
-spec main([string()]) -> no_return().
main([Suite | Words]) ->
    Choice = maps:from_list([{Key, string:lexemes(Value, ",/")}
                             || Word <- Words, [Key, Value] <- [string:split(Word, "=")]]),
    persistent_term:put(?MODULE, Choice),
    _ = [os:putenv("QUORATE_TEST_STORE", Store) || Store <- maps:get("store", Choice, [])],
    _ = [os:putenv("QUORATE_TEST_PARTITIONED", On) || On <- maps:get("partitioned", Choice, [])],
    Module = list_to_atom(Suite),
    Exported = [atom_to_list(Name) || {Name, 1} <- Module:module_info(exports)],
    _ = [begin io:format("~s has no case ~s~n", [Suite, Case]), halt(64) end
         || Case <- maps:get("cases", Choice, []) -- Exported],
    Log = os:getenv("JOB_LOG"),
    Dir = filename:rootname(Log),
    ok = file:make_dir(Dir),
    ok = test_time:start(),
    {_, _, _} = ct:run_test([{dir, filename:dirname(code:which(Module))},
                             {suite, Suite}, {logdir, Dir}, {auto_compile, false},
                             {logopts, [no_src]}, {ct_hooks, [?MODULE]},
                             {multiply_timetraps, ?CROWDING},
                             {event_handler, {?MODULE, [file(Log)]}}]),
    %% A setup that fails leaves its nodes behind.
    _ = [keep_logs('end') || lists:keymember(failed, 1, results(Log))],
    halt(0).

keep_logs(Label) ->
    _ = os:cmd(lists:concat(["timeout -k 1 20 \"$QUORATE_TOP/test/runner/keep_logs\" ", Label])),
    ok.

-spec results(file:filename()) -> [{verdict(), Case :: string(), Why :: string()}].
results(Log) ->
    case file:consult(file(Log)) of
        {ok, Results} -> Results;
        {error, enoent} -> []
    end.

file(Log) ->
    filename:join(filename:rootname(Log), "results").

-spec print_cases([string()]) -> no_return().
print_cases([Suite]) ->
    Module = list_to_atom(Suite),
    All = Module:all(),
    Groups = [Group || erlang:function_exported(Module, groups, 0), Group <- Module:groups()],
    _ = [io:format("~s~n", [Case]) || Case <- lists:uniq(cases(All ++ Groups))],
    halt(0).

cases(Entries) when is_list(Entries) -> lists:flatmap(fun cases/1, Entries);
cases(Case) when is_atom(Case) -> [Case];
cases({testcase, Case, _}) -> [Case];
cases(Reference) when element(1, Reference) =:= group -> [];
cases({_Group, _Properties, Entries}) -> cases(Entries).

%% The hook

-spec init(term(), term()) -> {ok, []}.
init(_, _) ->
    {ok, []}.

-spec post_groups(module(), [tuple()]) -> [tuple()].
post_groups(_, Groups) ->
    [{Name, Properties, chosen(Entries, Groups)} || {Name, Properties, Entries} <- Groups].

-spec post_all(module(), [term()] | {skip, term()}, [tuple()]) -> [term()] | {skip, term()}.
post_all(_, All, Groups) when is_list(All) ->
    Choice = persistent_term:get(?MODULE),
    Named = [Entry || Entry <- All,
                      lists:member(name(Entry), maps:get("only", Choice, [name(Entry)])),
                      not lists:member(name(Entry), maps:get("without", Choice, []))],
    chosen(part(Named, maps:get("part", Choice, ["1", "1"])), Groups);
post_all(_, Skip, _) ->
    Skip.

name(Entry) when is_tuple(Entry) -> name(element(2, Entry));
name(Name) -> atom_to_list(Name).

part(Entries, [I, N]) ->
    [Entry || {Index, Entry} <- lists:enumerate(0, Entries),
              Index * list_to_integer(N) div length(Entries) + 1 =:= list_to_integer(I)].

chosen(Entries, Groups) ->
    case persistent_term:get(?MODULE) of
        #{"cases" := Cases} -> [Entry || Entry <- Entries, has(Cases, Entry, Groups)];
        #{} -> Entries
    end.

has(Cases, Entry, Groups) when element(1, Entry) =:= group ->
    {_, _, Entries} = lists:keyfind(element(2, Entry), 1, Groups),
    lists:any(fun(Inner) -> has(Cases, Inner, Groups) end, Entries);
has(Cases, Entry, _) ->
    lists:member(name(Entry), Cases).

%% A second run draws the same random numbers.
-spec pre_init_per_testcase(module(), atom(), term(), []) -> {term(), []}.
pre_init_per_testcase(Suite, Case, Config, State) ->
    _ = rand:seed(exsss, erlang:phash2({os:getenv("SEED"), Suite, Case})),
    ok = test_time:watch(),
    IsTimed = os:getenv("PAUSE_KIND") =:= "1" andalso runner_durations:asserts(Suite, Case),
    case not_for_store(Suite, os:getenv("QUORATE_TEST_STORE")) of
        #{Case := Why} -> {{skip, "not with states in PostgreSQL: " ++ Why}, State};
        #{} when IsTimed -> {{skip, "PAUSES=1: it asserts a duration"}, State};
        #{} -> {Config, State}
    end.

%% A suite lists the cases that are about states on the members' disks, each with the reason.
not_for_store(Suite, Store) ->
    case Store =:= "postgres" andalso erlang:function_exported(Suite, not_in_postgres, 0) of
        true -> Suite:not_in_postgres();
        false -> #{}
    end.

%% Before the cleanup deletes the logs, or later cases bury their last lines.
-spec pre_end_per_testcase(module(), atom(), [tuple()], []) -> {[tuple()], []}.
pre_end_per_testcase(_, Case, Config, State) ->
    _ = [keep_logs(Case) || {tc_status, {failed, _}} <- Config],
    {Config, State}.

-spec post_end_per_testcase(module(), atom(), term(), term(), []) -> {term(), []}.
post_end_per_testcase(_, _, Config, Return, State) ->
    Overruns = [Overrun || Overrun <- test_time:overruns(), os:getenv("PAUSE_KIND") =/= "short"],
    case {Overruns, proplists:get_value(tc_status, Config), Return} of
        {_, _, {failed, {_, end_per_testcase, _}}} -> {Return, State};
        {[_ | _], ok, _} -> {{fail, {too_slow, Overruns}}, State};
        _ -> {Return, State}
    end.

%% The handler of events. Its state is the file, and the groups that are open.

-spec init([file:filename()]) -> {ok, {file:filename(), [atom()]}}.
init([File]) ->
    {ok, {File, []}}.

-spec handle_call(term(), State) -> {ok, ok, State}.
handle_call(_, State) ->
    {ok, ok, State}.

-spec handle_event(tuple(), {file:filename(), [atom()]}) -> {ok, {file:filename(), [atom()]}}.
handle_event({event, tc_start, _, {_, {init_per_group, Group, _}}}, {File, Groups}) ->
    {ok, {File, Groups ++ [Group]}};
handle_event({event, tc_done, _, {Suite, {end_per_group, Group, _}, Result}}, {File, Groups}) ->
    ok = record(Suite, end_per_group, Result, {File, Groups}),
    {ok, {File, lists:delete(Group, Groups)}};
handle_event({event, tc_done, _, {Suite, {init_per_group, _, _}, Result}}, State) ->
    {record(Suite, init_per_group, Result, State), State};
handle_event({event, tc_done, _, {Suite, Case, Result}}, State) ->
    {record(Suite, Case, Result, State), State};
handle_event({event, Skip, _, {_, {end_per_group, Group}, _}}, {File, Groups})
  when Skip =:= tc_user_skip; Skip =:= tc_auto_skip ->
    {ok, {File, lists:delete(Group, Groups)}};
handle_event({event, tc_auto_skip, _, {_, end_per_suite, _}}, State) ->
    {ok, State};
handle_event({event, tc_user_skip, _, {Suite, Case, Why}}, State) ->
    {record(Suite, Case, {skipped, Why}, State), State};
handle_event({event, tc_auto_skip, _, {Suite, Case, _}}, State) ->
    {record(Suite, Case, {failed, "skipped automatically, since its setup failed"}, State), State};
handle_event(_, State) ->
    {ok, State}.

record(Suite, {Case, _Group}, Result, State) ->
    record(Suite, Case, Result, State);
record(Suite, Case, Result, {File, Groups}) ->
    IsSetup = lists:member(Case, [init_per_suite, end_per_suite, init_per_group, end_per_group]),
    case verdict(Result) of
        {Verdict, _} when IsSetup, Verdict =/= failed ->
            ok;
        {Verdict, Why} ->
            Name = lists:concat(lists:join(":", [Suite | Groups] ++ [Case])),
            file:write_file(File, io_lib:format("~w.~n", [{Verdict, Name, text(Why)}]), [append])
    end.

verdict(ok) -> {passed, ""};
verdict({skipped, Why}) -> {skipped, Why};
verdict({failed, {error, {too_slow, Overruns}}}) ->
    {slow, lists:append(lists:join("; ", Overruns))};
verdict({_FailedOrAutoSkipped, Why}) -> {failed, Why}.

text(Why) ->
    case io_lib:printable_unicode_list(Why) of
        true -> Why;
        false -> lists:flatten(io_lib:format("~tp", [Why], [{chars_limit, 3000}]))
    end.
