%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Which servers of this node have tasks. The tasks of a server have rising numbers, so a stop
%% can wait for the tasks that are running now, and ignore later tasks.
-module(quorate_task_table).
-compile({no_auto_import, [put/2]}).

-export([new/0, put/2, has_tasks/1, ids/0, mark/1, grant/1, granted/1]).
-export([put_names/2, names/1, owner/1]).
-export([expect_job/1, has_jobs/1, is_busy/2, put_wait/3, wait/1]).

-export_type([tasks/0, mark/0, deadlines/0]).

-type tasks() :: {Oldest :: non_neg_integer(), Newest :: non_neg_integer(), HasJobs :: boolean()}
               | none.
-type deadlines() :: {Tasks :: integer(), Jobs :: integer()}.
%% The tasks that a server had at some moment.
-opaque mark() :: {quorate:id(), pid(), Newest :: non_neg_integer()}.

-record(row, {id :: quorate:id(),
              pid :: pid(), % the server, its proxy, or the watcher of a tree (quorate_tree_tasks)
              oldest :: non_neg_integer(),
              newest :: non_neg_integer(),
              has_jobs :: boolean(),
              names = [] :: [{Number :: pos_integer(), Name :: term(), UnixMs :: integer()}],
              grant = none :: {mark(), Until :: integer()} | none}).

-define(TABLE, ?MODULE).
-define(WAITS, quorate_task_waits).
-define(NAMES_MAX, 100).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, {keypos, #row.id}, {write_concurrency, true}]),
    ?WAITS = ets:new(?WAITS, [named_table, public]),
    ok.

%% @doc Sets the tasks of the calling server.
-spec put(quorate:id(), tasks()) -> ok.
put(Id, none) ->
    true = ets:delete(?TABLE, Id),
    ok;
put(Id, {Oldest, Newest, HasJobs}) ->
    Changes = [{#row.pid, self()}, {#row.oldest, Oldest}, {#row.newest, Newest},
               {#row.has_jobs, HasJobs}],
    true = ets:update_element(?TABLE, Id, Changes)
        orelse ets:insert(?TABLE, #row{id = Id, pid = self(), oldest = Oldest, newest = Newest,
                                       has_jobs = HasJobs}),
    %% A killed server leaves its row behind. On average each change checks one row.
    _ = erlang:phash2(make_ref(), max(1, ets:info(?TABLE, size))) =:= 0 andalso ids(),
    ok.

%% @doc Has the calling server count as running a job until its next {@link put/2}.
-spec expect_job(quorate:id()) -> ok.
expect_job(Id) ->
    true = ets:update_element(?TABLE, Id, [{#row.pid, self()}, {#row.has_jobs, true}])
        orelse ets:insert(?TABLE, #row{id = Id, pid = self(), oldest = 0, newest = 0,
                                       has_jobs = true}),
    ok.

%% @doc Names the oldest tasks of {@link put/2}, for the dashboard. Returns the number of the last
%% one, if no further task gets a name before one of these has ended.
-spec put_names(quorate:id(), gb_trees:tree(Number, Name :: term())) -> Number | none
          when Number :: pos_integer().
put_names(Id, Tasks) ->
    case rows(Id) of
        [#row{names = Known}] ->
            Names = oldest(gb_trees:next(gb_trees:iterator(Tasks)), Known, ?NAMES_MAX),
            _ = Names =:= Known orelse ets:update_element(?TABLE, Id, {#row.names, Names}),
            case length(Names) of
                ?NAMES_MAX -> element(1, lists:last(Names));
                _ -> none
            end;
        [] ->
            none
    end.

%% @doc Returns the oldest tasks. Of an isolated server it is only known that it has some.
-spec names(quorate:id()) -> [{Name :: term(), UnixMs :: integer() | undefined}].
names(Id) ->
    case rows(Id) of
        [#row{names = []}] -> [{<<>>, undefined}];
        Rows -> [{Name, Since} || #row{names = Names} <- Rows, {_, Name, Since} <- Names]
    end.

%% @doc Returns the process that has set the tasks of this id.
-spec owner(quorate:id()) -> {ok, pid()} | error.
owner(Id) ->
    case rows(Id) of
        [#row{pid = Pid}] -> {ok, Pid};
        [] -> error
    end.

-spec has_tasks(quorate:id()) -> boolean().
has_tasks(Id) -> rows(Id) =/= [].

-spec has_jobs(quorate:id()) -> boolean().
has_jobs(Id) -> [Id || #row{has_jobs = true} <- rows(Id)] =/= [].

%% @doc Returns the servers that have tasks.
-spec ids() -> [quorate:id()].
ids() ->
    [Id || #row{id = Id, pid = Pid} = Row <- ets:tab2list(?TABLE),
           is_process_alive(Pid) orelse not ets:delete_object(?TABLE, Row)].

%% @doc Returns a mark for each of these servers that has tasks.
-spec mark([quorate:id()]) -> [mark()].
mark(Ids) -> [{Id, Pid, Newest} || Id <- Ids, #row{pid = Pid, newest = Newest} <- rows(Id)].

%% @doc Returns whether a server has some of these tasks, or any job, with time left.
-spec is_busy(mark(), deadlines()) -> boolean().
is_busy({Id, _, _} = Mark, {TasksUntil, JobsUntil}) ->
    Now = quorate_deadline:now_ms(),
    Now < TasksUntil andalso is_running(Mark) orelse Now < JobsUntil andalso has_jobs(Id).

%% @doc Gives the tasks of all servers this deadline, unless they have an earlier one.
-spec grant(Until :: integer()) -> ok.
grant(Until) ->
    _ = [ets:update_element(?TABLE, Id, {#row.grant, {Mark, Until}})
         || {Id, _, _} = Mark <- mark(ids()), granted(Id) =:= none],
    ok.

%% @doc Returns the tasks of a server that have a deadline, if any of them is still running.
-spec granted(quorate:id()) -> {mark(), Until :: integer()} | none.
granted(Id) ->
    case [Grant || #row{grant = {Mark, _} = Grant} <- rows(Id), is_running(Mark)] of
        [Grant] -> Grant;
        [] -> none
    end.

%% @doc Notes that the whole node waits for its jobs until a deadline. That lasts while a process is
%% alive, or until a time. `trees': a drain has asked all trees for their work.
-spec put_wait(stop | drain | trees, Until :: integer(), Lasts :: pid() | integer()) -> ok.
put_wait(Why, Until, Lasts) ->
    true = ets:insert(?WAITS, {Why, Until, Lasts}),
    ok.

%% @doc Returns the deadline of {@link put_wait/3}, while that lasts.
-spec wait(stop | drain | trees) -> integer() | none.
wait(Why) ->
    case [Until || {_, Until, Lasts} <- ets:lookup(?WAITS, Why), lasts(Lasts)] of
        [Until] -> Until;
        [] -> none
    end.

%% Internals

lasts(Pid) when is_pid(Pid) -> is_process_alive(Pid);
lasts(Time) -> quorate_deadline:now_ms() < Time.

is_running({Id, Pid, Newest}) ->
    [Id || #row{pid = Own, oldest = Oldest} <- rows(Id), Own =:= Pid, Oldest =< Newest] =/= [].

%% The known tasks keep their times. Both are in the order of their numbers.
oldest(Next, _, Left) when Next =:= none; Left =:= 0 ->
    [];
oldest({Number, _, Rest}, [{Number, _, _} = Same | Known], Left) ->
    [Same | oldest(gb_trees:next(Rest), Known, Left - 1)];
oldest({Number, _, _} = Next, [{Ended, _, _} | Known], Left) when Ended < Number ->
    oldest(Next, Known, Left);
oldest({Number, Name, Rest}, Known, Left) ->
    [{Number, Name, os:system_time(millisecond)} | oldest(gb_trees:next(Rest), Known, Left - 1)].

%% There is no table while Quorate doesn't run.
rows(Id) ->
    try ets:lookup(?TABLE, Id) of
        Rows -> [Row || #row{pid = Pid} = Row <- Rows, is_process_alive(Pid)]
    catch
        error:badarg -> []
    end.
