%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks and completes the settings of the application. Pure: the result depends on the
%% arguments alone. {@link quorate_setting_table} declares the settings. This module has those that
%% depend on each other, and builds the command line of the embedded member.
-module(quorate_app_settings).

-export([read/3, arguments/1]).

-export_type([config/0, member/0, settings/0]).

-define(JOURNAL_SETTINGS, [dir, size]).
-define(JOURNAL_SIZE, 16 * 1024 * 1024).
-define(JOURNAL_SIZE_MIN, 262144).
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
%% The further keys are the table's settings that have a type.
-type config() :: #{own := member() | none, others := [node()], journal := quorate_journal:config(),
                    stop_timeout => pos_integer(), zone => binary(),
                    cookie_file => file:filename_all(), peers => quorate_peers:settings(),
                    atom() => term()}.

-type defaults() :: #{data_dir := fun((node()) -> file:filename_all()),
                      temporary := fun(() -> file:filename_all()),
                      owner := fun((file:filename_all()) -> {ok, binary()} | none),
                      host := fun((string()) -> string() | inet:ip6_address()),
                      is_runner => boolean(), dns_query => string(), zone => string(),
                      stop_timeout => string(), is_closed => boolean()}.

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
        Known = known(Settings, names(quorate_setting_table:rows())),
        Member = member(maps:get(member, Known, embedded), Known, Node, Defaults),
        Journal = journal(maps:get(ownership_journal, Known, #{}), Member, Node, Defaults),
        Config = lists:foldl(fun maps:merge/2, Member#{journal => Journal},
                             [stop_timeout(Known, Defaults), cookie_file(Known),
                              zone(Known, Defaults), peers(Known, Member, Defaults), typed(Known)]),
        ok = check_local_keys(Config),
        {ok, Config}
    catch
        throw:{invalid, Text} -> {error, Text}
    end.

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

names(Rows) -> [Name || {Name, _} <- Rows].

%% The settings of this node that their rows can check.
typed(Known) ->
    Defaults = [{Name, Default} || {Name, #{default := Default}} <- quorate_setting_table:rows()],
    Given = [{Name, checked(Name, Row, map_get(Name, Known))}
             || {Name, Row} <- quorate_setting_table:with(type),
                is_map_key(Name, Known), not is_map_key(option, Row)],
    maps:from_list(Defaults ++ Given).

checked(Name, Row, Value) -> valid(quorate_setting_checks:check(Name, Row, Value)).

known(Settings, Allowed) -> valid(quorate_setting_checks:known(Settings, Allowed)).

valid({ok, Value}) -> Value;
valid({error, Text}) -> throw({invalid, Text}).

check_local_keys(Config) ->
    case maps:get(local_keys, Config, false) andalso quorate_mode:is_release() of
        true -> invalid("local_keys is only for tests, because each node could run its own copy of "
                        "a process; move it to config/test.exs", []);
        false -> ok
    end.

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

member({existing, Nodes}, #{expected_nodes := [_ | _]}, _, _) when Nodes =/= [local] ->
    invalid("expected_nodes has no effect without an embedded member; set it on each standalone "
            "member instead", []);
member({existing, [_ | _] = Nodes}, _, _, _) ->
    #{own => none, others => [node_name(existing, Name) || Name <- Nodes]};
member(embedded, Settings, Node, Defaults) ->
    own(Settings, Node, Defaults);
member({supervised, Own}, Settings, Node, Defaults) ->
    Allowed = names(quorate_setting_table:with(of_member)),
    own(maps:merge(Settings, known(Own, Allowed)), Node, Defaults);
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
    Complete = with_passed_on(Settings, with_url(Settings, with_vote(Settings, Defaults, Formed))),
    #{own => with_options(maps:get(settings, Settings, #{}), Complete),
      others => [Voter || {Voter, _} <- Voters ++ Join, Voter =/= Name]}.

%% Without a list of members, the cluster forms and grows automatically.
formed(Settings, #{members := [], join := []} = Own) ->
    Own#{settings => [{"--voters", "3"}] ++ waits_for(Settings) ++ founds(Settings)
             ++ stops(Settings)};
formed(#{found := _} = Settings, #{join := []} = Own) ->
    formed(maps:remove(found, Settings), Own#{settings => founds(Settings)});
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
        false -> add_option({"--vote", "false"}, Own);
        Other -> invalid("vote must be true or false, not ~0tp", [Other])
    end.

%% The URL is inside a fun, so that no crash report shows its password.
with_url(#{postgres_url := Hidden}, Own) when is_function(Hidden, 0) ->
    with_url(#{postgres_url => Hidden()}, Own);
with_url(#{postgres_url := Given}, Own) ->
    try unicode:characters_to_list(Given) of
        [_ | _] = Url -> Own#{postgres_url => fun() -> Url end};
        _ -> invalid("postgres_url must be a non-empty string", [])
    catch
        error:badarg -> invalid("postgres_url must be a non-empty string", [])
    end;
with_url(#{}, Own) ->
    Own.

with_passed_on(Settings, Own) ->
    lists:foldl(fun add_option/2, Own,
                [option(Option, checked(Name, Row, map_get(Name, Settings)))
                 || {Name, #{option := Option} = Row} <- quorate_setting_table:rows(),
                    is_map_key(Name, Settings)]).

add_option(Option, Own) ->
    Own#{settings => maps:get(settings, Own, []) ++ [Option]}.

with_environment(Settings, Defaults, #{data_dir := Dir} = Own) ->
    Given = valid(quorate_setting_checks:cluster(maps:get(cluster, Settings, default))),
    Name = uri_string:quote(Given),
    Cluster = case Name of
                  <<"default">> -> [];
                  _ -> [{"QUORATE_POSTGRES_CLUSTER", unicode:characters_to_list(Name)}]
              end,
    Hold = case is_temporary(Dir, Defaults) of
               true -> [{"QUORATE_POSTGRES_HOLD", "false"}];
               false -> []
           end,
    Zone = case zone(maps:with([zone], Settings), #{}) of
               #{zone := Text} -> [{"QUORATE_ZONE", unicode:characters_to_list(Text)}];
               #{} -> []
           end,
    %% Whoever reaches the member and has the cookie can run code on the node through it.
    Local = case {Defaults, Own} of
                {#{is_closed := true}, #{members := [], join := []}}
                  when not is_map_key(listen, Settings) -> [{"QUORATE_ONLY_LOCAL", "true"}];
                _ -> []
            end,
    case Cluster ++ Hold ++ Zone ++ Local of
        [] -> Own;
        Variables -> Own#{environment => Variables}
    end.

is_temporary(Dir, Defaults) ->
    try (maps:get(temporary, Defaults))() =:= Dir catch error:_ -> false end.

%% Such a node is likely to halt, and to take its vote along.
is_short_lived(_, #{is_runner := true}, _) ->
    true;
is_short_lived(Settings, Defaults, #{data_dir := Dir}) ->
    Capacity = valid(quorate_setting_checks:capacity(maps:get(capacity, Settings, #{}))),
    maps:get(sandboxes, Capacity, any) =:= 0 orelse is_temporary(Dir, Defaults).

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
    catch error:Reason -> invalid("~ts; set data_dir, or with existing members the dir of "
                                  "ownership_journal", [quorate_data_dir:why_unknown(Reason)])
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
