%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs this node's embedded member, a program beside the virtual machine, and restarts it.
%%
%% The first line of its standard input is the cookie, since other users can read a command
%% line. After that the input stays open, and the member exits when it closes, which happens
%% at the latest when this node ends. On standard output the member writes `ready NAME PORT'
%% when it serves, and `leads MS' when it becomes the leader, with the time on the clock of
%% leases. Lines `log ...' go to Logger (quorate_member_log). c_src/node/supervisor.c has
%% the further lines: this node tells the member how its worker is, and when it stops.
%%
%% Once it has served, it is started again after every exit, after a growing pause:
%% a port or a directory that is taken is free again some day, and a file that is
%% wrong is mended. When the application starts, somebody waits for the answer, so
%% a complaint about the configuration (78; 64 about `settings') is the end of it, unless
%% what is wrong is only that the member before this one has not left yet. A member
%% that exits to rejoin, since it was replaced, is always started again, and the wait begins again.
-module(quorate_member).
-behaviour(gen_server).

-export([start_link/1, find_program/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(READY_MS, 30000).
%% Longer than the orderly stop of a member.
-define(START_AGAIN_MS, 8000).
-define(BAD_CONFIGURATION, 78).
-define(BAD_OPTION, 64).
%% The exit codes of sysexits.h, before which a member always says why it fails.
-define(IS_EXPLAINED(Status), (is_integer(Status) andalso Status >= 64 andalso Status =< 78)).
-define(PAUSE_MIN_MS, 100).
-define(PAUSE_MAX_MS, 5000).
%% The longest pause at the start of the application, while a caller waits.
-define(PAUSE_START_MAX_MS, 500).
%% After a longer pause the lease is not extended: another program may run a member on the
%% same data meanwhile, and that member would respect the lease for only 4 s.
-define(PAUSE_ABSENT_MAX_MS, 1600).
%% A member that has served for so long has failed for a new reason, so the backoff is reset.
-define(STABLE_MS, 30000).
%% The member's last steps, after `stop_timeout'.
-define(EXIT_MS, 4000).
%% An older program ignores `stop', and exits at the end of its input.
-define(ANSWER_MS, 2000).
-define(STILL_NEEDED, 75).
%% How often the member is told of the worker: while it is ready, and otherwise.
-define(TELL_MS, 1000).
-define(TELL_SOON_MS, 100).
-define(LINE_SIZE_MAX, 4096).
-define(WHERE, "the cause is above, in this node's log or on its standard error").

-record(state,
        {member :: quorate_app_settings:member(),
         port :: port() | undefined,
         ready_at :: integer() | undefined, % undefined: not yet
         was_free = false :: boolean(), % the port and the directory, after the last refusal
         pause = ?PAUSE_MIN_MS :: pos_integer()}).

%% @doc Starts the member, and returns once it serves.
-spec start_link(quorate_app_settings:member()) -> gen_server:start_ret().
start_link(Member) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Member, []).

%% @doc Finds the program: the configured one, or the one in `priv', or the one on the PATH.
-spec find_program(quorate_app_settings:member()) -> {ok, file:filename_all()} | {error, string()}.
find_program(#{daemon_path := undefined}) ->
    Own = own_program(),
    OnPath = os:find_executable("quorate"),
    case {filelib:is_regular(Own), OnPath} of
        {true, _} -> {ok, Own};
        {false, false} -> {error, why_no_program(Own)};
        {false, _} -> {ok, OnPath}
    end;
find_program(#{daemon_path := Path}) ->
    case filelib:is_regular(Path) of
        true -> {ok, Path};
        false -> {error, format("the member's program was not found: daemon_path ~ts is not a "
                                "file; without this setting it is ~ts, or quorate on the PATH",
                                [Path, own_program()])}
    end.

-spec init(quorate_app_settings:member()) -> {ok, #state{}, {continue, started}} | {stop, term()}.
init(Member) ->
    _ = process_flag(trap_exit, true),
    case start(#state{member = Member}) of
        {ok, State} -> self() ! tell_worker, {ok, State, {continue, started}};
        {error, Text} -> {stop, {shutdown, Text}}
    end.

-spec handle_continue(started, #state{}) -> {noreply, #state{}}.
handle_continue(started, #state{member = #{name := Name, data_dir := Dir}} = State) ->
    %% A member that has lost its data must not unbind the node from its cluster.
    ok = case quorate_data_dir:is_unused(Dir) of
             true -> quorate_agent:member_event({member_failed, Name});
             false -> quorate_agent:member_ready(Name)
         end,
    ok = quorate_neighbours:member_ready(),
    ok = tell_stopping(State),
    {noreply, State}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(stopping, State) ->
    ok = tell_stopping(State),
    {noreply, State};
handle_cast(cookies, State) ->
    ok = tell_cookies(State),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) ->
          {noreply, #state{}} | {noreply, #state{}, {continue, started}}.
handle_info({Port, {data, {eol, <<"ready ", Where/binary>>}}}, #state{port = Port} = State) ->
    ok = tell_where(Where, State),
    {noreply, State#state{ready_at = quorate_deadline:now_ms()}, {continue, started}};
handle_info({Port, {data, {eol, <<"leads ", Since/binary>>}}},
            #state{port = Port, member = #{name := Name}} = State) ->
    ok = quorate_agent:member_event({member_leads, Name, binary_to_integer(Since)}),
    {noreply, State};
handle_info({Port, {data, {eol, <<"serves">>}}}, #state{port = Port} = State) ->
    {noreply, State, {continue, started}};
handle_info(tell_worker, State) ->
    Delay = case tell_worker(State) of
                Worker when Worker =:= here; Worker =:= elsewhere -> ?TELL_MS;
                _ -> ?TELL_SOON_MS
            end,
    _ = erlang:send_after(Delay, self(), tell_worker),
    {noreply, State};
handle_info({Port, {data, {eol, <<"log ", Line/binary>>}}}, #state{port = Port} = State) ->
    ok = log(Line, State),
    {noreply, State};
handle_info({Port, {exit_status, Status}}, #state{port = Port} = State) ->
    Pause = pause(State),
    ok = tell_exit(Status, Pause, State),
    ok = log_exit(Status, Pause, State),
    _ = erlang:send_after(Pause, self(), start),
    {noreply, State#state{port = undefined, ready_at = undefined,
                          pause = min(2 * Pause, ?PAUSE_MAX_MS)}};
handle_info({'EXIT', Port, epipe}, #state{port = Port} = State) ->
    %% A line was written just as the member exited, and the exit status is lost.
    handle_info({Port, {exit_status, unknown}}, State);
handle_info(start, #state{port = undefined} = State) ->
    {noreply, open(State)};
handle_info(_, State) ->
    {noreply, State}.

%% Waits for the exit of the member, so that the data directory is free for the next one.
-spec terminate(term(), #state{}) -> ok.
terminate(_, #state{port = undefined}) ->
    ok;
terminate(Reason, #state{port = Port} = State) when Reason =:= shutdown; Reason =:= normal;
                                                    element(1, Reason) =:= shutdown ->
    ok = tell(["stopping ", integer_to_list(quorate_leaving:left_ms()), "\nstop"], State),
    receive
        {Port, {data, {eol, <<"stops">>}}} -> await_status(State);
        {Port, {exit_status, Status}} -> stopped(Status, State);
        {'EXIT', Port, _} -> ok
    after ?ANSWER_MS ->
        close_and_await(Port, quorate_leaving:left_ms() + ?EXIT_MS)
    end;
terminate(_, #state{port = Port}) ->
    close_and_await(Port, 2 * ?EXIT_MS).

%% Internals

await_status(#state{port = Port} = State) ->
    receive
        {Port, {data, {eol, <<"log ", Line/binary>>}}} ->
            ok = log(Line, State),
            await_status(State);
        {Port, {exit_status, Status}} -> stopped(Status, State)
    after quorate_leaving:left_ms() + ?EXIT_MS ->
        close(Port)
    end.

stopped(?STILL_NEEDED, State) ->
    quorate_log_queue:log(error,
        "~ts", [text(State, "had to exit while the cluster still needed its vote or its "
                            "states; start this node again with the same name and data "
                            "directory until `quorate wait --for replicas` passes, and "
                            "raise stop_timeout and the grace period")]),
    quorate_leaving:fail(?STILL_NEEDED);
stopped(_, _) ->
    ok.

close_and_await(Port, TimeoutMs) ->
    OsPid = os_pid(Port),
    ok = close(Port),
    await_exit(OsPid, quorate_deadline:in(TimeoutMs)).

tell_stopping(State) ->
    case quorate_leaving:is_announced() of
        true -> tell(["stopping ", integer_to_list(quorate_leaving:left_ms())], State);
        false -> ok
    end.

%% Unlike the other lines, this line is not repeated, so it must not get lost.
tell_cookies(#state{port = undefined}) ->
    ok;
tell_cookies(#state{port = Port}) ->
    try port_command(Port, cookies_line(quorate_cookies:get()), [nosuspend]) of
        true -> ok;
        false -> _ = erlang:send_after(?TELL_MS, self(), {'$gen_cast', cookies}), ok
    catch
        error:badarg -> ok % Its exit status follows.
    end.

cookies_line({Cookie, []}) ->
    ["cookies ", atom_to_binary(Cookie), "\t\n"];
cookies_line({Cookie, Alternate}) ->
    ["cookies ", atom_to_binary(Cookie), "\t", atom_to_binary(Alternate), "\n"].

first_cookie_lines({Cookie, []}) ->
    ["cookie ", atom_to_binary(Cookie), "\n"];
first_cookie_lines({Cookie, _} = Cookies) ->
    ["cookie ", atom_to_binary(Cookie), "\n", cookies_line(Cookies)].

epmd_line() ->
    case net_kernel:epmd_module() of
        erl_epmd -> "";
        _ -> "no epmd\n"
    end.

%% A frozen member must not block this process.
tell(_, #state{port = undefined}) ->
    ok;
tell(Line, #state{port = Port}) ->
    try port_command(Port, [Line, "\n"], [nosuspend]) of
        _ -> ok
    catch
        error:badarg -> ok % Its exit status follows.
    end.

%% A member that is not ready may be about to exit with a status that matters.
tell_worker(#state{ready_at = undefined}) ->
    starting;
tell_worker(State) ->
    Worker = worker(State),
    ok = tell([peers_line(), beside_line(), "worker ", atom_to_list(Worker)], State),
    Worker.

peers_line() ->
    Search = atom_to_list(quorate_node_table:peer_search()),
    case quorate_node_table:cluster() of
        undecided -> ["peers ", Search, " waits\n"];
        _ -> ["peers ", Search, "\n"]
    end.

beside_line() ->
    ["beside ", atom_to_list(quorate_neighbours:beside()), "\n"].

namesake_line(#{data_dir := Dir, name := Name}) ->
    case quorate_data_dir:has_namesake(Dir, Name) of
        true -> "namesake\n";
        false -> ""
    end.

release_line() ->
    case quorate_mode:is_release() of
        true -> "release\n";
        false -> ""
    end.

worker(#state{member = #{name := Name}}) ->
    case {quorate_node_table:is_booting() orelse whereis(quorate_agent) =:= undefined,
          quorate_lease_end:is_ahead(), quorate_node_table:members()} of
        {true, _, _} -> starting;
        {false, false, _} -> detached;
        {false, true, [Name | _]} -> here;
        {false, true, _} -> elsewhere
    end.

log(Line, #state{member = #{name := Name}}) ->
    quorate_member_log:log(Name, Line).

own_program() ->
    quorate_own_programs:path("quorate").

why_no_program(Own) ->
    case quorate_own_programs:why_missing() of
        {ok, Why} ->
            format("this node needs a member, but was built without the member's program. Build "
                   "it again with the program, set daemon_path to an installed quorate, or set "
                   "member to {existing, Nodes}. The build said:~n~ts", [Why]);
        none ->
            format("the member's program was not found: daemon_path is not set, there is "
                   "no ~ts (`make` builds it), and no quorate on the PATH", [Own])
    end.

open(#state{member = #{daemon_path := Program, data_dir := DataDir} = Member} = State) ->
    %% The member creates the directory itself, with access for nobody else.
    _ = filelib:ensure_dir(DataDir),
    Secrets = case Member of
                  #{postgres_url := Url} -> [{"QUORATE_POSTGRES_URL", Url()}];
                  #{} -> []
              end,
    IsProduction = quorate_mode:is_release() orelse quorate_mode:is_mix_prod(),
    Port = erlang:open_port({spawn_executable, Program},
                            [binary, exit_status, use_stdio, hide, {line, ?LINE_SIZE_MAX},
                             {env, Secrets ++ maps:get(environment, Member, [])
                                   ++ quorate_member_log:environment()
                                   ++ quorate_variables:defaults(IsProduction, os:env())
                                   ++ quorate_variables:hidden()},
                             {args, quorate_app_settings:arguments(Member)}]),
    Cookies = quorate_cookies:get(),
    try
        true = port_command(Port, [first_cookie_lines(Cookies), epmd_line(), peers_line(),
                                   namesake_line(Member), release_line(),
                                   "node ", atom_to_binary(node()), "\nworker starting\n"])
    catch
        error:badarg -> true % It is gone already; its exit status follows.
    end,
    State#state{port = Port, ready_at = undefined}.

start(#state{member = #{data_dir := Dir, name := Name}} = State) ->
    case {quorate_obstacles:data_dir(Dir), quorate_data_dir:check_owner(Dir, Name)} of
        {ok, ok} -> open_first(State);
        {ok, {error, What}} -> {error, text(State, What)};
        {{error, What}, _} -> {error, text(State, What)}
    end.

open_first(#state{member = #{daemon_path := Program}} = State) ->
    try open(State) of
        Opened -> await_ready(Opened)
    catch
        error:eacces -> {error, text(State, quorate_obstacles:not_executable(Program))}
    end.

%% Waits for a member at the start of the application. One that exits is started again for a
%% short time: a previous member may still be using the data directory.
await_ready(State) ->
    await_ready(State, quorate_deadline:in(?READY_MS)).

await_ready(#state{port = Port} = State, Until) ->
    receive
        {Port, {data, {eol, <<"ready ", Where/binary>>}}} ->
            ok = tell_where(Where, State),
            {ok, State#state{ready_at = quorate_deadline:now_ms()}};
        {Port, {data, {eol, <<"log ", Line/binary>>}}} ->
            ok = log(Line, State),
            await_ready(State, Until);
        {Port, {data, {eol, <<"unused ", Names/binary>>}}} ->
            quorate_log_queue:log(notice,
                "quorate: these variables are not settings, and have no effect: ~ts",
                [quorate_untrusted:text(Names, ?LINE_SIZE_MAX)]),
            await_ready(State, Until);
        {Port, {data, _}} ->
            await_ready(State, Until);
        {Port, {exit_status, ?BAD_CONFIGURATION}} ->
            refused(State, Until);
        {Port, {exit_status, ?BAD_OPTION}} ->
            {error, failed(State, ?BAD_OPTION)};
        {Port, {exit_status, Status}} ->
            exited(Status, State, Until);
        {'EXIT', Port, epipe} ->
            %% It exited before the cookie was written, and the exit status is lost.
            exited(unknown, State, Until)
    after quorate_deadline:left(Until) ->
        ok = close(Port),
        {error, text(State, "did not become ready within 30 s")}
    end.

exited(Status, State, Until) ->
    case rejoins(Status, State) of
        true -> await_ready(open(after_pause(Status, State)));
        false -> start_again_if_it_runs(State, Status, Until)
    end.

start_again_if_it_runs(State, Status, Until) when ?IS_EXPLAINED(Status) ->
    start_again(State, Status, Until);
start_again_if_it_runs(#state{member = #{daemon_path := Program}} = State, Status, Until) ->
    case quorate_obstacles:program(Program) of
        ok -> start_again(State, Status, Until);
        {error, What} -> {error, text(State, What)}
    end.

%% Tells the agent whether to keep the lease while the member is down. Nobody can end the
%% lease while the only member of its cluster is down. One that refuses its configuration may
%% have found another member on its data, so it counts as failed.
tell_exit(Status, Pause, #state{member = #{name := Name, data_dir := Dir}}) ->
    case Status =/= ?BAD_CONFIGURATION andalso Pause =< ?PAUSE_ABSENT_MAX_MS
        andalso quorate_data_dir:is_alone(Dir) of
        true -> quorate_agent:member_event({member_exited, Name});
        false -> quorate_agent:member_event({member_failed, Name})
    end.

rejoins(Status, #state{member = #{data_dir := Dir}}) ->
    (Status =:= 0 orelse Status =:= unknown) andalso quorate_data_dir:begins_anew(Dir).

log_exit(Status, Pause, State) ->
    case rejoins(Status, State) of
        true ->
            quorate_log_queue:log(notice, "~ts", [text(State, "starts again, as a new member")]);
        false ->
            quorate_log_queue:log(warning, "~ts; starting it again in ~b ms",
                                  [failed(State, Status), Pause])
    end.

%% Adds the member to the table that replaces epmd, if this node was started with it.
tell_where(Where, #state{member = #{listen := {Host, _}}}) ->
    [Name, Digits] = binary:split(Where, <<" ">>),
    Port = binary_to_integer(Digits),
    Address = case is_every_address(Host) of
                  true -> Port;
                  false -> {Host, Port}
              end,
    _ = quorate_epmd:put(Name, Address),
    ok.

is_every_address(Host) ->
    lists:member(Host, ["0.0.0.0", <<"0.0.0.0">>, "::", <<"::">>, {0, 0, 0, 0},
                        {0, 0, 0, 0, 0, 0, 0, 0}]).

%% Retries after a refused configuration while the directory or the port is in use, and once
%% more after that: they may have become free between the refusal and the check.
refused(#state{member = Member, was_free = WasFree} = State, Until) ->
    case not is_taken(Member) of
        true when WasFree -> {error, failed(State, ?BAD_CONFIGURATION)};
        IsFree -> start_again(State#state{was_free = IsFree}, ?BAD_CONFIGURATION, Until)
    end.

is_taken(#{data_dir := Dir, listen := Address}) ->
    quorate_data_dir:is_in_use(Dir) orelse is_port_taken(Address).

is_port_taken({_, 0}) ->
    false;
is_port_taken({Host, Port}) ->
    lists:any(fun(Family) -> maybe_listen(inet:getaddr(host(Host), Family), Port) end,
              [inet, inet6]).

maybe_listen({ok, Address}, Port) ->
    case gen_tcp:listen(Port, [{ip, Address}, {reuseaddr, true}]) of
        {ok, Socket} -> ok = gen_tcp:close(Socket), false;
        {error, Reason} -> Reason =:= eaddrinuse
    end;
maybe_listen({error, _}, _) ->
    false.

host(Host) when is_tuple(Host) -> Host;
host(Host) -> string:trim(unicode:characters_to_list(Host), both, "[]").

start_again(#state{pause = Pause} = State, Status, Until) ->
    case quorate_deadline:left(Until) > Pause + ?READY_MS - ?START_AGAIN_MS of
        true -> await_ready(open(after_pause(Status, State)), Until);
        false -> {error, failed(State, Status)}
    end.

after_pause(Status, #state{pause = Pause} = State) ->
    ok = log_exit(Status, Pause, State),
    ok = timer:sleep(Pause),
    State#state{pause = min(2 * Pause, ?PAUSE_START_MAX_MS)}.

pause(#state{ready_at = undefined, pause = Pause}) ->
    Pause;
pause(#state{ready_at = ReadyAt, pause = Pause}) ->
    case quorate_deadline:now_ms() - ReadyAt > ?STABLE_MS of
        true -> ?PAUSE_MIN_MS;
        false -> Pause
    end.

failed(State, ?BAD_CONFIGURATION) ->
    text(State, "does not accept its configuration (exit code 78); check config :quorate and "
                "the QUORATE_ variables; " ?WHERE);
failed(State, Status) when ?IS_EXPLAINED(Status) ->
    text(State, io_lib:format("stopped with exit code ~b; " ?WHERE, [Status]));
failed(State, unknown) ->
    text(State, "has exited, and its exit code was lost");
failed(State, Status) when Status > 128 ->
    text(State, io_lib:format("was killed by signal ~b", [Status - 128]));
failed(#state{member = #{daemon_path := Program}} = State, Status) ->
    text(State, io_lib:format("stopped with exit code ~b; its program is ~ts", [Status, Program])).

text(#state{member = #{name := Name, data_dir := DataDir}}, What) ->
    format("the member ~ts (data in ~ts) ~ts", [Name, DataDir, What]).

format(Format, Args) ->
    lists:flatten(io_lib:format("quorate: " ++ Format, Args)).

os_pid(Port) ->
    case erlang:port_info(Port, os_pid) of
        {os_pid, OsPid} -> OsPid;
        undefined -> undefined
    end.

close(Port) ->
    try
        true = port_close(Port),
        ok
    catch
        error:badarg -> ok
    end.

await_exit(undefined, _) ->
    ok;
await_exit(OsPid, Until) ->
    case quorate_os:is_alive(OsPid) andalso quorate_deadline:left(Until) > 0 of
        true -> ok = timer:sleep(20), await_exit(OsPid, Until);
        false -> ok
    end.
