%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The setting `peers': repeats the search (quorate_peer_search), says whether its findings
%% allow a bootstrap, and logs why not. It is a part of the process quorate_neighbours.
-module(quorate_peers).

-export([settings/2, new/1, handle/4, review/4, verdict/1, forbids_bootstrap/3, log_bootstrap/1]).
-export([search/3]).

-export_type([settings/0, peers/0, verdict/0, need/0]).

-type settings() :: #{hosts := [string()], timeout_ms := non_neg_integer()}.
-type verdict() :: none | searching | unanswered | refused.
%% `waits': the node has no cluster yet. `settled': its cluster has data, a majority and has grown.
-type need() :: waits | unsettled | settled.

-define(TIMEOUT_MS, 30000).
%% Findings that last for a shorter time are those of peers that start or stop.
-define(STEADY_MS, 2000).
-define(LOG_AGAIN_MS, 60000).
-define(NAMED_MAX, 5).

-record(peers,
        {settings :: quorate_neighbours:settings(),
         round :: reference() | undefined,
         known = #{} :: quorate_peer_search:known(),
         known_since = 0 :: integer(),
         findings :: [quorate_peer_search:finding()] | undefined,
         verdict :: verdict(),
         causes = [] :: [{Where :: binary(), Why :: term()}], % of the verdict
         since = 0 :: integer(),
         log_at = 0 :: integer()}).

-opaque peers() :: #peers{}.

%% @doc Checks `peers' and `peers_timeout'. `Query' is the value of DNS_CLUSTER_QUERY, which belongs
%% to the application: what is no host name there is ignored.
-spec settings(#{atom() => term()}, Query :: string()) -> {ok, settings()} | {error, string()}.
settings(#{peers_timeout := Ms}, _) when not is_integer(Ms); Ms < 0 ->
    invalid("peers_timeout is a number of milliseconds", Ms);
settings(#{peers := Off} = Given, Query) when Off =:= false; Off =:= off; Off =:= ignore ->
    settings(Given#{peers := []}, Query);
settings(#{peers := Address} = Given, Query) when is_tuple(Address) ->
    settings(Given#{peers := [Address]}, Query);
settings(#{peers := Peers} = Given, _) ->
    Hosts = [Host || is_list(Peers), Peer <- Peers, {ok, Host} <- [host(Peer)]],
    case is_list(Peers) andalso length(Hosts) =:= length(Peers) of
        true ->
            {ok, #{hosts => lists:usort(Hosts) -- ["ignore", "off", "false"],
                   timeout_ms => maps:get(peers_timeout, Given, ?TIMEOUT_MS)}};
        false ->
            invalid("peers is a list of DNS names or IP addresses, without node names and ports",
                    Peers)
    end;
settings(Given, Query) ->
    Words = string:lexemes(Query, ["\r\n" | ", \t\r\n\"'"]),
    settings(Given#{peers => [Word || Word <- Words, host(Word) =/= error]}, Query).

%% @doc Begins the search. The caller passes its unknown messages to {@link handle/4}.
-spec new(quorate_neighbours:settings()) -> peers().
new(#{peers := #{hosts := []}} = Settings) ->
    #peers{settings = Settings, findings = [], verdict = none};
new(Settings) ->
    self() ! {?MODULE, search},
    #peers{settings = Settings, verdict = searching}.

%% @doc `changed': there are other findings.
-spec handle(term(), need(), Now :: integer(), peers()) -> {changed | same, peers()}.
handle({?MODULE, search}, Need, Now, #peers{settings = Settings, round = undefined} = Peers) ->
    #{peers := #{hosts := Hosts}} = Settings,
    Fresh = forget(Need, Now, Peers),
    {_, Round} = spawn_monitor(?MODULE, search, [Hosts, Settings, Fresh#peers.known]),
    {same, Fresh#peers{round = Round}};
handle({'DOWN', Round, _, _, Reason}, Need, _, #peers{round = Round, findings = Before} = Peers) ->
    {Findings, Known} = case Reason of
                            {found, Result} -> Result;
                            _ -> {[{unanswered, <<"the search">>, Reason}], #{}}
                        end,
    _ = erlang:send_after(pause_ms(Need), self(), {?MODULE, search}),
    {case Findings of Before -> same; _ -> changed end,
     Peers#peers{round = undefined, findings = Findings, known = Known}};
handle(_, _, _, Peers) ->
    {same, Peers}.

-spec search([string()], quorate_neighbours:settings(), quorate_peer_search:known()) -> no_return().
search(Hosts, Settings, Known) ->
    exit({found, quorate_peer_search:run(Hosts, Settings, Known)}).

%% @doc Updates the verdict. `Heard': the nodes whose cluster info has arrived.
-spec review(Heard :: [node()], need(), Now :: integer(), peers()) -> peers().
review(_, _, _, #peers{findings = undefined} = Peers) ->
    Peers;
review(Heard, Need, Now, #peers{findings = Findings, verdict = Before} = Peers) ->
    Late = [{Where, Why} || {unanswered, Where, Why} <- Findings]
        ++ [{atom_to_binary(Node), no_info} || Node <- [Peer || {peer, Peer} <- Findings] -- Heard],
    {Verdict, Causes} = case {[{Where, Why} || {refused, Where, Why} <- Findings], Late} of
                            {[], []} -> {none, []};
                            {[], _} -> {unanswered, Late};
                            {Refusals, _} -> {refused, Refusals}
                        end,
    case Verdict of
        Before -> log(Need, Now, Peers#peers{causes = Causes});
        _ -> Peers#peers{verdict = Verdict, causes = Causes, since = Now, log_at = Now + ?STEADY_MS}
    end.

-spec verdict(peers()) -> verdict().
verdict(#peers{verdict = Verdict}) -> Verdict.

%% @doc Returns whether a cluster exists, or may exist. A cluster that awaits a restore creates
%% nothing, and has to start beside the remains of the cluster that it replaces.
-spec forbids_bootstrap(#{has_cluster := boolean(), awaits_restore := boolean()}, Now :: integer(),
                        peers()) -> boolean().
forbids_bootstrap(_, _, #peers{settings = #{peers := #{hosts := []}}}) -> false;
forbids_bootstrap(_, _, #peers{verdict = searching}) -> true;
forbids_bootstrap(#{awaits_restore := true}, _, _) -> false;
forbids_bootstrap(#{has_cluster := true}, _, _) -> true;
forbids_bootstrap(_, Now, #peers{verdict = unanswered, since = Since} = Peers) ->
    Now - Since < timeout_ms(Peers);
forbids_bootstrap(_, _, #peers{verdict = Verdict}) -> Verdict =:= refused.

%% @doc Warns if the node bootstraps a cluster although the search was not conclusive.
-spec log_bootstrap(peers()) -> ok.
log_bootstrap(#peers{verdict = none}) ->
    ok;
log_bootstrap(Peers) ->
    quorate_log_queue:log(warning,
        "quorate: this node bootstraps a new, empty cluster, although a cluster may "
        "exist among its peers: ~ts. It keeps looking; with found set to false it would "
        "only join", [causes(Peers)]).

%% Internals

host(Address) when is_tuple(Address) ->
    case inet:ntoa(Address) of
        {error, _} -> error;
        Text -> {ok, Text}
    end;
host(Given) ->
    try
        Text = string:trim(unicode:characters_to_list(Given), both, "[]"),
        case {inet:parse_strict_address(Text), re:run(Text, "^([\\w-]{1,63}(\\.|\\z))+\\z")} of
            {{error, _}, nomatch} -> error;
            _ -> {ok, Text}
        end
    catch
        error:_ -> error
    end.

invalid(Rule, Value) ->
    {error, lists:flatten(io_lib:format("quorate: ~s, not ~0tp", [Rule, Value]))}.

timeout_ms(#peers{settings = #{peers := #{timeout_ms := Ms}}}) -> Ms.

pause_ms(waits) -> 500;
pause_ms(unsettled) -> 2000;
pause_ms(settled) -> 10000.

%% Each refused handshake is a line in the peer's log, so only every few rounds repeat it.
forget(Need, Now, #peers{known = Known, known_since = Since} = Peers) ->
    case Known =:= #{} orelse Now - Since >= 6 * pause_ms(Need) of
        true -> Peers#peers{known = maps:filter(fun has_only_peers/2, Known), known_since = Now};
        false -> Peers
    end.

has_only_peers(_, {_, Findings}) ->
    lists:usort([element(1, Finding) || Finding <- Findings]) =:= [peer].

log(waits, Now, #peers{verdict = refused, log_at = At} = Peers) when Now >= At ->
    quorate_log_queue:log(error,
        "quorate: this node creates nothing and is not ready, because a member among its "
        "peers refuses it: ~ts. If that member belongs to another application, correct "
        "the setting peers (default: DNS_CLUSTER_QUERY); to replace its cluster from a "
        "backup, set await_restore", [causes(Peers)]),
    Peers#peers{log_at = Now + ?LOG_AGAIN_MS};
log(waits, Now, #peers{verdict = unanswered, log_at = At} = Peers) when Now >= At ->
    quorate_log_queue:log(notice,
        "quorate: this node is looking for its cluster, and waits ~b ms (peers_timeout) "
        "for answers: ~ts", [timeout_ms(Peers), causes(Peers)]),
    Peers#peers{log_at = Now + ?LOG_AGAIN_MS};
log(_, _, Peers) ->
    Peers.

causes(#peers{causes = Causes}) ->
    lists:join(", ", [[Where, " (", cause(Why), ")"]
                      || {Where, Why} <- lists:sublist(Causes, ?NAMED_MAX)]).

cause(cookie) ->
    "it has another cookie; give all releases the same cookie, for example by RELEASE_COOKIE";
cause(handshake) ->
    "the handshake fails; all nodes need the same -proto_dist, and certificates of the same CA";
cause(name) ->
    "no connection by that name; its host must resolve here, and all nodes need the same cookie, "
    "and either short or long names";
cause(not_running) -> "Quorate is starting or stopping there";
cause(no_info) -> "it hasn't sent its cluster info";
cause(Other) -> io_lib:format("~0tP", [Other, 10]).
