%% SPDX-License-Identifier: Apache-2.0
%% The application of a ct_site. This module is both its server and the only process of its trees,
%% the rooms. Each state is a count. These functions run on a node.
-module(ct_shop).

-export([install/2, open_room/2, room/1, server/1, call/4, start_clock/2, take_events/0]).
-export([start_client/2, stop_client/1, start_crowd/2, start_mailer/1, job/1]).
-export([act/2, flood/3, site_options/1]).
-export([start_link/1, options/0, init/1, handle_call/3, handle_timer/3, handle_async/3]).
-export([handle_cast/2, handle_undelivered/4]).

-define(WAIT_MS, 60000).
-define(PACE_MS, 250).

%% For ct_site:start/3. This one runs in the test.
site_options(Settings) -> #{settings => Settings, prepare => fun() -> install("1", 1) end}.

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
call(cast, Key, Request, Ms) ->
    case quorate_server:cast(server(Key), Request, #{timeout => Ms}) of
        ok -> {ok, ok};
        Error -> Error
    end;
call(How, Key, Request, Ms) ->
    try {ok, gen_server:call(address(How, room(Key)), Request, Ms)}
    catch _:Reason -> {error, Reason}
    end.

%% A server whose timer fires twice a second, and starts a job with these options.
start_clock(Key, JobOptions) ->
    {ok, ok} = act(Key, [{timer, tick, {every, 500}, {Key, JobOptions}}]),
    ok.

act(Key, Actions) -> call(server, Key, {act, Actions}, ?WAIT_MS).

%% The receiver needs 200 ms for each of these messages, until its state is `fast'.
flood(Sender, Receiver, Count) ->
    act(Sender, lists:duplicate(Count, {send, server(Receiver), dawdle})).

%% Returns how often `answered', `failed', `{timer, Key}', `{job, Key}', `{gave_up, Kind}' and
%% `slow_message' have happened here since the last time.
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

%% Starts jobs without a pause, of which each hundredth gives up.
start_mailer(Key) ->
    _ = spawn(fun() -> keep_mailing(Key, 1) end),
    ok.

job(forever) -> timer:sleep(infinity);
job(refused) -> ok = note({gave_up, job}), error(refused);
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

handle_cast(add, Count) -> {noreply, Count + 1};
handle_cast({put, State}, _) -> {noreply, State};
handle_cast(raise, _) -> ok = note({gave_up, cast}), error(refused);
handle_cast(dawdle, fast) -> {noreply, fast};
handle_cast(dawdle, Count) -> ok = note(slow_message), timer:sleep(200), {noreply, Count}.

handle_undelivered(_, _, _, Count) -> {noreply, Count}.

%% Internals

address(name, Id) -> {via, quorate_tree, Id};
address(pid, Id) -> quorate_tree:whereis_name(Id).

keep_calling(Calls) ->
    _ = [spawn(fun() -> note(outcome(call(How, Key, Request, Ms))) end)
         || {How, Key, Request, Ms} <- Calls],
    timer:sleep(?PACE_MS),
    keep_calling(Calls).

keep_mailing(Key, Number) ->
    Mail = case Number rem 100 of 0 -> refused; _ -> mail end,
    _ = act(Key, [{job, Number, {?MODULE, job, [Mail]}, #{max_attempts => 1}}]),
    keep_mailing(Key, Number + 1).

outcome({ok, _}) -> answered;
outcome({error, _}) -> failed.

note(Event) ->
    _ = ets:update_counter(?MODULE, Event, 1, {Event, 0}),
    ok.
