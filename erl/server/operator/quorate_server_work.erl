%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The operator's side of outboxes: lists, releases and discards the work of one server or of
%% many, waits for it, and has them projected again. It wakes only the servers that have something
%% to do.
-module(quorate_server_work).
-compile({no_auto_import, [erase/1]}).

-export([list/1, held/2, change/3, reset_horizon/1, reproject/1, await/2, skip_pauses/1, ask/2]).
-export([filter/2, fold_work/4, change/4, count_overdue/2, erase/1]).

-export_type([filter/0]).

-type filter() :: #{status := held | waiting | queued, kind := job | message | projection | all}.
-type error() :: {error, quorate_server:reason()}.

-define(PAGE, 32). % servers that are asked at a time
-define(CALL_MS, 60000).
-define(ASK_MS, 1000).
-define(LOOK_MS, 20).
%% For a deletion, and then for a few attempts to project it.
-define(ERASE_MS, 10000).

-spec list(term()) -> {ok, [quorate_server:work()]} | error().
list(Id) when is_binary(Id) ->
    case quorate_outbox_client:read(Id) of
        {ok, Work, _} -> {ok, Work};
        {error, Reason} -> {error, Reason}
    end;
list(Server) ->
    with_id(Server, fun list/1).

-spec held(term(), Options :: term()) -> {ok, [quorate:id()]} | error().
held(Servers, Options) ->
    Add = fun({_, []}, Ids) -> Ids;
             ({Id, _}, Ids) -> [Id | Ids]
          end,
    case {filter(list, Options), quorate_server_job_query:target(Servers)} of
        {{ok, #{status := held} = Filter}, {ok, _}} ->
            ok = warn_overdue(count_overdue(Servers, Filter)),
            case fold_work(Servers, Filter, Add, []) of
                {ok, Ids} -> {ok, lists:reverse(Ids)};
                {error, Reason} -> {error, Reason}
            end;
        {{ok, _}, {ok, _}} -> {error, {badarg, status}};
        {{ok, _}, Error} -> Error;
        {Error, _} -> Error
    end.

-spec change(release | discard, term(), term()) -> {ok, non_neg_integer()} | error().
change(How, Servers, Given) ->
    case {filter(How, Given), quorate_server_job_query:target(Servers)} of
        {{ok, Filter}, {ok, Target}} ->
            About = #{action => case How of release -> release_work; discard -> discard_work end,
                      filter => describe(Filter)},
            audited(Target, About, fun() -> change(How, Servers, Filter, fun(_) -> ok end) end);
        {{ok, _}, Error} -> Error;
        {Error, _} -> Error
    end.

%% @doc Without a record in the audit log. `Report' gets the count so far after each server.
-spec change(release | discard, term(), filter(), Report :: fun((non_neg_integer()) -> ok)) ->
          {ok, non_neg_integer()} | error().
change(How, Servers, #{status := Status, kind := Kind} = Filter, Report) ->
    Change = fun(Id) ->
                     case matching(Filter, Servers, Id) of
                         {ok, {_, []}} -> {ok, 0};
                         {ok, _} when Kind =:= all -> ask(Id, {How, Status});
                         {ok, _} -> ask(Id, {How, Status, Kind});
                         {error, Reason} -> {error, Reason}
                     end
             end,
    fold(Servers, Change, fun(Count, Sum) -> ok = Report(Sum + Count), Sum + Count end, 0).

%% @doc Checks a status, or the options `status' and `kind'.
-spec filter(list | release | discard, term()) -> {ok, filter()} | error().
filter(How, Status) when is_atom(Status) ->
    filter(How, #{status => Status});
filter(How, Given) ->
    case quorate_input:options(Given) of
        #{} = Options ->
            case [Key || {Key, Value} <- maps:to_list(Options), not is_valid(How, Key, Value)] of
                [] -> {ok, maps:merge(#{status => held, kind => all}, Options)};
                [Key | _] when Key =:= status; Key =:= kind -> {error, {badarg, Key}};
                [Key | _] -> {error, {badarg, {unknown_option, Key}}}
            end;
        _ ->
            {error, {badarg, status}}
    end.

%% @doc Folds over the matching work of each server, in the order of their ids.
-spec fold_work(term(), filter(), fun(({quorate:id(), [quorate_server:work()]}, Acc) -> Acc),
                Acc) -> {ok, Acc} | error().
fold_work(Servers, Filter, Add, Zero) ->
    fold(Servers, fun(Id) -> matching(Filter, Servers, Id) end, Add, Zero).

%% @doc Counts the servers whose overdue timers may still add work that matches.
-spec count_overdue(term(), filter()) -> {ok, non_neg_integer()} | error().
count_overdue(Servers, #{status := held}) ->
    sum(Servers, fun(Id) ->
        case quorate_outbox_client:has_overdue_timers(Id) of
            {ok, true} -> {ok, 1};
            {ok, false} -> {ok, 0};
            {error, Reason} when Reason =:= not_found; Reason =:= state_lost; Reason =:= corrupt;
                                 Reason =:= unsupported; is_tuple(Reason) -> {ok, 0};
            {error, Reason} -> {error, Reason}
        end
    end);
count_overdue(_, _) ->
    {ok, 0}.

-spec reset_horizon(term()) -> {ok, non_neg_integer()} | error().
reset_horizon(Servers) ->
    case quorate_server_job_query:target(Servers) of
        {ok, Target} ->
            audited(Target, #{action => reset_request_horizon},
                    fun() -> sum(Servers, fun reset_if_ahead/1) end);
        {error, Reason} ->
            {error, Reason}
    end.

-spec reproject(term()) -> ok | error().
reproject({Module, _} = Server) when is_atom(Module) -> reproject(Module, Server);
reproject(Module) when is_atom(Module) -> reproject(Module, Module);
reproject(_) -> {error, {badarg, server}}.

-spec await(term(), term()) -> ok | {error, {unfinished, [quorate:id()]}} | error().
await(Servers, Timeout) when is_integer(Timeout), Timeout > 0; Timeout =:= infinity ->
    await(Servers, none, quorate_deadline:in(min(Timeout, 16#ffffffff)));
await(_, _) ->
    {error, {badarg, timeout}}.

%% @doc For `quorate sandbox erase': deletes a server, and gives it some time to project that.
-spec erase(quorate:id()) -> {ok, #{}} | error().
erase(Id) ->
    case quorate_server_client:delete_by_id(address(Id), ?ERASE_MS) of
        ok ->
            _ = ask(Id, {release, waiting, projection}),
            await_projection(Id, quorate_deadline:in(?ERASE_MS));
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc For a test: attempts the waiting work of a server now.
-spec skip_pauses(quorate:id()) -> {ok, non_neg_integer()} | error().
skip_pauses(Id) -> ask(Id, skip_pauses).

%% @doc Has a server change its outbox, and returns the count that it answers.
-spec ask(quorate:id(), Operation :: term()) -> {ok, non_neg_integer()} | error().
ask(Id, Operation) ->
    case quorate_server_client:outbox(address(Id), Operation, false, ?CALL_MS) of
        {ok, Count} when is_integer(Count) -> {ok, Count};
        {ok, _} -> {error, {unsafe_reply, malformed}};
        {error, not_found} -> {ok, 0};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

%% The module only names the queue for capacity, since no server is created.
address(Id) -> #{id => Id, module => ?MODULE, key => <<>>, scope => <<>>}.

await_projection(Id, Until) ->
    IsDone = case list(Id) of
                 {ok, Work} -> [Row || #{kind := projection} = Row <- Work] =:= [];
                 {error, _} -> false
             end,
    case IsDone orelse quorate_deadline:left(Until) =:= 0 of
        true -> {ok, #{}};
        false -> receive after 5 * ?LOOK_MS -> await_projection(Id, Until) end
    end.

warn_overdue({ok, 0}) ->
    ok;
warn_overdue({ok, Count}) ->
    logger:warning("quorate: more work may be held later, because ~b servers have not handled "
                   "their overdue timers yet; list it again before you release or discard it",
                   [Count]);
warn_overdue({error, Reason}) ->
    logger:warning("quorate: overdue timers could not be read (~0tP), and may hold more work "
                   "later; list it again before you release or discard it",
                   [quorate_redact:term(Reason), 20]).

%% The request ids of an isolated server are encoded, and a running server may not have saved its
%% horizon yet. These are always asked.
reset_if_ahead(Id) ->
    Now = quorate_clock:read(now),
    IsAwake = case quorate_client:sandbox(Id, #{}) of
                  {ok, #{status := Status}} -> Status =:= running;
                  {error, _} -> false
              end,
    case quorate:recover_state(Id) of
        {ok, {quorate_server, _, #{requests := {Horizon, _}}}, _}
          when is_integer(Horizon), Horizon =< Now, not IsAwake -> {ok, 0};
        {ok, {quorate_server, _, #{requests := _}}, _} -> ask(Id, reset_horizon);
        {ok, _, _} -> {ok, 0};
        {error, not_found} -> {ok, 0};
        {error, Reason} -> {error, Reason}
    end.

%% Unlike the actions on jobs, these need no right, so they go ahead if their record is refused.
audited(Target, About, Change) ->
    _ = quorate_client:announce_action(Target, About),
    case Change() of
        {ok, Count} ->
            _ = quorate_client:announce_action(Target, About#{changed => Count}),
            {ok, Count};
        {error, Reason} ->
            {error, Reason}
    end.

%% A server may pass work to a server that was asked before it. So two passes have to find no work,
%% and the same stored versions.
await(Servers, Before, Until) ->
    case fold(Servers, fun progress/1, fun lists:append/2, []) of
        {ok, Now} when Before =:= none ->
            await(Servers, Now, Until);
        {ok, Now} ->
            Ids = [Id || {Id, unfinished} <- Now] ++ [Id || {Id, _} <- Now -- Before],
            case {lists:usort(Ids), quorate_deadline:left(Until)} of
                {[], _} -> ok;
                {Unfinished, 0} -> {error, {unfinished, Unfinished}};
                _ -> receive after ?LOOK_MS -> await(Servers, Now, Until) end
            end;
        {error, Reason} ->
            {error, Reason}
    end.

progress(Id) ->
    IsWorking = case quorate_client:sandbox(Id, #{}) of
                    {ok, #{status := running, pid := Pid}} when is_pid(Pid) -> is_working(Id, Pid);
                    _ -> false
                end,
    case quorate_outbox_client:read(Id) of
        {ok, Work, Version} ->
            case IsWorking orelse lists:any(fun(#{status := Each}) -> Each =/= failed end, Work) of
                true -> {ok, [{Id, unfinished}]};
                false -> {ok, [{Id, Version}]}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% A server answers `save' after the casts in its mailbox. The request could crash a sandbox that is
%% no server.
is_working(Id, Pid) ->
    try
        Server = quorate_remote:erpc(node(Pid), quorate_server_table, process, [Id], ?ASK_MS),
        Server =:= Pid andalso begin
            _ = quorate_remote:call(Pid, quorate_outbox_client:request(save, #{}), ?ASK_MS),
            quorate_remote:erpc(node(Pid), quorate_task_table, has_tasks, [Id], ?ASK_MS)
        end
    catch
        _:_ -> true % it is busy, or has just moved
    end.

reproject(Module, Servers) ->
    case quorate_server_options:read(Module) of
        {ok, #{project := true}} ->
            case sum(Servers, fun(Id) -> ask(Id, reproject) end) of
                {ok, _} -> ok;
                {error, Reason} -> {error, Reason}
            end;
        {ok, _} -> {error, {badarg, project}};
        {error, Reason} -> {error, Reason}
    end.

with_id(Server, Fun) ->
    case quorate_server_options:address(Server) of
        {ok, #{id := Id}} -> Fun(Id);
        {error, Reason} -> {error, Reason}
    end.

%% A database that has gone back has lost the newest servers. They hold no work, and must not hide
%% the work of the others.
matching(#{status := Status, kind := Kind}, Servers, Id) ->
    case list(Id) of
        {error, Lost} when Lost =:= state_lost orelse Lost =:= corrupt,
                           Status =:= held, is_atom(Servers) orelse element(1, Servers) =:= name ->
            {ok, {Id, []}};
        {ok, Work} ->
            {ok, {Id, [Row || Row <- Work, map_get(status, Row) =:= Status,
                              Kind =:= all orelse map_get(kind, Row) =:= Kind]}};
        {error, Reason} ->
            {error, Reason}
    end.

is_valid(How, status, queued) -> How =/= release;
is_valid(_, status, Status) -> Status =:= held orelse Status =:= waiting;
is_valid(_, kind, Kind) -> lists:member(Kind, [job, message, projection]);
is_valid(_, _, _) -> false.

describe(#{status := Status, kind := all}) ->
    <<"status:", (atom_to_binary(Status))/binary>>;
describe(#{kind := Kind} = Filter) ->
    <<(describe(Filter#{kind := all}))/binary, ",kind:", (atom_to_binary(Kind))/binary>>.

sum(Servers, Fun) -> fold(Servers, Fun, fun erlang:'+'/2, 0).

%% Runs `Fun' for one server, for the servers of a module, or for all, and combines the results.
fold(Id, Fun, Add, Zero) when is_binary(Id) ->
    case Fun(Id) of
        {ok, Value} -> {ok, Add(Value, Zero)};
        {error, Reason} -> {error, Reason}
    end;
fold({name, Name}, Fun, Add, Zero) when is_binary(Name) ->
    pages(<<(quorate_server_table:scope())/binary, Name/binary, "/">>, Fun, Add, Zero);
fold(all, Fun, Add, Zero) ->
    pages(quorate_server_table:scope(), Fun, Add, Zero);
fold(Module, Fun, Add, Zero) when is_atom(Module) ->
    case quorate_server_options:prefix(Module, quorate_server_table:scope()) of
        {ok, Prefix} -> pages(Prefix, Fun, Add, Zero);
        {error, Reason} -> {error, Reason}
    end;
fold(Server, Fun, Add, Zero) ->
    with_id(Server, fun(Id) -> fold(Id, Fun, Add, Zero) end).

%% Asks the servers of a page concurrently; only ids with a slash can be those of servers. One
%% server that fails doesn't keep the others from their turn, but makes the result an error.
pages(Prefix, Fun, Add, Zero) ->
    Range = #{prefix => Prefix, 'after' => Prefix, limit => ?PAGE, consistency => linearizable},
    Pages = quorate_pagination:new(fun quorate:sandboxes/1, id, Range),
    quorate_pagination:fold(fun(Rows, Result) ->
        Ids = [Id || #{id := Id} <- Rows, binary:match(Id, <<"/">>) =/= nomatch],
        lists:foldl(fun({Id, Answer}, Before) -> add(Id, Answer, Add, Before) end, Result,
                    lists:zip(Ids, quorate_server_pages:concurrently(Fun, Ids)))
    end, {ok, Zero}, Pages).

add(_, {ok, Value}, Add, {ok, Sum}) ->
    {ok, Add(Value, Sum)};
add(_, {ok, _}, _, Error) ->
    Error;
add(Id, {error, Reason}, _, _) ->
    logger:warning("quorate: the outbox of server ~ts was left out; repeat the call for it: ~0tP",
                   [quorate_log:text(Id), quorate_redact:term(Reason), 20]),
    {error, Reason}.
