%% SPDX-License-Identifier: Apache-2.0
%% A small production site, seen as its operator sees it: nodes with embedded or standalone members,
%% states on their disks or in PostgreSQL, the command line, health, and a few faults.
-module(ct_site).

-export([open/2, close/2, start/3, start_node/3, stop_node/3, cli/3, gate/4, refuses/4, health/2]).
-export([warnings/2, notes/2, details/3, note_details/3, member/2, kill_member/2]).
-export([block_log/1, unblock_log/1, log/2, expire_certificate/2, renew_certificate/2]).
-export([sql/2, signal_database/2, refuse_connections/2, allow_connections/1, cut/2, mend/2]).

-export_type([site/0, site_node/0]).

-import(quorate_ct, [await/2, on/2]).

-type site() :: #{context := quorate_ct:context(), members := [quorate_ct:member()] | embedded}.
%% With its `name', and the `options' of start_node/3.
-type site_node() :: map().

%% Options: `members => standalone', `store => postgres', `tls => true', and `window_ms'.
-spec open(atom(), map()) -> site().
open(Name, Options) ->
    #{env := Env} = Plain = quorate_ct:start(Name),
    Window = integer_to_list(maps:get(window_ms, Options, 4000)),
    Add = fun(Key, Value, Change, Context) ->
              case Options of #{Key := Value} -> Change(Context); #{} -> Context end
          end,
    Context = Add(tls, true, fun ct_tls:over_tls/1,
                  Add(store, postgres, fun quorate_ct:with_postgres/1,
                      Plain#{env := [{"QUORATE_HEALTH_WINDOW_MS", Window} | Env]})),
    Voters = lists:zip(["qa", "qb", "qc"], quorate_ct:free_ports(3)),
    #{context => Context,
      members => case Options of
                     #{members := standalone} ->
                         [quorate_ct:member(Context, Each, Voters, []) || {Each, _} <- Voters];
                     #{} ->
                         embedded
                 end}.

-spec close(site(), LogDir :: file:filename()) -> ok.
close(#{context := Context} = Site, LogDir) ->
    _ = is_map_key(postgres, Context) andalso signal_database(Site, "CONT"),
    ok = filelib:ensure_path(LogDir),
    quorate_ct:stop(Context, LogDir).

%% Starts the nodes "a", "b" and "c", or some of them, and waits until they are one cluster.
-spec start(site(), [string()], map()) -> [site_node()].
start(Site, Names, Options) ->
    Booted = ct_fleet:each(fun(Name) -> boot(Site, Name, Options) end, Names),
    ok = ct_nodes:connect(Booted),
    [First | _] = Nodes = ct_fleet:each(fun(Node) -> run(Site, Node) end, Booted),
    true = ct_nodes:await_one(Nodes),
    _ = [{0, _} = gate(Site, First, "tolerance", 90) || length(Nodes) >= 3],
    Nodes.

%% Options: `settings' of the application, and `prepare', which runs on the node before that starts.
-spec start_node(site(), #{name := string(), options := map(), _ => _}, [site_node()]) ->
          site_node().
start_node(Site, #{name := Name, options := Options}, Others) ->
    Node = boot(Site, Name, Options),
    _ = [pong = quorate_ct:call(Node, net_adm, ping, [Other]) || #{node := Other} <- Others],
    run(Site, Node).

%% Stops a node together with its member, by "TERM" or "KILL".
-spec stop_node(site(), site_node(), string()) -> ok.
stop_node(#{context := Context, members := Members} = Site, Node, Signal) ->
    ok = case Signal of
             "TERM" -> ct_fleet:stop([Node]);
             "KILL" -> quorate_ct:kill_node(Context, Node)
         end,
    _ = Members =:= embedded orelse quorate_ct:stop_member(Context, member(Site, Node), Signal),
    ok.

-spec member(site(), site_node()) -> #{node := node(), _ => _}.
member(#{members := embedded}, #{node := Node}) -> #{node => ct_nodes:own_member(Node)};
member(#{members := Members}, #{name := [Letter]}) -> lists:nth(Letter - $a + 1, Members).

%% The member starts again.
-spec kill_member(site(), site_node()) -> ok.
kill_member(#{members := embedded}, Node) ->
    quorate_ct:signal(ct_database:freeze_member(Node), "KILL");
kill_member(#{context := Context} = Site, Node) ->
    ok = quorate_ct:kill_member(Context, member(Site, Node)),
    _ = quorate_ct:start_member(Context, member(Site, Node)),
    ok.

%% Returns the exit code and all output of a command at a node's member.
-spec cli(site(), site_node(), [string()]) -> {integer(), binary()}.
cli(#{context := #{work := Work} = Context} = Site, Node, Words) ->
    #{node := Member} = member(Site, Node),
    Target = ["-t", atom_to_list(Member), "--cookie-file", filename:join(Work, "cookie")
              | client_files(Context)],
    {Code, Output, Errors} =
        quorate_ct:run(Context, quorate, Words ++ Target, #{timeout => 120000}),
    {Code, <<Output/binary, Errors/binary>>}.

-spec gate(site(), site_node(), string(), Seconds :: pos_integer()) -> {integer(), binary()}.
gate(Site, #{node := Worker} = Node, Condition, Seconds) ->
    More = [Word || Condition =:= "starts", Word <- ["--worker", atom_to_list(Worker)]],
    cli(Site, Node, ["wait", "--for", Condition, "--timeout", integer_to_list(Seconds) | More]).

%% Waits until a gate fails with this reason.
%% On a busy machine the command may first give up for another reason.
-spec refuses(site(), site_node(), string(), Pattern :: iodata()) -> ok.
refuses(Site, Node, Condition, Pattern) ->
    true = await({refused, Pattern}, fun() ->
        {Code, Text} = gate(Site, Node, Condition, 2),
        ct:log("~b: ~ts", [Code, Text]),
        Code =:= 75 andalso re:run(Text, Pattern) =/= nomatch
    end),
    ok.

%% The node's own links may be what has failed, so this asks by the command line.
-spec health(site(), site_node()) -> map().
health(Site, Node) ->
    await(health, fun() ->
        case cli(Site, Node, ["health", "-o", "json"]) of
            {Code, Json} when Code =< 2 -> {true, ct_json:decode(Json)};
            _ -> false
        end
    end).

%% The disk of a test may be small.
-spec warnings(site(), site_node()) -> [atom()].
warnings(Site, Node) -> names(<<"findings">>, health(Site, Node)) -- [disk_filling].

-spec notes(site(), site_node()) -> [atom()].
notes(Site, Node) -> names(<<"notes">>, health(Site, Node)).

%% Returns the nodes and details of the warnings of one check.
-spec details(site(), site_node(), atom()) -> [{Node :: term(), Detail :: binary()}].
details(Site, Node, Check) -> details_in(<<"findings">>, health(Site, Node), Check).

-spec note_details(site(), site_node(), atom()) -> [{Node :: term(), Detail :: binary()}].
note_details(Site, Node, Check) -> details_in(<<"notes">>, health(Site, Node), Check).

%% Faults

%% Whoever logs then waits, as with Logger in front of a full pipe.
-spec block_log(site_node()) -> ok.
block_log(Node) ->
    on(Node, fun() ->
        case whereis(ct_site_log) of
            undefined -> register(ct_site_log, spawn(timer, sleep, [infinity]));
            _ -> true
        end,
        _ = logger:add_handler(ct_site, ?MODULE, #{}),
        logger:set_primary_config(level, notice)
    end).

-spec unblock_log(site_node()) -> ok.
unblock_log(Node) ->
    on(Node, fun() -> _ = [exit(Pid, kill) || Pid <- [whereis(ct_site_log)], is_pid(Pid)], ok end).

%% The callback of that handler.
-spec log(logger:log_event(), logger:handler_config()) -> ok.
log(_, _) ->
    Ref = erlang:monitor(process, ct_site_log),
    receive {'DOWN', Ref, process, _, _} -> ok end.

%% Returns the file, once the node has had the time to load it, and it has expired.
-spec expire_certificate(site(), site_node()) -> file:filename().
expire_certificate(Site, Node) ->
    Expiry = os:system_time(second) + 3,
    File = put_certificate(Site, Node, Expiry),
    true = await(expired, fun() -> os:system_time(second) > Expiry end),
    File.

-spec renew_certificate(site(), site_node()) -> ok.
renew_certificate(Site, Node) ->
    Expiry = os:system_time(second) + 365 * 24 * 3600,
    _ = put_certificate(Site, Node, Expiry),
    true = await(loaded, fun() ->
        Facts = quorate_ct:call(Node, quorate_credentials, answer, [facts, #{}]),
        is_map(Facts) andalso maps:get(expires, Facts, 0) >= Expiry
    end),
    ok.

-spec sql(site(), iodata()) -> binary().
sql(#{context := #{postgres := Server}}, Statement) ->
    {ok, Rows} = test_postgres:sql(Server, Statement),
    Rows.

%% Sends "STOP" or "CONT" to all processes of the server.
-spec signal_database(site(), string()) -> ok.
signal_database(#{context := #{postgres := #{dir := Dir}}}, Signal) ->
    {ok, Text} = file:read_file(hd(filelib:wildcard(Dir ++ "/**/postmaster.pid"))),
    Pid = binary_to_list(hd(binary:split(Text, <<"\n">>))),
    _ = os:cmd(["kill -", Signal, " ", Pid, "; kill -", Signal, " $(ps -o pid= --ppid ", Pid, ")"]),
    ok.

%% The open connections stay.
-spec refuse_connections(site(), password | full) -> binary().
refuse_connections(Site, password) -> sql(Site, "ALTER ROLE quorate PASSWORD 'new'");
refuse_connections(Site, full) -> sql(Site, "ALTER ROLE quorate CONNECTION LIMIT 1").

-spec allow_connections(site()) -> binary().
allow_connections(Site) ->
    sql(Site, "ALTER ROLE quorate PASSWORD 'secret-4711' CONNECTION LIMIT -1").

%% Closes only the ports of Erlang's distribution between two nodes. Their members aren't affected.
-spec cut(site_node(), site_node()) -> ok.
cut(#{node := One} = First, #{node := Other} = Second) ->
    ok = on(First, fun() -> ct_closed_ports:close(Other) end),
    ok = on(Second, fun() -> ct_closed_ports:close(One) end),
    _ = quorate_ct:call(First, erlang, disconnect_node, [Other]),
    ok.

-spec mend(site_node(), site_node()) -> ok.
mend(#{node := One} = First, #{node := Other} = Second) ->
    ok = on(First, fun() -> ct_closed_ports:open(Other) end),
    on(Second, fun() -> ct_closed_ports:open(One) end).

%% Internals

details_in(Key, Health, Check) ->
    [{maps:get(<<"about">>, Each), maps:get(<<"detail">>, Each)}
     || #{<<"name">> := Name} = Each <- maps:get(Key, Health, []), Name =:= atom_to_binary(Check)].

%% A node needs the right to manage in order to merge its embedded member into the cluster.
boot(#{context := Context, members := Members}, Name, Options) ->
    _ = Members =:= embedded andalso is_map_key(pki, Context)
        andalso ct_tls:issue(Context, Name ++ "@localhost", "member"),
    Node = ct_nodes:boot(Context, Name),
    ok = on(Node, fun() ->
        ok = logger:remove_handler(default),
        ok = logger:add_handler(default, logger_std_h, #{config => #{type => standard_error}}),
        ok = logger:set_primary_config(level, warning),
        (maps:get(prepare, Options, fun() -> ok end))()
    end),
    Node#{options => Options}.

run(#{context := Context, members := embedded}, #{node := Name, options := Options} = Node) ->
    Tls = [{tls, ct_tls:in_dir(ct_tls:issue(Context, ct_nodes:own_member(Name), "member"))}
           || is_map_key(pki, Context)],
    ct_nodes:run_application(Node, [{on_stop, keep_size} | Tls] ++ maps:get(settings, Options, []));
run(#{context := Context, members := Members} = Site, #{options := Options} = Node) ->
    #{node := Own} = quorate_ct:start_member(Context, member(Site, Node)),
    Names = [Own | [Name || #{node := Name} <- Members, Name =/= Own]],
    ct_nodes:run_application(Node, [{member, {existing, Names}} | maps:get(settings, Options, [])]).

client_files(Context) -> ct_tls:member_args(Context, 'operator@localhost').

names(Key, Health) ->
    lists:usort([binary_to_atom(Name) || #{<<"name">> := Name} <- maps:get(Key, Health, [])]).

put_certificate(#{context := #{pki := Pki} = Context}, #{node := Node}, Expiry) ->
    Dir = ct_tls:issue(Context, Node, "worker"),
    ok = ct_credentials:sign_until(Dir, Pki, Expiry),
    filename:join(Dir, "cert.pem").
