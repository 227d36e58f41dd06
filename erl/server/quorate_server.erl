%% SPDX-License-Identifier: Apache-2.0
%% @doc A behaviour for durable processes: one process for each key, started by the first call,
%% with a state that survives crashes, deployments and the loss of a node.
%%
%% ```
%%   -module(cart).
%%   -behaviour(quorate_server).
%%   -export([init/1, handle_call/3]).
%%
%%   init(_User) -> {ok, []}.
%%
%%   handle_call({add, Item}, _From, Items) -> {reply, ok, [Item | Items]};
%%   handle_call(items, _From, Items) -> {reply, Items, Items}.
%% '''
%%
%% `quorate_server:call({cart, 42}, {add, apples})' returns `{ok, ok}' once the new state is on
%% the disks of a majority. The rules:
%%
%% <ul>
%% <li>A changed state is durable before any later reply is sent. Waiting calls share one
%%     write.</li>
%% <li>An exception fails that call only, and the state stays as it was.</li>
%% <li>An idle server sleeps, and the next call wakes it.</li>
%% <li>No exit reason deletes a state; only {@link delete/1}, a callback, `delete_after' and an
%% operator do.</li>
%% <li>Timers are saved with the state, wake the server, and change the state once.</li>
%% <li>Jobs, messages and projections are saved with the state, and repeated after failures.</li>
%% <li>A call with `request_id' is retried across a failover, and takes effect once.</li>
%% </ul>
%%
%% Each server is the sandbox `Name/Key'. Its options come from the optional callback `options/0'.
%% docs/guides/servers.md is the guide. The build adds the tables of docs/guides/server-api.md to
%% this text. The functions' options and results are described in full only once, in the Elixir
%% module `Quorate.Server' (erl/elixir/quorate/server.ex). Its `nil' is `undefined' here.
-module(quorate_server).
-compile({no_auto_import, [now/0]}).

-export([call/2, call/3, cast/2, cast/3, delete/1, delete/2, keys/1, keys/2]).
-export([subscribe/1, subscribe/2, unsubscribe/1, publish/1, publish/2, kept_events/1, peek/1,
         peek/2]).
-export([read/2, read/3, stream/1, stream/2, next/1]).
-export([update_all/2, update_all/3, versions/1, upgrade/1, upgrade/2]).
-export([held_work/2]).
-export([history/1, state_at/2, revert/2, revert/3, timers/1, now/0]).
-export([job/0, work/1, held_work/1, release_work/1, release_work/2, discard_work/1, discard_work/2,
         reproject/1, await_work/2, reset_request_horizon/1]).
-export([jobs/1, jobs/2, retry_jobs/1, retry_jobs/2, fail_jobs/1, fail_jobs/2, discard_jobs/1,
         discard_jobs/2]).
-export([state/0, step/2, step/3, is_stopping/0, snooze/1, limit/1, set_limit/2, reset_limit/1]).
-export([timeline/1, timeline/2, ended_steps/0]).
-export([pause_limit/1, resume_limit/1]).
-export([await/1, await/2, sleep/2, job_info/1, ended_job/0, idempotency_key/2]).
-export([id/1, request_id/0, outcome/1, format_error/1]).
-export([start_link/2]).

-export_type([server/0, key/0, options/0, call_options/0, request_id/0, from/0, action/0,
              context/0, reason/0, result/1, call_result/0]).
-export_type([servers/0, job/0, work/0, attempt_options/0, job_options/0, limit/0,
              step_in_doubt/0]).

-export_type([notice/0, stream/0, wait_time/0, job_info/0, ended_job/0, timeline_event/0]).
-export_type([update_function/0, update_options/0, update_report/0, update_failure/0,
              update_error/0]).
-export_type([job_servers/0, job_query/0, listed_job/0, job_page/0,
              job_summary/0, job_changes/0]).

-type notice() :: {quorate_server, {module(), Key :: binary()},
                   {changed, View :: term()} | {event, term()} | deleted
                   | {started | gap | ended, Name :: term()} | {kept, Name :: term(), [term()]}}.
%% What a subscriber receives. Only with `replay' does it get the notices with a name.
-type stream() :: term().
%% Only for {@link next/1}.
-type server() :: {module(), key()}.
-type key() :: binary() | string() | integer().
%% `42' and `<<"42">>' are the same key. Callbacks and {@link keys/1} get a binary.
-type options() :: #{name => atom() | binary() | string(), vsn => non_neg_integer(),
                     save_as => non_neg_integer(),
                     sleep_after => pos_integer() | infinity, max_queue => pos_integer(),
                     keep_request_ids => pos_integer(), max_request_ids => pos_integer(),
                     max_long_request_ids => pos_integer(),
                     resources => quorate:resources(), rf => 1..7, priority => 0..9,
                     store => members | postgres,
                     profile => atom(), placement => quorate:placement(),
                     allow_move => module(), restarts => map(), budget => quorate:budget(),
                     isolation => quorate:policy(), project => boolean(),
                     project_concurrency => pos_integer(), app => atom(),
                     on_failure => keep | handle_async, delete_waits_for => jobs | nothing,
                     timeline => boolean(), handle_delete => boolean(),
                     history => quorate:history_limits(), delete_after => pos_integer() | infinity}.
%% The module's documentation has a table of all options.
-type call_options() :: #{timeout => timeout(), request_id => true | request_id(),
                          keep_for => pos_integer(), idempotent => boolean(), await => boolean(),
                          create => boolean(), traceparent => term()}.
-type request_id() :: term().
%% At most 255 bytes in the external term format.
-type from() :: gen_server:from().
%% For the action `reply', or `gen_server:reply/2'. Its pid is not the caller's. That of a call with
%% `await' can be saved, and the action then answers it even after a restart.
-type action() :: {reply, from(), Reply :: term()}
                | {publish, Event :: term()}
                | {after_save, fun(() -> term())}
                | {async, Name :: term(), fun(() -> term())}
                | {job, Name :: term(), {module(), atom(), [term()]}}
                | {job, Name :: term(), {module(), atom(), [term()]}, job_options()}
                | {signal, Job :: term(), Signal :: term(), Value :: term()}
                | {send, server(), Message :: term()}
                | {send, server(), Message :: term(), attempt_options()}
                | {cancel_task, Name :: term()}
                | {timer, Name :: term(),
                   quorate:timer_time() | {every, Ms :: pos_integer()}
                   | {cron, Expression :: unicode:chardata(), Zone :: unicode:chardata()},
                   Payload :: term()}
                | {cancel, Name :: term()}.
%% The module's documentation has a table of the actions.
-type attempt_options() :: [{max_attempts, pos_integer()}] | #{max_attempts => pos_integer()}.
-type job_options() :: quorate:opts(#{max_attempts => pos_integer(), timeout => timeout(),
                                      backoff => pos_integer() | {pos_integer(), pos_integer()},
                                      if_exists => replace | keep | error,
                                      on_failure => keep | handle_async,
                                      limit => limit_name() | {limit_name(), Tenant :: term()}}).
-type limit_name() :: atom() | binary() | string().
-type limit() :: quorate:opts(#{concurrency => pos_integer(), rate => rate(), paused => boolean(),
                                per_tenant => quorate:opts(#{concurrency => pos_integer(),
                                                             rate => rate()})}).
-type limit_rule() :: paused | rate | tenant_rate | concurrency | tenant_concurrency
                    | unknown_limit | invalid_limit | forbidden_limit.
%% What holds a queued job back.
-type rate() :: {Starts :: pos_integer(), second | minute | hour | day | pos_integer()}.
-type job() :: #{id := binary(), key := binary(), attempt := pos_integer(), run := pos_integer()}.
-type ended_job() :: #{id := binary(), key := binary()}.
-type timeline_event() ::
        #{event := state | job | queued | run | step | step_error | error | paused | wait | signal
                   | wait_ended | failed | retried | forgotten | held | released | result
                   | callback_error | ended | reverted | gap,
          at := integer(), version := quorate:version(), job => term(), id => binary(),
          name => term(), signal => term(), function => binary(), run => non_neg_integer(),
          duration => non_neg_integer(), until => integer() | infinity, reason => binary(),
          outcome => ok | error | timeout | canceled | unknown, to => quorate:version(),
          cause => dropped | restart | restore | too_large | timeout, vsn => non_neg_integer(),
          value => term(), truncated => true,
          limit => binary(), tenant => binary(), rule => limit_rule(),
          in_doubt => [step_in_doubt()], next_step_in_doubt => true, warning => binary()}.
%% `at' is the Unix time of the write in ms. `Quorate.Server.timeline/2' explains each event.
-type step_in_doubt() :: #{name := term(), idempotency_key := binary()}.
%% A step that has begun and was not saved, so it may have taken effect.
-type job_info() :: #{id := binary(),
                      status := running | waiting | queued | held | failed | awaiting,
                      wait => term(), waits_for => term(), waiting_since => integer(),
                      at => integer()}.
-type wait_time() :: integer() | {in, Ms :: integer()}
                   | {at, integer() | map()} | map().
%% A delay in ms, a Unix time in ms, or Elixir's `DateTime'.
-type work() :: #{kind := job | message | projection,
                  status := running | waiting | queued | held | failed | awaiting,
                  wait => term(), waits_for => term(), waiting_since => integer(),
                  limit => binary(), tenant => binary(), queued_at => integer(),
                  rule => limit_rule(), until => integer(),
                  since := integer(), failures := non_neg_integer(), at => integer(),
                  reason => binary(), name => term(), id => binary(), call => term(),
                  attempts => non_neg_integer(), to => term(), message => term()}.
%% `waiting': for the next attempt at the Unix time `at', after a failure of the kind `reason'.
%% `queued': waits for its `limit', or a projection for its turn, since `queued_at'. The
%% terms of an isolated server need {@link quorate:decode_isolated/1}.
-type update_function() :: {module(), atom(), Args :: [term()]}
                         | fun((Key :: binary(), State :: term()) ->
                                   same | {ok, term()} | {ok, term(), [action()]} | delete).
-type update_options() :: quorate:opts(#{dry_run => boolean(), concurrency => 1..1024,
                                         'after' => key() | undefined, timeout => timeout(),
                                         prefix => binary() | string(),
                                         max_failures => pos_integer() | infinity,
                                         progress => fun((update_report()) -> term())}).
-type update_report() :: #{same := non_neg_integer(), changed := non_neg_integer(),
                           failed := [{Key :: binary(), update_failure()}],
                           failed_count := non_neg_integer(),
                           samples := [{Key :: binary(), Before :: term(), After :: term()}],
                           last => binary() | undefined}.
%% An unfinished run has `last', the key after which it can continue.
-type update_failure() :: function_timeout | not_idempotent | update_error().
-type update_error() :: {in_progress, Deployment :: pos_integer()}
                      | {different_code | unreachable, [node()]}
                      | {stopped, Why :: term(), update_report()} | reason().
-type servers() :: server() | quorate:id() | module() | all.
-type job_servers() :: servers() | {name, binary()}.
%% With `name', the servers whose ids begin with that name and a slash. This needs no code.
-type job_query() :: #{atom() => term()} | [{atom(), term()}].
%% The filters `status', `name', `function', `error', `older_than', `newer_than' and `id', and the
%% options of the function. `Quorate.Server.jobs/2' and `Quorate.Server.retry_jobs/2' describe
%% them all.
-type listed_job() :: #{server := quorate:id(), key := binary(), id := binary(), name := term(),
                        label := binary(), function := binary(), call := term(), status := atom(),
                        attempts := non_neg_integer(), failures := non_neg_integer(),
                        since := integer(), steps := [term()], reason => binary(), error => term(),
                        step_order := [term()], signals := [term()],
                        values => map(), options => map(),
                        in_doubt => [step_in_doubt()], next_step_in_doubt => true,
                        failed_at => integer(), atom() => term()}.
-type job_page() :: #{jobs := [listed_job()], next := binary() | undefined,
                      errors := [{quorate:id(), reason()}]}.
-type job_summary() :: #{count := non_neg_integer(),
                         groups := [#{module := binary(), label := binary(), function := binary(),
                                      status := atom(), reason => binary(), count := pos_integer(),
                                      since := integer(), is_string => true}],
                         functions := [#{function := binary(), count := pos_integer(),
                                         missing := boolean()}],
                         next := binary() | undefined, errors := [{quorate:id(), reason()}]}.
-type job_changes() :: #{matched | changed | skipped | error_count := non_neg_integer(),
                         forgotten_steps | kept_steps => [term()],
                         action_id := binary(), hint => binary(),
                         next := binary() | undefined, errors := [{quorate:id(), reason()}]}.
%% Unless `next' is `undefined', the call has ended early, and the option `after' continues it.
-type context() :: #{key := binary(), id := quorate:id(), epoch := quorate:epoch()}.
-type reason() :: {exception, error | exit | throw, term(), erlang:stacktrace()}
                | {not_saved, term()} | expired | reply_lost | isolated | {deadlock, [quorate:id()]}
                | {newer_state | older_state, Saved :: term(), Code :: term()}
                | {no_code, module()} | quorate:reason().
%% {@link outcome/1} tells whether the call has taken effect.
-type result(State) :: {noreply, State} | {noreply, State, [action()]}
                     | {stop, Reason :: term(), State} | {stop, Reason :: term(), State, [action()]}
                     | delete | {delete, [action()]}.
%% `stop' saves the state, and puts the server to sleep once the tasks, jobs and messages among its
%% actions have had their turn. `delete' deletes the state, and allows no job, task or timer.
-type call_result() :: {reply, Reply :: term(), State :: term()}
                     | {reply, Reply :: term(), State :: term(), [action()]}
                     | {stop, Reason :: term(), Reply :: term(), State :: term()}
                     | {stop, Reason :: term(), Reply :: term(), State :: term(), [action()]}
                     | {delete, Reply :: term()} | {delete, Reply :: term(), [action()]}
                     | {noreply, State :: term()} | {noreply, State :: term(), [action()]}
                     | {stop, Reason :: term(), State :: term()}.

-callback options() -> options() | [{atom(), term()}].
-callback view(State :: term()) -> View :: term().
-callback init(Key :: binary()) -> {ok, State :: term()}.
-callback resume(State, context()) -> {ok, State} | {ok, State, [action()]}.
-callback handle_call(Request :: term(), from(), State :: term()) -> call_result().
-callback handle_cast(Request :: term(), State) -> result(State).
-callback handle_info(Message :: term(), State) -> result(State).
-callback handle_async(Name :: term(), {ok, term()} | {exit, term()}, State) -> result(State).
-callback handle_timer(Name :: term(), Payload :: term(), State) -> result(State).
-callback handle_undelivered(To :: {module(), binary()}, Message :: term(), Reason :: term(),
                             State) -> result(State).
-callback handle_delete(request | idle, State :: term()) -> [action()].
-callback save(State :: term()) -> Saved :: term().
-callback load(Vsn :: non_neg_integer(), Saved :: term()) -> State :: term().
-callback dump(SaveAs :: non_neg_integer(), State :: term()) -> Saved :: term().

-optional_callbacks([view/1, dump/2, handle_delete/2]).
-optional_callbacks([options/0, resume/2, handle_cast/2, handle_info/2, handle_async/3,
                     handle_timer/3, save/1, load/2]).
-optional_callbacks([handle_undelivered/4]).

-import(quorate_inside, [only_outside/2]).

-define(REVERT_MS, 60000).

%% @equiv call(Server, Request, #{})
-spec call(server(), term()) -> {ok, term()} | {error, reason()}.
call(Server, Request) -> call(Server, Request, #{}).

%% @doc Calls a server, and starts or wakes it if necessary. The last argument is a timeout
%% (5,000 ms by default) or options.
-spec call(server(), term(), timeout() | call_options() | [{atom(), term()}]) ->
          {ok, term()} | {error, reason()}.
call(Server, Request, Options) ->
    only_outside(call, fun() -> quorate_server_client:call(Server, Request, Options) end).

%% @equiv cast(Server, Request, 5000)
-spec cast(server(), term()) -> ok | {error, reason()}.
cast(Server, Request) -> cast(Server, Request, #{}).

%% @doc Puts a request for `handle_cast/2' into the mailbox of a server, and starts or wakes the
%% server if necessary. The request is lost if the server exits before it has saved the result.
-spec cast(server(), term(), timeout() | quorate:opts(#{timeout => timeout()})) ->
          ok | {error, reason()}.
cast(Server, Request, Options) ->
    only_outside(cast, fun() -> quorate_server_client:cast(Server, Request, Options) end).

%% @equiv delete(Server, 5000)
-spec delete(server()) -> ok | {error, reason()}.
delete(Server) -> delete(Server, #{}).

%% @doc Deletes the state of a server, if it has one. The next call starts from `init/1'. It fails
%% if `handle_delete/2' does; `force' skips that callback.
-spec delete(server(), timeout() | quorate:opts(#{timeout => timeout(), force => boolean()})) ->
          ok | {error, reason()}.
delete(Server, Options) ->
    only_outside(delete, fun() -> quorate_server_client:delete(Server, Options) end).

%% @equiv keys(Module, #{})
-spec keys(module()) -> {ok, [binary()]} | {error, reason()}.
keys(Module) -> keys(Module, #{}).

%% @doc Lists the keys that have a saved state, sorted as binaries, without waking any server:
%% all of them, or at most `limit', only those after the key `after', and with the `prefix'.
-spec keys(module(), quorate:opts(#{limit => pos_integer(), 'after' => key(),
                                    prefix => binary() | string()})) ->
          {ok, [binary()]} | {error, reason()}.
keys(Module, Options) -> only_outside(keys, fun() -> quorate_server_keys:list(Module, Options) end).

%% @equiv subscribe(Server, 5000)
-spec subscribe(server()) -> {ok, View :: term()} | {error, reason()}.
subscribe(Server) -> subscribe(Server, #{}).

%% @doc Returns the current view of a server, and sends the calling process a {@link notice()} for
%% later views and for events. The view is what `view/1' derives from the state, or else the state.
%% A subscriber sees only durable states, in order, and eventually the newest; it may skip states. A
%% key without a saved state has the view of what `init/1' returns.
%%
%% With `replay' it also gets the kept events ({@link publish/2}) of each current and later run of a
%% task or a job: `started', all events in order and once, and `ended'. `gap' says that some are
%% missing, after a fault or beyond a limit. docs/guides/streams.md is the guide.
-spec subscribe(server(), timeout() | quorate:opts(#{timeout => timeout(), replay => boolean()})) ->
          {ok, View :: term()} | {error, reason()}.
subscribe(Server, Options) -> quorate_server_relay:subscribe(Server, Options).

%% @doc Ends a subscription of the calling process, and removes its unread notices.
-spec unsubscribe(server()) -> ok | {error, reason()}.
unsubscribe(Server) -> quorate_server_relay:unsubscribe(Server).

%% @doc In a task or a job: sends an event to the server's subscribers, at once and at most once.
%% Callbacks return the action `publish', which waits for their write.
-spec publish(term()) -> ok | {error, {badarg, not_in_server}}.
publish(Event) -> quorate_server_feed:publish(Event).

%% @doc Like {@link publish/1}. With `keep' the event also stays in memory until the run of this
%% task or job is over, for subscribers with `replay' and for {@link kept_events/1}. Beyond a limit
%% it is sent without being kept.
-spec publish(term(), quorate:opts(#{keep => boolean()})) -> ok | {error, {badarg, term()}}.
publish(Event, Options) -> quorate_server_feed:publish(Event, Options).

%% @doc In a callback: returns the events that the current run of a task or a job has kept so far,
%% oldest first. `gap': they are only the first events, because of a limit.
-spec kept_events(Name :: term()) -> {ok | gap, [term()]} | {error, {badarg, not_in_callback}}.
kept_events(Name) -> quorate_server_run:read(Name).

%% @equiv peek(Server, 5000)
-spec peek(server()) -> {ok, View :: term()} | {error, reason()}.
peek(Server) -> peek(Server, #{}).

%% @doc Returns the view of the last acknowledged state, or `not_found'. It doesn't wake the server
%% or renew `delete_after': `load/2' and `view/1' run in the caller. An isolated server therefore
%% returns `isolated'.
-spec peek(server(), timeout() | quorate:opts(#{timeout => timeout()})) ->
          {ok, View :: term()} | {error, reason()}.
peek(Server, Options) -> only_outside(peek, fun() -> quorate_server_view:peek(Server, Options) end).

%% @equiv read(Server, Field, #{})
-spec read(server(), Field :: term()) ->
          {ok, quorate_tape:excerpt()} | {error, quorate_tape:read_error() | reason()}.
read(Server, Field) -> read(Server, Field, #{}).

%% @doc Returns a range of the tape under this key of a server's state, as {@link
%% quorate_tape:read/2} does. Like {@link peek/2}, it doesn't wake the server.
-spec read(server(), Field :: term(),
           quorate:opts(#{'after' => quorate_tape:place(), before => quorate_tape:place(),
                          limit => pos_integer(), timeout => timeout()})) ->
          {ok, quorate_tape:excerpt()} | {error, quorate_tape:read_error() | reason()}.
read(Server, Field, Options) ->
    only_outside(read, fun() -> quorate_server_tape_read:read(Server, Field, Options) end).

%% @equiv stream(Module, #{})
-spec stream(module()) -> {ok, stream()} | {error, reason()}.
stream(Module) -> stream(Module, #{}).

%% @doc Returns an iterator for {@link next/1} over the keys that have a saved state, sorted as
%% binaries. `after' and `prefix' are as for {@link keys/2}. It needs no cleanup.
-spec stream(module(), quorate:opts(#{'after' => key(), prefix => binary() | string()})) ->
          {ok, stream()} | {error, reason()}.
stream(Module, Options) ->
    only_outside(stream, fun() -> quorate_server_stream:new(Module, Options) end).

%% @doc Returns the next key with its result of {@link peek/1}, or an error if the keys can't be
%% listed.
-spec next(stream()) ->
          {Key :: binary(), {ok, View :: term()} | {error, reason()}, stream()} | done
        | {error, reason()}.
next(Stream) -> quorate_server_stream:next(Stream).

%% @equiv update_all(Module, Function, #{})
-spec update_all(module(), update_function()) -> {ok, update_report()} | {error, update_error()}.
update_all(Module, Function) -> update_all(Module, Function, #{}).

%% @doc Applies a function to each saved state of a module, and wakes only the servers whose states
%% change. The function gets the key, the state and `Args'. It runs several times for a key, so it
%% must be pure, and return `same' for its own result. With `dry_run' nothing changes.
%% `Quorate.Server.update_all/3' describes the options and errors.
-spec update_all(module(), update_function(), update_options()) ->
          {ok, update_report()} | {error, update_error()}.
update_all(Module, Function, Options) ->
    only_outside(update_all,
                 fun() -> quorate_server_update:update_all(Module, Function, Options) end).

%% @doc Counts the saved states of a module by their `vsn', without waking any server. For earlier
%% states, see {@link history/1}.
-spec versions(module()) -> {ok, #{Vsn :: non_neg_integer() => pos_integer()}}
                          | {error, {unreadable, Key :: binary(), term()} | reason()}.
versions(Module) -> only_outside(versions, fun() -> quorate_server_update:versions(Module) end).

%% @equiv upgrade(Module, #{})
-spec upgrade(module()) -> {ok, update_report()} | {error, update_error()}.
upgrade(Module) -> upgrade(Module, #{}).

%% @doc Saves each state of an older `vsn' under the current `vsn', or under `save_as'. Options
%% and results are those of {@link update_all/3}. Histories and backups keep their old states.
-spec upgrade(module(), update_options()) -> {ok, update_report()} | {error, update_error()}.
upgrade(Module, Options) ->
    only_outside(upgrade, fun() -> quorate_server_update:upgrade(Module, Options) end).

%% @doc Lists the kept versions of a server with the option `history'; see {@link
%% quorate:state_history/2}. For past metrics, see {@link quorate:history/1}.
-spec history(server()) -> {ok, [quorate:state_version()]} | {error, reason()}.
history(Server) -> with_id(Server, fun quorate:state_history/1).

%% @equiv timeline(Server, #{})
-spec timeline(server() | quorate:id()) -> {ok, [timeline_event()]} | {error, reason()}.
timeline(Server) -> timeline(Server, #{}).

%% @doc Returns what a server and its jobs have done, oldest first, without waking it. It reads any
%% `history'. The option `timeline' keeps the last 100 writes and the results of jobs in it. A `gap'
%% stands for whatever is missing. `values' works as in {@link jobs/2}. Errors: `not_found',
%% `{badarg, no_history}'.
-spec timeline(server() | quorate:id(),
               quorate:opts(#{values => boolean() | [term()], timeout => timeout()})) ->
          {ok, [timeline_event()]} | {error, reason()}.
timeline(Server, Options) ->
    only_outside(timeline, fun() -> quorate_server_timeline:read(Server, Options) end).

%% @doc Returns an earlier state, as `save/1' returned it; see {@link quorate:state_at/3}.
-spec state_at(server(), quorate:at()) -> {ok, term(), quorate:state_version()} | {error, reason()}.
state_at(Server, At) ->
    case with_id(Server, fun(Id) -> quorate:state_at(Id, At) end) of
        {ok, Value, Version} ->
            case quorate_server_value:saved(Value) of
                {ok, Saved} -> {ok, quorate_server_structs:renew({?MODULE, []}, Saved), Version};
                error -> {error, not_found}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @equiv revert(Server, At, 60000)
-spec revert(server(), quorate:at()) -> ok | {error, reason()}.
revert(Server, At) -> revert(Server, At, #{}).

%% @doc Restarts a server with an earlier state and its timers; see {@link quorate:revert_state/3}.
%% The timeout is for the restart. It is 60,000 ms by default, since an isolated server has to boot
%% a virtual machine. The history drops some versions, and such a version gives `{thinned,
%% Nearest}'. So does a time or `previous' whose version may have been dropped, unless `exact' is
%% false. The jobs and messages that overdue timers start are held, unless `hold_timers' is false.
-spec revert(server(), quorate:at(),
             timeout() | quorate:opts(#{timeout => timeout(), exact => boolean(),
                                        hold_timers => boolean()})) ->
          ok | {error, reason()}.
revert(Server, At, Timeout) when is_integer(Timeout); Timeout =:= infinity ->
    revert(Server, At, #{timeout => Timeout});
revert(Server, At, Given) ->
    case quorate_input:options(Given) of
        #{} = Options -> revert_to(Server, At, maps:merge(#{timeout => ?REVERT_MS}, Options));
        _ -> {error, {badarg, options}}
    end.

revert_to(Server, At, Given) ->
    case with_id(Server, fun(Id) -> quorate_history_client:check_revert(Id, At, Given) end) of
        {ok, Checked, Options} -> revert_to_version(Server, Checked, Options);
        {error, Reason} -> {error, Reason}
    end.

revert_to_version(Server, At, Options) ->
    %% A version without a state is refused: after that revert the server would count as deleted,
    %% and be removed with its history.
    case state_at(Server, At) of
        %% `At' is a version, and the history has only an earlier one.
        {ok, _, #{version := Found, exact := false}} when is_integer(element(1, At)) ->
            {error, {thinned, Found}};
        {ok, _, #{version := Version}} ->
            case quorate:revert_state(id(Server), Version, Options) of
                {ok, _} -> ok;
                {error, Reason} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Lists the timers of a server, earliest first, without waking it.
-spec timers(server()) -> {ok, [quorate:timer()]} | {error, reason()}.
timers(Server) -> with_id(Server, fun quorate:timers/1).

%% @doc In a job and the processes that it has spawned: returns the job's `id', which is the same in
%% each attempt, and the `key' of its server. `run' increases each time the function starts;
%% `attempt' only after a failure.
-spec job() -> job() | undefined.
job() -> quorate_server_in_job:job().

%% @doc In a job and the processes that it has spawned: returns the current state of its server,
%% once that is saved. A repeated run may get a later state. Elsewhere it raises `not_in_job'.
-spec state() -> State :: term().
state() -> quorate_server_in_job:state().

%% @doc In a job and the processes that it has spawned: calls the function, and saves its result
%% under this name. Later runs of the job get that result without the call. The function may take
%% the step's idempotency key. The module's documentation has the errors that it raises.
-spec step(Name :: term(), fun(() -> Result) | fun((IdempotencyKey :: binary()) -> Result)) ->
          Result.
step(Name, Fun) -> step(Name, Fun, []).

%% @doc Like {@link step/2}. With `save_error' an exception in the function is saved too, and later
%% runs raise it again without the call. Use that for a step whose exception the job catches.
-spec step(Name :: term(), fun(() -> Result) | fun((IdempotencyKey :: binary()) -> Result),
           quorate:opts(#{save_error => boolean()})) -> Result.
step(Name, Fun, Options) -> quorate_server_in_job:step(Name, Fun, Options).

%% @equiv await(Name, #{})
-spec await(Name :: term()) -> {ok, Value :: term()} | timeout.
await(Name) -> await(Name, #{}).

%% @doc In a job's own process: returns the value of a signal, which a callback sends with the
%% action `signal'. The signal has the name of the wait by default. If it isn't there yet, the run
%% ends, and the job starts again from its first line when the signal arrives or the wait times out.
%% The result is saved like that of a step. docs/guides/workflows.md is the guide.
-spec await(Name :: term(), quorate:opts(#{timeout => wait_time() | infinity, signal => term()})) ->
          {ok, Value :: term()} | timeout.
await(Name, Options) -> quorate_server_in_wait:await(Name, Options).

%% @doc In a job's own process: continues after a delay or at a time, and never earlier. The run
%% that first reaches the sleep fixes its end. It ends the run as {@link await/2} does. To put a
%% server to sleep instead, see {@link quorate:sleep/1}.
-spec sleep(Name :: term(), wait_time()) -> ok.
sleep(Name, Time) -> quorate_server_in_wait:sleep(Name, Time).

%% @doc In a callback: returns the id and the status of this server's job, and what it waits for.
%% `undefined': there is no such job, or it already has its result, so a signal would be dropped.
%% Elsewhere it raises `not_in_callback'.
-spec job_info(Name :: term()) -> job_info() | undefined.
job_info(Name) -> quorate_server_waits:job_info(Name).

%% @doc In `handle_async/3': returns the `id' of the job whose result it received. For the result of
%% a task, and elsewhere, it returns `undefined'.
-spec ended_job() -> ended_job() | undefined.
ended_job() -> quorate_server_results:ended_job().

%% @doc In `handle_async/3': returns the results of that job's steps and waits by their names, even
%% if the job has given up. It returns `undefined' where {@link ended_job/0} does, and if the steps
%% didn't fit beside the result, into the outbox's 16 MiB and the state's 64 MiB.
-spec ended_steps() -> #{Name :: term() => Result :: term()} | undefined.
ended_steps() -> quorate_server_results:ended_steps().

%% @doc Returns the idempotency key that the step with this name gets in the job with this id,
%% whether or not the step has run.
-spec idempotency_key(JobId :: binary(), Step :: term()) -> binary().
idempotency_key(JobId, Step) when is_binary(JobId) ->
    quorate_server_in_job:idempotency_key(JobId, quorate_untrusted:key(Step)).

%% @doc In a job and the processes that it has spawned: returns whether its server is about to stop,
%% move or sleep, and so will cut the job short if it takes too long. Elsewhere it returns `false'.
-spec is_stopping() -> boolean().
is_stopping() -> quorate_server_in_job:is_stopping().

%% @doc In a job: ends this attempt without counting it, and repeats it after about this many ms.
%% It throws, so it must not be inside a `catch'.
-spec snooze(integer()) -> no_return().
snooze(Ms) -> quorate_server_in_job:snooze(Ms).

%% @doc Returns a limit for jobs as this node knows it, with periods in ms, or `unknown_limit'.
-spec limit(limit_name()) -> {ok, limit()} | {error, unknown_limit | invalid_limit | reason()}.
limit(Name) -> only_outside(limit, fun() -> quorate_limit_config:get_limit(Name) end).

%% @doc Defines a limit for the whole cluster, overriding the setting `limits'. The change
%% is durable, and ends no job that is running.
-spec set_limit(limit_name(), limit()) -> ok | {error, quorate_config_sync:reason()}.
set_limit(Name, Limit) ->
    only_outside(set_limit, fun() -> quorate_limit_config:set_limit(Name, Limit) end).

%% @doc Undoes {@link set_limit/2}, so that the setting `limits' applies again.
-spec reset_limit(limit_name()) -> ok | {error, quorate_config_sync:reason()}.
reset_limit(Name) -> only_outside(reset_limit, fun() -> quorate_limit_config:reset_limit(Name) end).

%% @doc Starts no more attempts under a limit until {@link resume_limit/1}, even if the limit is
%% set or reset meanwhile. Running attempts continue.
-spec pause_limit(limit_name()) ->
          ok | {error, unknown_limit | invalid_limit | quorate_config_sync:reason()}.
pause_limit(Name) ->
    only_outside(pause_limit, fun() -> quorate_limit_config:set_limit(Name, #{paused => true}) end).

%% @doc Undoes {@link pause_limit/1}.
-spec resume_limit(limit_name()) ->
          ok | {error, unknown_limit | invalid_limit | quorate_config_sync:reason()}.
resume_limit(Name) ->
    only_outside(resume_limit,
                 fun() -> quorate_limit_config:set_limit(Name, #{paused => false}) end).

%% @doc Lists the unfinished jobs, messages and projection of a server, oldest first, without
%% waking it.
-spec work(server() | quorate:id()) -> {ok, [work()]} | {error, reason()}.
work(Server) -> only_outside(work, fun() -> quorate_server_work:list(Server) end).

%% @equiv held_work(Servers, #{})
-spec held_work(servers()) -> {ok, [quorate:id()]} | {error, reason()}.
held_work(Servers) -> held_work(Servers, #{}).

%% @doc Lists the ids of the servers that hold work of an earlier state. Reads each server's state,
%% and wakes none. With `kind', only work of that kind counts.
-spec held_work(servers(), quorate:opts(#{kind => job | message | projection})) ->
          {ok, [quorate:id()]} | {error, reason()}.
held_work(Servers, Options) ->
    only_outside(held_work, fun() -> quorate_server_work:held(Servers, Options) end).

%% @equiv release_work(Servers, held)
-spec release_work(servers()) -> {ok, non_neg_integer()} | {error, reason()}.
release_work(Servers) -> release_work(Servers, held).

%% @doc Runs the work with this status now, and returns the count. Held work may have run before.
%% In place of a status it takes the options `status', which is `held' by default, and `kind'.
-spec release_work(servers(), held | waiting
                            | quorate:opts(#{status => held | waiting,
                                             kind => job | message | projection})) ->
          {ok, non_neg_integer()} | {error, reason()}.
release_work(Servers, Status) ->
    only_outside(release_work, fun() -> quorate_server_work:change(release, Servers, Status) end).

%% @equiv discard_work(Servers, held)
-spec discard_work(servers()) -> {ok, non_neg_integer()} | {error, reason()}.
discard_work(Servers) -> discard_work(Servers, held).

%% @doc Drops the work with this status without a callback, and returns its count. It drops only the
%% first waiting message to each receiver. The options are those of {@link release_work/2}.
-spec discard_work(servers(), held | waiting | queued
                            | quorate:opts(#{status => held | waiting | queued,
                                             kind => job | message | projection})) ->
          {ok, non_neg_integer()} | {error, reason()}.
discard_work(Servers, Status) ->
    only_outside(discard_work, fun() -> quorate_server_work:change(discard, Servers, Status) end).

%% @doc Has servers accept new request ids again, after a clock was ahead (the health check
%% `request_horizon_ahead'), and returns how many had refused them. A call from that period can then
%% run twice, if it is retried with its id. Correct the clocks first.
-spec reset_request_horizon(servers()) -> {ok, non_neg_integer()} | {error, reason()}.
reset_request_horizon(Servers) ->
    only_outside(reset_request_horizon, fun() -> quorate_server_work:reset_horizon(Servers) end).

%% @equiv jobs(Servers, #{})
-spec jobs(job_servers()) -> {ok, job_page()} | {error, reason()}.
jobs(Servers) -> jobs(Servers, #{}).

%% @doc Returns a page of the jobs that match the filters, or with `summary' their counts by kind
%% and by function. It wakes no server. An index has the jobs with the `status' `failed' or
%% `failing'; any other query reads the servers that have work, or sleep with a timer. `values' adds
%% what the jobs have saved.
-spec jobs(job_servers(), job_query()) -> {ok, job_page() | job_summary()} | {error, reason()}.
jobs(Servers, Query) ->
    only_outside(jobs, fun() -> quorate_server_job_list:list(Servers, Query) end).

%% @equiv retry_jobs(Servers, #{})
-spec retry_jobs(job_servers()) -> {ok, job_changes()} | {error, reason()}.
retry_jobs(Servers) -> retry_jobs(Servers, #{}).

%% @doc Continues the failed jobs, or those that match the filters, after their saved steps and with
%% the same idempotency keys. The option `call' maps each job's `{Module, Function, Args}' to a new
%% one, `forget' names steps and waits that run again, and `job_options' changes the saved options.
%% The `status' `finished' offers results to `handle_async/3' again. It never runs held work.
%% Calls with the same `action_id' change each job once.
-spec retry_jobs(job_servers(), job_query()) -> {ok, job_changes()} | {error, reason()}.
retry_jobs(Servers, Query) ->
    only_outside(retry_jobs, fun() -> quorate_server_job_actions:run(retry, Servers, Query) end).

%% @equiv fail_jobs(Servers, #{})
-spec fail_jobs(job_servers()) -> {ok, job_changes()} | {error, reason()}.
fail_jobs(Servers) -> fail_jobs(Servers, #{}).

%% @doc Ends the failed jobs, or those that match the filters, and gives `handle_async/3' their last
%% error, or else `abandoned'.
-spec fail_jobs(job_servers(), job_query()) -> {ok, job_changes()} | {error, reason()}.
fail_jobs(Servers, Query) ->
    only_outside(fail_jobs, fun() -> quorate_server_job_actions:run(fail, Servers, Query) end).

%% @equiv discard_jobs(Servers, #{})
-spec discard_jobs(job_servers()) -> {ok, job_changes()} | {error, reason()}.
discard_jobs(Servers) -> discard_jobs(Servers, #{}).

%% @doc Drops the failed jobs, or those that match the filters, without a callback.
-spec discard_jobs(job_servers(), job_query()) -> {ok, job_changes()} | {error, reason()}.
discard_jobs(Servers, Query) ->
    only_outside(discard_jobs,
                 fun() -> quorate_server_job_actions:run(discard, Servers, Query) end).

%% @doc Calls `project/3' again for one server or all servers of a module, with a new version.
%% Wakes each server, and returns once all have saved that request.
-spec reproject(module() | server()) -> ok | {error, reason()}.
reproject(Servers) -> only_outside(reproject, fun() -> quorate_server_work:reproject(Servers) end).

%% @doc Waits until these servers have no tasks, jobs, messages or projections left, for example at
%% the end of a script that seeds data. It reads each server several times, and waits for as long as
%% their states change. After the timeout it returns the ids that are `unfinished'.
-spec await_work(servers(), timeout()) -> ok | {error, {unfinished, [quorate:id()]} | reason()}.
await_work(Servers, Timeout) ->
    only_outside(await_work, fun() -> quorate_server_work:await(Servers, Timeout) end).

%% @doc Returns the Unix time in ms by which timers fire. `Quorate.Case' can advance it in a test.
-spec now() -> integer().
now() -> quorate_server_table:now().

%% @doc Returns the id of a server's sandbox, for the functions of {@link quorate} and for the
%% command line. Raises `{badarg, key}' for an invalid key.
-spec id(server()) -> quorate:id().
id(Server) ->
    case quorate_server_options:address(Server) of
        {ok, #{id := Id}} -> Id;
        {error, Reason} -> error(Reason, [Server])
    end.

%% @doc Returns a new request id that contains the time. If a call with such an id comes after
%% `keep_request_ids', it fails with `expired' and doesn't run.
-spec request_id() -> binary().
request_id() -> quorate_server_id_expiry:created(quorate_server_requests:new_id()).

%% @doc Returns whether a call that failed for this reason has changed the state.
-spec outcome(reason()) -> no_effect | unknown | took_effect.
outcome(Reason) -> quorate_server_errors:outcome(Reason).

%% @doc Returns the text for an error. For a mistake in an option, or in what a callback has
%% returned, it says what was expected; that text never includes the state.
-spec format_error(reason()) -> binary().
format_error({exception, _, _, _} = Exception) ->
    case quorate_server_mistakes:explain(Exception) of
        {ok, Text} -> Text;
        none -> quorate_server_callback:describe(Exception)
    end;
format_error({badarg, What} = Reason) ->
    case quorate_server_option_help:explain(erlang, What) of
        {ok, Text} -> Text;
        none -> quorate_inside:text(Reason)
    end;
format_error(Reason) ->
    quorate_inside:text(Reason).

%% @private The start function of the sandboxes. Stored specifications contain its name.
-spec start_link(quorate_server_options:arguments(), quorate:context()) -> {ok, pid()}.
start_link(Arguments, Context) -> quorate_server_process:start_link(Arguments, Context).

%% Internals

with_id(Server, Fun) ->
    case quorate_server_options:address(Server) of
        {ok, #{id := Id}} -> Fun(Id);
        {error, Reason} -> {error, Reason}
    end.
