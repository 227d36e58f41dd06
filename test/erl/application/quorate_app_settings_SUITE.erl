%% SPDX-License-Identifier: Apache-2.0
%% The settings of the application.
-module(quorate_app_settings_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-export([nothing_set_gives_an_embedded_member/1, existing_members_start_no_program/1,
         a_temporary_directory_is_asked_for/1, supervised_settings_go_before_the_others/1,
         the_member_of_a_directory_keeps_its_name/1, voters_become_arguments/1,
         certificates_become_arguments/1, members_to_join_become_arguments/1,
         addresses_are_written_as_the_member_reads_them/1, mistakes_are_one_line/1,
         without_a_home_a_directory_must_be_given/1, a_cluster_grows_by_itself/1,
         other_settings_are_passed_on/1, values_as_people_type_them/1,
         misleading_values_are_refused/1, a_missing_value_names_no_zone/1,
         autostart_may_be_a_string/1, a_release_refuses_local_keys/1, the_grace_has_limits/1,
         settings_without_effect_are_accepted/1]).

-define(NODE, 'w1@127.0.0.1').
-define(JOURNAL, #{dir => {dir_of, ?NODE}, size => 16777216}).

all() ->
    [Name || {Name, 1} <- ?MODULE:module_info(exports), Name =/= module_info].

read(Settings) ->
    quorate_app_settings:read(Settings, ?NODE, #{data_dir => fun(Node) -> {dir_of, Node} end,
                                           temporary => fun() -> "/temporary" end,
                                           owner => fun owner/1, host => fun(Host) -> Host end}).

owner("/of/old") -> {ok, <<"quorate-old@127.0.0.1">>};
owner("/of/elsewhere") -> {ok, <<"quorate-old@elsewhere">>};
owner(_) -> none.

nothing_set_gives_an_embedded_member(_) ->
    ?assertEqual({ok, #{own => #{name => 'quorate-w1@127.0.0.1', data_dir => {dir_of, ?NODE},
                                 listen => {"127.0.0.1", 0}, members => [], join => [],
                                 daemon_path => undefined, tls => none,
                                 settings => [{"--voters", "3"}]},
                        others => [], capacity => #{}, max_load => #{}, journal => ?JOURNAL,
                        lookups => memory, cluster => <<"default">>}},
                 read([])).

%% The start scripts of releases pass -boot_var.
a_release_refuses_local_keys(_) ->
    ?assertMatch({ok, #{local_keys := true}}, read([{local_keys, true}])),
    Paths = [filename:dirname(code:which(Module)) || Module <- [?MODULE, quorate_app_settings]],
    {ok, Peer, _} = peer:start_link(#{connection => standard_io, wait_boot => 60000,
                                      args => ["-boot_var", "RELEASE_LIB", "lib", "-pa" | Paths]}),
    Read = fun(IsOn) -> peer:call(Peer, erlang, apply, [fun read/1, [[{local_keys, IsOn}]]], 60000)
           end,
    ?assertMatch({error, "quorate: local_keys is only for tests" ++ _}, Read(true)),
    ?assertMatch({ok, #{local_keys := false}}, Read(false)),
    peer:stop(Peer).

the_grace_has_limits(_) ->
    ?assertMatch({ok, #{tree_call_grace := 60000}}, read([{tree_call_grace, 60000}])),
    [?assertMatch({error, "quorate: tree_call_grace is a number of milliseconds" ++ _},
                  read([{tree_call_grace, Ms}])) || Ms <- [60, infinity, 3600001]].

settings_without_effect_are_accepted(_) ->
    [?assertMatch({ok, _}, read([Setting]))
     || Setting <- [{defaults, "0.13"}, {defaults, <<"0.13">>}, {tree_retry_timers, true}]],
    [?assertMatch({error, "quorate: " ++ _}, read([Setting]))
     || Setting <- [{defaults, "0.14"}, {tree_retry_timers, false}, {tree_carry, state}]],
    {ok, Config} = read([]),
    ok = quorate_setting_values:store(Config),
    ?assertEqual(60000, quorate_setting_values:current(tree_call_grace)).

a_missing_value_names_no_zone(_) ->
    [?assertEqual(read([]), read([Setting]))
     || Value <- [nil, undefined, false, true],
        Setting <- [{zone, Value}, {settings, #{zone => Value}}, {settings, [{host_id, Value}]}]],
    ?assertMatch({ok, #{zone := <<"a">>}}, read([{zone, a}])).

existing_members_start_no_program(_) ->
    ?assertEqual({ok, #{own => none, others => ['q1@h', 'q2@h'], capacity => #{cpu => 1},
                        max_load => #{}, journal => ?JOURNAL, lookups => memory,
                        cluster => <<"default">>}},
                 read([{member, {existing, ['q1@h', 'q2@h']}}, {capacity, #{cpu => 1}}])),
    %% As names come from the environment.
    ?assertMatch({ok, #{others := ['q1@h', 'q2@h']}},
                 read([{member, {existing, ["q1@h", <<"q2@h">>]}}])).

supervised_settings_go_before_the_others(_) ->
    {ok, #{own := Own}} = read([{data_dir, "/a"}, {member, {supervised, #{data_dir => "/b"}}}]),
    ?assertMatch(#{data_dir := "/b"}, Own).

a_temporary_directory_is_asked_for(_) ->
    [?assertMatch({ok, #{own := #{data_dir := "/temporary", name := 'quorate-w1@127.0.0.1'},
                         journal := #{dir := "/temporary"}}}, read(Settings))
     || Settings <- [[{data_dir, temporary}],
                     [{member, {supervised, #{data_dir => temporary}}}]]].

the_member_of_a_directory_keeps_its_name(_) ->
    Name = fun(Settings) ->
        {ok, #{own := #{name := Name}}} = read(Settings),
        Name
    end,
    ?assertEqual('quorate-old@127.0.0.1', Name([{data_dir, "/of/old"}])),
    ?assertEqual('quorate-w1@127.0.0.1', Name([{data_dir, "/of/elsewhere"}])),
    ?assertEqual('quorate-w1@127.0.0.1', Name([{data_dir, "/of/nobody"}])),
    ?assertEqual('q1@h', Name([{name, 'q1@h'}, {data_dir, "/of/old"}])).

voters_become_arguments(_) ->
    {ok, #{own := Own, others := Others}} =
        read([{name, 'q1@h'}, {data_dir, "/d"},
              {members, [{'q1@h', {"h1", 4370}}, {'q2@h', {"h2", 4371}}]}]),
    ?assertEqual(['q2@h'], Others),
    ?assertEqual(["start", "--supervised", "--name", "q1@h", "--data-dir", "/d",
                  "--listen", "h1:4370", "--member", "q1@h=h1:4370", "--member", "q2@h=h2:4371"],
                 quorate_app_settings:arguments(Own)).

members_to_join_become_arguments(_) ->
    Join = [{'q1@h', {"h1", 4370}}],
    Own = [{name, 'q9@h'}, {data_dir, "/d"}, {listen, {"h9", 4370}}],
    {ok, #{own := #{} = Member, others := ['q1@h']}} = read([{join, Join} | Own]),
    ?assertEqual(["start", "--supervised", "--name", "q9@h", "--data-dir", "/d",
                  "--listen", "h9:4370", "--join", "q1@h=h1:4370"],
                 quorate_app_settings:arguments(Member)),
    ?assertMatch({error, "quorate: join includes the embedded member" ++ _},
                 read([{join, [{'q9@h', {"h", 1}}]} | Own])),
    ?assertMatch({error, "quorate: give either members" ++ _},
                 read([{join, Join}, {members, [{'q9@h', {"h", 1}}]} | Own])),
    ?assertMatch({error, "quorate: join has {Name, {Address, Port}}" ++ _},
                 read([{join, [q1]} | Own])).

certificates_become_arguments(_) ->
    Tls = #{cert_file => "c", key_file => "k", ca_file => "a"},
    Verify = fun(Settings) ->
        {ok, #{own := Own}} = read([{data_dir, "/d"}, {tls, Settings}]),
        lists:nthtail(8, quorate_app_settings:arguments(Own)) -- ["--voters", "3"]
    end,
    Files = ["--tls-cert-file", "c", "--tls-key-file", "k", "--tls-ca-file", "a", "--verify-name"],
    ?assertEqual(Files ++ ["strict"], Verify(Tls)),
    ?assertEqual(Files ++ ["off"], Verify(Tls#{verify_name => off})).

%% A cluster that no list has set up grows by itself, and only with others of its name.
a_cluster_grows_by_itself(_) ->
    Voters = fun(Settings) ->
        {ok, #{own := Own}} = read([{data_dir, "/d"} | Settings]),
        case lists:dropwhile(fun(Word) -> Word =/= "--voters" end,
                             quorate_app_settings:arguments(Own)) of
            [_, Count | Rest] -> {Count, lists:member("--voters", Rest)};
            [] -> none
        end
    end,
    ?assertEqual({"3", false}, Voters([])),
    ?assertEqual({"5", false}, Voters([{settings, #{voters => 5}}])),
    ?assertEqual(none, Voters([{name, q1@h}, {members, [{q1@h, {"h", 1}}]}])),
    ?assertEqual(none, Voters([{join, [{q1@h, {"h", 1}}]}])),
    [?assertMatch({ok, #{cluster := Name}}, read([{cluster, Given}]))
     || {Given, Name} <- [{shop, <<"shop">>}, {"shop", <<"shop">>}, {<<"shop">>, <<"shop">>}]],
    [?assertMatch({error, "quorate: cluster is a name" ++ _}, read([{cluster, Given}]))
     || Given <- ["", 7, [[]]]].

%% Whatever the member knows, this module need not.
other_settings_are_passed_on(_) ->
    Options = fun(Settings) ->
        {ok, #{own := Own}} = read([{data_dir, "/d"} | Settings]),
        lists:nthtail(8, quorate_app_settings:arguments(Own)) -- ["--voters", "3"]
    end,
    ?assertEqual(["--log-format", "json", "--requests-max", "7", "--role", "a@*=worker",
                  "--role", "*=client", "--state-map-size", "1GiB"],
                 Options([{settings, #{log_format => json, requests_max => 7,
                                       role => ["a@*=worker", <<"*=client">>],
                                       state_map_size => "1GiB"}}])),
    ?assertEqual(["--colour", "red"], Options([{settings, [{colour, <<"red">>}]}])),
    ?assertEqual(["--epmd", "false"],
                 Options([{member, {supervised, #{settings => #{epmd => false}}}}])),
    ?assertEqual([], Options([{settings, #{}}])),
    [?assertMatch({error, "quorate: " ++ _}, read([{settings, Settings}]))
     || Settings <- [#{name => 'q@h'}, #{tls_cert_file => "c"}, #{member => "q@h=h:1"},
                     #{supervised => false}, #{log_level => 1.5}, #{log_level => ""},
                     #{"log_level" => info}, 7]].

addresses_are_written_as_the_member_reads_them(_) ->
    [?assertEqual(Text, lists:nth(8, arguments(Address)))
     || {Address, Text} <- [{{{127, 0, 0, 1}, 1}, "127.0.0.1:1"},
                            {{{0, 0, 0, 0, 0, 0, 0, 1}, 2}, "[::1]:2"},
                            {{<<"host">>, 0}, "host:0"}]].

arguments(Address) ->
    {ok, #{own := Own}} = read([{listen, Address}, {data_dir, "/d"}]),
    quorate_app_settings:arguments(Own).

values_as_people_type_them(_) ->
    [begin
         {ok, _} = Expected = read(Plain),
         ?assertEqual({Typed, Expected}, {Typed, read(Typed)})
     end || {Plain, Typed} <-
        [{[], [{Key, nil} || Key <- [member, name, data_dir, listen, tls, cluster, capacity]]},
         {[], [{member, {supervised, [{data_dir, nil}]}}, {settings, [{log_level, nil}]}]},
         {[{data_dir, <<"/q">>}], [{data_dir, <<" /q\r\n">>}]},
         {[{data_dir, "/q"}, {cluster, blue}], [{data_dir, "/q\n"}, {cluster, <<"blue\n">>}]},
         {[{capacity, #{cpu => 5}}, {max_load, #{memory => 90}}],
          [{capacity, [{cpu, 5}]}, {max_load, [{memory, <<"90">>}, {cpu, nil}]}]},
         {[{cluster_size, 3}, {found, false}, {on_stop, leave}, {lookups, cluster}],
          [{cluster_size, <<"3">>}, {found, "No"}, {on_stop, <<"LEAVE">>}, {lookups, "cluster"}]},
         {[{member, {existing, ['a@h', 'b@h']}}], [{member, {existing, <<"a@h, b@h\n">>}}]},
         {[{join, [{'a@h', {"h", 1}}]}], [{join, <<"a@h=h:1">>}]},
         {[{ownership_journal, #{size => 1048576}}], [{ownership_journal, [{size, "1MiB"}]}]},
         {[{ownership_journal, off}], [{ownership_journal, <<"off">>}]}]],
    [?assertEqual("[::1]:2", lists:nth(8, arguments(Address)))
     || Address <- [{"::1", 2}, {<<"::1">>, <<"2">>}, {"[::1]", 2}, <<"[::1]:2">>]].

misleading_values_are_refused(_) ->
    [begin
         {error, Text} = read(Settings),
         ?assertNotEqual({Text, nomatch}, {Text, string:find(Text, Hint)})
     end || {Hint, Settings} <- [{"expands ~", [{data_dir, "~/q"}]},
                                 {"expands ~", [{ownership_journal, #{dir => <<"~/q">>}}]},
                                 {"expands ~", [{settings, #{ownership_journal_dir => "~/q"}}]},
                                 {"quotes", [{data_dir, "\"/q\""}]},
                                 {"control", [{data_dir, "/q\n/r"}]},
                                 {"empty", [{data_dir, <<>>}]},
                                 {"host name", [{listen, {"a b", 1}}]},
                                 {"NAME@HOST", [{member, {existing, [nil]}}]}]].

autostart_may_be_a_string(_) ->
    _ = application:load(quorate),
    try
        ok = application:set_env(quorate, autostart, <<"False\n">>),
        {ok, Empty} = quorate_app:start(normal, []),
        ?assertEqual([], supervisor:which_children(Empty)),
        ok = gen_server:stop(Empty),
        ok = application:set_env(quorate, autostart, "never"),
        ?assertMatch({error, "quorate: autostart is true or false" ++ _},
                     quorate_app:start(normal, []))
    after
        application:unset_env(quorate, autostart)
    end.

mistakes_are_one_line(_) ->
    [begin
         {error, Text} = read(Settings),
         ?assertMatch("quorate: " ++ _, Text),
         ?assertNot(lists:member($\n, Text))
     end || Settings <- [[{tls, #{cert_file => "c"}}], [{tls, yes}], [{tls, #{file => "c"}}],
                         [{tls, #{cert_file => "c", key_file => k, ca_file => "a"}}],
                         [{tls, #{cert_file => "c", key_file => "k", ca_file => "a",
                                  verify_name => true}}],
                         [{memmber, embedded}], [{member, often}], [{member, {existing, ["q"]}}],
                         [{listen, "x"}], [{data_dir, 1}], [{capacity, #{cpu => -1}}],
                         [{capacity, #{gpu => 1}}], [{max_load, 90}],
                         [{max_load, #{memory => 0}}], [{max_load, #{disk => 90}}],
                         [{members, [q]}], [{members, q}],
                         [{members, [{'q2@h', {"h", 1}}]}], [{member, {supervised, #{x => 1}}}]]].

%% As in a container whose environment is empty.
without_a_home_a_directory_must_be_given(_) ->
    Read = fun(Settings, Why) ->
        quorate_app_settings:read(Settings, ?NODE,
                                  #{data_dir => fun(_) -> error(Why) end, owner => fun owner/1,
                                    host => fun(Host) -> Host end})
    end,
    ?assertMatch({error, "quorate: HOME is not set" ++ _}, Read([], no_home)),
    ?assertMatch({error, "quorate: HOME is not set" ++ _},
                 Read([{member, {existing, [q1]}}], no_home)),
    ?assertMatch({error, "quorate: no default data directory is known, because of the error undef"
                         ++ _}, Read([], undef)),
    ?assertMatch({ok, _}, Read([{data_dir, "/d"}], no_home)).
