%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks and completes the settings of the application. Pure: the result depends on the
%% arguments alone.
%%
%% ```
%%   autostart    true | false: the supervisor is started by yours, see
%%                quorate:child_spec/1
%%   member       embedded (default): a member beside this node
%%                {supervised, #{name, data_dir, listen, members, join, daemon_path}}
%%                {existing, [Node]}: standalone members
%%                local: none; this node alone keeps the states (quorate_local)
%%   name         node name of the embedded member; that of the one that data_dir belongs
%%                to, else quorate-<this node's name>
%%   members      [{Name, {Address, Port}}], the first voters, including its own
%%   join         [{Name, {Address, Port}}], in place of members: some of the
%%                cluster that the embedded member is to be added to
%%   data_dir     directory of the embedded member; temporary: an empty one for each run
%%   listen       {Address, Port}, port 0: any
%%   daemon_path  the program
%%   tls          #{cert_file, key_file, ca_file, verify_name, optional} of the embedded member;
%%                needed where this node speaks TLS
%%   cookie_file  file with the cookie of this node and its embedded member, which is watched
%%   settings     #{Name => Value}: other settings of the embedded member, by the names of its
%%                options; Value is a word, a number, a text, or a list of these
%%   postgres_url  URL of the database for states; the member gets it in its environment
%%   state_store  members or postgres: where new sandboxes keep their states
%%   postgres_durability  server, or service: a managed service keeps all commits
%%   adopt_after  ms without a heartbeat, after which a new cluster adopts an earlier one's states
%%   postgres_failover  true: any one node that reaches the database takes over
%%   cluster      its name: only clusters with the same name merge
%%   cluster_size  a new cluster creates nothing before it has this many nodes
%%   found        false: the embedded member joins a cluster, and never bootstraps
%%   bootstrap_wait  ms that a node with an empty disk waits for peers before it bootstraps
%%   peers        DNS names or addresses at which a node looks for its cluster (quorate_peers)
%%   peers_timeout  ms for which a new node waits for those that don't answer
%%   vote         false: the embedded member gets no vote in a cluster that it joins; the default
%%                with capacity sandboxes 0, a temporary data_dir, and in a FLAME runner
%%   await_replicas  false: a new member is ready before the states are copied; for volumes
%%   on_stop      auto, keep_size, leave or stay: when a graceful stop hands over vote and replicas
%%   expected_nodes  workers that the embedded member counts as missing while they have no lease
%%   stop_timeout  milliseconds from SIGTERM to the exit of the embedded member
%%   zone         the availability zone of this node and its embedded member
%%   capacity     #{cpu, memory, sandboxes} of this node as a worker
%%   max_load     #{cpu, memory}: percent in use from which on this node refuses to
%%                start sandboxes
%%   isolation    #{keeper, bubblewrap, cgroup}: how this node isolates sandboxes
%%   releases     #{App => #{schema, check}}, or [App]: applications that take part in deployments
%%   limits       #{Name => #{concurrency, rate, per_tenant}} for jobs (quorate_limit)
%%   tree_rules   rules for the children of all trees (quorate_tree_config)
%%   tree_accepts #{Module => [Hint]}: hints about trees that are harmless (quorate_tree_warnings)
%%   tree_carry   all, or state for the behavior of 0.9.0 (quorate_tree_carry)
%%   tree_call_grace  how long a saved call may outlast its timeout before its tree rolls back
%%   tree_retry_timers  true: a timer that keeps crashing its process is sent again after pauses
%%   time_zone_database  a Calendar.TimeZoneDatabase for cron timers; by default Elixir's
%%   local_keys   true: in tests, any process may take a key of a tree (quorate_tree_local_keys)
%%   lookups      memory: names are looked up on this node where that is possible;
%%                cluster: always by a linearizable read
%%   ownership_journal  #{dir, size} of this node's ownership journal, or off;
%%                16 MiB beside the embedded member, unless it says otherwise
%% '''
-module(quorate_app_settings).

-export([read/3, arguments/1, of_node/0]).

-export_type([config/0, member/0, settings/0]).

%% The settings that only the application has, and those whose name a member has too.
-define(OF_NODE, [autostart, members, daemon_path, tls, settings, adopt_after, peers, peers_timeout,
                  cluster, capacity, max_load, lookups, ownership_journal, limits, bootstrap_wait,
                  stop_timeout, isolation, releases, time_zone_database, tree_rules, tree_carry,
                  tree_accepts,
                  tree_call_grace, tree_retry_timers, local_keys]).
-define(OF_BOTH, [member, name, join, data_dir, listen, cookie_file, postgres_durability,
                  cluster_size, found, on_stop, await_replicas, zone, vote, postgres_url,
                  state_store, expected_nodes, postgres_failover]).
-define(JOURNAL_SETTINGS, [dir, size]).
-define(JOURNAL_SIZE, 16 * 1024 * 1024).
-define(JOURNAL_SIZE_MIN, 262144).
-define(MEMBER_SETTINGS,
        [name, members, join, data_dir, listen, daemon_path, tls, settings, cluster_size, found,
         await_replicas, expected_nodes,
         on_stop, vote, postgres_url, state_store, adopt_after, postgres_durability,
         postgres_failover]).
-define(SIZE_MAX, 1000).
-define(ZONE_SIZE_MAX, 255).
-define(TLS_SETTINGS, [cert_file, key_file, ca_file, verify_name, optional]).

-type settings() :: [{atom(), term()}].
-type address() :: {Host :: string() | binary() | inet:ip_address(), inet:port_number()}.
-type member() :: #{name := node(), data_dir := file:filename_all(),
                    listen := address(), members := [{node(), address()}],
                    join := [{node(), address()}],
                    daemon_path := file:filename_all() | undefined,
                    tls := tls() | none, postgres_url => fun(() -> string()),
                    environment => [{string(), string()}],
                    settings => [{Option :: string(), string()}]}.
-type tls() :: #{cert_file := file:filename_all(), key_file := file:filename_all(),
                 ca_file := file:filename_all(), verify_name => strict | off,
                 optional => boolean()}.
-type config() :: #{own := member() | none, others := [node()], cluster := binary(),
                    lookups := quorate_lookup:where(), stop_timeout => pos_integer(),
                    zone => binary(), time_zone_database => module(), local_keys => boolean(),
                    tree_rules => quorate_tree_config:rules(), tree_carry => all | state,
                    tree_call_grace => pos_integer(), tree_retry_timers => boolean(),
                    tree_accepts => quorate_tree_config:accepted(),
                    bootstrap_wait => non_neg_integer(), cookie_file => file:filename_all(),
                    releases => quorate_release:settings(), peers => quorate_peers:settings(),
                    limits => #{quorate_limit:name() => quorate_limit:limit()},
                    isolation => quorate_keepers:settings(), journal := quorate_journal:config(),
                    capacity := #{cpu => non_neg_integer(),
                                  memory => non_neg_integer(),
                                  sandboxes => non_neg_integer()},
                    max_load := quorate_admission:max_load()}.

-type defaults() :: #{data_dir := fun((node()) -> file:filename_all()),
                      temporary := fun(() -> file:filename_all()),
                      owner := fun((file:filename_all()) -> {ok, binary()} | none),
                      host := fun((string()) -> string() | inet:ip6_address()),
                      is_runner => boolean(), dns_query => string(), zone => string(),
                      stop_timeout => string()}.

%% @doc Returns the configuration of this node, or an error in one line. `Defaults' has
%% functions that find a data directory, its owner, and the address of a host.
-spec read(settings(), node(), defaults()) -> {ok, config()} | {error, string()}.
read(Given, Node, Defaults) ->
    case quorate_setting:normalize(Given) of
        {ok, Settings} -> check(Settings, Node, Defaults);
        {error, Text} -> {error, Text}
    end.

check(Settings, Node, Defaults) ->
    try
        Known = known(Settings, ?OF_NODE ++ ?OF_BOTH),
        Member = member(maps:get(member, Known, embedded), Known, Node, Defaults),
        Journal = journal(maps:get(ownership_journal, Known, #{}), Member, Node, Defaults),
        Waiting = lists:foldl(fun maps:merge/2, Member,
                              [bootstrap_wait(Known), stop_timeout(Known, Defaults),
                               cookie_file(Known), zone(Known, Defaults), limits(Known),
                               tree_accepts(Known),
                               local_keys(Known), tree_call_grace(Known),
                               tree_retry_timers(Known),
                               time_zone_database(Known), tree_rules(Known), tree_carry(Known),
                               isolation(Known), releases(Known), peers(Known, Member, Defaults)]),
        {ok, Waiting#{capacity => capacity(maps:get(capacity, Known, #{})), journal => Journal,
                      max_load => max_load(maps:get(max_load, Known, #{})),
                      lookups => lookups(maps:get(lookups, Known, memory)),
                      cluster => cluster(maps:get(cluster, Known, default))}}
    catch
        throw:{invalid, Text} -> {error, Text}
    end.

%% @doc Returns the settings that no member has.
-spec of_node() -> [atom()].
of_node() -> ?OF_NODE.

%% @doc Returns the command line of the member.
-spec arguments(member()) -> [file:filename_all()].
arguments(#{settings := Settings} = Member) ->
    arguments(maps:remove(settings, Member))
    ++ lists:append([[Option, Text] || {Option, Text} <- Settings]);
arguments(#{name := Name, data_dir := DataDir, listen := Listen, members := Members,
            join := Join, tls := Tls}) ->
    ["start", "--supervised", "--name", atom_to_list(Name), "--data-dir", DataDir,
     "--listen", address_text(Listen)]
    ++ named_arguments("--member", Members)
    ++ named_arguments("--join", Join)
    ++ tls_arguments(Tls).

%% Internals

tree_rules(#{tree_rules := Given}) ->
    case quorate_tree_config:check(Given) of
        {ok, Rules} -> #{tree_rules => Rules};
        {error, Text} -> throw({invalid, Text})
    end;
tree_rules(_) ->
    #{}.

tree_accepts(#{tree_accepts := Given}) ->
    case quorate_tree_config:check_accepts(Given) of
        {ok, Accepted} -> #{tree_accepts => Accepted};
        {error, Text} -> throw({invalid, Text})
    end;
tree_accepts(_) ->
    #{}.

tree_carry(#{tree_carry := What}) when What =/= all, What =/= state ->
    invalid("tree_carry is all or state, not ~0tp", [What]);
tree_carry(Known) ->
    maps:with([tree_carry], Known).

tree_call_grace(#{tree_call_grace := Ms}) ->
    case quorate_tree_config:check_call_grace(Ms) of
        ok ->
            #{tree_call_grace => Ms};
        {error, {Min, Max}} ->
            invalid("tree_call_grace is a number of milliseconds from ~b to ~b, not ~0tp",
                    [Min, Max, Ms])
    end;
tree_call_grace(_) ->
    #{}.

tree_retry_timers(#{tree_retry_timers := Other}) when not is_boolean(Other) ->
    invalid("tree_retry_timers is true or false, not ~0tp", [Other]);
tree_retry_timers(Known) ->
    maps:with([tree_retry_timers], Known).

local_keys(#{local_keys := IsOn}) when is_boolean(IsOn) ->
    case IsOn andalso quorate_mode:is_release() of
        true -> invalid("local_keys is only for tests, because each node could run its own copy of "
                        "a process; move it to config/test.exs", []);
        false -> #{local_keys => IsOn}
    end;
local_keys(#{local_keys := Other}) ->
    invalid("local_keys is true or false, not ~0tp", [Other]);
local_keys(#{}) ->
    #{}.

releases(#{releases := Given}) ->
    case quorate_release:settings(Given) of
        {ok, Releases} -> #{releases => Releases};
        {error, Text} -> throw({invalid, Text})
    end;
releases(_) ->
    #{}.

%% In the order in which the member reads it. A platform passes an empty text if it has no zones.
zone(#{settings := #{zone := Given}}, _) ->
    zone(Given);
zone(#{zone := Given}, _) ->
    zone(Given);
zone(_, Defaults) ->
    case quorate_setting:normalize([{zone, maps:get(zone, Defaults, "")}]) of
        {ok, [{zone, Given}]} -> zone(Given);
        {error, Text} -> throw({invalid, Text})
    end.

zone(Given) when is_atom(Given) ->
    zone(atom_to_binary(Given));
zone(Given) when is_integer(Given) ->
    zone(integer_to_binary(Given));
zone(Given) ->
    try unicode:characters_to_binary(string:trim(Given)) of
        <<>> -> #{};
        Zone when byte_size(Zone) =< ?ZONE_SIZE_MAX -> #{zone => Zone};
        _ -> invalid("zone is a name of at most ~b bytes", [?ZONE_SIZE_MAX])
    catch
        error:_ -> invalid("zone is a name, not ~0tp", [Given])
    end.

%% Only clusters that form automatically look for peers.
peers(Settings, Member, Defaults) ->
    case {quorate_peers:settings(Settings, maps:get(dns_query, Defaults, "")), Member} of
        {{error, Text}, _} -> throw({invalid, Text});
        {{ok, #{hosts := [_ | _]} = Peers}, #{own := #{members := [], join := []}}} ->
            #{peers => Peers};
        _ -> #{}
    end.

named_arguments(Flag, Members) ->
    lists:append([[Flag, atom_to_list(Name) ++ "=" ++ address_text(Address)]
                  || {Name, Address} <- Members]).

tls_arguments(none) ->
    [];
tls_arguments(#{cert_file := Cert, key_file := Key, ca_file := Ca} = Tls) ->
    Optional = case Tls of
                   #{optional := true} -> ["--tls-optional=true"];
                   #{} -> []
               end,
    ["--tls-cert-file", Cert, "--tls-key-file", Key, "--tls-ca-file", Ca,
     "--verify-name", atom_to_list(maps:get(verify_name, Tls, strict)) | Optional].

known(Settings, Allowed) when is_list(Settings) ->
    known(maps:from_list(Settings), Allowed);
known(#{} = Settings, Allowed) ->
    case maps:keys(Settings) -- Allowed of
        [] -> Settings;
        [Unknown | _] -> invalid("unknown setting ~0tp; the settings are ~0tp", [Unknown, Allowed])
    end;
known(Other, _) ->
    invalid("settings are a list of pairs or a map, not ~0tp", [Other]).

member({existing, Nodes}, #{expected_nodes := [_ | _]}, _, _) when Nodes =/= [local] ->
    invalid("expected_nodes has no effect without an embedded member; set it on each standalone "
            "member instead", []);
member({existing, [_ | _] = Nodes}, _, _, _) ->
    #{own => none, others => [node_name(existing, Name) || Name <- Nodes]};
member(embedded, Settings, Node, Defaults) ->
    own(Settings, Node, Defaults);
member({supervised, Own}, Settings, Node, Defaults) ->
    own(maps:merge(Settings, known(Own, ?MEMBER_SETTINGS)), Node, Defaults);
member(Other, _, _, _) ->
    invalid("member is embedded, local, {supervised, Settings} or {existing, Nodes}, not ~0tp",
            [Other]).

own(#{data_dir := temporary} = Settings, Node, #{temporary := Temporary} = Defaults) ->
    own(Settings#{data_dir := default_dir(fun(_) -> Temporary() end, Node)}, Node, Defaults);
own(Settings, Node, #{data_dir := DataDir, host := HostAddress} = Defaults) ->
    [_, Host] = string:split(atom_to_list(Node), "@"),
    Name = case Settings of
               #{name := Given} -> node_name(name, Given);
               #{} -> default_name(Node, Host, Settings, Defaults)
           end,
    Voters = [voter(members, Voter) || Voter <- list(members, Settings)],
    Join = [voter(join, Voter) || Voter <- list(join, Settings)],
    ok = check_voter(Name, Voters),
    ok = check_join(Name, Voters, Join),
    Own = #{name => Name, members => Voters, join => Join,
            data_dir => path(data_dir, Settings, fun() -> default_dir(DataDir, Node) end),
            daemon_path => path(daemon_path, Settings, fun() -> undefined end),
            tls => tls(maps:get(tls, Settings, none)),
            listen => listen(Settings, Name, Voters, fun() -> {HostAddress(Host), 0} end)},
    Named = with_environment(Settings, Defaults, Own),
    Formed = with_expected(Settings, with_readiness(Settings, formed(Settings, Named))),
    #{own => with_options(maps:get(settings, Settings, #{}),
                          with_store(Settings, with_vote(Settings, Defaults, Formed))),
      others => [Voter || {Voter, _} <- Voters ++ Join, Voter =/= Name]}.

%% Without a list of members, the cluster forms and grows automatically.
formed(Settings, #{members := [], join := []} = Own) ->
    Own#{settings => [{"--voters", "3"}] ++ waits_for(Settings) ++ founds(Settings)
             ++ stops(Settings)};
formed(Settings, Own) ->
    case [Key || Key <- [cluster_size, found, on_stop, peers], is_map_key(Key, Settings)] of
        [] -> Own;
        [Key | _] -> invalid("~0tp can't be combined with members or join; it applies to clusters "
                             "that form automatically",
                             [Key])
    end.

waits_for(#{cluster_size := Size}) when is_integer(Size), Size >= 0, Size =< ?SIZE_MAX ->
    [{"--cluster-size", integer_to_list(Size)}];
waits_for(#{cluster_size := Other}) ->
    invalid("cluster_size is a number up to ~b, not ~0tp", [?SIZE_MAX, Other]);
waits_for(#{}) ->
    [].

founds(#{found := Founds}) when is_boolean(Founds) -> [{"--found", atom_to_list(Founds)}];
founds(#{found := Other}) -> invalid("found must be true or false, not ~0tp", [Other]);
founds(#{}) -> [].

stops(#{on_stop := How}) when How =:= auto; How =:= leave; How =:= stay; How =:= keep_size ->
    [{"--on-stop", atom_to_list(How)}];
stops(#{on_stop := Other}) ->
    invalid("on_stop is auto, keep_size, leave or stay, not ~0tp", [Other]);
stops(#{}) -> [].

%% Without a time of its own, the node takes that of its member.
stop_timeout(#{stop_timeout := _} = Settings, _) ->
    stop_timeout(Settings);
stop_timeout(#{member := {supervised, #{settings := OfMember}}} = Settings, Defaults) ->
    stop_timeout(maps:remove(member, Settings#{settings => OfMember}), Defaults);
stop_timeout(#{settings := #{stop_timeout_ms := Given}}, _) ->
    parse_stop_timeout("stop_timeout_ms", Given);
stop_timeout(_, Defaults) ->
    case string:trim(maps:get(stop_timeout, Defaults, "")) of
        "" -> #{};
        Text -> parse_stop_timeout("QUORATE_STOP_TIMEOUT_MS", Text)
    end.

parse_stop_timeout(Source, Given) ->
    case quorate_setting:normalize([{stop_timeout, Given}]) of
        {ok, [{_, Ms}]} when is_integer(Ms), Ms >= 100, Ms =< 86400000 -> #{stop_timeout => Ms};
        _ -> invalid("~s is a duration from 100ms to 1d, not ~0tp", [Source, Given])
    end.

stop_timeout(#{stop_timeout := Ms}) when is_integer(Ms), Ms >= 100, Ms =< 86400000 ->
    #{stop_timeout => Ms};
stop_timeout(#{stop_timeout := Other}) ->
    invalid("stop_timeout is a number of milliseconds from 100 to 86400000, not ~0tp", [Other]);
stop_timeout(#{}) ->
    #{}.

with_readiness(Settings, Own) ->
    Timeout = [{stop_timeout_ms, Ms} || Ms <- maps:values(stop_timeout(Settings))],
    with_options(Timeout ++ maps:to_list(maps:with([await_replicas], Settings)), Own).

with_expected(Settings, Own) ->
    case lists:uniq([node_name(expected_nodes, Name) || Name <- list(expected_nodes, Settings)]) of
        [] -> Own;
        Nodes -> with_options(#{expected_nodes => Nodes}, Own)
    end.

with_vote(Settings, Defaults, Own) ->
    case maps:get(vote, Settings, not is_short_lived(Settings, Defaults, Own)) of
        true -> Own;
        false -> Own#{settings => maps:get(settings, Own, []) ++ [{"--vote", "false"}]};
        Other -> invalid("vote must be true or false, not ~0tp", [Other])
    end.

%% The URL is inside a fun, so that no crash report shows its password.
with_store(#{postgres_url := Hidden} = Settings, Own) when is_function(Hidden, 0) ->
    with_store(Settings#{postgres_url := Hidden()}, Own);
with_store(#{postgres_url := Given} = Settings, Own) ->
    try unicode:characters_to_list(Given) of
        [_ | _] = Url ->
            with_store(maps:remove(postgres_url, Settings), Own#{postgres_url => fun() -> Url end});
        _ ->
            invalid("postgres_url must be a non-empty string", [])
    catch
        error:badarg -> invalid("postgres_url must be a non-empty string", [])
    end;
with_store(#{adopt_after := Ms} = Settings, Own) when is_integer(Ms), Ms >= 0, Ms =< 86400000 ->
    with_store(maps:remove(adopt_after, Settings), add_option(adopt_after_ms, Ms, Own));
with_store(#{adopt_after := Other}, _) ->
    invalid("adopt_after is a number of milliseconds up to 86400000, not ~0tp", [Other]);
with_store(#{postgres_durability := By} = Settings, Own) when By =:= server; By =:= service ->
    with_store(maps:remove(postgres_durability, Settings),
               add_option(postgres_durability, By, Own));
with_store(#{postgres_durability := Other}, _) ->
    invalid("postgres_durability must be server or service, not ~0tp", [Other]);
with_store(#{postgres_failover := IsOn} = Settings, Own) when is_boolean(IsOn) ->
    with_store(maps:remove(postgres_failover, Settings), add_option(postgres_failover, IsOn, Own));
with_store(#{postgres_failover := Other}, _) ->
    invalid("postgres_failover must be true or false, not ~0tp", [Other]);
with_store(#{state_store := Store}, Own) when Store =:= members; Store =:= postgres ->
    add_option(state_store, Store, Own);
with_store(#{state_store := Other}, _) ->
    invalid("state_store must be members or postgres, not ~0tp", [Other]);
with_store(#{}, Own) ->
    Own.

add_option(Key, Value, Own) ->
    Own#{settings => maps:get(settings, Own, []) ++ [option(Key, Value)]}.

%% Not as options, which the program of an earlier release would refuse.
with_environment(Settings, Defaults, #{data_dir := Dir} = Own) ->
    Name = uri_string:quote(cluster(maps:get(cluster, Settings, default))),
    Cluster = case Name of
                  <<"default">> -> [];
                  _ -> [{"QUORATE_POSTGRES_CLUSTER", unicode:characters_to_list(Name)}]
              end,
    Hold = case is_temporary(Dir, Defaults) of
               true -> [{"QUORATE_POSTGRES_HOLD", "false"}];
               false -> []
           end,
    Zone = case zone(maps:with([zone], Settings), #{}) of
               #{zone := Given} -> [{"QUORATE_ZONE", unicode:characters_to_list(Given)}];
               #{} -> []
           end,
    case Cluster ++ Hold ++ Zone of
        [] -> Own;
        Variables -> Own#{environment => Variables}
    end.

is_temporary(Dir, Defaults) ->
    try (maps:get(temporary, Defaults))() =:= Dir catch error:_ -> false end.

%% Such a node is likely to halt, and to take its vote along.
is_short_lived(_, #{is_runner := true}, _) ->
    true;
is_short_lived(Settings, Defaults, #{data_dir := Dir}) ->
    maps:get(sandboxes, capacity(maps:get(capacity, Settings, #{})), any) =:= 0
        orelse is_temporary(Dir, Defaults).

%% Settings that the member alone understands, as its options. It knows their names, and
%% says what is wrong with them.
with_options(Given, Own) when Given =:= #{}; Given =:= [] ->
    Own;
with_options([{_, _} | _] = Given, Own) ->
    with_options(maps:from_list(Given), Own);
with_options(#{} = Given, Own) ->
    Options = lists:append([options(Key, Value)
                            || {Key, Value} <- lists:sort(maps:to_list(Given))]),
    Own#{settings => [Default || {Option, _} = Default <- maps:get(settings, Own, []),
                                 not lists:keymember(Option, 1, Options)] ++ Options};
with_options(Other, _) ->
    invalid("settings is a map of names and values, not ~0tp", [Other]).

options(Key, [Value | _] = Values) when not is_integer(Value) ->
    [option(Key, One) || One <- Values];
options(Key, Value) ->
    [option(Key, Value)].

option(postgres_url, _) ->
    invalid("postgres_url is not allowed in settings, which other users can see; give it beside "
            "them", []);
option(Key, Value) when is_atom(Key) ->
    Option = "--" ++ [case C of $_ -> $-; _ -> C end || C <- atom_to_list(Key)],
    case lists:member(Option, own_options()) of
        true -> invalid("~0tp is not allowed in settings; the application sets it from its own "
                        "setting of that purpose", [Key]);
        false -> {Option, option_text(Key, Value)}
    end;
option(Key, _) ->
    invalid("the names in settings are atoms, not ~0tp", [Key]).

option_text(_, Value) when is_atom(Value) -> atom_to_list(Value);
option_text(_, Value) when is_integer(Value) -> integer_to_list(Value);
option_text(Key, Value) ->
    try unicode:characters_to_list(Value) of
        [_ | _] = Text -> Text;
        _ -> wrong_option(Key, Value)
    catch
        error:badarg -> wrong_option(Key, Value)
    end.

-spec wrong_option(atom(), term()) -> no_return().
wrong_option(Key, Value) ->
    invalid("~0tp in settings is a word, a number or a text, not ~0tp", [Key, Value]).

%% Those that the application may give.
own_options() ->
    Address = {"", 0},
    [Option || "--" ++ _ = Option <- arguments(#{name => '', data_dir => "", listen => Address,
                                                 members => [{'', Address}],
                                                 join => [{'', Address}],
                                                 daemon_path => undefined,
                                                 tls => #{cert_file => "", key_file => "",
                                                          ca_file => ""}})].

%% The user's data directory is below the home directory, and a container or a
%% service may have none.
default_dir(DataDir, Node) ->
    try DataDir(Node)
    catch error:_ -> invalid("HOME is not set, so no data directory is known; set data_dir, or "
                             "with existing members the dir of ownership_journal", [])
    end.

%% A member keeps the name in its data, even if this node has another name today. A name on
%% another host would lead other nodes there.
default_name(Node, Host, #{data_dir := _} = Settings, #{owner := Owner}) ->
    case Owner(path(data_dir, Settings, fun() -> undefined end)) of
        {ok, Name} ->
            case string:split(unicode:characters_to_list(Name), "@") of
                [_, Host] -> binary_to_atom(Name); % allowed: our own name
                _ -> default_name(Node)
            end;
        _ ->
            default_name(Node)
    end;
default_name(Node, _, _, _) ->
    default_name(Node).

default_name(Node) ->
    binary_to_atom(<<"quorate-", (atom_to_binary(Node))/binary>>). % allowed: our own name

list(Key, Settings) ->
    case maps:get(Key, Settings, []) of
        List when is_list(List) -> List;
        Other -> invalid("~0tp is a list, not ~0tp", [Key, Other])
    end.

voter(Key, {Name, Address}) -> {node_name(Key, Name), address(Key, Address)};
voter(Key, Other) -> invalid("~0tp has {Name, {Address, Port}}, not ~0tp", [Key, Other]).

check_voter(_, []) ->
    ok;
check_voter(Name, Voters) ->
    case lists:keymember(Name, 1, Voters) of
        true -> ok;
        false -> invalid("members must include the embedded member ~0tp", [Name])
    end.

check_join(_, _, []) ->
    ok;
check_join(Name, [], Join) ->
    case lists:keymember(Name, 1, Join) of
        true -> invalid("join includes the embedded member ~0tp; list only existing "
                        "members", [Name]);
        false -> ok
    end;
check_join(_, _, _) ->
    invalid("give either members (the initial voters of a new cluster) or join (members of an "
            "existing cluster), not both", []).

%% Values from the environment are strings.
node_name(_, Name) when is_atom(Name), Name =/= undefined, Name =/= nil ->
    Name;
node_name(Key, Given) ->
    try unicode:characters_to_binary(Given) of
        Text when is_binary(Text), byte_size(Text) < 256 ->
            case [Part || Part <- binary:split(Text, <<"@">>, [global]), Part =/= <<>>] of
                [_, _] -> binary_to_atom(Text); % allowed: from the settings
                _ -> wrong_name(Key, Given)
            end;
        _ ->
            wrong_name(Key, Given)
    catch
        error:badarg -> wrong_name(Key, Given)
    end.

-spec wrong_name(atom(), term()) -> no_return().
wrong_name(Key, Given) ->
    invalid("a node name in ~0tp is NAME@HOST, not ~0tp", [Key, Given]).

%% A voter listens where the others will look for it.
listen(#{listen := Address}, _, _, _) ->
    address(listen, Address);
listen(_, Name, Voters, Default) ->
    case lists:keyfind(Name, 1, Voters) of
        {Name, Address} -> Address;
        false -> Default()
    end.

address(_, {Host, Port} = Address)
  when is_integer(Port), Port >= 0, Port < 65536,
       (is_list(Host) orelse is_binary(Host) orelse is_tuple(Host)) ->
    Address;
address(Key, Other) ->
    invalid("an address in ~0tp is {Address, Port}, not ~0tp", [Key, Other]).

path(Key, Settings, Default) ->
    case Settings of
        #{Key := Path} when is_list(Path); is_binary(Path) -> Path;
        #{Key := Other} -> invalid("~0tp is a path, not ~0tp", [Key, Other]);
        #{} -> Default()
    end.

cookie_file(#{cookie_file := _} = Settings) ->
    #{cookie_file => path(cookie_file, Settings, fun() -> undefined end)};
cookie_file(#{}) ->
    #{}.

tls(none) ->
    none;
tls(Given) ->
    Tls = known(Given, ?TLS_SETTINGS),
    Files = [cert_file, key_file, ca_file],
    case [Key || Key <- Files, not is_map_key(Key, Tls)] of
        [] -> ok;
        [Missing | _] -> invalid("tls needs ~0tp too", [Missing])
    end,
    _ = [path(Key, Tls, fun() -> undefined end) || Key <- Files],
    _ = is_boolean(maps:get(optional, Tls, false))
        orelse invalid("optional must be true or false, not ~0tp", [maps:get(optional, Tls)]),
    case maps:get(verify_name, Tls, strict) of
        Verify when Verify =:= strict; Verify =:= off -> Tls;
        Other -> invalid("verify_name must be strict or off, not ~0tp", [Other])
    end.

capacity(#{} = Capacity) ->
    case [Pair || {Key, Value} = Pair <- maps:to_list(Capacity),
                  not lists:member(Key, [cpu, memory, sandboxes])
                      orelse not is_integer(Value) orelse Value < 0] of
        [] -> Capacity;
        [Wrong | _] -> invalid("capacity has numbers for cpu, memory, sandboxes, not ~0tp", [Wrong])
    end;
capacity(Other) ->
    invalid("capacity is a map, not ~0tp", [Other]).

max_load(#{} = MaxLoad) ->
    case [Pair || {Key, Value} = Pair <- maps:to_list(MaxLoad),
                  not lists:member(Key, [cpu, memory])
                      orelse not is_integer(Value) orelse Value < 1 orelse Value > 100] of
        [] -> MaxLoad;
        [Wrong | _] -> invalid("max_load has numbers from 1 to 100 for cpu and memory, not ~0tp",
                               [Wrong])
    end;
max_load(Other) ->
    invalid("max_load is a map, not ~0tp", [Other]).

isolation(#{isolation := Given}) ->
    #{isolation => maps:map(fun isolation/2, known(Given, [keeper, bubblewrap, cgroup]))};
isolation(#{}) ->
    #{}.

isolation(bubblewrap, Use) when Use =:= auto; Use =:= required; Use =:= off -> Use;
isolation(bubblewrap, Other) -> invalid("bubblewrap is auto, required or off, not ~0tp", [Other]);
isolation(cgroup, Dirs) when length(Dirs) =< 4 -> [isolation(directory, Dir) || Dir <- Dirs];
isolation(Key, Path) ->
    case Key =/= cgroup andalso (is_list(Path) orelse is_binary(Path))
        andalso filename:pathtype(Path) =:= absolute of
        true -> Path;
        false -> invalid("in isolation, keeper is an absolute path and cgroup has up to four; "
                         "not ~0tp", [Path])
    end.

limits(#{limits := Given}) ->
    case quorate_limit:parse_all(Given) of
        {ok, Limits} -> #{limits => Limits};
        {error, Why} -> invalid("in limits, ~ts", [Why])
    end;
limits(#{}) ->
    #{}.

time_zone_database(#{time_zone_database := Module}) when is_atom(Module) ->
    #{time_zone_database => Module};
time_zone_database(#{time_zone_database := Other}) ->
    invalid("time_zone_database is a module, not ~0tp", [Other]);
time_zone_database(#{}) ->
    #{}.

lookups(Where) when Where =:= memory; Where =:= cluster -> Where;
lookups(Other) -> invalid("lookups must be memory or cluster, not ~0tp", [Other]).

bootstrap_wait(#{bootstrap_wait := Ms}) when is_integer(Ms), Ms >= 0 ->
    #{bootstrap_wait => Ms};
bootstrap_wait(#{bootstrap_wait := Other}) ->
    invalid("bootstrap_wait is a number of milliseconds, not ~0tp", [Other]);
bootstrap_wait(#{}) ->
    #{}.

cluster(Name) when is_atom(Name) ->
    atom_to_binary(Name);
cluster(Name) ->
    try unicode:characters_to_binary(Name) of
        Text when is_binary(Text), Text =/= <<>>, byte_size(Text) < 256 -> Text;
        _ -> invalid("cluster is a name, not ~0tp", [Name])
    catch
        error:badarg -> invalid("cluster is a name, not ~0tp", [Name])
    end.

journal(off, _, _, _) ->
    off;
journal(Given, Member, Node, #{data_dir := DataDir}) ->
    Settings = known(Given, ?JOURNAL_SETTINGS),
    Dir = case Member of
              #{own := #{data_dir := Own}} -> fun() -> Own end;
              #{} -> fun() -> default_dir(DataDir, Node) end
          end,
    case maps:get(size, Settings, ?JOURNAL_SIZE) of
        Size when is_integer(Size), Size >= ?JOURNAL_SIZE_MIN ->
            #{dir => path(dir, Settings, Dir), size => Size};
        Other ->
            invalid("the size of ownership_journal is a number of bytes, at least ~b, not ~0tp",
                    [?JOURNAL_SIZE_MIN, Other])
    end.

address_text({Host, Port}) ->
    host_text(Host) ++ ":" ++ integer_to_list(Port).

host_text(Host) when tuple_size(Host) =:= 8 -> "[" ++ inet:ntoa(Host) ++ "]";
host_text(Host) when is_tuple(Host) -> inet:ntoa(Host);
host_text(Host) -> unicode:characters_to_list(Host).

-spec invalid(string(), [term()]) -> no_return().
invalid(Format, Args) ->
    throw({invalid, lists:flatten(io_lib:format("quorate: " ++ Format, Args))}).
