%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the limiters of this node and their clients on demand (erl/limiter/README.md).
%% It owns a table with the clients, and with the usage that the limiters report.
-module(quorate_limit_sup).
-behaviour(supervisor).

-export([start_link/1, client/1, find_client/1, start_limiter/1]).
-export([put_client/1, put_usage/2, usage/0, delete_client/1]).
-export([init/1]).

-export_type([key/0, usage/0]).

%% A limit for jobs holds in the cluster, and that for the projections of a module on one node.
-type key() :: {job | project, Scope :: binary(), Name :: binary()}.
-type usage() :: #{running | waiting | longest_wait_ms := non_neg_integer()}.

-define(TABLE, ?MODULE).

-spec start_link(#{quorate_limit:name() => quorate_limit:limit()}) -> supervisor:startlink_ret().
start_link(Setting) ->
    ok = quorate_limit_config:put_setting(Setting),
    supervisor:start_link({local, ?MODULE}, ?MODULE, []).

%% @doc Returns this node's client of a limit, which may be about to exit.
-spec client(key()) -> pid().
client(Key) ->
    case find_client(Key) of
        none -> start(Key, {quorate_limit_client, start_link, [Key]});
        Pid -> Pid
    end.

-spec find_client(key()) -> pid() | none.
find_client(Key) ->
    case [Pid || {_, Pid, _} <- ets:lookup(?TABLE, {client, Key}), is_process_alive(Pid)] of
        [Pid] -> Pid;
        [] -> none
    end.

%% @doc Starts a process that tells the calling client its limiter, and becomes that if necessary.
-spec start_limiter(key()) -> pid().
start_limiter(Key) -> start(make_ref(), {quorate_limiter, start_link, [Key, self()]}).

-spec put_client(key()) -> ok.
put_client(Key) -> insert({client, Key}, none).

-spec put_usage(quorate_limit:name(), usage()) -> ok.
put_usage(Name, Usage) -> insert({usage, Name}, Usage#{name => Name}).

%% @doc Lists the limits for jobs whose limiters run on this node.
-spec usage() -> [map()].
usage() ->
    [Usage || {_, Pid, Usage} <- ets:match_object(?TABLE, {{usage, '_'}, '_', '_'}),
              is_process_alive(Pid)].

-spec delete_client(key()) -> ok.
delete_client(Key) ->
    true = ets:delete(?TABLE, {client, Key}),
    ok.

-spec init([]) -> {ok, {supervisor:sup_flags(), []}}.
init([]) ->
    ?TABLE = ets:new(?TABLE, [named_table, public, {read_concurrency, true}]),
    {ok, {#{}, []}}.

%% Internals

insert(Row, Value) ->
    true = ets:insert(?TABLE, {Row, self(), Value}),
    ok.

start(Id, Start) ->
    Spec = #{id => Id, start => Start, restart => temporary, shutdown => brutal_kill},
    case supervisor:start_child(?MODULE, Spec) of
        {ok, Pid} when is_pid(Pid) -> Pid;
        {error, {already_started, Pid}} when is_pid(Pid) -> Pid
    end.
