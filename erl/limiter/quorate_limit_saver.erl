%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and saves the starts of a rate with a long period (quorate_limit_starts). A part of
%% the limiter's process.
%%
%% One request is under way at a time, in a linked process that repeats it until it is answered.
%% The next request has all changes that have come since. The limiter gets
%% `{quorate_limit_saver, Answer}', and passes it to {@link answered/2}.
-module(quorate_limit_saver).

-export([new/1, is_needed/1, prepare/2, start_at/2, add/3, remove/2, flush/1, answered/2]).

-export_type([saver/0]).

-record(saver, {name :: quorate_limit:name(),
                writer :: binary(),
                status = unread :: unread | reading | idle | saving,
                period = 0 :: non_neg_integer(),
                serial = 0 :: non_neg_integer(),
                changes = #{} :: quorate_limit_starts:changes(),
                %% The permits that wait for `changes', and for the request under way.
                waiting = [] :: [pid()],
                saving = [] :: [pid()]}).

-opaque saver() :: #saver{}.

-define(SHORT_PERIOD_MS, 60000).
%% The time of a saved start is rounded up to a hundredth of the period.
-define(PARTS, 100).
-define(CALL_MS, 5000).
-define(PAUSE_MS, 250).
-define(FIRST_WARNING_MS, 15000).
-define(WARNING_MS, 300000).

%% @doc The writer must differ from that of each earlier limiter, also after a restart of the node,
%% or its changes would be taken for repeated ones. A request id is unique in that way.
-spec new(quorate_limit:name()) -> saver().
new(Name) -> #saver{name = Name, writer = quorate_server:request_id()}.

-spec is_needed(quorate_limit:limit()) -> boolean().
is_needed(Limit) -> quorate_limit:longest_period(Limit) > ?SHORT_PERIOD_MS.

%% @doc Returns whether the limiter may grant. If it may not, the saved starts are being read.
-spec prepare(quorate_limit:limit(), saver()) -> {boolean(), saver()}.
prepare(Limit, #saver{status = Status, writer = Writer} = Before) ->
    Saver = Before#saver{period = quorate_limit:longest_period(Limit)},
    case {is_needed(Limit), Status} of
        {true, unread} -> {false, request({read, Writer}, Saver#saver{status = reading})};
        {true, reading} -> {false, Saver};
        _ -> {true, Saver}
    end.

%% @doc Returns the entry in which a start of this moment is saved.
-spec start_at(quorate_limit:tenant(), quorate_limit:limit()) -> quorate_limit_starts:start().
start_at(Tenant, Limit) ->
    Part = quorate_limit:longest_period(Limit) div ?PARTS,
    At = (quorate_clock:read(now) div Part + 1) * Part,
    case Limit of
        #{per_tenant := #{rate := _}} -> {At, Tenant};
        #{} -> {At, none}
    end.

%% @doc Adds a start. {@link answered/2} returns the permits once it is saved.
-spec add(quorate_limit_starts:start(), Permits :: [pid()], saver()) -> saver().
add(Start, Permits, #saver{waiting = Waiting} = Saver) ->
    change(Start, 1, Saver#saver{waiting = Permits ++ Waiting}).

-spec remove(quorate_limit_starts:start(), saver()) -> saver().
remove(Start, Saver) -> change(Start, -1, Saver).

%% @doc Sends the changes, unless a request is under way.
-spec flush(saver()) -> saver().
flush(#saver{status = idle, changes = Changes, serial = Last} = Saver) when map_size(Changes) > 0 ->
    ExpiredUntil = quorate_clock:read(passed) - Saver#saver.period,
    request({change, Saver#saver.writer, Last + 1, Changes, ExpiredUntil},
            Saver#saver{status = saving, serial = Last + 1, changes = #{}, waiting = [],
                        saving = Saver#saver.waiting});
flush(Saver) ->
    Saver.

%% @doc `read': the saved starts, each with its age in ms. `replaced': another limiter has read
%% them since.
-spec answered(Answer :: term(), saver()) ->
          {read, [{non_neg_integer(), quorate_limit:tenant() | none, pos_integer()}], saver()}
        | {saved, Permits :: [pid()], saver()} | replaced.
answered({starts, Starts}, #saver{status = reading} = Saver) ->
    Now = quorate_clock:read(now),
    {read, [{max(0, Now - At), Tenant, Count} || {{At, Tenant}, Count} <- maps:to_list(Starts)],
     Saver#saver{status = idle}};
answered(saved, #saver{status = saving, saving = Permits} = Saver) ->
    {saved, lists:reverse(Permits), Saver#saver{status = idle, saving = []}};
answered({forgot_tenants, Count}, #saver{name = Name} = Saver) ->
    logger:warning("quorate: the limit ~ts has too many tenants to save all their starts, and has "
                   "dropped the tenants of the ~b oldest entries; after a restart these tenants "
                   "may exceed their rate", [Name, Count]),
    answered(saved, Saver);
answered(replaced, _) ->
    replaced.

%% Internals

change(Start, Count, #saver{changes = Changes} = Saver) ->
    Saver#saver{changes = maps:update_with(Start, fun(Sum) -> Sum + Count end, Count, Changes)}.

request(Request, #saver{name = Name} = Saver) ->
    Limiter = self(),
    WarnAt = quorate_deadline:in(?FIRST_WARNING_MS),
    _ = spawn_link(fun() -> Limiter ! {?MODULE, call(Limiter, Name, Request, WarnAt)} end),
    Saver.

%% A normal exit of the limiter doesn't end this process through their link.
call(Limiter, Name, Request, WarnAt) ->
    Call = fun() ->
        is_process_alive(Limiter) orelse exit(normal),
        quorate_server:call({quorate_limit_starts, Name}, Request, ?CALL_MS)
    end,
    case quorate_deadline:retry(Call, any, ?PAUSE_MS, WarnAt) of
        {ok, Answer} ->
            Answer;
        {error, Reason} ->
            logger:warning("quorate: the jobs of the limit ~ts wait, because the server "
                           "quorate.limits/~ts, which counts their starts, fails with ~0tP; "
                           "`quorate health` has the remedy", [Name, Name, Reason, 20]),
            call(Limiter, Name, Request, quorate_deadline:in(?WARNING_MS))
    end.
