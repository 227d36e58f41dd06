%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a call with a request id is new, and answers its repetitions. A part of the
%% server's process.
%%
%% Waiting callers exist only in memory, so a new process answers `reply_lost' for an id without a
%% reply. With `await' the repetition waits again instead, as long as the server has a job. The
%% `From' that the server has saved contains the id, by which the action `reply' finds the caller.
%% Nothing says which job is to reply, so such callers wait until the last job has ended.
-module(quorate_server_repeats).

-include("../quorate_server_process.hrl").

-export([find/2, answer/4, begin_await/4, review/1, send_away/1]).

-export_type([awaited/0]).

-import(quorate_server_batch, [expire_requests/1, expire_requests/2, put_requests/2, wait/4]).

%% Inlined, because every call with an id runs them.
-compile({inline, [expire_for/3, find/4]}).

%% Whether callers with `await' may be waiting, and if so, whether the server has a job for them.
-type awaited() :: none | without_job | with_job.

%% @doc Looks up the id of a call.
-spec find(Meta :: map(), #server{}) ->
          {new | {done, quorate_server_requests:outcome()} | {error, term()}, #server{}}.
find(#{id := Tagged} = Meta, Before) ->
    Now = quorate_server_requests:time(now),
    Server = expire_for(Meta, Now, Before),
    case find(Tagged, Meta, Now, Server) of
        %% While the clock is in doubt, ids pile up. It may well be right, so a server that is full
        %% believes it, instead of refusing calls.
        {error, busy} ->
            Emptier = expire_requests(Now, Server),
            {find(Tagged, Meta, Now, Emptier), Emptier};
        {error, expired} ->
            {find_delayed(Meta, Now, Server), Server};
        Found ->
            {Found, Server}
    end.

%% @doc Answers a repetition, or lets it wait. `keep_for' also applies to it, since the first call
%% may have come without. If the server has too many long request ids, the error must not say that
%% the call had no effect.
-spec answer(quorate_server_requests:outcome(), caller(), Meta :: map(), #server{}) -> #server{}.
answer(Outcome, Caller, #{id := Tagged, keep_for := Ms} = Meta, Server) ->
    #server{options = Options, data = #data{requests = Before}} = Server,
    Time = quorate_server_requests:time(now) + Ms,
    case quorate_server_requests:prolong(Tagged, Time, Options, Before) of
        same -> answer_again(Outcome, Caller, Meta, Server);
        {ok, Requests} -> answer_again(Outcome, Caller, Meta, put_requests(Requests, Server));
        {error, Reason} ->
            quorate_server_batch:answer(Caller, {error, {ended, Reason}}, earlier, Server)
    end;
answer(Outcome, Caller, Meta, Server) ->
    answer_again(Outcome, Caller, Meta, Server).

%% @doc Carries out what handle_call/3 has returned for a call with `await'.
-spec begin_await(quorate_server_callback:result(), caller(), Meta :: map(), #server{}) ->
          #server{}.
begin_await({Outcome, _, _} = Result, Caller, #{id := {Id, _}} = Meta, Before) ->
    Server = hold(Meta, quorate_server_batch:remember(Meta, Outcome, Before)),
    case Outcome of
        none ->
            Waiting = wait({id, Id}, Caller, Meta, Server),
            watch_jobs(quorate_server_actions:carry_out(Result, Meta, Waiting));
        {ok, _} ->
            Settled = quorate_server_batch:settle_requests([Id], Server),
            quorate_server_batch:answer(Caller, Outcome,
                                        quorate_server_actions:carry_out(Result, Meta, Settled))
    end.

%% @doc Between two batches: answers the callers with `await' if the last job has ended.
-spec review(#server{}) -> #server{}.
review(#server{waiting = Waiting} = Server) when map_size(Waiting) =:= 0 ->
    Server#server{awaited = none};
review(#server{awaited = Awaited} = Server) ->
    case {has_job(Server), Awaited} of
        {true, _} -> Server#server{awaited = with_job};
        {false, without_job} -> Server;
        {false, with_job} -> lose(quorate_server_batch:take_replies(Server#server{awaited = none}))
    end.

%% @doc Has the callers with `await' repeat their calls, since a handover would wait for them. They
%% still count as waiting, in case the server stays.
-spec send_away(#server{}) -> ok.
send_away(#server{awaited = none}) ->
    ok;
send_away(#server{waiting = Waiting}) ->
    lists:foreach(fun(Caller) -> quorate_server_batch:send(Caller, {error, {ended, shutdown}}) end,
                  [Caller || {_, Waiters} <- maps:values(Waiting),
                             #waiter{caller = Caller, awaits = true} <- Waiters]).

%% Internals

%% After an outage a copy of a call may find its id overdue, and must not expire it.
expire_for(#{id := {Id, _}, call := {_, Began, _}}, Now, #server{options = Options} = Server) ->
    Requests = (Server#server.data)#data.requests,
    case quorate_server_requests:expires_between(Id, Began, Now, Options, Requests) of
        true -> Server;
        false -> expire_requests(Server)
    end;
expire_for(_, _, Server) ->
    expire_requests(Server).

%% A call with `await' also needs space among the long ids. If the id of a call that `has_run' is
%% unknown, an operator has removed the sandbox or taken its state back.
find(Tagged, Meta, Now, #server{options = Options, data = #data{requests = Requests}}) ->
    Kind = quorate_server_requests:kind(Meta),
    case {quorate_server_requests:find(Tagged, Kind, Now, Options, Requests), Meta} of
        {new, #{has_run := true}} -> {error, reply_lost};
        {new, #{await := true}} ->
            quorate_server_requests:find(Tagged, long, Now, Options, Requests);
        {Found, _} -> Found
    end.

%% An old id is refused because a removed server loses its horizon. No removal has happened since
%% this process started. So a call that was delayed, and whose caller still waits, is judged as of
%% its beginning or that start. An id that doesn't tell its age may have run `Keep' ms earlier.
find_delayed(#{id := {Id, Issued}, call := {_, Began, Timeout}} = Meta, Now, Server)
  when Now =< Began + Timeout ->
    #server{options = #{keep_request_ids := Keep}, started_at = StartedAt} = Server,
    Start = Now - (quorate_deadline:now_ms() - StartedAt),
    Earliest = min(Issued, quorate_server_requests:issued(Id, Began - Keep)),
    find({Id, Earliest}, Meta, max(Began, Start), Server);
find_delayed(_, _, _) ->
    {error, expired}.

answer_again({ok, Saved}, Caller, Meta, Server) ->
    Reply = quorate_server_loader:update_reply(Saved, Meta, Server),
    quorate_server_batch:answer(Caller, {ok, Reply}, earlier, Server);
answer_again(none, Caller, #{id := {Id, _}, await := true} = Meta, Server) ->
    case is_map_key({id, Id}, Server#server.waiting) orelse has_job(Server) of
        true ->
            watch_jobs(wait({id, Id}, Caller, Meta, hold(Meta, Server)));
        false ->
            quorate_server_batch:answer(Caller, {error, reply_lost}, earlier,
                                        quorate_server_batch:settle_requests([Id], Server))
    end;
answer_again(none, Caller, #{id := {Id, _}} = Meta, #server{waiting = Waiting} = Server)
  when is_map_key({id, Id}, Waiting) ->
    wait({id, Id}, Caller, Meta, Server);
answer_again(none, Caller, _, Server) ->
    quorate_server_batch:answer(Caller, {error, reply_lost}, earlier, Server).

hold(#{id := {Id, _}, call := {_, Began, Timeout}} = Meta, #server{data = Data} = Server) ->
    Deadline = quorate_server_requests:time(now) + maps:get(timeout, Meta, Timeout),
    case quorate_server_requests:hold({Id, Began + Timeout}, quorate_server_requests:kind(Meta),
                                      Deadline, Data#data.requests) of
        {ok, Requests} -> put_requests(Requests, Server);
        same -> Server
    end.

watch_jobs(#server{awaited = Awaited} = Server) ->
    case Awaited =:= with_job orelse has_job(Server) of
        true -> Server#server{awaited = with_job};
        false -> Server#server{awaited = without_job}
    end.

has_job(Server) -> quorate_outbox:has_job(quorate_server_outbox:get(Server)).

lose(#server{waiting = Waiting} = Server) ->
    Ids = [Id || {{id, Id}, {_, Waiters}} <- maps:to_list(Waiting),
                 lists:keymember(true, #waiter.awaits, Waiters)],
    lists:foldl(fun(Id, S) -> quorate_server_batch:release({id, Id}, {error, reply_lost}, S) end,
                quorate_server_batch:settle_requests(Ids, Server), Ids).
