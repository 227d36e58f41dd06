%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the effects of a batch once it is saved: the actions that must not happen if the write
%% is refused, such as starting a task. A part of the server's process.
-module(quorate_server_effects).

-include("../quorate_server_process.hrl").

-export([settle/1, run/1]).

%% @doc Commits the batch, and runs its effects.
-spec settle(#server{}) -> #server{}.
settle(Server) -> run(element(2, quorate_server_actions:commit(Server))).

%% @doc Runs the effects of the committed batches, the oldest first. Exits if they leave a deleted
%% server with nothing to do.
-spec run(#server{}) -> #server{}.
run(#server{effects = [], committed = 0, is_deleted = false} = Server) ->
    Server;
run(#server{effects = Effects} = Server) ->
    quorate_server_lifetime:remove_if_deleted(
      lists:foldr(fun run_effect/2, Server#server{effects = [], committed = 0}, Effects)).

%% Internals

run_effect({{after_save, Fun}, Meta}, Server) ->
    _ = quorate_server_callback:run(after_save, Meta, Fun),
    Server;
run_effect({{publish, _}, _}, Server) ->
    Server; % quorate_server_feed has sent it during the commit
run_effect({{async, Name, Fun}, Meta}, Server) ->
    quorate_server_tasks:async(Name, Fun, Meta, Server);
run_effect({{job, Job}, Meta}, Server) ->
    quorate_server_jobs:start(Job, Meta, Server);
run_effect({{cancel_task, Name}, _}, Server) ->
    quorate_server_tasks:cancel(Name, quorate_server_tasks:cancel_deferred(Name, Server));
run_effect({sleep, _}, Server) ->
    quorate_server_lifetime:sleep(Server);
run_effect({sleep_when_done, _}, Server) ->
    Server#server{is_stopping = true};
%% A callback after the deletion, such as handle_undelivered/4, may have saved a new state.
run_effect({deleted, #{dropped := Items}}, #server{data = #data{store = Store}} = Server) ->
    ok = quorate_server_failures:log_dropped(Items, "it is deleted", Server#server.id),
    _ = [quorate_explore_hooks:note({job, Name, canceled}) || {{job, Name}, _} <- Items],
    Deleted = Server#server{is_deleted = quorate_server_value:is_empty(Store), is_stopping = false},
    quorate_server_batch:abandon_waiting(deleted,
                                         quorate_server_tasks:cancel_all("is deleted", Deleted)).
