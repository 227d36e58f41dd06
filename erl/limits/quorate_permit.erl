%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A permit: the process that waits for a limit on behalf of one attempt of a job or a
%% projection, and then holds its place under the limit until it exits. It exits normally when its
%% owner releases it. Any other exit tells the limiter that the work may still wait, in a server
%% that sleeps.
%%
%% The owner is a server, or the proxy of an isolated server. It gets
%% `{'$outbox', {permit, Ticket, event()}}'.
-module(quorate_permit).

-export([request/2, report_start/1, release/1]).

-export_type([request/0, event/0, handle/0]).

%% What a server calls through quorate_host.
-callback request(Ticket :: pos_integer(), request()) -> handle().
-callback report_start(handle()) -> ok.
-callback release(handle()) -> ok.

%% `waited': for how many ms already, without a rate as the cause. `ahead': it is queued as if it
%% had waited this many ms longer. A projection has the tenant `failed' after a failure. `name': of
%% the job, for logs.
-type request() :: #{id := quorate:id(), scope := binary(), tenant := quorate_limit:tenant(),
                     waited := non_neg_integer(), ahead := non_neg_integer(), name := binary(),
                     for := {job, quorate_limit:name(), quorate_outbox:serial()}
                          | {project, Concurrency :: pos_integer()}}.
%% `reserved': granted, and a rate needs {@link report_start/1}. `waits': nothing is wrong, or no
%% longer. `rule': what holds the job back, and for how long a rate does.
-type event() :: granted | reserved | waits | {obstacle, Text :: binary()}
               | {rule, quorate_queued_job:rule(), Ms :: non_neg_integer() | none}.
-type handle() :: term().

-record(permit, {owner :: pid(),
                 ticket :: pos_integer(),
                 since :: integer(),
                 limit :: quorate_limit_sup:key(),
                 work :: quorate_limiter:work()}).

%% A longer wait is a health finding, unless a rate or a pause is its cause.
-define(JOB_WAIT_MS, 900000).
-define(PROJECTION_WAIT_MS, 60000).
%% A shorter wait of a projection is not worth a write.
-define(NOTED_MS, 1000).
-define(AGAIN_MS, 10).
%% After the limiter's queue was full.
-define(REFUSED_MS, 30000).

-spec request(Ticket :: pos_integer(), request()) -> handle().
request(Ticket, #{id := Id, scope := Scope, for := For, waited := Ms, ahead := Ahead} = Request) ->
    Since = os:system_time(millisecond) - Ms,
    Work = (maps:with([id, for, tenant, name], Request))#{since => Since - Ahead,
                                                          reports_start => true},
    Limit = case For of
                {job, Name, _} -> {job, Scope, Name};
                {project, _} -> {project, Scope, module(Id, Scope)}
            end,
    Permit = #permit{owner = self(), ticket = Ticket, since = Since, limit = Limit, work = Work},
    spawn(fun() -> _ = monitor(process, Permit#permit.owner), check(Permit) end).

%% @doc Called when the job begins.
-spec report_start(handle()) -> ok.
report_start(Pid) ->
    Pid ! started,
    ok.

-spec release(handle()) -> ok.
release(Pid) ->
    Pid ! release,
    ok.

%% Internals

module(Id, Scope) ->
    quorate_server_metrics:module(binary_part(Id, byte_size(Scope),
                                              byte_size(Id) - byte_size(Scope))).

check(#permit{limit = {project, _, _}} = Permit) ->
    ask(Permit, [{?NOTED_MS, waits}, {?PROJECTION_WAIT_MS, {obstacle, <<"long_wait">>}}]);
check(#permit{limit = {job, Scope, Name}} = Permit) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, _} ->
            ask(Permit, [{?JOB_WAIT_MS, long_wait(Permit)}]);
        {error, _} ->
            ok = quorate_limit_config:watch(Scope, Name),
            await_definition(Permit)
    end.

await_definition(#permit{limit = {job, Scope, Name}} = Permit) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, _} ->
            ok = tell(waits, Permit),
            check(Permit);
        {error, Reason} ->
            Text = <<(quorate_reason:kind(Reason))/binary, " ", Name/binary>>,
            ok = tell({obstacle, Text}, Permit),
            _ = next(infinity, Permit),
            await_definition(Permit)
    end.

%% `Reports' are the events for the owner, each with the time of waiting after which it is due.
ask(#permit{limit = Limit, work = Work} = Permit, Reports) ->
    Ordered = in_turn(Work),
    Client = quorate_limit_sup:client(Limit),
    ok = quorate_limit_client:ask(Client, Ordered),
    await_answer(Permit, Client, monitor(process, Client), Reports).

%% A limiter orders its queue by `since'. In an explored test that is the order of the turns,
%% however many of them fall into one millisecond.
in_turn(#{id := Id} = Work) ->
    case quorate_explore_hooks:is_explored(Id) of
        true ->
            ok = quorate_explore_hooks:take_turn(Id),
            Turn = erlang:unique_integer([monotonic, positive]),
            Work#{since := os:system_time(millisecond) + Turn};
        false ->
            Work
    end.

await_answer(#permit{since = Since} = Permit, Client, Monitor, Reports) ->
    Ms = case Reports of
             [{After, _} | _] -> max(0, Since + After - os:system_time(millisecond));
             [] -> infinity
         end,
    case next(Ms, Permit) of
        granted ->
            ok = tell(granted, Permit),
            hold(Permit);
        reserved ->
            ok = tell(reserved, Permit),
            await_start(Client, Permit);
        {rule, _, RateMs} = Event ->
            ok = tell(Event, Permit),
            await_answer(Permit, Client, Monitor, postpone(RateMs, Reports, Permit));
        refused ->
            again(quorate_outbox:shortened(?REFUSED_MS), Monitor, Permit);
        Message when Message =:= undefined_limit; element(2, Message) =:= Monitor ->
            again(?AGAIN_MS, Monitor, Permit);
        timeout ->
            await_answer(Permit, Client, Monitor, report(Reports, Permit));
        _ ->
            await_answer(Permit, Client, Monitor, Reports)
    end.

%% Returns the reports that are left. A long wait is no fault while its limit is paused.
report([{_, Event} | Later] = Reports, #permit{limit = Limit} = Permit) ->
    case is_paused(Limit) of
        true -> postpone(0, Reports, Permit);
        false -> ok = tell(Event, Permit), Later
    end.

%% A job's wait begins to count when its rate allows a start, or no longer holds it back.
postpone(none, Reports, Permit) ->
    [min(Report, hd(postpone(0, Reports, Permit))) || Report <- Reports];
postpone(Ms, _, #permit{since = Since} = Permit) ->
    [{os:system_time(millisecond) - Since + Ms + ?JOB_WAIT_MS, long_wait(Permit)}].

long_wait(#permit{limit = {job, _, Name}}) -> {obstacle, <<"long_wait ", Name/binary>>}.

is_paused({job, Scope, Name}) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, #{paused := true}} -> true;
        _ -> false
    end;
is_paused({project, _, _}) ->
    false.

again(Ms, Monitor, Permit) ->
    true = demonitor(Monitor, [flush]),
    _ = next(Ms, Permit),
    check(Permit).

await_start(Client, Permit) ->
    case next(infinity, Permit) of
        started -> ok = quorate_limit_client:report_start(Client), hold(Permit);
        _ -> await_start(Client, Permit)
    end.

hold(Permit) ->
    _ = next(infinity, Permit),
    hold(Permit).

next(Ms, #permit{owner = Owner, work = #{id := Id}}) ->
    receive
        release -> ok = quorate_explore_hooks:take_turn(Id), exit(normal);
        {'DOWN', _, process, Owner, _} -> ok = quorate_explore_hooks:take_turn(Id), exit(shutdown);
        Message -> Message
    after Ms ->
        timeout
    end.

tell(Event, #permit{owner = Owner, ticket = Ticket}) ->
    Owner ! {'$outbox', {permit, Ticket, Event}},
    ok.
