%% SPDX-License-Identifier: Apache-2.0
%% Runs every command against live members and data directories, and compares exit codes, the
%% keys of JSON and the words of tables with surface/commands.txt; tries each option, each
%% setting in each place, and looks for each event. COMPAT_WRITE=1: writes the surface.
-module(compat_cli).
-export([main/0, compare/2, shape/2, start/3, ready/1, table/1]).
-import(compat, [holds/3, work/1, command/1, command/2, on/2]).

-define(COMMANDS, "surface/commands.txt").
-define(OPTIONS, "surface/options.txt").
%% Settings that need another member, certificates, a receiver or a database.
-define(NEEDS_MORE, "^join$|^tls_|_url_file$|^alertmanager_url$|_ca_file$|_headers_file$").

main() ->
    compat:run("check-cli", fun() ->
        _ = ets:new(answers, [named_table, public, ordered_set]),
        Write = write(),
        Expected = case Write of
                       true -> none;
                       false -> maps:from_list(compat_shape:read(compat:here(?COMMANDS)))
                   end,
        ets:insert(answers, [{expected, Expected}]),
        _ = [compat:phase(Name, Part) || {Name, Part} <-
                [{"options", fun() -> options(Write) end}, {"pki", fun pki/0},
                 {"settings", fun settings/0}, {"commands", fun commands/0}, {"TLS", fun tls/0},
                 {"recover", fun recover/0}, {"journals", fun journals/0},
                 {"two workers", fun compat_commands:run/0},
                 {"events", fun() -> compat_names:events(Write) end},
                 {"metrics", fun() -> compat_names:metrics(Write) end},
                 {"findings", fun() -> compat_names:findings(Write) end}]],
        case Write of
            true ->
                compat_shape:write(compat:here(?COMMANDS),
                    ["{Command, {exit_CODE, Shape}}: keys of JSON, or the words of a table, as "
                     "they are.",
                     "More may come, none may go."],
                    [{Label, Shape} || {{Label}, Shape} <- ets:tab2list(answers)]);
            false ->
                _ = [holds(false, Label, not_run)
                     || Label <- maps:keys(Expected) -- [L || {{L}, _} <- ets:tab2list(answers)],
                        compat:is_whole()],
                ok
        end
    end).

write() -> os:getenv("COMPAT_WRITE", "") =/= "".

%% Runs a command; the label is the command without what is different each time.
tell(Label, Arguments) -> tell(Label, Arguments, []).

tell(Label, Arguments, Env) ->
    Result = command(Arguments, Env),
    _ = compare(Label, shape(Result)),
    Result.

tell_settled(Label, Arguments) ->
    compare(Label, shape(compat:settled(Label, fun() -> command(Arguments) end, fun shape/1))).

shape(Result) -> shape(Result, []).

%% Loose: as for compat_shape:loosen/2.
shape({Code, Text}, Loose) ->
    {list_to_atom(lists:concat(["exit_", Code])),
     case compat_json:decode(Text) of
         {ok, #{schema := Schema} = Json} ->
             Stable = compat_shape:loosen(Loose, compat_json:rounded(Json)),
             (compat_shape:of_term(Stable))#{schema => binary_to_atom(Schema)};
         _ when Code =:= 0 -> words(Text);
         _ -> one_line(Text)
     end}.

compare(Words, Shape) ->
    Label = unicode:characters_to_list(Words),
    true = ets:insert(answers, {{Label}, Shape}),
    case ets:lookup(answers, expected) of
        [{_, none}] -> ok;
        [{_, #{Label := Expected}}] ->
            Fits = compat_shape:fits(Expected, Shape),
            holds(Fits, ["quorate ", Label], Fits orelse compat_shape:why(Expected, Shape));
        %% A metric that was added since.
        [_] -> lists:prefix("metric ", Label) orelse holds(false, Label, no_such_label)
    end.

%% Errors are one line.
one_line(Text) ->
    case length(binary:split(Text, <<"\n">>, [global, trim])) =< 1 of
        true -> one_line;
        false -> lines
    end.

%% The headings of columns and rows.
words(Text) ->
    Find = fun(Pattern) ->
        case re:run(Text, Pattern, [global, multiline, {capture, all_but_first, binary}]) of
            {match, Found} -> lists:append(Found);
            nomatch -> []
        end
    end,
    Words = Find("^([a-z][a-z_.]+)  +") ++ Find("(?:^|  )([A-Z]{2,}%?)(?=  |$)"),
    {words, lists:usort([binary_to_atom(Word) || Word <- Words])}.

%% Each option of each command: `quorate COMMAND OPTION VALUE --help' is 64 for one that is none.
options(true) ->
    {0, All} = command(["help"]),
    {match, Listed} = re:run(All, "^  ([a-z]+(?: [a-z-]+(?= |$))?)",
                             [global, multiline, {capture, all_but_first, list}]),
    Commands = lists:append(Listed) -- ["help"],
    Lines = [begin
                 {0, Help} = command(["help" | string:lexemes(Command, " ")]),
                 {match, Found} = re:run(Help, "^  (?:-([a-z]), )?--([a-z-]+)(?:[ =\\[]|$)",
                                         [global, multiline, {capture, all_but_first, list}]),
                 [[Command, " | --", Long] || [_, Long] <- Found]
                     ++ [[Command, " | -", Short] || [[_] = Short, _] <- Found]
             end || Command <- Commands],
    compat_shape:write_lines(compat:here(?OPTIONS), "COMMAND | OPTION.", lists:append(Lines)),
    options(false);
options(false) ->
    Values = values(),
    Given = fun(Command, Option) ->
        case lists:member(Option, ["--help", "-h", "--force", "--behind", "--once", "--hold",
                                   "--release", "--found", "--full", "--final", "--hidden",
                                   "--blue-green", "--auto-promote", "--no-auto-revert",
                                   "--drop-writes", "--revert-state", "--wait", "--exact",
                                   "--copy", "--no-timers", "--etf", "--list", "--adopt",
                                   "--delete-states", "--verbose", "--summary", "--dry-run",
                                   "--yes", "--values", "--hold-work", "--any-copy",
                                   "--hold-timers", "--await-starts", "--all"]) of
            true -> [Option];
            false -> [Option, maps:get({Command, Option}, Values, maps:get(Option, Values, "x"))]
        end
    end,
    Try = fun(Command, Options) ->
        command(string:lexemes(Command, " ") ++ lists:append([Given(Command, O) || O <- Options])
                ++ ["--help"])
    end,
    All = table(?OPTIONS),
    _ = [begin
             Options = [Option || [C, Option] <- All, C =:= Command],
             %% All at once; one by one only to see which it is.
             {Together, _} = Try(Command, [O || O <- Options, length(O) > 2]),
             {Short, _} = Try(Command, [O || O <- Options, length(O) =:= 2]),
             _ = [begin
                      {Code, Text} = case {Together, Short} of
                                         {0, 0} -> {0, <<>>};
                                         _ -> Try(Command, [Option])
                                     end,
                      holds(Code =:= 0, ["option ", Option, " of ", Command], {Code, Text})
                  end || Option <- Options]
         end || Command <- lists:usort([Command || [Command, _] <- All])],
    ok.

values() ->
    Settings = [{"--" ++ string:replace(Name, "_", "-", all), fill(Value, 9, "data")}
                || [Name, Value, _] <- table("surface/settings.txt")],
    maps:merge(maps:from_list([{lists:flatten(Option), Value} || {Option, Value} <- Settings]),
               #{"--timeout" => "9", "--days" => "9", "--limit" => "9", "--from" => "9",
                 "--output" => "json", "-o" => "json", "--target" => "a@b", "-t" => "a@b",
                 "--position" => "1:2", "--san" => "DNS:x", "--config" => "/dev/null",
                 "--for" => "ready", "--sort" => "memory", "--part" => "links", "--keep" => "9",
                 "--expect" => "9", "--label" => "zone=a", "--canary" => "9%",
                 "--tolerance" => "9%", "--max-parallel" => "9", "--min-healthy-time" => "9s",
                 "--healthy-deadline" => "9s", "--progress-deadline" => "9s",
                 "-c" => "/dev/null", {"pki issue", "--role"} => "worker", "--rename" => "a@b",
                 {"pki issue", "--name"} => "a@b", "--cluster" => "0123456789abcdef"}).

table(File) ->
    {ok, Text} = file:read_file(compat:here(File)),
    [[string:trim(Cell) || Cell <- string:split(Line, "|", all)]
     || Line <- string:lexemes(unicode:characters_to_list(Text), "\n"), hd(Line) =/= $#].

%% Each setting in a file, in the environment and as a flag.
settings() ->
    Settings = [{Name, fill(Value, 3, "data file"), fill(Bad, 3, "data file")}
                || [Name, Value, Bad] <- table("surface/settings.txt")],
    {_, Json} = command(["settings", "-o", "json", "--name", "cli@127.0.0.1", "--data-dir",
                         work("never"), "--cookie-file", work("cookie")]),
    {ok, #{settings := Rows}} = compat_json:decode(Json),
    _ = [holds(lists:keymember(binary_to_list(Name), 1, Settings), Name, not_in_settings_txt)
         || write(), #{name := Name} <- Rows],
    File = work("one.conf"),
    _ = [begin
             %% The first thing that is wrong is in the second line.
             ok = file:write_file(File, [Name, " = ", Value, "\nno_such_setting = 1\n"]),
             {78, Text} = command(["start", "--config", File]),
             holds(binary:match(Text, <<"no_such_setting">>) =/= nomatch,
                   ["setting ", Name, " in a file"], Text),
             Variable = "QUORATE_" ++ string:uppercase(Name),
             Minimum = [{"QUORATE_NAME", "cli@127.0.0.1"}, {"QUORATE_DATA_DIR", work("never")}],
             Bad =:= "-" orelse
                 begin
                     %% There is no cookie, so it does not start if it does not know the variable.
                     {Code, Refused} = command(["start"], Minimum ++ [{Variable, Bad}]),
                     Named = [binary:match(Refused, iolist_to_binary(Word))
                              || Word <- [Variable, Bad], length(Word) > 1],
                     holds(Code =:= 78 andalso lists:any(fun is_tuple/1, Named),
                           ["setting ", Variable, " in the environment"], {Code, Refused})
                 end
         end || {Name, Value, Bad} <- Settings],
    %% Members that have all of them, from each place.
    Used = [{Name, Value} || [Name, Value, _] <- table("surface/settings.txt"),
                             re:run(Name, ?NEEDS_MORE) =:= nomatch],
    Of = fun(Number, Dir) -> [{Name, fill(Value, Number, Dir)} || {Name, Value} <- Used] end,
    ok = file:write_file(work("all.conf"),
                         ["# all\n", [[N, " = ", V, "\n"] || {N, V} <- Of(3, "data file")]]),
    Flag = fun(Name) -> "--" ++ lists:flatten(string:replace(Name, "_", "-", all)) end,
    _ = [begin
             _ = file:del_dir_r(work("journal")),
             Member = start(Place, Arguments, Env),
             holds(ready(Member), ["a member with all settings from ", Place], log(Member))
                 andalso effects(Place, Number, Dir, Member)
         end || {Place, Number, Dir, Arguments, Env} <-
                    [{"a file", 3, "data file", ["--config", work("all.conf")], []},
                     {"flags", 4, "data flags",
                      lists:append([[Flag(N), V] || {N, V} <- Of(4, "data flags")]), []},
                     {"the environment", 5, "data env", [],
                      [{"QUORATE_" ++ string:uppercase(N), V} || {N, V} <- Of(5, "data env")]}]],
    ok.

%% What shows that the settings counted.
effects(Place, Number, Dir, Member) ->
    holds(filelib:is_dir(work(Dir)), ["data_dir from ", Place], no_directory),
    holds(filelib:wildcard(work("journal/*.ownership")) =/= [],
          ["ownership_journal_dir from ", Place], no_journal),
    Target = lists:concat(["cli@127.0.0.1=127.0.0.1:", compat:base() + Number]),
    {Code, _} = command(["status", "-t", Target, "--cookie-file", work("cookie")]),
    holds(Code =:= 0, ["name, listen and cookie_file from ", Place], Code),
    holds(shows(Member, <<"level=debug">>), ["log_level from ", Place], info),
    holds(compat:stop(Member) =:= 0, ["SIGTERM ends it in order with 0, ", Place], other).

fill(Value, Number, Dir) ->
    lists:foldl(fun({From, To}, Text) -> lists:flatten(string:replace(Text, From, To, all)) end,
                Value,
                [{"HERE", work("")}, {"DATA", Dir},
                 {"PORT", integer_to_list(compat:base() + Number)}]).

%% A member in the foreground, as a service manager starts it.
start(Title, Arguments, Env) ->
    Log = work(["log of ", Title]),
    Program = filename:join([compat:product(), "priv", "quorate"]),
    Port = open_port({spawn_executable, "/bin/sh"},
                     [{args, ["-c", "log=$1; shift; exec \"$@\" 2>>\"$log\"", "sh", Log, Program,
                              "start" | Arguments]},
                      {env, Env}, {line, 4096}, exit_status, binary]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    compat:remember(OsPid),
    #{port => Port, os_pid => OsPid, log => Log}.

logs(Member, Event) ->
    holds(shows(Member, iolist_to_binary(["event=", Event])), ["logged in time: ", Event],
          log(Member)).

ready(Member) -> shows(Member, <<"event=ready">>).

%% Whether it logs that, before it ends.
shows(#{os_pid := OsPid} = Member, Event) ->
    Process = "/proc/" ++ integer_to_list(OsPid),
    try
        compat:await(Event, fun() ->
            Runs = filelib:is_dir(Process),
            case binary:match(log(Member), Event) of
                nomatch when Runs -> false;
                Found -> {true, Found =/= nomatch}
            end
        end)
    catch _:_ -> false
    end.

log(#{log := Log}) ->
    case file:read_file(Log) of
        {ok, Text} -> Text;
        _ -> <<>>
    end.

%% Commands against members, one of which is added, leads and is removed.
commands() ->
    First = "cli1@127.0.0.1",
    Address = fun(Number) -> "127.0.0.1:" ++ integer_to_list(compat:base() + Number) end,
    Common = ["--cookie-file", work("cookie"), "--snapshot-log-size", "1MiB", "--log-level",
              "debug", "--lease-profile", "patient"],
    One = start("one", ["--name", First, "--data-dir", work("one"),
                        "--listen", Address(1) | Common], []),
    true = ready(One),
    logs(One, "epmd_registered"),
    Worker = compat:worker("cliworker", [{member, {existing, [list_to_atom(First)]}},
                                         {ownership_journal,
                                          #{dir => work("worker journal"), size => 262144}}], []),
    _ = compat:await(attached, fun() -> on(Worker, fun() -> quorate:workers() end) =/= [] end),
    {ok, _} = on(Worker, fun() ->
        quorate:create_sandbox(<<"box">>, {compat_box, start_link, [x]})
    end),
    Live = ["-t", First, "--cookie-file", work("cookie")],
    Show = fun(When, Tell) ->
        [begin
             Tell(Command ++ " -o json" ++ When, [Command | Live] ++ ["-o", "json"]),
             Tell(Command ++ When, [Command | Live])
         end || Command <- ["status", "members", "workers", "sandboxes", "partitions"]]
    end,
    _ = Show("", fun tell/2),
    operate(Live, Worker, First),
    Target = First ++ "=" ++ Address(1),
    Cookie = {"QUORATE_COOKIE_FILE", work("cookie")},
    tell("status with --target, --timeout and --output",
         ["status", "--cookie-file", work("cookie"), "--target", Target, "--timeout", "4000",
          "--output", "json"]),
    tell("status with QUORATE_TARGET, _OUTPUT, _TIMEOUT, _COOKIE_FILE", ["status"],
         [Cookie, {"QUORATE_TARGET", Target}, {"QUORATE_OUTPUT", "json"},
          {"QUORATE_TIMEOUT", "4000"}]),
    ok = file:write_file(work("one.conf"), ["name = ", First, "\ncookie_file = ", work("cookie"),
                                            "\nmember = ", Target, "\n"]),
    tell("members with --config", ["members", "--config", work("one.conf"), "-o", "json"]),
    tell("members with QUORATE_CONFIG", ["members", "-o", "json"],
         [{"QUORATE_CONFIG", work("one.conf")}]),
    ok = file:write_file(work("home/.erlang.cookie"), compat:cookie()),
    ok = file:change_mode(work("home/.erlang.cookie"), 8#600),
    tell("status with the cookie in HOME", ["status", "-t", Target], [{"HOME", work("home")}]),
    _ = [tell(["bad ", Variable], ["status"], [{Variable, "x"}])
         || Variable <- ["QUORATE_TARGET", "QUORATE_OUTPUT", "QUORATE_TIMEOUT", "QUORATE_CONFIG"]],
    Second = "cli2@127.0.0.1",
    Two = start("two", ["--name", Second, "--data-dir", work("two"), "--listen", Address(2),
                        "--join", Target | Common], []),
    logs(Two, "cluster_found"),
    tell("member add -o json", ["member", "add", Second ++ "=" ++ Address(2), "-o", "json" | Live]),
    tell("member add, there already", ["member", "add", Second ++ "=" ++ Address(2) | Live]),
    %% The time of a round trip is known after the next probe.
    true = compat:await(rtt, fun() ->
        {_, Text} = command(["partitions", "-o", "json" | Live], []),
        string:find(Text, "median") =/= nomatch
    end),
    _ = Show(", two members", fun tell_settled/2),
    tell_settled("member transfer -o json", ["member", "transfer", Second, "-o", "json" | Live]),
    tell_settled("member transfer", ["member", "transfer", First | Live]),
    tell("member transfer, nobody", ["member", "transfer", "nobody@127.0.0.1" | Live]),
    tell("member remove", ["member", "remove", Second | Live]),
    tell("member add", ["member", "add", "nobody@127.0.0.1=" ++ Address(9) | Live]),
    tell("member remove -o json, the last", ["member", "remove", First, "-o", "json" | Live]),
    _ = compat:stop(Two),
    ok = on(Worker, fun() -> fill_log(120) end),
    logs(One, "snapshot_taken"),
    _ = os:cmd("kill -HUP " ++ integer_to_list(maps:get(os_pid, One))),
    logs(One, "cookies_reloaded"),
    Dir = work("one"),
    tell("log verify, a member runs", ["log", "verify", Dir]),
    tell("recover plan, a member runs", ["recover", "plan", Dir]),
    tell("start, the directory is in use",
         ["start", "--name", First, "--data-dir", Dir, "--listen", Address(8) | Common]),
    tell("start, the port is in use",
         ["start", "--name", "cli8@127.0.0.1", "--data-dir", work("eight"), "--listen",
          Address(1) | Common]),
    ok = file:write_file(work("other"), "another"),
    ok = file:change_mode(work("other"), 8#600),
    tell("status, another cookie", ["status", "-t", Target, "--cookie-file", work("other")]),
    ok = on(Worker, fun() -> application:stop(quorate) end),
    compat:stop_node(Worker),
    holds(compat:stop(One) =:= 0, "a member ends in order with 0", other),
    tell("status, nobody there", ["status", "-t", Target, "--cookie-file", work("cookie")]),
    tell("start, the directory of another",
         ["start", "--name", "cli8@127.0.0.1", "--data-dir", Dir, "--listen", Address(8) | Common]),
    ok = file:change_mode(work("other"), 8#644),
    tell("start, the cookie file is open to others",
         ["start", "--name", "cli8@127.0.0.1", "--data-dir", work("eight"), "--cookie-file",
          work("other")]),
    tell("log verify", ["log", "verify", Dir]),
    tell("log verify -o json", ["log", "verify", Dir, "-o", "json"]),
    tell("log inspect", ["log", "inspect", "--from", "1", "--limit", "5", Dir]),
    tell("log inspect -o json", ["log", "inspect", Dir, "-o", "json"]),
    tell("log verify, no directory", ["log", "verify", work("nowhere")]),
    tell("recover plan, a majority", ["recover", "plan", Dir]),
    tell("verify", ["verify", Dir, work("worker journal")]),
    tell("verify -o json", ["verify", "-o", "json", Dir, work("worker journal")]),
    tell("verify, of a worker alone", ["verify", "-o", "json", work("worker journal")]),
    damaged(Dir, First, Common),
    tell("version", ["version"]),
    tell("version -o json", ["version", "-o", "json"]),
    tell("version --verbose", ["version", "--verbose"]),
    {0, Verbose} = command(["version", "--verbose", "-o", "json"]),
    compare("version --verbose -o json", shape({0, Verbose}, [libraries])),
    tell("help", ["help"]),
    tell("help start", ["help", "start"]),
    tell("no command", []),
    tell("an unknown command", ["nonsense"]),
    tell("an unknown option", ["status", "--nonsense"]),
    tell("cookie new", ["cookie", "new"]),
    tell("cookie new --file", ["cookie", "new", "--file", work("new cookie")]),
    tell("cookie new --file, there already", ["cookie", "new", "--file", work("new cookie")]).

%% The commands for sandboxes, workers and monitoring.
operate(Live, #{node := Node} = Worker, First) ->
    {ok, _} = on(Worker, fun() ->
        quorate:create_sandbox(<<"sleeper">>, {compat_box, start_link, [x]},
                               #{checkpoint => #{interval => 60000}})
    end),
    Arguments = fun(Command) ->
        [case Word of "WORKER" -> atom_to_list(Node); _ -> Word end
         || Word <- string:lexemes(Command, " ")]
    end,
    _ = [tell(Command, Arguments(Command) ++ Live)
         || Command <- ["wait", "wait --for quorum --timeout 9", "wait --for replicas",
                        "wait --for tolerance --timeout 200ms",
                        "wait --for starts --worker WORKER --timeout 25s",
                        "sandbox pin box", "sandbox unpin box", "sandbox retry box",
                        "sandbox sleep sleeper", "sandbox wake sleeper", "sandbox wake nobody",
                        "sandbox move box nobody@127.0.0.1", "explain nobody", "rebalance run",
                        "rebalance pause 60000", "rebalance resume", "worker label WORKER zone=a",
                        "worker label WORKER", "worker cordon WORKER", "worker uncordon WORKER",
                        "worker drain nobody@127.0.0.1", "cluster version --hold",
                        "log level loud"]],
    _ = [tell(Command ++ Output, Arguments(Command ++ Output) ++ Live)
         || Output <- ["", " -o json"],
            Command <- ["replicas", "cluster version", "cluster version --release",
                        "cluster merge plan", "explain box", "rebalance plan",
                        "log level debug --part links", "log level debug", "log level"]],
    %% What these show depends on the moment and on the machine.
    _ = [begin
             {_, Text} = command(Command ++ ["-o", "json" | Live]),
             {ok, Json} = compat_json:decode(Text),
             compare(["keys of ", hd(Command)], {words, lists:sort(maps:keys(Json))})
         end || Command <- [["health"], ["top", "--once", "--sort", "memory"]]],
    Settings = ["settings", "--name", First, "--data-dir", work("one"), "--cookie-file",
                work("cookie")],
    tell("settings", Settings),
    ok = on(Worker, fun() -> quorate:stop_sandbox(<<"sleeper">>) end).

fill_log(Count) ->
    Meta = #{fill => binary:copy(<<"fill">>, 3000)},
    _ = [begin
             {ok, _} = quorate:register({fill, I}, self(), Meta),
             ok = quorate:unregister({fill, I}, self())
         end || I <- lists:seq(1, Count)],
    ok.

%% One byte of the first record is another one.
damaged(Dir, Name, Common) ->
    Copy = work("damaged"),
    _ = os:cmd(lists:flatten(["cp -r '", Dir, "' '", Copy, "'"])),
    [File | _] = lists:sort(filelib:wildcard(filename:join(Copy, "*.wal"))),
    {ok, Device} = file:open(File, [read, write, raw, binary]),
    {ok, <<Byte>>} = file:pread(Device, 130, 1),
    ok = file:pwrite(Device, 130, <<(Byte bxor 255)>>),
    ok = file:close(Device),
    _ = [file:delete(Snap) || Snap <- filelib:wildcard(filename:join(Copy, "*.snap"))],
    tell("log verify, damaged", ["log", "verify", Copy]),
    tell("start, damaged", ["start", "--name", Name, "--data-dir", Copy | Common]).

pki() ->
    Dir = work("pki"),
    tell("pki init", ["pki", "init", "--dir", Dir, "--cluster", "blue", "--days", "30"]),
    tell("pki init, there already", ["pki", "init", "--dir", Dir]),
    tell("pki issue", ["pki", "issue", "--dir", Dir, "--role", "member", "--san", "IP:127.0.0.1",
                       "--days", "9", "--name", "cli@localhost"]),
    tell("pki issue, there already", ["pki", "issue", "--dir", Dir, "cli@localhost"]),
    tell("pki issue --force --out", ["pki", "issue", "--dir", Dir, "--out", work("out"),
                                     "--force", "x@localhost"]),
    tell("pki show", ["pki", "show", Dir]),
    tell("pki show -o json", ["pki", "show", Dir, "-o", "json"]),
    _ = [holds(filelib:is_file(filename:join([Dir, "cli@localhost", Name])),
               ["pki makes ", Name], none)
         || Name <- ["cert.pem", "key.pem", "ca.pem", "ssl_dist.conf"]],
    ok.

tls() ->
    File = fun(Name) -> work("pki/cli@localhost/" ++ Name) end,
    Tls = ["--tls-cert-file", File("cert.pem"), "--tls-key-file", File("key.pem"),
           "--tls-ca-file", File("ca.pem"), "--cookie-file", work("cookie")],
    Address = "127.0.0.1:" ++ integer_to_list(compat:base() + 6),
    Settings = [{"tls_cert_file", File("cert.pem")}, {"tls_key_file", File("key.pem")},
                {"tls_ca_file", File("ca.pem")}, {"cookie_file", work("cookie")}],
    ok = file:write_file(work("tls.conf"),
                         [[Name, " = ", Value, "\n"] || {Name, Value} <- Settings]),
    Member = start("tls", ["--name", "cli@localhost", "--data-dir", work("tls"),
                           "--listen", Address, "--config", work("tls.conf")], []),
    holds(ready(Member), "a member with TLS", log(Member)),
    Ask = ["status", "-o", "json", "-t", "cli@localhost=" ++ Address],
    tell("status over TLS", Ask ++ Tls),
    tell("status over TLS by the environment", Ask,
         [{"QUORATE_" ++ string:uppercase(Name), Value} || {Name, Value} <- Settings]),
    _ = os:cmd("kill -HUP " ++ integer_to_list(maps:get(os_pid, Member))),
    logs(Member, "tls_reloaded"),
    _ = compat:stop(Member),
    ok.

%% One of three that is left: its directory is that of a fixture.
recover() ->
    [Fixture | _] = filelib:wildcard(compat:here("fixtures/*/trio.tgz")),
    _ = compat_archive:unpack(Fixture, work("left")),
    Dir = work("left/trio1"),
    tell("recover plan", ["recover", "plan", Dir]),
    {0, Text} = tell("recover plan -o json", ["recover", "plan", "-o", "json", Dir]),
    {ok, #{survivors := [Survivor | _]} = Plan} = compat_json:decode(Text),
    All = maps:merge(Plan, Survivor),
    Position = case All of
                   #{position := P} when is_binary(P) -> binary_to_list(P);
                   #{last_term := Term, last_index := Index} -> lists:concat([Term, ":", Index])
               end,
    Cluster = binary_to_list(maps:get(cluster, All)),
    tell("recover apply, another cluster",
         ["recover", "apply", Dir, "--cluster", "0123456789abcdef", "--position", Position]),
    tell("recover apply", ["recover", "apply", Dir, "--cluster", Cluster, "--position", Position]),
    Member = start("recovered", ["--name", "trio1@127.0.0.1", "--data-dir", Dir,
                                 "--lease-profile", "fast", "--listen",
                                 "127.0.0.1:" ++ integer_to_list(compat:base() + 7),
                                 "--cookie-file", work("cookie")], []),
    holds(ready(Member), "a member on a recovered directory", log(Member)),
    logs(Member, "recovery_resumes"),
    _ = compat:stop(Member),
    ok.

journals() ->
    [File | _] = filelib:wildcard(work("one/member-*.ownership")),
    ok = compat_journal:grant_twice(File, work("twice.ownership")),
    ok = compat_journal:damage(File, work("bad.ownership")),
    tell("verify, a violation", ["verify", "-o", "json", work("twice.ownership"),
                                 work("worker journal")]),
    tell("verify, damaged", ["verify", work("bad.ownership")]).
