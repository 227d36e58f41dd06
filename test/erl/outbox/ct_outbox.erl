%% SPDX-License-Identifier: Apache-2.0
%% A server for tests of outboxes: a list of items, the oldest first. Its options, and which of its
%% callbacks fail, can be set on each node.
-module(ct_outbox).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

%% An isolated server doesn't see the options of its node.
options() ->
    configured(options, maps:from_keys([project || is_pid(whereis(quorate_inside))], true)).

init(_) -> {ok, []}.

handle_call(Fun, _, Items) when is_function(Fun) -> {reply, Fun(), Items};
handle_call({Added, Actions}, _, Items) -> {reply, ok, Items ++ Added, Actions}.

handle_cast({act, Actions}, Items) -> act = checked(act), {noreply, Items, Actions};
handle_cast({run, Fun}, Items) -> _ = Fun(), {noreply, Items};
handle_cast(Item, Items) -> {noreply, Items ++ [checked(Item)]}.

handle_timer({act, Actions}, _, Items) -> {noreply, Items, Actions};
handle_timer(Name, _, Items) -> {noreply, Items ++ [checked(Name)]}.

handle_async({act, Actions}, _, Items) -> {noreply, Items, Actions};
handle_async(Name, Result, Items) -> {noreply, Items ++ [{checked(Name), Result}]}.

handle_undelivered({_, Key}, Message, Reason, Items) ->
    {noreply, Items ++ [{checked(undelivered), Key, Message, Reason}]}.

save(Items) -> false = lists:member(unsavable, Items), Items.

load(_, Items) -> Items.

view(Items) -> {checked(view), Items}.

project(Key, Change, Version) ->
    case whereis(quorate_inside) of
        undefined -> put_row({Key, Change, Version}, none);
        _ -> element(2, quorate:call_function(put_row, {Key, Change, Version}))
    end.

%% The table is a directory, so that it outlives nodes.
put_row({Key, Change, Version}, _) ->
    project = checked(project),
    Dir = configured(table, none),
    Draft = filename:join(Dir, quorate_server:request_id()),
    ok = file:write_file(Draft, term_to_binary(Change)),
    file:rename(Draft, filename:join(Dir, <<Key/binary, ".", Version/binary>>)).

checked(Term) ->
    lists:member(Term, [poison | configured(failing, [])]) andalso error(no_good),
    Term.

configured(Key, Default) -> persistent_term:get({?MODULE, Key}, Default).

%% Jobs

%% Runs the function that the test answers with. In a callback, other messages may come first.
ask(Test) ->
    Test ! {job, self(), quorate_server:job()},
    receive Fun when is_function(Fun) -> Fun() end.

%% Finishes on a node that has set `open'.
gate() ->
    case configured(open, false) of
        true -> passed;
        false -> receive after 20 -> gate() end
    end.

%% For tests, on a worker

set(Key, Value) ->
    Nodes = lists:usort([node() | [Node || #{name := Node, up := true} <- quorate:workers()]]),
    _ = erpc:multicall(Nodes, persistent_term, put, [{?MODULE, Key}, Value]),
    ok.

server({_, _} = Server) -> Server;
server(Key) -> {?MODULE, Key}.

id(Key) -> quorate_server:id(server(Key)).

call(Key, Request) -> quorate_server:call(server(Key), Request, 30000).

act(Key, Added, Actions) ->
    {ok, ok} = call(Key, {Added, Actions}),
    ok.

send(To, Message) -> {send, server(To), Message}.

value(Key) ->
    case quorate:recover_state(id(Key)) of
        {ok, {quorate_server, 1, Value}, _} ->
            maps:map(fun(_, Part) -> quorate_untrusted:trust(Part) end, Value);
        {error, _} ->
            #{}
    end.

items(Key) -> maps:get(state, value(Key), none).

senders(Key) ->
    case value(Key) of
        #{outbox := #{senders := Senders}} -> Senders;
        #{} -> #{}
    end.

work(Key) ->
    case quorate_server:work(server(Key)) of
        {ok, Work} -> [{Kind, Status} || #{kind := Kind, status := Status} <- Work];
        Error -> Error
    end.

rows(Key) ->
    [quorate_etf:decode(element(2, file:read_file(File)))
     || File <- filelib:wildcard(lists:concat([configured(table, ""), "/", Key, ".*"]))].

row(Key) -> lists:last([none | rows(Key)]).

status(Key) ->
    case quorate:sandbox(id(Key)) of
        {ok, #{status := Status}} -> Status;
        {error, Reason} -> Reason
    end.

findings(Check) ->
    lists:usort([Detail || #{findings := Findings} <- [quorate:perform_health_check()],
                           #{name := Name, detail := Detail} <- Findings, Name =:= Check]).

finding(Reason, Key) -> iolist_to_binary([Reason, " in \"", id(Key), "\""]).

%% Waits until a function of this module returns the expected value.
await(Function, Key, Expected) ->
    try true = quorate_ct:await(Function, fun() -> ?MODULE:Function(Key) =:= Expected end), ok
    catch _:_ -> error({Function, Key, {expected, Expected}, {got, ?MODULE:Function(Key)}})
    end.

sleep(Key) ->
    true = quorate_ct:await(asleep, fun() -> _ = quorate:sleep(id(Key)), status(Key) =:= sleeping
                                    end),
    ok.

move(Key, Node) ->
    quorate_ct:retry(move, [busy], fun() -> quorate:move_sandbox(id(Key), Node) end).

job(Name, Max) -> {job, Name, {ct_outbox, ask, [self()]}, [{max_attempts, Max}]}.

attempt() -> receive {job, Pid, Job} -> {Pid, Job} end.

kill(Key) ->
    {ok, Pid} = call(Key, fun erlang:self/0),
    Ref = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end.

address(Key) -> element(2, quorate_server_options:address({ct_outbox, Key})).

%% Advances the clock while it waits. That may fail for a server that is being removed.
await_ahead(Condition) ->
    true = quorate_ct:await(ahead, fun() ->
        Condition() orelse begin _ = quorate_server_clock:advance(40000), false end
    end).

isolate(Key) ->
    act(Key, [plain], []),
    Policy = #{priority => normal, send => [ct_outbox],
               functions => #{put_row => {ct_outbox, put_row, []}}},
    ok = quorate:change_sandbox(id(Key), #{isolation => Policy}),
    true = quorate_ct:await(isolated,
                            fun() -> call(Key, fun erlang:node/0) =:= {ok, nonode@nohost} end).
