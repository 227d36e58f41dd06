%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The operator's side of outboxes: lists, releases and discards the work of one server or of
%% many, waits for it, and has them projected again. It wakes only the servers that have something
%% to do.
-module(quorate_server_work).

-export([list/1, held/1, change/3, reset_horizon/1, reproject/1, await/2, skip_pauses/1, ask/2]).

-type error() :: {error, quorate_server:reason()}.

-define(PAGE, 32). % servers that are asked at a time
-define(CALL_MS, 60000).
-define(ASK_MS, 1000).
-define(LOOK_MS, 20).

-spec list(term()) -> {ok, [quorate_server:work()]} | error().
list(Id) when is_binary(Id) ->
    case quorate_outbox_client:read(Id) of
        {ok, Work, _} -> {ok, Work};
        {error, Reason} -> {error, Reason}
    end;
list(Server) ->
    with_id(Server, fun list/1).

-spec held(term()) -> {ok, [quorate:id()]} | error().
held(Servers) ->
    case quorate_server_job_query:target(Servers) of
        {ok, _} -> find_held(Servers);
        {error, Reason} -> {error, Reason}
    end.

find_held(Servers) ->
    Find = fun(Id) -> if_any(held, Servers, Id, {ok, []}, fun() -> {ok, [Id]} end) end,
    case fold(Servers, Find, fun lists:append/2, []) of
        {ok, Ids} -> {ok, lists:reverse(Ids)};
        {error, Reason} -> {error, Reason}
    end.

-spec change(release | discard, term(), term()) -> {ok, non_neg_integer()} | error().
change(How, Servers, Status)
  when Status =:= held; Status =:= waiting; Status =:= queued, How =:= discard ->
    Change = fun(Id) ->
                     if_any(Status, Servers, Id, {ok, 0}, fun() -> ask(Id, {How, Status}) end)
             end,
    About = #{action => case How of release -> release_work; discard -> discard_work end,
              filter => <<"status:", (atom_to_binary(Status))/binary>>},
    case quorate_server_job_query:target(Servers) of
        {ok, Target} -> audited(Target, About, fun() -> sum(Servers, Change) end);
        {error, Reason} -> {error, Reason}
    end;
change(_, _, _) ->
    {error, {badarg, status}}.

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

%% @doc For a test: attempts the waiting work of a server now.
-spec skip_pauses(quorate:id()) -> {ok, non_neg_integer()} | error().
skip_pauses(Id) -> ask(Id, skip_pauses).

%% @doc Has a server change its outbox, and returns the count that it answers. The module in the
%% address only names the queue for capacity, since no server is created.
-spec ask(quorate:id(), Operation :: term()) -> {ok, non_neg_integer()} | error().
ask(Id, Operation) ->
    Address = #{id => Id, module => ?MODULE, key => <<>>, scope => <<>>},
    case quorate_server_client:outbox(Address, Operation, false, ?CALL_MS) of
        {ok, Count} when is_integer(Count) -> {ok, Count};
        {ok, _} -> {error, {unsafe_reply, malformed}};
        {error, not_found} -> {ok, 0};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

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
if_any(Status, Servers, Id, None, Fun) ->
    case list(Id) of
        {error, Lost} when Lost =:= state_lost orelse Lost =:= corrupt,
                           Status =:= held, is_atom(Servers) ->
            None;
        {ok, Work} ->
            case lists:any(fun(#{status := Each}) -> Each =:= Status end, Work) of
                true -> Fun();
                false -> None
            end;
        {error, Reason} ->
            {error, Reason}
    end.

sum(Servers, Fun) -> fold(Servers, Fun, fun erlang:'+'/2, 0).

%% Runs `Fun' for one server, for the servers of a module, or for all, and combines the results.
fold(Id, Fun, _, _) when is_binary(Id) ->
    Fun(Id);
fold(all, Fun, Add, Zero) ->
    pages(quorate_server_table:scope(), Fun, Add, Zero);
fold(Module, Fun, Add, Zero) when is_atom(Module) ->
    case quorate_server_options:prefix(Module, quorate_server_table:scope()) of
        {ok, Prefix} -> pages(Prefix, Fun, Add, Zero);
        {error, Reason} -> {error, Reason}
    end;
fold(Server, Fun, _, _) ->
    with_id(Server, Fun).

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
                   [quorate_log:text(Id), Reason, 20]),
    {error, Reason}.
