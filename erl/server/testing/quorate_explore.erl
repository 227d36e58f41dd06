%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs a test of servers with up to a given number of faults and delays, and tells the story
%% of the first schedule that fails. It needs local mode. The guide "Exploring schedules" explains
%% the faults. `Quorate.Explore' is the same for ExUnit, and describes the options and the clock.
%% Here `allow' is a function of the class, the reason and the stack trace.
%%
%% ```
%% never_overdrawn(_Config) ->
%%     quorate_explore:explore(fun() ->
%%         ok = account:top_up(1, 5),
%%         quorate_explore:concurrently([fun() -> order:place(1, 3) end,
%%                                       fun() -> order:place(2, 3) end]),
%%         ?assert(account:credit(1) >= 0)
%%     end, #{faults => 2, extended => true}).
%% '''
%%
%% Each schedule runs the function in a new process, with its own keys and clock. Processes linked
%% to the function end with each schedule. If a mock must sleep, use `timer:sleep/1', because
%% `receive after' looks like waiting for a message.
-module(quorate_explore).

-export([explore/2, run/2, format/1, concurrently/1, await_tasks/0, advance/1]).

-export_type([body/0, options/0, coverage/0, failure/0, cause/0]).

-type body() :: fun(() -> term()) | fun((Context :: term()) -> term()).
%% A function with an argument gets the result of `setup'.
-type options() :: #{faults => non_neg_integer(),
                     budget => timeout(),
                     seed => integer(),
                     replay => unicode:chardata(),
                     without => [delay | crash | sleep | timer | fail | repeat
                                 | late | timeout | skip],
                     extended => boolean(),
                     interrupt_calls => boolean(),
                     allow => fun((error | exit | throw, term(), erlang:stacktrace()) -> boolean()),
                     timeout => pos_integer(),
                     max_events => pos_integer(),
                     setup => fun(() -> Context :: term()),
                     cleanup => fun((Test :: pid()) -> term())}.
%% `setup' runs without faults in the process of each schedule, and `cleanup' in the caller after
%% that process has exited.
-type coverage() :: #{schedules := pos_integer(), faults := non_neg_integer(),
                      repeated := non_neg_integer(),
                      partial => {Done :: non_neg_integer(), Total :: non_neg_integer()},
                      replayed => binary(), extended => true, in_transaction => [term(), ...]}.
%% All schedules with up to `faults' faults pass. `partial': the time in `budget' has ended among
%% those with one more. `repeated' counts the runs that differed from an earlier run of the same
%% events. `in_transaction' has the requests that wrote inside an Ecto transaction.
-type failure() :: #{cause := cause(), replay := binary(), faults := non_neg_integer(),
                     schedules := pos_integer(), recurs := boolean(), story := [term()],
                     in_transaction => [term(), ...]}.
%% {@link format/1} words the story.
-type cause() :: {Where :: test | tuple(), error | exit | throw, term(), erlang:stacktrace()}
               | {stuck, Ms :: pos_integer(), Unfinished :: [term()]}
               | {endless, Events :: pos_integer(), Unfinished :: [term()]}
               | {not_deterministic, term(), term()} | no_such_schedule.

%% erl/server/README.md#exploring defines plan, point and shape. Level N of the search has
%% the plans with N faults, each a child of the plan without its last fault. `places' are where
%% processes were found to wait without a timeout, so that later schedules needn't find that out
%% again.
-record(search, {body :: body(),
                 options :: options(),
                 until :: quorate_deadline:deadline() | infinity,
                 places = #{} :: quorate_explore_watch:places(),
                 schedules = 0 :: non_neg_integer(),
                 repeated = 0 :: non_neg_integer(),
                 in_transaction = [] :: [quorate_server_transactions:write()],
                 %% The schedules of this level that can take a further fault, and in how many ways.
                 next = [] :: [{quorate_explore_schedule:plan(), pos_integer()}]}).

%% A stall of the machine can make a run differ. So a test counts as not deterministic only if three
%% tries in a row differ, or two of ten sample runs of one plan do.
-define(TRIES, 3).
-define(SAMPLES, 10).

%% @doc Like {@link run/2}, for a test case: prints the result, and raises after a failure.
-spec explore(body(), options()) -> ok.
explore(Body, Options) ->
    Result = run(Body, Options),
    io:format("~ts~n", [format(Result)]),
    case Result of
        {ok, _} -> ok;
        {error, Failure} -> error({schedule_failed, maps:with([cause, replay], Failure)})
    end.

%% @doc Explores the schedules, those with the fewest faults first. Raises `{badarg, Option}' for a
%% wrong option, and `not_local_mode' in a cluster.
-spec run(body(), options()) -> {ok, coverage()} | {error, failure()}.
run(Body, Given) when is_function(Body, 0); is_function(Body, 1) ->
    #{budget := Budget} = Options = options(Given),
    case quorate:status() of
        #{mode := local} -> ok;
        _ -> error(not_local_mode)
    end,
    ok = quorate_explore_watch:prepare(),
    _ = logger:add_primary_filter(?MODULE, {fun quorate_explore_hooks:filter_log/2, none}),
    Until = case Budget of infinity -> infinity; _ -> quorate_deadline:in(Budget) end,
    Search = #search{body = Body, options = Options, until = Until},
    try
        case Options of
            #{replay := Text} -> replay(quorate_explore_faults:decode(Text), ?TRIES, Search);
            #{} -> search(Search)
        end
    catch
        throw:{?MODULE, Failure} -> {error, Failure}
    end.

%% @doc Returns a result of {@link run/2} as text.
-spec format({ok, coverage()} | {error, failure()}) -> binary().
format({ok, Coverage}) ->
    binary(quorate_explore_story:coverage(Coverage));
format({error, #{cause := Cause} = Failure}) ->
    binary([quorate_explore_story:failure(Failure), $\n, quorate_explore_story:cause(Cause)]).

%% @doc Runs each function in its own process, as clients of the servers. Returns their results
%% once they have returned and the servers have finished their work. Raises if one of them does.
-spec concurrently([fun(() -> Result)]) -> [Result].
concurrently(Functions) when is_list(Functions) ->
    Scope = scope(),
    Test = self(),
    Callers = [Test | case get('$callers') of undefined -> []; Known -> Known end],
    Tag = make_ref(),
    Pids = [spawn_link(fun() -> Test ! {Tag, self(), client(Number, Fun, Scope, Callers)} end)
            || {Number, Fun} <- lists:enumerate(Functions)],
    Results = maps:from_list([result(Tag) || _ <- Pids]),
    ok = await_tasks(),
    [map_get(Pid, Results) || Pid <- Pids].

%% @doc Waits until the servers have finished their tasks, jobs, messages and projections.
-spec await_tasks() -> ok.
await_tasks() -> quorate_explore_hooks:pass(scope(), await).

%% @doc Moves the clock of the servers. Timers fire in order, and their work runs on the way.
-spec advance(non_neg_integer()) -> ok.
advance(Ms) when is_integer(Ms), Ms >= 0 -> quorate_explore_hooks:pass(scope(), {advance, Ms}).

%% Internals: in the test

scope() ->
    Scope = quorate_server_table:scope(),
    quorate_explore_hooks:is_explored(Scope) orelse error(not_in_explore),
    Scope.

client(Number, Fun, Scope, Callers) ->
    _ = put('$callers', Callers),
    ok = quorate_explore_hooks:pass(Scope, {client, Number}),
    try {ok, Fun()}
    catch Class:Reason:Stack -> {Class, Reason, Stack}
    end.

result(Tag) ->
    receive
        {Tag, Pid, {ok, Value}} -> {Pid, Value};
        {Tag, _, {Class, Reason, Stack}} -> erlang:raise(Class, Reason, Stack)
    end.

%% Internals: options

options(Given) when is_list(Given) ->
    options(maps:from_list(Given));
options(Given) ->
    maps:foreach(fun(Key, Value) -> is_valid(Key, Value) orelse error({badarg, Key}) end, Given),
    maps:merge(#{faults => 1, budget => 30000, seed => 0, without => [], interrupt_calls => false,
                 allow => fun(_, _, _) -> false end, timeout => 10000, max_events => 10000,
                 setup => fun() -> ok end, cleanup => fun(_) -> ok end, extended => false}, Given).

is_valid(faults, Count) -> is_integer(Count) andalso Count >= 0;
is_valid(budget, Ms) -> Ms =:= infinity orelse is_valid(timeout, Ms);
is_valid(seed, Seed) -> is_integer(Seed);
is_valid(replay, Text) -> quorate_explore_faults:decode(Text) =/= error;
is_valid(without, Kinds) ->
    Known = [delay, crash, sleep, timer, fail, repeat, late, timeout, skip],
    is_list(Kinds) andalso lists:usort(Kinds) -- Known =:= [];
is_valid(extended, Flag) -> is_boolean(Flag);
is_valid(interrupt_calls, Flag) -> is_boolean(Flag);
is_valid(allow, Fun) -> is_function(Fun, 3);
is_valid(timeout, Ms) -> is_integer(Ms) andalso Ms > 0;
is_valid(max_events, Count) -> is_integer(Count) andalso Count > 0;
is_valid(setup, Fun) -> is_function(Fun, 0);
is_valid(cleanup, Fun) -> is_function(Fun, 1);
is_valid(Key, _) -> error({badarg, {unknown_option, Key}}).

binary(Text) -> <<_/binary>> = unicode:characters_to_binary(Text).

%% Internals: the search

search(Before) ->
    {Result, Search} = attempt([], Before),
    ok = warn_of_ids(Result),
    levels(0, count([], Result, Search)).

%% Only the first schedule warns, since the others would repeat it.
warn_of_ids(#{story := Story}) ->
    lists:foreach(fun({Server, Id}) -> quorate_server_id_expiry:warn(Server, Id) end,
                  lists:uniq([{Server, Id} || {_, {id_overdue, Server, Id}} <- Story])).

replay({ok, Plan} = Decoded, Tries, Before) ->
    case attempt(Plan, Before) of
        {#{outcome := ok}, Search} ->
            {ok, with_writes(#{schedules => 1, faults => 0, repeated => 0,
                               replayed => quorate_explore_faults:encode(Plan)}, Search)};
        {_, Search} when Tries > 1 -> replay(Decoded, Tries - 1, Search);
        {Result, Search} -> fail(no_such_schedule, Plan, Result, false, Search)
    end.

%% All schedules with this many faults have passed. Each of the next level adds a fault to one of
%% them, after its last fault.
levels(Faults, #search{options = #{faults := Max}, next = Next} = Search)
  when Faults =:= Max; Next =:= [] ->
    {ok, coverage(Max, Search)};
levels(Faults, #search{next = Parents, schedules = Before} = Search) ->
    case expand_all(shuffle(lists:reverse(Parents), Search), Search#search{next = []}) of
        {complete, Next} ->
            levels(Faults + 1, Next);
        {budget, #search{schedules = Count} = Next} ->
            Total = lists:sum([Ways || {_, Ways} <- Parents]),
            {ok, (coverage(Faults, Next))#{partial => {Count - Before, Total}}}
    end.

coverage(Faults, #search{schedules = Count, repeated = Repeated, options = Options} = Search) ->
    Coverage = with_writes(#{schedules => Count, faults => Faults, repeated => Repeated}, Search),
    case Options of
        #{extended := true} -> Coverage#{extended => true};
        #{extended := false} -> Coverage
    end.

expand_all([], Search) ->
    {complete, Search};
expand_all([{Plan, _} | Rest], Before) ->
    case expand(Plan, ?TRIES, Before) of
        {complete, Search} -> expand_all(Rest, Search);
        Stopped -> Stopped
    end.

%% Runs the children of a plan. The plan itself runs again first, since keeping the points of all
%% plans would cost memory. Up to its last fault, each child must have the same shapes and possible
%% faults as that run.
expand(Plan, Tries, Before) ->
    {#{points := Points} = Parent, Search} = attempt(Plan, Before),
    Outcome = case Parent of
                  #{outcome := ok} ->
                      children(shuffle(further(Plan, Points), Search), Points, Search);
                  #{outcome := diverged} ->
                      {differs, {not_deterministic, planned, last_line(Points)}, Search}
              end,
    case Outcome of
        {differs, Cause, #search{repeated = Repeated} = Last} ->
            case Tries > 1 andalso is_stable(Plan, Last) of
                true -> expand(Plan, Tries - 1, Search#search{repeated = Repeated + 1});
                false -> fail(Cause, Plan, Parent, false, Last)
            end;
        _ ->
            Outcome
    end.

is_stable(Plan, Search) ->
    Runs = [[{Shape, Faults} || {Shape, Faults, _} <- Points]
            || _ <- lists:seq(1, ?SAMPLES), {#{points := Points}, _} <- [attempt(Plan, Search)]],
    lists:any(fun(Run) -> length([Other || Other <- Runs, Other =/= Run]) =< 1 end, Runs).

children([], _, Search) ->
    {complete, Search};
children([Plan | Rest], Expected, #search{until = Until} = Before) ->
    case quorate_deadline:now_ms() < Until of
        true ->
            {#{points := Points} = Result, Search} = attempt(Plan, Before),
            {At, _} = lists:last(Plan),
            case difference(lists:sublist(Expected, At + 1), Points) of
                none -> children(Rest, Expected, count(Plan, Result, Search));
                Cause -> {differs, Cause, Search}
            end;
        false ->
            {budget, Before}
    end.

difference([], _) -> none;
difference([{Shape, Faults, _} | Expected], [{Shape, Faults, _} | Points]) ->
    difference(Expected, Points);
difference([{Shape, Faults, First} | _], [{Shape, Others, Second} | _]) ->
    {not_deterministic, {with_faults, Faults, First}, {with_faults, Others, Second}};
difference([{Shape, _, First} | _], [{Other, _, Second} | _]) ->
    case quorate_explore_story:read_alike(First, Second) of
        true -> {not_deterministic, {with_shape, Shape, First}, {with_shape, Other, Second}};
        false -> {not_deterministic, First, Second}
    end;
difference([{_, _, First} | _], []) ->
    {not_deterministic, First, none}.

last_line([]) -> none;
last_line(Points) -> element(3, lists:last(Points)).

further(Plan, Points) ->
    After = lists:max([-1 | [At || {At, _} <- Plan]]),
    Numbered = lists:zip(lists:seq(0, length(Points) - 1), Points),
    [Plan ++ [{At, Fault}] || {At, {_, Faults, _}} <- Numbered, At > After, Fault <- Faults].

count(Plan, #{points := Points}, #search{options = #{faults := Max}, next = Next} = Before) ->
    Search = Before#search{schedules = Before#search.schedules + 1},
    case length(further(Plan, Points)) of
        Ways when Ways > 0, length(Plan) < Max -> Search#search{next = [{Plan, Ways} | Next]};
        _ -> Search
    end.

shuffle(List, #search{options = #{seed := 0}}) ->
    List;
shuffle(List, #search{options = #{seed := Seed}}) ->
    [Each || {_, Each} <- lists:keysort(1, [{erlang:phash2({Seed, Each}), Each} || Each <- List])].

%% Runs a schedule. A failure ends the search, after a second run has shown whether it recurs.
attempt(Plan, Before) ->
    case schedule(Plan, Before) of
        {#{outcome := {failed, Cause}} = Result, Search} ->
            fail(Cause, Plan, Result, recurs(Plan, Search), Search);
        Other ->
            Other
    end.

recurs(_, #search{options = #{replay := _}}) ->
    true;
recurs(Plan, Search) ->
    {#{outcome := Outcome}, _} = schedule(Plan, Search),
    is_tuple(Outcome).

schedule(Plan, #search{body = Body, places = Before, options = Options} = Search) ->
    #{places := Places} = Result = quorate_explore_schedule:run(Body, Plan, Before, Options),
    {Result, note_writes(Result, Search#search{places = Places})}.

%% Only the first schedule with such a write warns of it.
note_writes(#{story := Story}, #search{in_transaction = Known} = Search) ->
    New = lists:uniq([Write || {_, {in_transaction, Write}} <- Story]) -- Known,
    lists:foreach(fun quorate_server_transactions:warn/1, New),
    Search#search{in_transaction = Known ++ New}.

with_writes(Report, #search{in_transaction = []}) -> Report;
with_writes(Report, #search{in_transaction = Writes}) -> Report#{in_transaction => Writes}.

-spec fail(cause(), quorate_explore_schedule:plan(), quorate_explore_schedule:result(), boolean(),
           #search{}) -> no_return().
fail(Cause, Plan, #{story := Story}, Recurs, #search{schedules = Count} = Search) ->
    Failure = #{cause => Cause, replay => quorate_explore_faults:encode(Plan),
                faults => length(Plan), schedules => Count + 1, recurs => Recurs, story => Story},
    throw({?MODULE, with_writes(Failure, Search)}).
