%% SPDX-License-Identifier: Apache-2.0
%% The facts that a worker confirms, in the order in which they are listed, since some of them
%% change a state. The last element of a fact is what observe/1 has to return.
-module(compat_facts).
-export([check/3, record/2, keys_of/2]).

-define(KINDS, [call, saved, copies, release, version, fired, request, server, reverted, continues,
                cart, rolled_back, periodic, held, job, message, projection, steps, limit, queued,
                long_id, cron, cron_at, labels, trial, adopted, awaiting, signaled, slept,
                long_chain, failed, retry_jobs, fail_jobs, marked, jobs_failed, rate, updated,
                start_failed, retried, overdue, asleep, awake, wakes_again, received, in_doubt]).
-define(CALL_MS, 30000).
-define(KEEP_MS, 259200000).

check(Title, Worker, Facts) ->
    _ = [compat:same([Title, ": fact ", atom_to_list(Kind), ", ", subject(Fact)],
                     expected(Fact), keys_of(expected(Fact), ask(Worker, Fact)))
         || Fact <- Facts, Kind <- [element(1, Fact)], lists:member(Kind, ?KINDS)],
    ok.

%% Completes a fact that lacks its last element.
record(Worker, Question) ->
    erlang:append_element(Question, ask(Worker, erlang:append_element(Question, unknown))).

%% Without the keys that later versions have added to the maps of an answer.
keys_of(Old, New) when is_map(Old), is_map(New) ->
    maps:intersect_with(fun(_, OldValue, NewValue) -> keys_of(OldValue, NewValue) end, Old, New);
keys_of([Old | Olds], [New | News]) -> [keys_of(Old, New) | keys_of(Olds, News)];
keys_of(Old, New) when tuple_size(Old) =:= tuple_size(New) ->
    list_to_tuple(keys_of(tuple_to_list(Old), tuple_to_list(New)));
keys_of(_, New) -> New.

%% This hint was about the history of a plain tree.
expected({call, quorate_tree, info, [<<"full">>], {ok, #{hints := [_]}}}) -> {ok, #{hints => []}};
expected(Fact) -> element(tuple_size(Fact), Fact).

subject(Fact) -> io_lib:format("~0tP", [lists:droplast(tl(tuple_to_list(Fact))), 12]).

ask(Worker, Fact) ->
    compat:on(Worker, fun() ->
        compat:await(Fact, fun() ->
            case observe(Fact) of
                {error, Reason} when Reason =:= no_member; Reason =:= no_quorum; Reason =:= timeout;
                                     Reason =:= busy; Reason =:= store_unavailable -> Reason;
                not_yet -> not_yet;
                Answer -> {true, Answer}
            end
        end)
    end).

observe({call, Module, Function, Arguments, _}) ->
    apply(Module, Function, Arguments);
observe({saved, Id, At, _}) ->
    case quorate:state_at(Id, At) of
        {ok, {'$quorate_isolated', _} = Opaque, _} -> {isolated, quorate:decode_isolated(Opaque)};
        {ok, State, _} -> State;
        Error -> Error
    end;
observe({copies, Id, _}) ->
    case quorate:copies(Id) of
        {error, _} = Error -> Error;
        Rows -> [element(2, quorate:copy(Id, Copy)) || #{copy := Copy} <- Rows]
    end;
observe({release, App, _}) ->
    case quorate_deployment:list() of
        #{apps := Apps} ->
            [maps:with([vsn, digest, schema], Current)
             || #{app := Name, current := #{} = Current} <- Apps, to_atom(Name) =:= App];
        Error -> Error
    end;
observe({version, Server, At, _}) ->
    case quorate_server:state_at(Server, At) of
        {ok, State, Row} -> {compat_server:summary(State), maps:with([time, exact, timers], Row)};
        Error -> Error
    end;
%% Nothing but its timer wakes this server.
observe({fired, Server, _}) ->
    case observe({version, Server, latest, unknown}) of
        {{_, _, []}, _} -> not_yet;
        {{_, _, Fired}, _} -> Fired;
        Error -> Error
    end;
observe({request, Server, Id, Request, _}) ->
    quorate_server:call(Server, Request, #{request_id => Id, timeout => ?CALL_MS});
observe({server, Id, _}) when is_binary(Id) ->
    quorate:call(Id, get, ?CALL_MS);
observe({server, Server, _}) ->
    quorate_server:call(Server, get, ?CALL_MS);
%% The call that wakes it may see its process end instead.
observe({start_failed, Server, _}) ->
    case observe({server, Server, unknown}) of
        {error, {ended, _}} -> not_yet;
        {error, {start_failed, Reason}} -> Reason;
        Other -> Other
    end;
observe({asleep, Id, _}) ->
    case {quorate:sleep(Id), quorate:sandbox(Id)} of
        {_, {ok, #{status := sleeping}}} -> sleeping;
        _ -> not_yet
    end;
observe({awake, Id, _}) ->
    running_after(Id, 0);
observe({wakes_again, Id, _}) ->
    case {quorate:sandbox(Id), quorate:sleep(Id)} of
        {{ok, #{epoch := Epoch}}, ok} ->
            compat:await({wakes_again, Id}, fun() ->
                running_after(Id, Epoch) =:= running andalso {true, running}
            end);
        _ -> not_yet
    end;
observe({received, Id, _}) ->
    case compat_room:call(Id, {get, received}) of
        none -> not_yet;
        Message -> Message
    end;
observe({in_doubt, Server, _}) ->
    case quorate_server:timeline(Server) of
        {ok, Events} -> [{Event, Steps} || #{event := Event, in_doubt := Steps} <- Events];
        Error -> Error
    end;
observe({retried, Server, _}) ->
    _ = quorate:retry_sandbox(quorate_server:id(Server)),
    observe({server, Server, unknown});
observe({reverted, Server, Version, _}) ->
    case quorate_server:revert(Server, Version, ?CALL_MS) of
        ok -> observe({server, Server, unknown});
        Error -> Error
    end;
%% What this version adds to the stored state can be read again.
observe({continues, Server, _}) ->
    case observe({request, Server, later, {add, 1000}, unknown}) of
        {ok, _} ->
            case observe({version, Server, latest, unknown}) of
                {{_, _, _} = Summary, _} -> Summary;
                Error -> Error
            end;
        Error -> Error
    end;
observe({cart, Key, _}) ->
    quorate_server:call({compat_cart, Key}, release, #{request_id => true, timeout => ?CALL_MS});
observe({rolled_back, Keys, _}) ->
    _ = quorate_deployment:rollback(shop),
    case quorate_deployment:status(shop) of
        {ok, #{status := rolled_back}} -> [observe({cart, Key, unknown}) || Key <- Keys];
        _ -> not_yet
    end;
%% Nothing but its timer wakes this server. The timer has fired, and has kept its phase.
observe({periodic, Server, _}) ->
    case {quorate_server:peek(Server), quorate_server:timers(Server)} of
        {{ok, [First | _]}, {ok, Timers}} ->
            {First, [{Key, Every, At rem Every}
                     || #{key := Key, every := Every, at := At} <- Timers]};
        _ -> not_yet
    end;
%% What remains when all other work is done.
observe({held, Server, _}) ->
    case quorate_server:work(Server) of
        {ok, Rows} ->
            case lists:all(fun(#{status := Status}) -> Status =:= held end, Rows) of
                true -> Rows;
                false -> not_yet
            end;
        Error -> Error
    end;
%% The work that its timer starts.
observe({overdue, Server, _}) ->
    case observe({held, Server, unknown}) of
        [] -> not_yet;
        Rows -> Rows
    end;
observe({job, Server, _}) ->
    case {quorate_server:release_work(Server), quorate_server:work(Server)} of
        {{ok, _}, {ok, []}} -> quorate_server:peek(Server);
        _ -> not_yet
    end;
observe({message, Receiver, _}) ->
    quorate_server:peek(Receiver);
observe({projection, Key, _}) ->
    case compat_outbox:projected(Key) of
        none -> not_yet;
        Change -> Change
    end;
observe({steps, Server, _}) ->
    observe({job, Server, unknown});
observe({limit, Name, _}) ->
    quorate_server:limit(Name);
observe({queued, Server, _}) ->
    case {quorate_server:release_work(Server), quorate_server:work(Server)} of
        {{ok, _}, {ok, Rows}} ->
            case [Row || #{kind := job} = Row <- Rows] of
                [#{status := Status}] when Status =/= queued -> not_yet;
                Jobs -> Jobs
            end;
        _ -> not_yet
    end;
observe({long_id, Server, Id, _}) ->
    quorate_server:call(Server, {add, 5},
                        #{request_id => Id, keep_for => ?KEEP_MS, timeout => ?CALL_MS});
%% The timer has fired, and is set again.
observe({cron, Server, _}) ->
    case {quorate_server:peek(Server), quorate_server:timers(Server)} of
        {{ok, [First | _]}, {ok, Timers}} -> {First, [Cron || #{cron := Cron} <- Timers]};
        _ -> not_yet
    end;
observe({cron_at, Server, _}) ->
    case quorate_server:timers(Server) of
        {ok, Timers} -> [Timer || #{cron := _} = Timer <- Timers];
        Error -> Error
    end;
observe({labels, _}) ->
    case [Labels || #{name := Name, labels := Labels} <- quorate:workers(), Name =:= node()] of
        [Labels] -> Labels;
        [] -> not_yet
    end;
%% The state with which it starts.
observe({trial, Id, _}) ->
    case quorate:call(Id, all) of
        {ok, {_, #{state := State}}} -> State;
        {error, _} -> not_yet
    end;
observe({adopted, Member, Server, _}) ->
    case compat:ask(Member, quorum_manager, adopt_states, [[quorate_server:id(Server)]]) of
        ok -> observe({server, Server, unknown});
        Error -> Error
    end;
observe({awaiting, Server, _}) ->
    listed(Server, awaiting);
observe({signaled, Server, Job, _}) ->
    case act(Server, [{signal, Job, decision, yes}]) of
        {ok, ok} -> settled(Server);
        Error -> Error
    end;
observe({slept, Server, _}) ->
    observe({job, Server, unknown});
%% A member reads the chain, and then a worker.
observe({long_chain, Server, Job, _}) ->
    case {quorate:state_at(quorate_server:id(Server), latest), listed(Server, awaiting)} of
        {{ok, _, _}, #{steps := Steps}} -> {length(Steps), observe({signaled, Server, Job, none})};
        {{ok, _, _}, NoJob} -> NoJob;
        {Error, _} -> Error
    end;
observe({failed, Server, _}) ->
    listed(Server, failed);
observe({Action, Server, _}) when Action =:= retry_jobs; Action =:= fail_jobs ->
    case quorate_server:Action(Server) of
        {ok, _} -> settled(Server);
        Error -> Error
    end;
observe({marked, _}) ->
    case quorate:sandboxes(#{failed_jobs => true}) of
        {error, _} = Error -> Error;
        Rows -> [Id || #{id := Id} <- Rows]
    end;
%% The number of servers, with which the finding begins.
observe({jobs_failed, _}) ->
    #{findings := Findings} = quorate:perform_health_check(),
    lists:sum([element(1, string:to_integer(Detail))
               || #{name := jobs_failed, detail := Detail} <- Findings]);
%% What is left when the second job has ended.
observe({rate, Server, _}) ->
    case act(Server, [{job, Tenant, {compat_workflow, phase, []}, #{limit => {daily, Tenant}}}
                      || Tenant <- [a, b]]) of
        {ok, ok} ->
            compat:await(second_job, fun() ->
                {ok, Rows} = quorate_server:work(Server),
                Left = [{Name, Status} || #{name := Name, status := Status} <- Rows],
                not lists:keymember(b, 1, Left) andalso {true, Left}
            end);
        Error -> Error
    end;
observe({updated, Module, Function, _}) ->
    quorate_server:update_all(Module, Function).

%% This doesn't wake the sandbox.
running_after(Id, OldEpoch) ->
    case quorate:sandbox(Id) of
        {ok, #{status := running, epoch := Epoch}} when Epoch > OldEpoch -> running;
        _ -> not_yet
    end.

%% The server's job, from a query for its whole module.
listed({Module, Key} = Server, Status) ->
    case {quorate_server:release_work(Server), quorate_server:jobs(Module, #{status => Status})} of
        {{ok, _}, {ok, #{jobs := Jobs}}} ->
            case [Job || #{key := Of} = Job <- Jobs, Of =:= list_to_binary(Key)] of
                [Job] -> Job;
                [] -> not_yet
            end;
        _ -> not_yet
    end.

act(Server, Actions) ->
    quorate_server:call(Server, {actions, Actions}, #{request_id => true, timeout => ?CALL_MS}).

%% The view, once the server has no work.
settled(Server) ->
    compat:await({settled, Server}, fun() ->
        case observe({job, Server, unknown}) of
            {ok, _} = View -> {true, View};
            Other -> Other
        end
    end).

to_atom(Name) when is_binary(Name) -> binary_to_atom(Name);
to_atom(Name) -> Name.
