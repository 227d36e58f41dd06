%% SPDX-License-Identifier: Apache-2.0
%% More holders under one supervisor than its restart limit allows. Each service is a supervisor,
%% whose worker ignores all exit signals that it can. After `block' it hangs in a native call.
-module(plain_services).
-behaviour(supervisor).

-export([start/2, workers/0, start_link/2, start_worker/0, init/1]).

-spec start([node()], pos_integer()) -> pid().
start(Members, Count) ->
    {ok, _} = pg:start(?MODULE),
    {ok, Supervisor} = supervisor:start_link(?MODULE, {Members, Count}),
    true = unlink(Supervisor),
    Supervisor.

-spec workers() -> [pid()].
workers() -> pg:get_local_members(?MODULE, workers).

-spec start_link(term(), term()) -> supervisor:startlink_ret().
start_link(_Lock, _Saved) -> supervisor:start_link(?MODULE, service).

-spec start_worker() -> {ok, pid()}.
start_worker() ->
    {ok, spawn_link(fun() ->
        process_flag(trap_exit, true),
        ok = pg:join(?MODULE, workers, self()),
        receive block -> erts_debug:dirty_io(wait, 3600000) end
    end)}.

-spec init(service | {[node()], pos_integer()}) ->
          {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(service) ->
    {ok, {#{}, [#{id => worker, start => {?MODULE, start_worker, []}}]}};
init({Members, Count}) ->
    {ok, {#{}, [#{id => N, start => {lock_holder, start_link,
                                     [Members, integer_to_binary(N), ?MODULE]}}
                || N <- lists:seq(1, Count)]}}.
