%% SPDX-License-Identifier: Apache-2.0
%% The application of a ct_site. This module is both its server and the only process of its trees,
%% the rooms. Each state is a count. These functions run on a node.
-module(ct_shop).

-export([install/2, open_room/2, room/1, server/1, call/4, start_clock/2, take_events/0]).
-export([start_client/2, stop_client/1, start_crowd/2, job/1]).
-export([start_link/1, options/0, init/1, handle_call/3, handle_timer/3, handle_async/3]).

-define(WAIT_MS, 60000).
-define(PACE_MS, 250).

%% Before Quorate starts.
install(Vsn, Schema) ->
    Self = self(),
    _ = spawn(fun() ->
        ?MODULE = ets:new(?MODULE, [named_table, public]),
        Self ! installed,
        timer:sleep(infinity)
    end),
    receive installed -> ok end,
    test_release:install(#{shop => #{vsn => Vsn, schema => Schema, modules => [?MODULE]}}).

room(Key) -> <<"room ", (atom_to_binary(Key))/binary>>.

server(Key) -> {?MODULE, atom_to_binary(Key)}.

open_room(Key, Options) ->
    All = Options#{tree => #{durable => true}, timeout => ?WAIT_MS},
    {ok, _} = quorate_ct:retry(opened, [no_quorum, busy, timeout, store_unavailable], fun() ->
        quorate:ensure_sandbox(room(Key), {?MODULE, start_link, [room(Key)]}, All)
    end),
    ok.

%% Returns `{ok, Reply}' or `{error, Reason}'.
call(id, Key, Request, Ms) -> quorate:call(room(Key), Request, Ms);
call(server, Key, Request, Ms) -> quorate_server:call(server(Key), Request, Ms);
call(How, Key, Request, Ms) ->
    try {ok, gen_server:call(address(How, room(Key)), Request, Ms)}
    catch _:Reason -> {error, Reason}
    end.

%% A server whose timer fires twice a second, and starts a job with these options.
start_clock(Key, JobOptions) ->
    {ok, ok} = call(server, Key, {act, [{timer, tick, {every, 500}, {Key, JobOptions}}]}, ?WAIT_MS),
    ok.

%% Returns how often `answered', `failed', `{timer, Key}' and `{job, Key}' have happened here since
%% the last time.
take_events() ->
    maps:from_list([Row || {Event, _} <- ets:tab2list(?MODULE), Row <- ets:take(?MODULE, Event)]).

%% Makes these calls four times a second, without waiting for the earlier ones.
start_client(Name, Calls) ->
    ok = stop_client(Name),
    true = register(Name, spawn(fun() -> keep_calling(Calls) end)),
    ok.

stop_client(Name) ->
    _ = [unregister(Name) andalso exit(Pid, kill) || Pid <- [whereis(Name)], is_pid(Pid)],
    ok.

%% So many callers for each `{How, Key}', which never pause.
start_crowd(Calls, Callers) ->
    _ = [spawn(fun Again() -> note(outcome(call(How, Key, add, ?WAIT_MS))), Again() end)
         || {How, Key} <- Calls, _ <- lists:seq(1, Callers)],
    ok.

job(forever) -> timer:sleep(infinity);
job(Key) -> note({job, Key}).

%% Callbacks

start_link(Id) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, Id, []).

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, 0}.

handle_call(get, _, Count) -> {reply, Count, Count};
handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call(refuse, _, Count) -> {reply, {error, sold_out}, Count};
handle_call({dawdle, Ms}, _, Count) -> timer:sleep(Ms), {reply, Count, Count};
handle_call({put, State}, _, _) -> {reply, ok, State};
handle_call({act, Actions}, _, Count) -> {reply, ok, Count + 1, Actions}.

handle_timer(tick, {Key, JobOptions}, Count) ->
    ok = note({timer, Key}),
    {noreply, Count + 1, [{job, work, {?MODULE, job, [Key]}, JobOptions#{if_exists => keep}}]}.

handle_async(_, _, Count) -> {noreply, Count}.

%% Internals

address(name, Id) -> {via, quorate_tree, Id};
address(pid, Id) -> quorate_tree:whereis_name(Id).

keep_calling(Calls) ->
    _ = [spawn(fun() -> note(outcome(call(How, Key, Request, Ms))) end)
         || {How, Key, Request, Ms} <- Calls],
    timer:sleep(?PACE_MS),
    keep_calling(Calls).

outcome({ok, _}) -> answered;
outcome({error, _}) -> failed.

note(Event) ->
    _ = ets:update_counter(?MODULE, Event, 1, {Event, 0}),
    ok.
