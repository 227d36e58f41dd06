%% SPDX-License-Identifier: Apache-2.0
%% The start of the application, if its embedded member meets an obstacle.
-module(member_start_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {seconds, 90}}].

all() ->
    [a_late_exit_to_rejoin, a_library_is_missing, the_program_does_not_fit, no_home_directory,
     ipv6_addresses_as_hosts].

init_per_suite(Config) ->
    [{context, quorate_ct:start(member_start)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% The member learns that it was replaced when other exits are no longer retried.
a_late_exit_to_rejoin(Config) ->
    Dir = work(Config, "rejoins"),
    Program = script(Config, "rejoins.sh",
                     ["rm '", Dir, "/joining' 2>/dev/null && exec '",
                      quorate_ct:program(), "' \"$@\"\n"
                      "sleep 8.5; mkdir -m 700 '", Dir, "'; : >'", Dir, "/joining'\n"]),
    Node = quorate_ct:node(?config(context, Config), "rejoins"),
    ?assertMatch({ok, _}, start(Node, [{daemon_path, Program}, {data_dir, Dir}])),
    ?assertMatch(#{members := 1}, quorate_ct:call(Node, quorate, status, [])).

%% The real program, in which the name of a library was changed.
a_library_is_missing(Config) ->
    {ok, Bytes} = file:read_file(quorate_ct:program()),
    Program = work(Config, "lacking"),
    ok = file:write_file(Program, binary:replace(Bytes, <<"liblmdb.so.0">>, <<"liblmdb.so.9">>)),
    ok = file:change_mode(Program, 8#755),
    Node = quorate_ct:node(?config(context, Config), "lacking"),
    fails(Node, [{daemon_path, Program}, {data_dir, work(Config, "lacking-data")}],
          ["liblmdb.so.9", "liblmdb0 on Debian"]).

%% In none of these cases does anything print a cause.
the_program_does_not_fit(Config) ->
    {ok, <<Head:18/binary, _:16, Rest/binary>> = Bytes} = file:read_file(quorate_ct:program()),
    Node = quorate_ct:node(?config(context, Config), "unfit"),
    Itanium = 50,
    lists:foreach(fun({Name, Content, Mode, Parts}) ->
        Program = work(Config, Name),
        ok = file:write_file(Program, Content),
        ok = file:change_mode(Program, Mode),
        fails(Node, [{daemon_path, Program}, {data_dir, work(Config, "unfit-data")}],
              [Program | Parts])
    end, [{"foreign", [Head, <<Itanium:16/little>>, Rest], 8#755,
           ["is for another architecture, and this node runs on", "TARGET_ARCH"]},
          {"loader", binary:replace(Bytes, <<"/ld-">>, <<"/no-">>), 8#755, ["another C library"]},
          {"newer", binary:replace(Bytes, <<"GLIBC_2.17">>, <<"GLIBC_9.17">>), 8#755,
           ["needs GLIBC_9.17"]},
          {"empty", <<>>, 8#755, ["it is damaged"]},
          {"plain", Bytes, 8#644, ["mode 755"]}]).

%% No user can create this one, not even root.
no_home_directory(Config) ->
    Node = quorate_ct:node(?config(context, Config), "homeless",
                           #{env => [{"HOME", "/dev/null/home"}, {"XDG_DATA_HOME", ""}]}),
    fails(Node, [], ["/dev/null: not a directory", "set data_dir"]).

ipv6_addresses_as_hosts(Config) ->
    Options = #{place => #{host => "::1", longnames => true}, args => ["-proto_dist", "inet6_tcp"]},
    [First, Second] = Nodes =
        [ct_nodes:run_application(ct_nodes:boot(?config(context, Config), Name, Options),
                                  [{cluster_size, 2}]) || Name <- ["sixa", "sixb"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    ct_nodes:kept(Second, ct_nodes:create(First, box)).

%% Internals

fails(Node, Settings, Parts) ->
    {Took, {error, {quorate, {Text, _}}}} =
        quorate_ct:take_time(fun() -> start(Node, Settings) end),
    [?assertNotEqual(nomatch, string:find(Text, Part), Text) || Part <- Parts],
    ?assertWithin(5000, Took).

work(Config, Name) -> filename:join(maps:get(work, ?config(context, Config)), Name).

script(Config, Name, Text) ->
    File = work(Config, Name),
    ok = file:write_file(File, ["#!/bin/sh\n", Text]),
    ok = file:change_mode(File, 8#755),
    File.

start(Node, Settings) ->
    quorate_ct:call(Node, erlang, apply, [fun() ->
        _ = application:load(quorate),
        ok = application:set_env([{quorate, Settings}]),
        application:ensure_all_started(quorate)
    end, []], infinity).
