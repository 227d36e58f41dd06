%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a server stays awake, sleeps, or is removed. A part of the server's process.
%%
%% The worker puts a server to sleep when its process has been inactive, so a tick keeps it awake. A
%% server ticks while it has tasks, waiting callers or paused timers, and while it has no saved
%% state: then it is to be removed instead. While such a server is unused, it takes longer ticks,
%% tagged `rest'.
-module(quorate_server_lifetime).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([waits/1, is_working/1, tick/2, reclaim/2, sleep/1, sleep_if_done/1, remove_if_deleted/1]).

-import(quorate_server_batch, [expire_requests/1, expire_waiting/2]).

%% Each call runs these.
-compile({inline, [is_working/1, keep_awake/2, start_tick/2, is_removable/1]}).

-define(TICK_MAX_MS, 5000).

%% @doc Runs before the server waits for a message: starts a tick if it needs one, and publishes
%% whether it is idle.
-spec waits(#server{}) -> #server{}.
waits(Before) ->
    IsWorking = is_working(Before),
    Server = keep_awake(IsWorking, Before),
    ok = quorate_server_idle:waits(IsWorking, Server),
    Server.

%% @doc Returns whether the server has tasks, attempts, waiting callers or paused timers.
-spec is_working(#server{}) -> boolean().
is_working(#server{alarm = #alarm{due = Due}}) when Due =:= paused; Due =:= callers_first -> true;
is_working(#server{waiting = Waiting}) when map_size(Waiting) > 0 -> true;
is_working(Server) ->
    quorate_server_outbox:is_working(Server) orelse quorate_server_jobs:is_working(Server).

%% @doc Expires waiting callers and request ids, and removes a server without a state once it has
%% been unused for `sleep_after'. `Settle' commits the batch, and runs its effects.
-spec tick(Settle :: fun((#server{}) -> #server{}), #server{}) -> #server{}.
tick(Settle, #server{options = #{sleep_after := SleepAfter}} = Rung) ->
    Before = Rung#server{tick = undefined},
    Now = quorate_deadline:now_ms(),
    UsedAt = case Before#server.is_used orelse is_working(Before) of
                 true -> Now;
                 false -> Before#server.used_at
             end,
    Server = Settle(expire_requests(expire_waiting(Now, Before))),
    IsDue = Now - UsedAt >= SleepAfter,
    Ticked = remove_if(IsDue, Server#server{is_used = false, used_at = UsedAt}),
    sleep_if(IsDue orelse (Server#server.is_deleted andalso UsedAt < Now), Ticked).

%% @doc The worker needs capacity: the server sleeps or, if it has no saved state, may be removed.
-spec reclaim(MayRemove :: boolean(), #server{}) -> #server{}.
reclaim(MayRemove, Server) ->
    case quorate_server_idle:may_go(is_working(Server), Server) of
        true -> sleep(remove_if(MayRemove, expire_requests(Server)));
        false -> Server
    end.

%% @doc Asks the worker to put the server to sleep.
-spec sleep(#server{}) -> #server{}.
sleep(#server{id = Id} = Server) ->
    %% In an isolated virtual machine only the module `quorate' reaches the worker.
    Asked = case ?IS_EXPLORED of
                true -> quorate_explore_hooks:note(sleepy);
                false -> quorate_sleeper:sleep(Id, is_working(Server))
            end,
    case Asked of
        ok -> Server;
        _ -> _ = spawn(quorate, sleep, [Id]), Server
    end.

%% @doc For a server with `is_stopping': sleeps if its work has ended.
-spec sleep_if_done(#server{}) -> #server{}.
sleep_if_done(Server) ->
    case is_working(Server) of
        true -> Server;
        false -> sleep(Server#server{is_stopping = false})
    end.

%% @doc Exits if the server is deleted, and has nothing left to do or to remember.
-spec remove_if_deleted(#server{}) -> #server{}.
remove_if_deleted(#server{is_deleted = IsDeleted} = Server) -> remove_if(IsDeleted, Server).

%% Internals

keep_awake(IsWorking, #server{tick = undefined} = Server) ->
    start_tick(IsWorking, Server);
keep_awake(IsWorking, #server{tick = {rest, Timer}} = Server) ->
    case is_unused(Server) of
        true -> Server;
        false ->
            _ = erlang:cancel_timer(Timer),
            start_tick(IsWorking, Server#server{tick = undefined})
    end;
keep_awake(_, Server) ->
    Server.

start_tick(IsWorking, #server{options = #{sleep_after := SleepAfter}} = Server) ->
    case IsWorking orelse is_removable(Server) of
        true ->
            Ms = min(SleepAfter, 4 * ?TICK_MAX_MS) div 4,
            {Kind, Wait} = case rest_ms(Server) of
                               Rest when Rest > Ms -> {rest, Rest};
                               _ -> {work, Ms}
                           end,
            Server#server{tick = {Kind, erlang:start_timer(Wait, self(), ?TICK)}};
        false ->
            Server
    end.

rest_ms(#server{options = #{sleep_after := SleepAfter}, used_at = UsedAt} = Server) ->
    case is_unused(Server) of
        true -> min(SleepAfter div 4, quorate_deadline:left(UsedAt + SleepAfter));
        false -> 0
    end.

is_unused(#server{is_used = IsUsed, is_deleted = IsDeleted} = Server) ->
    not (IsUsed orelse IsDeleted orelse is_working(Server)).

is_removable(#server{options = #{sleep_after := SleepAfter}, data = Data} = Server) ->
    quorate_server_value:is_empty(Data#data.store)
        andalso (is_integer(SleepAfter) orelse Server#server.is_deleted).

%% A server without a state can't be removed until its long request ids expire, which may take days,
%% so it sleeps until then. The write sets the timer that wakes it for its removal, in case an
%% earlier release has left that out.
sleep_if(IsDue, #server{data = #data{requests = Requests}} = Before) ->
    case IsDue andalso is_removable(Before) andalso not is_working(Before)
        andalso quorate_server_requests:long_until(Requests) > quorate_server_requests:time(now) of
        true ->
            case quorate_server_actions:commit(quorate_server_batch:open(Before)) of
                {ok, Server} -> sleep(Server);
                {_, Server} -> Server
            end;
        false ->
            Before
    end.

%% The exit reason deletes the sandbox. Unlike `stop_sandbox' it can't hit a later owner. The row
%% in quorate_server_table stays, since the cluster lists the sandbox for a moment longer.
remove_if(IsDue, #server{data = #data{requests = Requests, store = Store}} = Server) ->
    case IsDue andalso is_removable(Server) andalso not is_working(Server)
        andalso quorate_server_requests:is_empty(Requests)
        andalso quorate_outbox:is_empty(quorate_server_outbox:get(Server))
        andalso quorate_server_sender:has_confirmed(Server)
        andalso not quorate_server_value:has_pins(Store) of
        true -> exit(quorate_server_batch:exit_reason(?REMOVED));
        false -> Server
    end.
