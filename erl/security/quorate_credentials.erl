%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the credentials of this node current: reloads changed cookie and TLS files, agrees on
%% cookies with the other workers during a rotation, and cuts the links of revoked certificates.
%%
%% Workers pass revocations on to each other. A worker would learn of one late if its member is
%% the revoked node, or while it starts.
-module(quorate_credentials).
-behaviour(gen_server).

-export([start_link/1, told/1, attached/0, settle/0, set_cookies/1, answer/2]).
-export([summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, format_status/1]).
-export([exchange/1, inspect/3]).

-define(POLL_MS, 1000).
-define(SUMMARY, {?MODULE, summary}).
%% More than the members warn of, whose clocks may differ.
-define(EXPIRES_SOON_S, (22 * 24 * 3600)).
-define(CALL_MS, 5000).
-define(PAUSE_MIN_MS, 500).
-define(PAUSE_MAX_MS, 30000).
%% As DISCONNECT_DELAY_MS of the members: the answers must pass the stale links first.
-define(DISCONNECT_MS, 1000).
%% A worker reaches a member long before a revocation that it has from another worker lapses.
-define(UNCONFIRMED_MS, 600000).

-record(link,
        {controller :: pid() | port(),
         cookie :: pos_integer(), % its id
         is_early :: boolean(),   % older than this process, so its authorities are unknown
         serial :: non_neg_integer() | unreadable | undefined,
         expiry = infinity :: non_neg_integer() | infinity,
         %% The authorities that must be trusted for the peer's certificate to count.
         needs = {all, []} :: {any | all, [binary()]}}).

-record(state,
        {cookie_file :: file:filename_all() | none,
         seen :: term(),  % of the cookie files at the last poll
         tried :: term(),
         cookie_error :: string() | undefined,
         changed :: integer(), % when the cookies were set, to order the updates about them
         peers = #{} :: #{node() => {Changed :: integer(), quorate_cookies:ids()}},
         rotates = false :: boolean(), % the member has an alternate cookie
         exchange = none :: none | {reference(), Again :: boolean()},
         pause = ?PAUSE_MIN_MS :: pos_integer(),
         timer :: reference() | undefined,
         waiting = [] :: [gen_server:from()],
         tls :: quorate_dist_tls:files(),
         links = #{} :: #{node() => #link{}}}).

-spec start_link(file:filename_all() | none) -> gen_server:start_ret().
start_link(CookieFile) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, CookieFile, []).

%% @doc Takes the message `security' of a member.
-spec told(term()) -> ok.
told(Body) ->
    gen_server:cast(?MODULE, {told, Body}).

-spec attached() -> ok.
attached() ->
    gen_server:cast(?MODULE, attached).

%% @doc Returns the key for a keep-alive, if a certificate of this node expires soon.
-spec summary() -> #{certificate => {UnixSeconds :: pos_integer(), File :: binary()}}.
summary() -> persistent_term:get(?SUMMARY, #{}).

%% @doc Waits until the other workers know this node's cookies, if a rotation is under way.
-spec settle() -> ok.
settle() ->
    try gen_server:call(?MODULE, settle, ?CALL_MS) catch exit:_ -> ok end.

%% @doc Returns once the other workers know of the change, or can't be reached.
-spec set_cookies(quorate_cookies:cookies()) -> ok | {error, unsupported | timeout}.
set_cookies(Cookies) ->
    try gen_server:call(?MODULE, {set_cookies, Cookies}, ?CALL_MS) of
        ok -> settle()
    catch
        exit:{noproc, _} -> {error, unsupported};
        exit:_ -> {error, timeout}
    end.

%% @doc Answers a member's question (c_src/node/security/inquiry.c).
-spec answer(term(), term()) -> term().
answer(Question, Argument) ->
    try gen_server:call(?MODULE, {asked, Question, Argument}, ?CALL_MS)
    catch exit:_ -> no_answer
    end.

-spec init(file:filename_all() | none) -> {ok, #state{}}.
init(CookieFile) ->
    _ = net_kernel:monitor_nodes(true, [{node_type, all}]),
    State = #state{cookie_file = CookieFile, changed = os:system_time(),
                   tls = quorate_dist_tls:new()},
    _ = (CookieFile =/= none orelse quorate_dist_tls:is_on())
        andalso erlang:send_after(?POLL_MS, self(), poll),
    Linked = lists:foldl(fun(Node, Acc) -> link_up(Node, true, Acc) end, State, nodes(connected)),
    {ok, start_exchange(has_alternate(), Linked#state{tried = {ok, quorate_cookies:get()}})}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call(settle, _, #state{exchange = none} = State) ->
    {reply, ok, State};
handle_call(settle, From, #state{waiting = Waiting} = State) ->
    {noreply, State#state{waiting = [From | Waiting]}};
handle_call({set_cookies, Cookies}, _, State) ->
    {reply, ok, change_cookies(Cookies, State)};
handle_call({asked, cookies, {Node, Update}}, _, #state{peers = Peers} = State) ->
    {reply, update(State), learn([{Node, Update}], State#state{peers = maps:remove(Node, Peers)})};
handle_call({asked, facts, _}, _, State) ->
    {reply, facts(State), State};
handle_call({asked, links, Wanted}, _, State) when length(Wanted) >= 0 ->
    {reply, wanted_links(Wanted, State), State};
handle_call({asked, disconnect, _}, _, State) ->
    _ = erlang:send_after(?DISCONNECT_MS, self(), disconnect),
    {reply, map_size(stale_links(State)), State};
handle_call(_, _, State) ->
    {reply, no_answer, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({told, #{revoked := Entries} = Body}, #state{rotates = Rotates} = State) ->
    ok = revoke(Entries, State),
    {noreply, State#state{rotates = maps:get(rotates, Body, Rotates) =:= true}};
handle_cast({passed_on, Entries}, State) ->
    _ = quorate_revocations:add_unconfirmed(Entries, ?UNCONFIRMED_MS) andalso enforce(State),
    {noreply, State};
handle_cast(attached, #state{rotates = Rotates} = State) ->
    {noreply, start_exchange(Rotates orelse has_alternate(), State)};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(poll, #state{tls = Tls} = State) ->
    _ = erlang:send_after(?POLL_MS, self(), poll),
    _ = quorate_revocations:is_empty() orelse quorate_dist_tls:guard(),
    Polled = quorate_dist_tls:poll(Tls),
    ok = put_summary(quorate_dist_tls:first_expiry(Polled), os:system_time(second)),
    {noreply, poll_cookies(State#state{tls = Polled})};
%% From a member that this worker is not attached to.
handle_info({quorate, 1, security, #{revoked := Entries}}, State) ->
    ok = revoke(Entries, State),
    {noreply, State};
handle_info({nodeup, Node, _}, State) ->
    {noreply, link_up(Node, false, State)};
handle_info({nodedown, Node, _}, #state{links = Links} = State) ->
    {noreply, State#state{links = maps:remove(Node, Links)}};
handle_info({inspected, Node, #link{controller = Controller} = Link},
            #state{links = All} = State) ->
    case All of
        #{Node := #link{controller = Controller}} ->
            ok = cut_revoked(#{Node => Link}),
            {noreply, State#state{links = All#{Node := Link}}};
        #{} ->
            {noreply, State}
    end;
handle_info(leave, #state{links = Links, tls = Tls} = State) ->
    _ = quorate_dist_tls:is_own_revoked(Tls)
        andalso cut(Links, "the certificate of this node is revoked"),
    {noreply, State};
handle_info(disconnect, State) ->
    ok = cut(stale_links(State), "its cookie or certificate is no longer accepted"),
    {noreply, State};
handle_info({'DOWN', Ref, process, _, Result}, #state{exchange = {Ref, Again}} = State) ->
    {noreply, exchanged(Result, Again, State#state{exchange = none})};
handle_info({timeout, Timer, exchange}, #state{timer = Timer} = State) ->
    {noreply, start_exchange(State#state.rotates orelse has_alternate(), State)};
handle_info(_, State) ->
    {noreply, State}.

%% @doc Keeps keys and cookies out of logs.
-spec format_status(Status) -> Status
    when Status :: #{state => term(), message => term(), reason => term(), log => [term()]}.
format_status(Status) ->
    maps:map(fun(reason, Reason) -> Reason; (log, _) -> []; (_, _) -> hidden end, Status).

%% @doc Tells all workers the ids of this node's cookies, and exits with theirs.
-spec exchange(term()) -> no_return().
exchange(Update) ->
    exit({shutdown, quorate_client:read(security, exchange_cookie_ids, [Update])}).

%% @doc Adds the peer's certificate to a link. The TLS connection may be slow to answer.
-spec inspect(pid(), {node(), #link{}}, [binary()]) -> ok.
inspect(Server, {Node, #link{controller = Controller} = Link}, Authorities) ->
    Inspected = case quorate_dist_tls:peer_certificate(Controller) of
                    {ok, Certificate} ->
                        Link#link{serial = quorate_certificate:serial(Certificate),
                                  expiry = quorate_certificate:expiry(Certificate),
                                  needs = needs(Certificate, Authorities, Link)};
                    none ->
                        Link#link{serial = unreadable}
                end,
    Server ! {inspected, Node, Inspected},
    ok.

%% Internals: cookies

has_alternate() -> element(2, quorate_cookies:get()) =/= [].

update(#state{changed = Changed}) -> {Changed, quorate_cookies:ids(quorate_cookies:get())}.

peer_ids(Peers) -> maps:map(fun(_, {_, Ids}) -> Ids end, Peers).

%% Both files must have stayed the same for a poll, since a rotation swaps them.
poll_cookies(#state{cookie_file = none} = State) ->
    State;
poll_cookies(#state{cookie_file = File, seen = Seen, tried = Tried} = State) ->
    case quorate_cookies:read(File) of
        Tried ->
            State#state{seen = Tried};
        {ok, Cookies} = Seen ->
            change_cookies(Cookies, State#state{tried = Seen, cookie_error = undefined});
        {error, Why} = Seen ->
            quorate_log_queue:log(error, "quorate: ~ts; the earlier cookies stay in use", [Why]),
            State#state{tried = Seen, cookie_error = Why};
        Other ->
            State#state{seen = Other}
    end.

change_cookies({_, Alternate} = Cookies, #state{peers = Peers} = State) ->
    case quorate_cookies:get() of
        Cookies ->
            State;
        _ ->
            ok = quorate_cookies:set(Cookies, peer_ids(Peers)),
            ok = gen_server:cast(quorate_member, cookies),
            quorate_log_queue:log(notice, "quorate: this node has changed its cookies", []),
            start_exchange(true, State#state{changed = os:system_time(), pause = ?PAUSE_MIN_MS,
                                             peers = case Alternate of [] -> #{}; _ -> Peers end})
    end.

%% An answer may arrive after a later update of the same worker. With one cookie there is no choice.
learn(Rows, #state{peers = Peers} = State) ->
    case has_alternate() of
        true ->
            Given = maps:from_list([Row || {Node, {Changed, [_ | _] = Ids}} = Row <- Rows,
                                           is_atom(Node), Node =/= node(), is_integer(Changed),
                                           is_ids(Ids)]),
            All = maps:merge_with(fun(_, Known, New) -> max(Known, New) end, Peers, Given),
            ok = quorate_cookies:pin(quorate_cookies:get(), peer_ids(All)),
            State#state{peers = All};
        false ->
            State
    end.

is_ids([Id]) -> is_integer(Id);
is_ids([Id, Other]) -> is_integer(Id) andalso is_integer(Other);
is_ids(_) -> false.

start_exchange(false, State) ->
    State;
start_exchange(true, #state{exchange = {Ref, _}} = State) ->
    State#state{exchange = {Ref, true}};
start_exchange(true, State) ->
    try proc_lib:spawn_opt(?MODULE, exchange, [update(State)], [monitor]) of
        {_, Ref} -> State#state{exchange = {Ref, false}, timer = undefined}
    catch
        error:system_limit -> exchange_later(State)
    end.

exchanged({shutdown, Rows}, Again, State) when is_list(Rows) ->
    State1 = learn(Rows, State),
    case {Again, lists:keymember(no_answer, 2, Rows)} of
        {true, _} -> start_exchange(true, State1);
        {false, true} -> exchange_later(release(State1));
        {false, false} -> release(State1#state{pause = ?PAUSE_MIN_MS})
    end;
exchanged(_, true, State) ->
    start_exchange(true, State);
exchanged(_, false, State) ->
    exchange_later(release(State)).

exchange_later(#state{pause = Pause} = State) ->
    State#state{timer = erlang:start_timer(Pause, self(), exchange),
                pause = min(2 * Pause, ?PAUSE_MAX_MS)}.

release(#state{waiting = Waiting} = State) ->
    _ = [gen_server:reply(From, ok) || From <- Waiting],
    State#state{waiting = []}.

%% Internals: links

link_up(Node, IsEarly, #state{links = Links, tls = Tls} = State) ->
    case lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)) of
        {Node, Controller} ->
            Link = #link{controller = Controller, is_early = IsEarly,
                         cookie = quorate_cookies:proved(Node, Controller)},
            _ = quorate_dist_tls:is_on() andalso start_inspection(Node, Link, Tls),
            ok = pass_on(quorate_revocations:entries(), [Each || Each <- nodes(), Each =:= Node]),
            State#state{links = Links#{Node => Link}};
        false ->
            State
    end.

%% Storing the same term again costs nothing.
put_summary({Expiry, File}, Now) when Expiry < Now + ?EXPIRES_SOON_S ->
    persistent_term:put(?SUMMARY, #{certificate => {max(1, Expiry), File}});
put_summary(_, _) ->
    persistent_term:put(?SUMMARY, #{}).

start_inspection(Node, Link, Tls) ->
    Arguments = [self(), {Node, Link}, quorate_dist_tls:authorities(Tls)],
    try spawn(?MODULE, inspect, Arguments) of
        _ -> ok
    catch
        error:system_limit -> apply(?MODULE, inspect, Arguments)
    end.

%% OTP doesn't keep the peer's chain. So behind an intermediate certificate may be any authority
%% that was trusted at the handshake.
needs(_, [], _) ->
    {all, []};
needs(Certificate, Authorities, #link{is_early = IsEarly}) ->
    case quorate_certificate:signers([Certificate], Authorities) of
        [] when not IsEarly -> {all, Authorities};
        Signers -> {any, Signers}
    end.

is_trusted({all, Authorities}, Trusted) -> Authorities -- Trusted =:= [];
is_trusted({any, Authorities}, Trusted) -> Authorities -- Trusted =/= Authorities.

revoke(Entries, State) ->
    case quorate_revocations:add(Entries) of
        true ->
            ok = enforce(State),
            pass_on(quorate_revocations:entries(), nodes());
        false ->
            ok
    end.

%% Links that began before a renewal have an earlier certificate, so their peers don't cut them.
enforce(#state{links = Links, tls = Tls}) ->
    ok = quorate_dist_tls:guard(),
    _ = quorate_dist_tls:is_own_revoked(Tls)
        andalso erlang:send_after(?DISCONNECT_MS, self(), leave),
    cut_revoked(Links).

pass_on(<<>>, _) ->
    ok;
pass_on(Entries, Nodes) ->
    _ = [erlang:send({?MODULE, Node}, {'$gen_cast', {passed_on, Entries}},
                     [noconnect, nosuspend]) || Node <- Nodes],
    ok.

cut_revoked(Links) ->
    cut(maps:filter(fun(_, #link{serial = Serial}) ->
                            is_integer(Serial) andalso quorate_revocations:is_revoked(Serial)
                    end, Links), "its certificate is revoked").

%% disconnect_node/1 could hit a newer link of that name, and waits for a peer that doesn't read.
cut(Links, Why) ->
    maps:foreach(fun(Node, #link{controller = Controller}) ->
                         true = exit(Controller, kill),
                         quorate_log_queue:log(warning,
                             "quorate: cut the link to ~ts: ~ts", [Node, Why])
                 end, Links).

%% For c_src/node/security/certificates.c.
wanted_links(Wanted, #state{links = Links, tls = Tls}) ->
    All = [{Node, Serial, Expiry}
           || {Node, #link{serial = Serial, expiry = Expiry}} <- maps:to_list(Links),
              is_integer(Serial)]
        ++ [{node(), Serial, Expiry} || {Serial, Expiry} <- quorate_dist_tls:history(Tls)],
    [#{peer => Peer, serial => Text, expires => Expiry}
     || {Node, Serial, Expiry} <- All, Peer <- [atom_to_binary(Node)],
        Text <- [quorate_dist_tls:serial_text(Serial)],
        lists:member(Peer, Wanted) orelse lists:member(Text, Wanted)].

stale_links(#state{links = Links, tls = Tls}) ->
    Ids = quorate_cookies:ids(quorate_cookies:get()),
    Trusted = quorate_dist_tls:authorities(Tls),
    Now = os:system_time(second),
    maps:filter(fun(Node, #link{cookie = Id, expiry = Expiry, needs = Needs}) ->
                        Expiry < Now orelse not is_trusted(Needs, Trusted)
                            orelse not lists:member(Id, [quorate_cookies:id(erlang:get_cookie(Node))
                                                         | Ids])
                end, Links).

%% Internals: facts

facts(#state{tls = Tls, links = Links, cookie_error = CookieError} = State) ->
    {Own, Alternate} = quorate_cookies:get(),
    %% The application may have set a cookie for the members.
    Cookie = hd([erlang:get_cookie(Member) || Member <- quorate_node_table:members()] ++ [Own]),
    Facts = quorate_dist_tls:facts(Tls),
    Errors = [Text || Text <- [maps:get(reload_error, Facts, undefined), CookieError],
                      Text =/= undefined],
    IsBlind = lists:keymember(unreadable, #link.serial, maps:values(Links)),
    Facts#{revokes_late => IsBlind orelse maps:get(revokes_late, Facts, false),
           cookie => id_text(Cookie), alternate_cookie => id_text(Alternate),
           rotates => Alternate =/= [],
           weak_cookie => lists:any(fun quorate_cookies:is_weak/1, [Own, Cookie, Alternate]),
           plain_links => case quorate_dist_tls:is_on() of true -> 0; false -> map_size(Links) end,
           stale_links => map_size(stale_links(State)),
           reload_error => unicode:characters_to_binary(lists:join("; ", Errors))}.

id_text([]) -> undefined;
id_text(Cookie) -> string:lowercase(binary:encode_hex(<<(quorate_cookies:id(Cookie)):32>>)).
