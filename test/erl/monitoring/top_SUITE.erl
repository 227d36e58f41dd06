%% SPDX-License-Identifier: Apache-2.0
%% What a cluster tells of itself to people who look: its heaviest sandboxes, the last
%% 15 minutes, `quorate top', and a log whose level changes while it runs.
-module(top_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [the_heaviest_of_all_workers, history_of_calls, log_levels, log_level_by_command, one_page,
     a_page_in_a_terminal, a_signal_gives_the_terminal_back, a_lost_member_is_missing].

init_per_suite(Config) ->
    Context = quorate_ct:start(top),
    Members = [M1, M2, _] = quorate_ct:members(Context, ["t1", "t2", "t3"]),
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    %% Each tells another member.
    Workers = [W1, W2] = [quorate_ct:worker(Context, Name, [M], #{})
                          || {Name, M} <- [{"w1", M1}, {"w2", M2}]],
    [{ok, _} = quorate_ct:call(Worker, quorate, create_sandbox, [Id, ct_heavy:spec(Options)])
     || {Worker, Id, Options} <- [{W1, <<"big\e[2J">>, #{words => 2000000}},
                                  {W2, <<"flooded">>, #{messages => 5000}},
                                  {W1, <<"busy">>, #{busy => true}},
                                  {W2, <<"stored">>, #{state => 300000}},
                                  {W2, <<"light">>, #{}}]],
    [{context, Context}, {members, Members}, {client, Client}, {workers, Workers} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

ask(Config, M, Function, Args) ->
    quorate_ct:ask(?config(client, Config), M, {quorate, Function}, Args).

%% The first metrics may be of a sandbox that has only just started.
the_heaviest_of_all_workers(Config) ->
    Names = [Node || #{node := Node} <- ?config(workers, Config)],
    [quorate_ct:await({heaviest, maps:get(node, M)}, fun() ->
         case ask(Config, M, heaviest, []) of
             #{memory := [#{id := <<"big\e[2J">>, worker := Worker, value := Memory} | _],
               messages := [#{id := <<"flooded">>, value := 5000}],
               reductions := [#{id := <<"busy">>, value := Pace} | _],
               state := [#{id := <<"stored">>, value := Size}], missing := []}
               when Memory > 16000000, Pace > 1000000 ->
                 ?assert(Size >= 300000 andalso Size < 300100),
                 ?assert(lists:member(Worker, Names));
             Other ->
                 ct:pal("~p", [Other]),
                 false
         end =:= ok
     end) || M <- ?config(members, Config)],
    %% By the facade, too.
    [W | _] = ?config(workers, Config),
    ?assertMatch(#{missing := []}, quorate_ct:call(W, quorate, heaviest, [])).

history_of_calls(Config) ->
    [M | _] = ?config(members, Config),
    quorate_ct:await(history, fun() ->
        #{names := Names, points := Points} = ask(Config, M, history, []),
        Calls = index(<<"quorate_calls_total">>, Names),
        Figures = [lists:nth(Calls, Figure) || {_, Figure} <- Points],
        Ages = [Age || {Age, _} <- Points],
        length(Points) > 3 andalso hd(Figures) > lists:last(Figures)
            andalso lists:sort(Ages) =:= Ages andalso hd(Ages) < 3000
            andalso lists:all(fun({_, F}) -> length(F) =:= length(Names) end, Points)
    end),
    #{names := Names, points := [{_, [_ | _]}]} = ask(Config, M, history, [#{limit => 1}]),
    _ = index(<<"quorate_log_flush_duration_seconds_sum">>, Names),
    ?assertEqual({error, {badarg, limit}}, ask(Config, M, history, [#{limit => 0}])).

index(Name, Names) ->
    {Before, [Name | _]} = lists:splitwith(fun(N) -> N =/= Name end, Names),
    length(Before) + 1.

%% A member says at the level `debug' nothing yet but what is asked for here.
log_levels(Config) ->
    [M | _] = ?config(members, Config),
    Context = ?config(context, Config),
    ?assertEqual(#{level => info, parts => #{}}, ask(Config, M, log_level, [])),
    Count = fun() -> length(binary:matches(quorate_ct:log_of(Context, M), <<"event=log_level">>))
            end,
    %% The line of the change comes from the part `monitoring'.
    Set = fun(Part, Level) -> ask(Config, M, set_log_level, [Part, Level]) end,
    ?assertEqual(#{level => info, parts => #{links => debug}}, Set(links, debug)),
    ?assertEqual(1, Count()),
    ?assertEqual(#{level => info, parts => #{links => debug, monitoring => error}},
                 Set(monitoring, error)),
    _ = Set(links, default),
    ?assertEqual(1, Count()),
    ?assertEqual(#{level => error, parts => #{}}, Set(all, error)),
    ?assertEqual(#{level => error, parts => #{monitoring => info}}, Set(monitoring, info)),
    ?assertEqual(2, Count()),
    ?assertEqual(#{level => info, parts => #{}}, Set(all, default)),
    ?assertEqual({error, {badarg, part}}, Set(engine, debug)),
    ?assertEqual({error, {badarg, level}}, Set(links, loud)),
    ?assertEqual({error, {badarg, level}}, Set(links, "debug")).

log_level_by_command(Config) ->
    ?assertMatch({0, <<"level  info\n">>, <<>>}, run(Config, ["log", "level"])),
    ?assertMatch({0, <<"level        info\nparts.links  debug\n">>, <<>>},
                 run(Config, ["log", "level", "debug", "--part", "links"])),
    {0, Json, <<>>} = run(Config, ["log", "level", "default", "-o", "json"]),
    ?assertEqual(#{<<"schema">> => <<"quorate.log_level/1">>, <<"level">> => <<"info">>,
                   <<"parts">> => #{}}, ct_json:decode(Json)),
    ?assertMatch({64, <<>>, _}, run(Config, ["log", "level", "loud"])),
    ?assertMatch({64, <<>>, _}, run(Config, ["log", "level", "--part", "links"])),
    {78, <<>>, Error} = run(Config, ["log", "level", "debug", "--part", "engine"]),
    ?assertMatch({match, _}, re:run(Error, "unknown subsystem")).

one_page(Config) ->
    {0, Page, <<>>} = run(Config, ["top", "--sort", "messages"]),
    [?assertMatch({match, _}, re:run(Page, Pattern, [multiline]), Page)
     || Pattern <- ["^t1@127.0.0.1   quorum yes   leader t[123]@127.0.0.1   up 0:0. h$",
                    "^members 3/3   workers 2   sandboxes 5 ", "^calls/s +[0-9.]+ ",
                    "^SANDBOX +WORKER +MEMORY ", "^flooded +w[12]@127.0.0.1 .* 5000 "]],
    ?assertEqual(nomatch, binary:match(Page, <<"\e">>)),
    {0, Json, <<>>} = run(Config, ["top", "-o", "json"]),
    #{<<"schema">> := <<"quorate.top/1">>, <<"status">> := #{<<"quorum">> := true},
      <<"members">> := [_, _, _], <<"history">> := #{<<"names">> := [_ | _]},
      <<"heaviest">> := #{<<"messages">> := [#{<<"id">> := <<"flooded">>}]}} =
        ct_json:decode(Json).

%% It is asked to be as large as the terminal, which shrinks, and goes by the keys.
a_page_in_a_terminal(Config) ->
    Port = terminal(Config, "stty rows 24 cols 80; echo device=$(tty),;"),
    ok = see(Port, <<"device=">>),
    Device = binary_to_list(until(Port, <<",">>)),
    ok = see(Port, <<"[m memory]">>),
    true = port_command(Port, "s"),
    ok = see(Port, <<"[s state]">>),
    Large = page(Port, fun(Lines) -> length(Lines) > 12 end),
    ?assertMatch([_ | _], [L || L <- Large, binary:match(L, <<"stored ">>) =/= nomatch]),
    ?assert(length(Large) =< 24),
    ?assertEqual("", os:cmd("stty -F " ++ Device ++ " rows 12 cols 60")),
    Small = page(Port, fun(Lines) -> length(Lines) =< 12 end),
    ?assertEqual([], [L || L <- Small, string:length(L) >= 60]),
    true = port_command(Port, "q"),
    ok = see(Port, <<"ended 0">>),
    ok = see(Port, <<" icanon ">>),
    ok = see(Port, <<" echo ">>).

a_signal_gives_the_terminal_back(Config) ->
    Port = terminal(Config, ""),
    ok = see(Port, <<"q ends">>),
    true = port_command(Port, [3]), % Ctrl-C
    ok = see(Port, <<"\e[?25h\e[?1049l">>),
    ok = see(Port, <<"ended 130">>),
    ok = see(Port, <<" icanon ">>),
    ok = see(Port, <<" echo ">>).

%% `quorate top' in a pseudo terminal, and what that is like afterwards.
terminal(Config, Before) ->
    %% Bounded, should the case fail.
    Top = lists:join(" ", ["timeout --foreground 30", quorate_ct:program(), "top"
                           | target(Config)]),
    Script = ["trap : INT; ", Before, " ", Top, "; echo ended $?; stty -a"],
    open_port({spawn_executable, os:find_executable("script")},
              [{args, ["-qfc", lists:flatten(Script), "/dev/null"]}, binary, exit_status,
               {env, [{"TERM", "xterm"}, {"LC_ALL", "C.UTF-8"}, {"SHELL", "/bin/sh"}]}]).

see(Port, Text) ->
    _ = until(Port, Text),
    ok.

%% What comes before that; what is behind it is read again.
until(Port, Text) ->
    Seen = case get(Port) of undefined -> <<>>; Before -> Before end,
    case binary:split(Seen, Text) of
        [First, Rest] ->
            _ = put(Port, Rest),
            First;
        [_] ->
            receive
                {Port, {data, More}} ->
                    _ = put(Port, <<Seen/binary, More/binary>>),
                    until(Port, Text)
            after 10000 ->
                ct:fail({not_seen, Text, Seen})
            end
    end.

%% The next whole page that is as wanted, as lines.
page(Port, IsWanted) ->
    ok = see(Port, <<"\e[H">>),
    Lines = binary:split(until(Port, <<"\e[J">>), <<"\e[K\r\n">>, [global]),
    case IsWanted(Lines) of
        true -> Lines;
        false -> page(Port, IsWanted)
    end.

%% That, and the loss of the majority, is on the page as well.
a_lost_member_is_missing(Config) ->
    [M1, M2, M3] = ?config(members, Config),
    ok = quorate_ct:kill_member(?config(context, Config), M2),
    quorate_ct:await(missing, fun() ->
        maps:get(missing, ask(Config, M1, heaviest, [])) =:= [maps:get(node, M2)]
    end),
    ok = quorate_ct:kill_member(?config(context, Config), M3),
    quorate_ct:await(page, fun() ->
        {0, Page, <<>>} = run(Config, ["top", "--once"]),
        lists:all(fun(Part) -> binary:match(Page, Part) =/= nomatch end,
                  [<<"quorum NO">>, <<"members 1/3 without t2@127.0.0.1 t3@127.0.0.1">>,
                   <<"not known: the workers of t2@127.0.0.1 t3@127.0.0.1">>])
    end).

run(Config, Args) ->
    quorate_ct:run(?config(context, Config), quorate, Args ++ target(Config), #{}).

target(Config) ->
    [#{node := Node, port := Port} | _] = ?config(members, Config),
    #{work := Work} = ?config(context, Config),
    ["--target", lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
     "--cookie-file", filename:join(Work, "cookie")].
