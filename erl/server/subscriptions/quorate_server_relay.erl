%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A relay: the process that passes the views and events of one server to its subscribers on
%% this node. So the server sends each change once to a node, however many subscribers that has.
%%
%% The server's notices are fast, and their versions order them, but they may be lost. So the relay
%% also refreshes its view from the stored value (quorate_server_refresh): when an owner starts or
%% is lost, and if a check for each new subscriber, and every few seconds, finds that the server has
%% written or woken. If no notice arrived during that read, its result wins even with a lower
%% version, since a rollback or a restore can lower versions.
%%
%% A subscriber's own call doesn't rely on a notice: its reply has the version of the last change,
%% and the caller waits until the relay has that version, or has read the stored value since.
%%
%% For subscribers with `replay' it has a copy of the kept events (quorate_server_replay). Each
%% refresh completes that copy, and a missing part starts one.
%%
%% A relay belongs to its subscribers, which are linked to it, and not to the application. So it
%% outlives a restart of Quorate.
-module(quorate_server_relay).
-behaviour(gen_server).

-export([subscribe/2, unsubscribe/1, is_subscribed/1, hold/2, release/1, catch_up/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% In a subscriber's dictionary: its relays by id.
-define(RELAYS, '$quorate_subscriptions').
%% There too, for a held subscription: whether the process has also subscribed on its own.
-define(HELD(Id), {'$quorate_held_subscription', Id}).
%% The pauses between refreshes: after a loss, without notices, and otherwise.
-define(PAUSE_MIN_MS, 20).
-define(POLL_MS, 500).
-define(VERIFY_MS, 5000).
%% Longer pauses limit the reads of all relays, and the bytes that each relay reads.
-define(MS_PER_RELAY, 2).
-define(BYTES_PER_MS, 200).
-define(REFRESH_MAX_MS, 90000).
%% The pauses between looks at subscribers that are behind.
-define(SHOW_AGAIN_MS, 50).
-define(SHOW_AGAIN_MAX_MS, 400).
%% The same for subscribers that lack kept events.
-define(RESUME_MS, 100).
%% With this many messages of its own a relay skips views, and drops events.
-define(SKIP_AT, 256).
-define(DROP_AT, 10000).
%% With up to this many subscribers, hibernating costs little.
-define(FEW, 16).

-type waiter() :: {gen_server:from(), {subscribe, module(), quorate_server_unread:mailbox(),
                                       Replay :: boolean()}
                                      | {catch_up, quorate:version() | unknown}}.

-record(relay, {address :: quorate_server_options:address(),
                subscribers = #{} :: #{pid() => quorate_server_subscriber:subscriber()},
                content = deleted :: quorate_server_watchers:content(),
                version = none :: quorate:version() | none, % `none' sorts first
                %% The newest version in a subscriber's reply that a later refresh has covered.
                covered = none :: quorate:version() | none,
                %% Of the saved state at the last refresh, which then needn't make the same view
                %% again.
                digest = unknown :: binary() | unknown,
                %% A fingerprint by which a refresh sees cheaply that nothing was written.
                mark = none :: quorate_server_refresh:mark(),
                image = none :: quorate_server_view_patch:image() | none, % of the last large notice
                kept = quorate_server_replay:new() :: quorate_server_replay:copy(),
                epoch = 0 :: non_neg_integer(),             % earlier owners are ignored
                owner = none :: {pid(), reference()} | none,
                %% Monitors quorate_server_watchers. `none': the relay has yet to register with the
                %% workers.
                watchers = none :: reference() | none,
                %% The process of the running refresh.
                reader = none :: pid() | none,
                is_overlapped = false :: boolean(),         % a notice came during the refresh
                %% Whether a notice may have been missed. `wanted': so a refresh has to start.
                %% `reading': that refresh is running.
                recheck = none :: none | wanted | reading,
                served = [] :: [waiter()],                  % by this refresh
                waiting = [] :: [waiter()],                 % for the next refresh
                pause = ?PAUSE_MIN_MS :: pos_integer(),
                timer :: reference(),
                %% To "show" is to send the current view to the subscribers that lack it. True while
                %% a `show' message is on its way, because some are behind.
                will_show = false :: boolean(),
                show_pause = ?SHOW_AGAIN_MS :: pos_integer(),
                will_resume = false :: boolean(),           % the same for kept events
                logged = [] :: [refresh | events]}).

%% @doc See {@link quorate_server:subscribe/2}.
-spec subscribe(term(), term()) -> {ok, term()} | {error, quorate_server:reason()}.
subscribe(Server, Given) ->
    case quorate_server_view:prepare(Server, Given, #{replay => false}) of
        {ok, Address, #{timeout := Timeout, replay := Replay}} when is_boolean(Replay) ->
            Until = quorate_deadline:in(Timeout),
            ok = quorate_mode:await_member(Timeout),
            join(Address, Replay, Until);
        {ok, _, _} ->
            {error, {badarg, replay}};
        {error, Reason} ->
            {error, Reason}
    end.

-spec unsubscribe(term()) -> ok | {error, {badarg, term()}}.
unsubscribe(Server) ->
    case quorate_server_options:address(Server) of
        {ok, #{id := Id} = Address} ->
            case {note_own(Id, false), relays()} of
                {not_held, #{Id := Relay}} -> leave(Relay, Address);
                _ -> ok
            end;
        {error, Reason} ->
            {error, Reason}
    end.

-spec is_subscribed(quorate:id()) -> boolean().
is_subscribed(Id) ->
    case get(?RELAYS) of
        #{Id := _} -> true;
        _ -> false
    end.

%% @doc Subscribes on behalf of a library, by calling `Subscribe'. Until {@link release/1}, the
%% process's own {@link unsubscribe/1} doesn't end the subscription.
-spec hold(quorate:id(), Subscribe :: fun(() -> View)) -> View.
hold(Id, Subscribe) ->
    IsOwn = case get(?HELD(Id)) of
                undefined -> is_subscribed(Id);
                Known -> Known
            end,
    View = Subscribe(),
    _ = put(?HELD(Id), IsOwn),
    View.

%% @doc Ends a held subscription, unless the process has also subscribed on its own.
-spec release(term()) -> ok.
release(Server) ->
    {ok, #{id := Id}} = quorate_server_options:address(Server),
    case erase(?HELD(Id)) of
        true -> ok;
        _ -> ok = unsubscribe(Server)
    end.

%% @doc After a reply: waits until the caller has the notice of this version, if it is a subscriber.
%% A view that can't be made has no notice. `unknown': the reply has no version.
-spec catch_up(quorate:id(), quorate:version() | unknown, quorate_deadline:deadline()) ->
          ok | {error, timeout}.
catch_up(Id, Version, Until) ->
    case relays() of
        #{Id := Relay} -> await_notice(Relay, Version, Until);
        #{} -> ok
    end.

-spec init(quorate_server_options:address()) -> {ok, #relay{}}.
init(#{id := Id} = Address) ->
    _ = process_flag(trap_exit, true),
    %% An application that stops kills all processes with its group leader.
    {group_leader, Kernel} = process_info(whereis(kernel_sup), group_leader),
    true = group_leader(Kernel, self()),
    _ = put('$process_label', {?MODULE, Id}),
    ok = quorate_explore_hooks:join(Id, {relay, Address}),
    {ok, #relay{address = Address, timer = erlang:start_timer(?VERIFY_MS, self(), refresh)}}.

-spec handle_call(term(), gen_server:from(), #relay{}) ->
          {reply, term(), #relay{}} | {noreply, #relay{}} | {stop, normal, #relay{}}.
handle_call({catch_up, {_, _} = Version}, {Pid, _}, #relay{watchers = Watchers} = Relay)
  when Watchers =/= none, Version =< Relay#relay.version orelse Version =< Relay#relay.covered ->
    {reply, ok, show_to(Pid, Relay)};
handle_call({has_notice, Version}, _, #relay{version = Known, digest = Digest} = Relay) ->
    {reply, Digest =:= unknown andalso Version =< Known, Relay};
handle_call(unsubscribe, {Pid, _} = From, Relay) ->
    true = unlink(Pid),
    ok = gen_server:reply(From, ok),
    unless_unused(remove(Pid, Relay));
handle_call(Request, From, #relay{waiting = Waiting, kept = Before} = Relay) ->
    Kept = case Request of
               {subscribe, _, _, true} -> quorate_server_replay:follow(Before);
               _ -> Before
           end,
    {noreply, refresh(Relay#relay{waiting = [{From, Request} | Waiting], kept = Kept})}.

-spec handle_cast(term(), #relay{}) -> {noreply, #relay{}}.
handle_cast(_, Relay) -> {noreply, Relay}.

-spec handle_info(term(), #relay{}) ->
          {noreply, #relay{}} | {noreply, #relay{}, hibernate} | {stop, normal, #relay{}}.
handle_info({notice, Version, Content}, Relay) ->
    {noreply, notice(Version, Content, Relay#relay{image = none})};
handle_info({image, Node, Version, Change}, #relay{image = Last, content = Own} = Relay) ->
    {noreply, case quorate_server_view_patch:open(Change, Last, Own) of
                  {ok, Content, Image} -> notice(Version, Content, Relay#relay{image = Image});
                  error when Version =< Relay#relay.version -> Relay;
                  error -> ok = quorate_server_watchers:resend(Node), recheck(Relay)
              end};
handle_info({unchanged, Known, Version}, #relay{version = Known, digest = unknown} = Relay) ->
    {noreply, Relay#relay{version = Version, is_overlapped = true}};
handle_info({event, Epoch, Event}, #relay{epoch = Known} = Relay) when Epoch >= Known ->
    {noreply, unless_flooded(fun() -> event(all, {event, Event}, Relay#relay{epoch = Epoch}) end,
                             Relay)};
handle_info({kept, #{bytes := <<>>} = Part}, Relay) ->
    {noreply, add_part(Part, sent, Relay)};
handle_info({kept, Part}, Relay) ->
    {noreply, unless_flooded(fun() -> add_part(Part, sent, as_event(Part, Relay)) end, Relay)};
handle_info({fetched, {Reader, Asked}, Parts}, Before) ->
    Reader ! {Reader, fetched},
    Relay = lists:foldl(fun(Part, R) -> add_part(Part, fetched, R) end, lose([], Before), Parts),
    {noreply, lose(Asked -- [Run || #{run := Run} <- Parts], Relay)};
handle_info({fetch_done, Lost, IsDone}, #relay{kept = Kept} = Relay) ->
    {noreply, lose(Lost, Relay#relay{kept = quorate_server_replay:fetch_done(IsDone, Kept)})};
%% These messages would keep the relays of a subscriber that has stopped reading from hibernating.
handle_info(show, #relay{subscribers = Subscribers} = Relay) when map_size(Subscribers) =< ?FEW ->
    {noreply, show(Relay#relay{will_show = false}), hibernate};
handle_info(show, Relay) ->
    {noreply, show(Relay#relay{will_show = false})};
handle_info(resume, Relay) ->
    Send = fun(Each) -> quorate_server_subscriber:resume(runs(Relay), Each) end,
    {noreply, resume_later(to_all(Send, Relay#relay{will_resume = false}))};
handle_info(refresh, Relay) ->
    {noreply, recheck(Relay)};
handle_info({'DOWN', Ref, process, _, _}, #relay{owner = {_, Ref}} = Relay) ->
    {noreply, recheck(Relay#relay{owner = none})};
handle_info({'DOWN', Ref, process, _, _}, #relay{watchers = Ref} = Relay) ->
    {noreply, recheck(Relay#relay{watchers = none, covered = none})};
handle_info({timeout, Timer, _}, #relay{timer = Timer, reader = none} = Relay) ->
    unless_unused(refresh(Relay));
handle_info({timeout, Timer, _}, #relay{timer = Timer, reader = Reader} = Relay) ->
    true = exit(Reader, kill),
    {noreply, Relay};
handle_info({'EXIT', Reader, Reason}, #relay{reader = Reader} = Before) ->
    Result = case Reason of
                 {refreshed, Found} -> Found;
                 _ -> {error, {ended, Reason}}
             end,
    Relay = review_runs(Result, refreshed(Result, Before#relay{reader = none})),
    unless_unused(case Relay of
                      #relay{recheck = Recheck, waiting = []} when Recheck =/= wanted ->
                          Relay#relay{recheck = none};
                      #relay{} ->
                          refresh(Relay)
                  end);
handle_info({'EXIT', Pid, _}, Relay) ->
    unless_unused(remove(Pid, Relay));
handle_info({quorate_explore_hooks, pause}, Relay) ->
    handle_info(quorate_explore_hooks:paused(), Relay);
handle_info(_, Relay) ->
    {noreply, Relay}.

%% Internals: in the subscriber's process

relays() ->
    case get(?RELAYS) of
        undefined -> #{};
        Relays -> Relays
    end.

note_own(Id, IsOwn) ->
    case get(?HELD(Id)) of
        undefined -> not_held;
        _ -> _ = put(?HELD(Id), IsOwn), held
    end.

join(#{id := Id} = Address, Replay, Until) ->
    %% Each notice replaces the view, so an old heap would only collect earlier views.
    Options = [{hibernate_after, 1000}, {spawn_opt, [{fullsweep_after, 0}]}],
    Start = fun() -> {ok, _} = gen_server:start(?MODULE, Address, Options) end,
    Find = fun() -> quorate_server_watchers:relay(Id, Start) end,
    Found = case relays() of
                #{Id := Known} -> {ok, Known};
                #{} -> quorate_inside:only_outside(subscribe, Find)
            end,
    case Found of
        {ok, Relay} -> join(Relay, Address, Replay, Until);
        {error, Reason} -> {error, Reason}
    end.

join(Relay, #{id := Id, module := Module} = Address, Replay, Until) ->
    Request = {subscribe, Module, quorate_server_unread:own(), Replay},
    case call(Relay, Request, quorate_deadline:timeout(Until)) of
        {ok, View} ->
            _ = put(?RELAYS, (relays())#{Id => Relay}),
            _ = note_own(Id, true),
            {ok, View};
        {error, Reason} ->
            case is_map_key(Id, relays()) andalso is_process_alive(Relay) of
                false -> leave(Relay, Address);
                true -> ok
            end,
            case quorate_deadline:is_temporary(Reason, repeatable) andalso Reason =/= no_quorum
                andalso quorate_deadline:left(Until) > ?PAUSE_MIN_MS of
                true -> receive after ?PAUSE_MIN_MS -> join(Address, Replay, Until) end;
                false -> {error, Reason}
            end
    end.

await_notice(Relay, Version, Until) ->
    case call(Relay, {catch_up, Version}, max(?PAUSE_MIN_MS, quorate_deadline:left(Until))) of
        ok ->
            ok;
        {error, Reason} ->
            MayCome = quorate_server_errors:class(Reason) =/= permanent
                andalso is_process_alive(Relay),
            case {MayCome, quorate_deadline:left(Until) > ?PAUSE_MIN_MS} of
                {true, true} ->
                    receive after ?PAUSE_MIN_MS -> await_notice(Relay, Version, Until) end;
                {true, false} -> {error, timeout};
                {false, _} -> ok
            end
    end.

leave(Relay, #{id := Id, module := Module, key := Key}) ->
    _ = call(Relay, unsubscribe, infinity),
    _ = put(?RELAYS, maps:remove(Id, relays())),
    discard({Module, Key}).

discard(Server) ->
    receive {quorate_server, Server, _} -> discard(Server) after 0 -> ok end.

call(Relay, Request, Timeout) ->
    try
        gen_server:call(Relay, Request, Timeout)
    catch
        exit:{timeout, _} -> {error, timeout};
        exit:_ -> {error, busy} % its last subscriber has just left
    end.

%% Internals: refreshing

recheck(Relay) -> refresh(Relay#relay{recheck = wanted, pause = ?PAUSE_MIN_MS}).

refresh(#relay{reader = none, address = Address, waiting = Waiting, recheck = Recheck} = Relay) ->
    Known = #{version => Relay#relay.version, digest => Relay#relay.digest,
              mark => case trusts_mark(Relay) of true -> Relay#relay.mark; false -> none end,
              kept => quorate_server_replay:offsets(Relay#relay.kept),
              announce => Relay#relay.watchers =:= none, is_awaited => Waiting =/= [],
              initial => lists:keymember(subscribe, 1, [Request || {_, Request} <- Waiting])},
    Reader = spawn_link(quorate_server_refresh, run, [Address, self(), Known]),
    after_ms(?REFRESH_MAX_MS,
             Relay#relay{reader = Reader, is_overlapped = false, served = Waiting, waiting = [],
                         recheck = case Recheck of wanted -> reading; _ -> none end});
refresh(Relay) ->
    Relay.

%% A caller's `catch_up' has seen a write whose notice is missing.
trusts_mark(#relay{recheck = none, waiting = []}) ->
    true;
trusts_mark(#relay{recheck = none, waiting = Waiting, content = {changed, _}}) ->
    not lists:keymember(catch_up, 1, [Request || {_, Request} <- Waiting]);
trusts_mark(_) ->
    false.

refreshed(unchanged, #relay{served = Served} = Relay) ->
    verify_in(verify_ms(), lists:foldl(fun(Waiter, R) -> serve(Waiter, same, R) end,
                                       Relay#relay{served = []}, Served));
refreshed({ok, #{owner := Owner, content := Content} = Found}, #relay{served = Served} = Before) ->
    Watchers = case Before#relay.watchers of
                   none -> erlang:monitor(process, quorate_server_watchers);
                   Ref -> Ref
               end,
    Adopted = adopt(Found, follow(Owner, Before#relay{watchers = Watchers, served = [],
                                                      mark = map_get(mark, Found), logged = []})),
    %% Each new subscriber causes a refresh, which must not cost a pass over all the others.
    Shown = case Adopted#relay.content =:= Before#relay.content of
                true -> Adopted;
                false -> show(Adopted)
            end,
    Relay = lists:foldl(fun(Waiter, R) -> serve(Waiter, Content, R) end, Shown, Served),
    Ms = max(verify_ms(), map_get(size, Found) div ?BYTES_PER_MS),
    case Owner of
        unknown -> back_off(Ms * ?POLL_MS div ?VERIFY_MS, Relay);
        _ -> verify_in(Ms, Relay)
    end;
refreshed({error, Reason}, #relay{served = Served} = Before) ->
    lists:foreach(fun({From, _}) -> gen_server:reply(From, {error, Reason}) end, Served),
    Relay = follow(none, Before#relay{served = [], mark = none}),
    Ms = verify_ms(),
    case quorate_deadline:is_temporary(Reason, repeatable) orelse Relay#relay.subscribers =:= #{} of
        true ->
            back_off(Ms * ?POLL_MS div ?VERIFY_MS, Relay);
        false ->
            Text = io_lib:format("keep their last view, because the current view can't be read: "
                                 "~0tP",
                                 [quorate_redact:term(quorate_server_mistakes:hide_state(Reason)),
                                  30]),
            back_off(Ms, log(refresh, Text, Relay))
    end.

%% Takes over the result of a refresh. If a notice came during the refresh, the notice stays, unless
%% the result is a newer view. Another refresh follows if the two can't be ordered (nothing was
%% stored), or if the result is newer but has no view of its own (`same').
adopt(#{version := Version, content := Content}, #relay{is_overlapped = true} = Relay)
  when Version =< Relay#relay.version; Content =:= same ->
    case Version =:= none orelse Version > Relay#relay.version of
        true -> Relay#relay{recheck = wanted};
        false -> Relay
    end;
adopt(#{version := Version, digest := Digest, epoch := Epoch, content := Content}, Relay) ->
    Relay#relay{version = Version, digest = Digest, epoch = Epoch,
                content = case Content of
                              same -> Relay#relay.content;
                              {initial, _} -> deleted;
                              _ -> Content
                          end}.

%% Monitors the process of the sandbox. A monitor on the server itself would count as a waiting
%% caller, and keep it awake.
follow(Sandbox, #relay{owner = {Sandbox, _}} = Relay) ->
    Relay;
follow(Sandbox, #relay{owner = {Former, Ref}} = Relay) ->
    ok = quorate_remote:demonitor(Ref, Former, [flush]),
    follow(Sandbox, Relay#relay{owner = none});
follow(Sandbox, Relay) when is_pid(Sandbox) ->
    Relay#relay{owner = {Sandbox, quorate_remote:monitor(Sandbox, 'DOWN')}};
follow(_, Relay) ->
    Relay.

%% The pause between routine refreshes, which grows with the number of relays.
verify_ms() -> max(?VERIFY_MS, ?MS_PER_RELAY * quorate_server_watchers:count()).

verify_in(Ms, Relay) -> after_ms(Ms - erlang:phash2(make_ref(), Ms div 4), Relay).

back_off(Max, #relay{pause = Pause} = Relay) ->
    after_ms(min(Pause, Max), Relay#relay{pause = min(2 * Pause, Max)}).

after_ms(Ms, #relay{timer = Timer} = Relay) ->
    _ = erlang:cancel_timer(Timer),
    Relay#relay{timer = erlang:start_timer(Ms, self(), refresh)}.

log(Kind, Text, #relay{address = #{id := Id}, logged = Logged} = Relay) ->
    case lists:member(Kind, Logged) of
        true -> ok;
        false -> logger:error("quorate: the subscribers of server ~ts ~ts",
                              [quorate_log:text(Id), Text])
    end,
    Relay#relay{logged = lists:usort([Kind | Logged])}.

%% Internals: notices

notice({Epoch, _} = Version, Content, #relay{version = Known} = Before)
  when Version > Known, Epoch >= Before#relay.epoch ->
    Relay = Before#relay{content = Content, version = Version, digest = unknown, epoch = Epoch,
                         is_overlapped = true},
    case backlog() < ?SKIP_AT of
        true -> show(Relay);
        false -> show_later(Relay)
    end;
notice(_, _, Relay) ->
    Relay.

unless_flooded(Pass, Relay) ->
    case backlog() < ?DROP_AT of
        true -> Pass();
        false -> log(events, "miss events, because it publishes too fast", Relay)
    end.

%% Internals: kept events

%% Subscribers without `replay' get a kept event as any other.
as_event(#{run := {Epoch, _, _}, bytes := Bytes}, #relay{epoch = Known} = Relay)
  when Epoch >= Known ->
    [Event] = quorate_server_replay:events(Bytes),
    event(without_replay, {event, Event}, Relay#relay{epoch = Epoch});
as_event(_, Relay) ->
    Relay.

add_part(Part, How, #relay{kept = Before, epoch = Epoch, version = Version} = Relay) ->
    case quorate_server_replay:add(Part, How, Epoch, Version, Before) of
        {ok, News, Kept} -> tell(News, Relay#relay{kept = Kept});
        {incomplete, News, Kept} -> refresh(tell(News, Relay#relay{kept = Kept}))
    end.

tell([], Relay) ->
    Relay;
tell(News, Relay) ->
    resume_later(to_all(fun(Each) -> quorate_server_subscriber:tell(News, Each) end, Relay)).

resume_later(#relay{will_resume = WillResume, subscribers = All} = Relay) ->
    case not WillResume andalso lists:any(fun quorate_server_subscriber:lags/1, maps:values(All)) of
        true ->
            _ = erlang:send_after(?RESUME_MS, self(), resume),
            Relay#relay{will_resume = true};
        false ->
            Relay
    end.

lose(Lost, #relay{kept = Kept} = Relay) ->
    Relay#relay{kept = quorate_server_replay:lose(Lost, Kept)}.

%% After a refresh: ends the runs that have waited for its view, and has another refresh follow soon
%% if events are still missing. After an error that follows anyway.
review_runs({error, _}, Relay) ->
    Relay;
review_runs(_, #relay{kept = Before} = Relay) ->
    case quorate_server_replay:refreshed(Before) of
        {ok, News, Kept} -> tell(News, Relay#relay{kept = Kept});
        {incomplete, News, Kept} -> back_off(?POLL_MS, tell(News, Relay#relay{kept = Kept}))
    end.

%% Internals: subscribers

%% Answers a caller that has waited for this refresh: a subscriber after its own call (`catch_up'),
%% or a new subscriber. After `busy' the caller asks again.
serve({{Pid, _} = From, {catch_up, Version}}, _, #relay{recheck = Recheck} = Before)
  when Recheck =/= wanted ->
    Relay = show_to(Pid, Before),
    ok = gen_server:reply(From, ok),
    case Version of
        unknown -> Relay;
        _ -> Relay#relay{covered = max(Version, Relay#relay.covered)}
    end;
serve({From, {subscribe, _, _, _} = Request}, _, #relay{content = {changed, _}} = Relay) ->
    add(From, Request, Relay#relay.content, Relay);
serve({From, {subscribe, _, _, _} = Request}, {initial, _} = Initial, Relay) ->
    add(From, Request, Initial, Relay);
serve({From, _}, _, Relay) -> % deleted during the refresh, or its result is in doubt
    ok = gen_server:reply(From, {error, busy}),
    Relay.

add({Pid, _} = From, {subscribe, Module, Mailbox, Replay}, {_, View} = Seen,
    #relay{address = #{key := Key}, subscribers = All} = Relay) ->
    true = link(Pid),
    Known = maps:get(Pid, All, quorate_server_subscriber:new(Mailbox, {Module, Key}, Seen)),
    Subscriber = case Replay of
                     true -> quorate_server_subscriber:replay(runs(Relay), Known);
                     false -> Known
                 end,
    ok = gen_server:reply(From, {ok, View}),
    Added = Relay#relay{subscribers = All#{Pid => Subscriber}},
    case quorate_server_subscriber:lags(Subscriber) of
        true -> resume_later(Added);
        false -> Added
    end.

runs(#relay{kept = Kept}) -> quorate_server_replay:runs(Kept).

remove(Pid, #relay{subscribers = Subscribers, served = Served, waiting = Waiting} = Relay) ->
    IsOther = fun({{Other, _}, _}) -> Other =/= Pid end,
    Relay#relay{subscribers = maps:remove(Pid, Subscribers), served = lists:filter(IsOther, Served),
                waiting = lists:filter(IsOther, Waiting)}.

unless_unused(#relay{subscribers = None, served = [], waiting = [], reader = Reader} = Relay)
  when map_size(None) =:= 0 ->
    case Reader of
        none -> true;
        _ -> exit(Reader, shutdown)
    end,
    {stop, normal, follow(none, Relay)};
unless_unused(Relay) ->
    {noreply, Relay}.

show(#relay{content = Content, subscribers = Before} = Relay) ->
    Limit = quorate_server_subscriber:limit(Content),
    All = maps:map(fun(_, Each) -> quorate_server_subscriber:show(Content, Limit, Each) end,
                   Before),
    case lists:any(fun quorate_server_subscriber:is_behind/1, maps:values(All)) of
        true -> show_later(Relay#relay{subscribers = All});
        false -> Relay#relay{subscribers = All, show_pause = ?SHOW_AGAIN_MS}
    end.

show_to(Pid, #relay{will_show = true, content = Content, subscribers = All} = Relay)
  when is_map_key(Pid, All) ->
    Shown = quorate_server_subscriber:show_now(Content, map_get(Pid, All)),
    Relay#relay{subscribers = All#{Pid := Shown}};
show_to(_, Relay) ->
    Relay.

show_later(#relay{will_show = true} = Relay) ->
    Relay;
show_later(#relay{show_pause = Pause} = Relay) ->
    _ = erlang:send_after(Pause, self(), show),
    Relay#relay{will_show = true, show_pause = min(2 * Pause, ?SHOW_AGAIN_MAX_MS)}.

event(Whom, Event, Relay) ->
    Limit = quorate_server_subscriber:limit(Event),
    to_all(fun(Each) -> quorate_server_subscriber:event(Whom, Event, Limit, Each) end, Relay).

%% A delayed view goes out first, since an event must not overtake it.
to_all(Send, #relay{will_show = WillShow} = Before) ->
    Relay = case WillShow of
                true -> show(Before);
                false -> Before
            end,
    Relay#relay{subscribers = maps:map(fun(_, Each) -> Send(Each) end, Relay#relay.subscribers)}.

backlog() ->
    {message_queue_len, Length} = process_info(self(), message_queue_len),
    Length.
