%% SPDX-License-Identifier: Apache-2.0
%% What an operator does during the failover chaos: changes the configuration all the time, and
%% takes, prunes and restores backups between the faults.
-module(deploy_upkeep).

-export([configure_forever/0, check_config/0, back_up/1]).
-export([init/1, handle_call/3]).

-define(SET_MS, 400).
-define(CALL_MS, 60000).

%% On each pod, under a key of its own. A new node's change is only kept once it has taken over or
%% joined, so this waits for a lease. The last acknowledged number is noted in a file.
-spec configure_forever() -> no_return().
configure_forever() ->
    ok = timer:sleep(?SET_MS),
    case filelib:is_regular(work("filled")) andalso quorate_lease_end:is_ahead() of
        true -> configure("pod" ++ integer_to_list(erlang:system_time()), 1);
        false -> configure_forever()
    end.

%% Returns true, or the keys that have less than was acknowledged.
-spec check_config() -> true | {undone, [term()]}.
check_config() ->
    {ok, Text} = file:read_file(work("configured")),
    Last = maps:from_list([{Key, N} || <<Size, Key:Size/binary, N:32>> <= Text]),
    Undone = [{Key, N, Now} || {Key, N} <- maps:to_list(Last), Now <- [read(Key)], Now < N],
    Undone =:= [] orelse {undone, Undone}.

%% On a pod. All backups of a run are one series, from which `prune' deletes nothing. The newest
%% brings back a server that has changed since the backup before it.
-spec back_up(Number :: pos_integer()) -> ok.
back_up(Number) ->
    Url = work("repository"),
    Server = {?MODULE, 1},
    {ok, _} = swap(Server, Number),
    ok = command(["create", Url, "--unencrypted"]),
    ok = command(["prune", Url]),
    [_] = filelib:wildcard(Url ++ "/backups/*"),
    Number = length(filelib:wildcard(Url ++ "/backups/*/*.summary")),
    {ok, Number} = swap(Server, spoilt),
    ok = command(["restore", Url, "--sandbox", binary_to_list(quorate_server:id(Server))]),
    {ok, Number} = swap(Server, restored),
    ok.

-spec init(term()) -> {ok, new}.
init(_) -> {ok, new}.

-spec handle_call(term(), term(), term()) -> {reply, term(), term()}.
handle_call(New, _, Old) -> {reply, Old, New}.

%% Internals

configure(Key, N) ->
    case quorate_config_sync:set(#{list_to_binary(Key) => N}, #{wait => 0}) of
        {ok, _} -> ok = file:write_file(work("configured"), [length(Key), Key, <<N:32>>], [append]);
        {error, _} -> ok
    end,
    ok = timer:sleep(?SET_MS),
    configure(Key, N + 1).

read(Key) ->
    test_cluster:await(Key, fun() ->
        case quorate_client:read(config_sync, get, [Key]) of
            {ok, N, _} -> {true, N};
            {error, not_found} -> {true, 0};
            Error -> Error
        end
    end, ?CALL_MS).

swap(Server, New) ->
    quorate_server:call(Server, New, #{timeout => ?CALL_MS, request_id => rand:bytes(16)}).

command(Args) ->
    Cookie = filename:join(os:getenv("XDG_DATA_HOME"), "cookie"),
    ok = file:write_file(Cookie, atom_to_list(erlang:get_cookie())),
    ok = file:change_mode(Cookie, 8#600),
    Env = [{"QUORATE_TARGET", lists:concat(["quorate-", node()])}, {"QUORATE_COOKIE_FILE", Cookie}],
    Port = open_port({spawn_executable, filename:join(code:priv_dir(quorate), "quorate")},
                     [{args, ["backup" | Args]}, {env, Env}, exit_status, stderr_to_stdout]),
    await_exit(Port, []).

await_exit(Port, Output) ->
    receive
        {Port, {data, More}} -> await_exit(Port, Output ++ More);
        {Port, {exit_status, 0}} -> ok;
        {Port, {exit_status, Status}} -> {Status, Output}
    end.

work(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name).
