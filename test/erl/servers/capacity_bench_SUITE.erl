%% SPDX-License-Identifier: Apache-2.0
%% Measures servers in large numbers, on nodes with default settings. Each case prints a line that
%% begins with `bench:'. KEYS and LISTED set the numbers of keys, PROCESSES the process limit.
-module(capacity_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CALLERS, 64).
-define(PAGES, 200).

suite() ->
    [{timetrap, {minutes, 30}}].

all() ->
    [writes_to_many_keys, a_flood_of_unknown_keys, pages_of_keys].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    Args = [Word || [_ | _] = Limit <- [os:getenv("PROCESSES")], Word <- ["+P", Limit]],
    Names = case Case of pages_of_keys -> ["a"]; _ -> ["a", "b", "c"] end,
    Nodes = [ct_nodes:run_application(ct_nodes:boot(Context, Name, #{args => Args}), [])
             || Name <- Names],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    true = quorate_ct:await(voters, fun() ->
        Rows = quorate_ct:call(hd(Nodes), quorate, members, []),
        is_list(Rows) andalso length([Row || #{standing := voter} = Row <- Rows]) =:= length(Nodes)
    end, 120000),
    [{context, Context}, {nodes, Nodes} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

on(Config, Fun) -> quorate_ct:call(hd(?config(nodes, Config)), erlang, apply, [Fun, []], infinity).

say(Format, Arguments) -> ct:pal("bench: " ++ Format, Arguments).

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

%% With the default timeout.
call(Key, Request) -> quorate_server:call({ct_count_server, Key}, Request).

%% Each node calls a third of the keys. Returns the seconds, and the number of each result.
from_all_nodes(Count, Request) ->
    Workers = [Node || #{name := Node} <- quorate:workers()],
    Part = fun(First) -> fun(I) -> call(First + I, Request) end end,
    {Us, Parts} = timer:tc(fun() ->
        Asked = [erpc:send_request(Node, ct_count_server, each,
                                   [Count div 3, ?CALLERS, Part(N * Count)])
                 || {N, Node} <- lists:enumerate(Workers)],
        [erpc:receive_response(Each) || Each <- Asked]
    end),
    Sum = fun(Seen, All) -> maps:merge_with(fun(_, A, B) -> A + B end, Seen, All) end,
    {Us / 1000000, lists:foldl(Sum, #{}, Parts)}.

writes_to_many_keys(Config) ->
    Count = number("KEYS", 300000),
    {Seconds, Seen} = on(Config, fun() -> from_all_nodes(Count, add) end),
    say("writes to ~b keys in ~.1f s, ~b a second: ~0p",
        [Count, Seconds, round(Count / Seconds), Seen]),
    ?assertEqual([{ok, 1}], maps:keys(Seen)).

%% The existing key is asleep before each read, so each needs a slot.
a_flood_of_unknown_keys(Config) ->
    Count = number("KEYS", 300000),
    {{Seconds, Seen}, Reads} = on(Config, fun() ->
        {ok, ok} = call(0, stop),
        {_, Flood} = spawn_monitor(fun() -> exit(from_all_nodes(Count, get)) end),
        read_during(Flood, [])
    end),
    Times = lists:sort([Us div 1000 || {Us, _} <- Reads]),
    Answers = lists:usort([Answer || {_, Answer} <- Reads]),
    say("reads of ~b unknown keys in ~.1f s: ~0p; ~b reads of an existing key: ~0p, median ~b ms, "
        "longest ~b ms", [Count, Seconds, Seen, length(Reads), Answers,
                          lists:nth(length(Times) div 2 + 1, Times), lists:last(Times)]),
    ?assertEqual([{ok, 1}], Answers).

read_during(Flood, Reads) ->
    _ = quorate:sleep(ct_count_server:id(0)),
    receive
        {'DOWN', Flood, _, _, Result} -> {Result, Reads}
    after 250 ->
        read_during(Flood, [timer:tc(fun() -> call(0, get) end) | Reads])
    end.

pages_of_keys(Config) ->
    Count = number("LISTED", 1000000),
    [#{node := Node}] = ?config(nodes, Config),
    ok = on(Config, fun() -> import_sleepers(ct_nodes:own_member(Node), Count) end),
    Member = on(Config, fun member_pid/0),
    [begin
         Before = loop_cpu_us(Member),
         #{Limit := ?PAGES} = on(Config, fun() ->
             ct_count_server:each(?PAGES, 1, fun(_) ->
                 Options = #{limit => Limit, 'after' => key(rand:uniform(Count - Limit))},
                 length(element(2, {ok, _} = quorate_server:keys(ct_count_server, Options)))
             end)
         end),
         say("a page of ~b keys among ~b takes ~b us of the member's loop",
             [Limit, Count, (loop_cpu_us(Member) - Before) div ?PAGES])
     end || Limit <- [100, 1000]].

key(I) -> integer_to_binary(10000000 + I).

%% Restores one sleeping server under many keys, in a scattered order. Calls would take much longer.
import_sleepers(Member, Count) ->
    Ask = fun(Function, Options, More) ->
        quorate_call:at(Member, backup_manager, Function, [Options#{timeout => 60000} | More],
                        60000)
    end,
    {ok, ok} = ct_count_server:call(key(1), stop),
    true = ct_count_server:await_status(key(1), sleeping),
    {ok, State, _} = quorate:recover_state(ct_count_server:id(key(1))),
    {ok, <<Size:32, Model:Size/binary>>} = Ask(list_sandboxes, #{}, []),
    Seen = ct_count_server:each(Count - 1, 256, fun(I) ->
        Record = binary:replace(Model, key(1), key(2 + I * 15485863 rem (Count - 1)), [global]),
        {ok, Birth} = Ask(import, #{run => 0, record => Record}, []),
        <<Format, _:64, Rest/binary>> = Record,
        Ask(import_state, #{run => 0, record => <<Format, Birth:64, Rest/binary>>}, [State])
    end),
    ?assertEqual([ok], maps:keys(Seen)).

member_pid() ->
    {links, Links} = process_info(whereis(quorate_member), links),
    hd([Pid || Port <- Links, is_port(Port), {os_pid, Pid} <- [erlang:port_info(Port, os_pid)],
               is_integer(Pid)]).

%% The loop runs in the first thread.
loop_cpu_us(Pid) ->
    {ok, Text} = file:read_file(lists:concat(["/proc/", Pid, "/task/", Pid, "/schedstat"])),
    binary_to_integer(hd(string:lexemes(Text, " "))) div 1000.
