%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What other processes may know of the servers on this node without calling them, and the
%% scopes of tests. The supervisor owns the table.
%%
%% A scope is a prefix of ids that gives a test keys of its own. It belongs to the test's process,
%% to the processes that have that process in `$callers' or `$ancestors', and to the servers that
%% they start. A scope `manual-UNIXMS-...' has a clock that stands still at that time, on all nodes.
%% The scopes of Quorate.Case end in flags, which so reach all nodes too (has_flag/1).
-module(quorate_server_table).
-compile({no_auto_import, [now/0]}).

-export([new/0, add/2, delete/1, forget/2, put_empty/2, empty/1, ended/1, put_wait/2,
         wait/1]).
-export([put_passed/2, passed/2, put_firing/2, process/1, has_crashed/1, use/2, uses/0]).
-export([put_options/3, reclaimable/0]).
-export([scope/0, adopt_scope/1, put_scope/2, scope_users/1, delete_scope/1, has_flag/1]).
-export([put_scheduler/1, scheduler/1, put_test_value/2, test_value/2]).
-export([put_isolated/1, touch/2, take_touched/1]).
-export([now/0, is_manual/0, offset/0, put_offset/1]).

-export_type([wait/0, server/0]).

%% A call from a callback to another server.
-type wait() :: {reference(), Target :: quorate:id()} | none.
%% `resources': it reserves some. `enforced': its isolation policy is not that of its code.
-type trait() :: resources | isolated | enforced.
-type server() :: #{id := quorate:id(), pid := pid(), is_empty := boolean(),
                    use := quorate_server_use:use(), traits := [trait()]}.

-record(row, {id :: quorate:id() | '_', pid :: pid() | '_',
              leader :: pid() | '_',           % the group leader: the same after a restart
              is_empty :: boolean() | '_',     % it has no saved state
              start :: first | restarted | '_',
              is_isolated = false :: boolean() | '_',
              passed = 0 :: non_neg_integer() | '_',
              firing = none :: term(),         % the timer that has begun last
              fatal = none :: term(),          % that of the process before a restart
              use :: quorate_server_use:use() | '_',
              traits = spared :: [trait()] | spared | '_', % `spared': it stays awake
              wait = none :: wait() | '_'}).

-define(TABLE, ?MODULE).
-define(SCOPES, quorate_server_scopes).
-define(SCOPE, '$quorate_scope').

-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, {keypos, #row.id}, {write_concurrency, true}]),
    ?SCOPES = ets:new(?SCOPES, [named_table, public, {read_concurrency, true}]),
    quorate_task_table:new().

%% @doc Adds the calling server. `restarted': an earlier process of this ownership has crashed.
-spec add(quorate:id(), boolean()) -> first | restarted.
add(Id, IsEmpty) ->
    Leader = group_leader(),
    {Start, Fatal} = case ets:lookup(?TABLE, Id) of
                         [#row{leader = Leader, firing = Firing}] -> {restarted, Firing};
                         _ -> {first, none}
                     end,
    true = ets:insert(?TABLE, #row{id = Id, pid = self(), leader = Leader, is_empty = IsEmpty,
                                   start = Start, fatal = Fatal, use = quorate_server_use:new()}),
    Start.

-spec delete(quorate:id()) -> ok.
delete(Id) ->
    true = ets:match_delete(?TABLE, #row{id = Id, pid = self(), _ = '_'}),
    ok.

%% @doc After the end of a sandbox, whose server leaves its row behind if it is killed.
-spec forget(quorate:id(), Leader :: pid()) -> ok.
forget(Id, Leader) ->
    true = ets:match_delete(?TABLE, #row{id = Id, leader = Leader, _ = '_'}),
    ok.

-spec process(quorate:id()) -> pid() | none.
process(Id) ->
    hd([Pid || #row{pid = Pid} <- ets:lookup(?TABLE, Id), is_process_alive(Pid)] ++ [none]).

%% @doc Returns whether a server of this node has crashed during its present ownership.
-spec has_crashed(quorate:id()) -> boolean().
has_crashed(Id) ->
    case ets:lookup(?TABLE, Id) of
        [#row{start = Start}] -> Start =:= restarted;
        [] -> false
    end.

-spec use(quorate:id(), pid() | undefined) -> quorate_server_use:use() | none.
use(Id, Server) ->
    hd([Use || #row{pid = Pid, use = Use} <- ets:lookup(?TABLE, Id), Pid =:= Server] ++ [none]).

%% @doc Some of these servers may have exited.
-spec uses() -> [{quorate:id(), pid(), quorate_server_use:use()}].
uses() -> [{Id, Pid, Use} || #row{id = Id, pid = Pid, use = Use} <- ets:tab2list(?TABLE)].

-spec put_empty(quorate:id(), boolean()) -> ok.
put_empty(Id, IsEmpty) ->
    _ = ets:update_element(?TABLE, Id, {#row.is_empty, IsEmpty}),
    ok.

%% @doc Returns those of the ids whose servers run here without a saved state.
-spec empty([quorate:id()]) -> [quorate:id()].
empty(Ids) ->
    [Id || Id <- Ids, #row{is_empty = true} <- ets:lookup(?TABLE, Id)].

%% @doc Returns those of the ids whose servers don't run here.
-spec ended([quorate:id()]) -> [quorate:id()].
ended(Ids) ->
    [Id || Id <- Ids, not ets:member(?TABLE, Id)].

-spec put_isolated(quorate:id()) -> ok.
put_isolated(Id) ->
    _ = ets:update_element(?TABLE, Id, {#row.is_isolated, true}),
    ok.

%% @doc Publishes how many messages may wait inside an isolated server (quorate_server_max_queue).
-spec put_passed(quorate:id(), non_neg_integer()) -> ok.
put_passed(Id, Count) ->
    _ = ets:update_element(?TABLE, Id, {#row.passed, Count}),
    ok.

-spec passed(quorate:id(), Server :: pid()) -> non_neg_integer().
passed(Id, Server) ->
    lists:sum([Count || #row{pid = Pid, passed = Count} <- ets:lookup(?TABLE, Id), Pid =:= Server]).

%% @doc Notes the timer that a server begins. Returns the last timer of its previous process.
-spec put_firing(quorate:id(), term()) -> term().
put_firing(Id, Timer) ->
    case ets:update_element(?TABLE, Id, {#row.firing, Timer}) of
        true -> ets:lookup_element(?TABLE, Id, #row.fatal);
        false -> none
    end.

%% @doc Notes the options of a sandbox, if its child is a server.
-spec put_options(quorate:id(), quorate_spec:child(), Options :: map()) -> ok.
put_options(Id, #{start := {quorate_server, start_link, [#{options := InCode}]}}, Options) ->
    _ = ets:update_element(?TABLE, Id, {#row.traits, traits(Options, InCode)}),
    ok;
put_options(_, _, _) ->
    ok.

%% @doc Returns the servers that may sleep when they are idle. Some may have exited.
-spec reclaimable() -> [server()].
reclaimable() ->
    [#{id => Id, pid => Pid, is_empty => IsEmpty, use => Use, traits => Traits}
     || #row{id = Id, pid = Pid, is_empty = IsEmpty, use = Use, traits = Traits}
            <- ets:tab2list(?TABLE), is_list(Traits)].

-spec put_wait(quorate:id(), wait()) -> ok.
put_wait(Id, Wait) ->
    _ = ets:update_element(?TABLE, Id, {#row.wait, Wait}),
    ok.

%% @doc Returns the call that a server is making, and whether the server is blocked right now.
-spec wait(quorate:id()) -> {wait(), IsBlocked :: boolean()}.
wait(Id) ->
    case ets:lookup(?TABLE, Id) of
        [#row{wait = {_, _} = Wait, pid = Pid}] ->
            case process_info(Pid, status) of
                {status, Status} -> {Wait, Status =:= waiting};
                undefined -> {none, false}
            end;
        _ ->
            {none, false}
    end.

%% @doc Returns the scope of the calling process; `<<>>' outside of tests.
-spec scope() -> binary().
scope() ->
    case get(?SCOPE) of
        undefined ->
            case persistent_term:get(?SCOPES, false) of
                true -> inherited([self() | related('$callers') ++ related('$ancestors')]);
                false -> <<>>
            end;
        Scope ->
            Scope
    end.

%% @doc Sets the scope of the calling process.
-spec adopt_scope(binary()) -> ok.
adopt_scope(Scope) ->
    _ = put(?SCOPE, Scope),
    ok.

%% @doc Gives a scope to a process and its descendants.
-spec put_scope(pid(), binary()) -> ok.
put_scope(Pid, Scope) ->
    ok = persistent_term:put(?SCOPES, true),
    true = ets:insert(?SCOPES, {Pid, Scope}),
    ok.

%% @doc Returns the processes that were given a scope.
-spec scope_users(binary()) -> [pid()].
scope_users(<<>>) -> [];
scope_users(Scope) -> lists:append(ets:match(?SCOPES, {'$1', Scope})).

-spec delete_scope(binary()) -> ok.
delete_scope(Scope) ->
    true = ets:match_delete(?SCOPES, {'_', Scope}),
    true = ets:delete(?SCOPES, {offset, Scope}),
    true = ets:delete(?SCOPES, {scheduler, Scope}),
    true = ets:match_delete(?SCOPES, {{touched, Scope, '_'}, '_'}),
    true = ets:match_delete(?SCOPES, {{value, Scope, '_'}, '_'}),
    ok.

%% @doc Notes that a server of a test has started, written or taken a message.
-spec touch(Scope :: binary(), quorate:id()) -> ok.
touch(<<>>, _) ->
    ok;
touch(Scope, Id) ->
    true = ets:insert(?SCOPES, {{touched, Scope, Id}, true}),
    ok.

%% @doc Returns the servers of a test on this node that may have done something since the last call,
%% or are about to. An isolated server always may.
-spec take_touched(Scope :: binary()) -> [quorate:id()].
take_touched(Scope) ->
    Key = {element, #row.id, '$1'},
    Rows = ets:select(?TABLE,
                      [{'$1', [{'>', Key, Scope}, {'<', Key, <<Scope/binary, 255>>}], ['$1']}]),
    Busy = [Id || #row{id = Id, pid = Pid, is_isolated = IsIsolated} <- Rows,
                  IsIsolated orelse process_info(Pid, status) =/= {status, waiting}],
    Touched = lists:append(ets:match(?SCOPES, {{touched, Scope, '$1'}, '_'})),
    _ = [ets:delete(?SCOPES, {touched, Scope, Id}) || Id <- Touched],
    Busy ++ Touched.

%% @doc Stores a value until the scope of the calling process is deleted.
-spec put_test_value(Key :: term(), term()) -> ok.
put_test_value(Key, Value) ->
    true = ets:insert(?SCOPES, {{value, scope(), Key}, Value}),
    ok.

-spec test_value(Key :: term(), Default :: term()) -> term().
test_value(Key, Default) ->
    case ets:lookup(?SCOPES, {value, scope(), Key}) of
        [{_, Value}] -> Value;
        [] -> Default
    end.

%% @doc Makes the calling process the scheduler of an explored test (quorate_explore_hooks).
-spec put_scheduler(Scope :: binary()) -> ok.
put_scheduler(Scope) ->
    true = ets:insert(?SCOPES, {{scheduler, Scope}, self()}),
    ok.

-spec scheduler(Scope :: binary()) -> pid() | undefined.
scheduler(Scope) ->
    try ets:lookup(?SCOPES, {scheduler, Scope}) of
        [{_, Pid}] -> Pid;
        [] -> undefined
    catch
        error:badarg -> undefined % The application has stopped.
    end.

%% @doc Returns whether the scope of the calling process is from Quorate.Case (`exunit'), or from a
%% test with this option.
-spec has_flag(exunit | repeat_projections | skip_pauses | await_jobs | strict_trees) -> boolean().
has_flag(Flag) ->
    Text = case Flag of
               exunit -> <<"+">>;
               repeat_projections -> <<"+repeat">>;
               skip_pauses -> <<"+skip">>;
               await_jobs -> <<"+jobs">>;
               strict_trees -> <<"+strict">>
           end,
    binary:match(scope(), Text) =/= nomatch.

%% @doc Returns the Unix time in ms for the timers of servers. A test may have advanced it.
-spec now() -> integer().
now() ->
    case scope() of
        <<>> -> os:system_time(millisecond);
        <<"manual-", UnixMs:13/binary, _/binary>> -> binary_to_integer(UnixMs) + offset();
        _ -> os:system_time(millisecond) + offset()
    end.

-spec is_manual() -> boolean().
is_manual() ->
    case scope() of
        <<"manual-", _/binary>> -> true;
        _ -> false
    end.

%% @doc Returns how far the clock of the calling process's scope is ahead, in ms.
-spec offset() -> non_neg_integer().
offset() ->
    case scope() of
        <<>> -> 0;
        Scope -> lists:sum([Ms || {_, Ms} <- ets:lookup(?SCOPES, {offset, Scope})])
    end.

-spec put_offset(non_neg_integer()) -> ok.
put_offset(Ms) ->
    true = ets:insert(?SCOPES, {{offset, scope()}, Ms}),
    ok.

%% Internals

traits(#{sleep_after := Ms} = Options, InCode) when is_integer(Ms) ->
    IsIsolated = is_map_key(isolation, Options),
    Traits = [{resources, maps:get(resources, Options, #{}) =/= #{}},
              {isolated, IsIsolated},
              {enforced, IsIsolated andalso policy(Options) =/= policy(InCode)}],
    [Trait || {Trait, true} <- Traits];
traits(_, _) ->
    spared.

policy(#{isolation := Policy}) -> quorate_policy:parse(Policy);
policy(_) -> none.

related(Key) ->
    case get(Key) of
        Related when is_list(Related) -> Related;
        _ -> []
    end.

inherited([]) ->
    <<>>;
inherited([Name | Rest]) when is_atom(Name) ->
    case whereis(Name) of
        Pid when is_pid(Pid) -> inherited([Pid | Rest]);
        _ -> inherited(Rest)
    end;
inherited([Pid | Rest]) ->
    try ets:lookup(?SCOPES, Pid) of
        [{_, Scope}] -> Scope;
        [] -> inherited(Rest)
    catch
        error:badarg -> <<>> % The application has stopped.
    end.
