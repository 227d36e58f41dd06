%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The waits of jobs, and the signals that end them. A part of the server's process;
%% quorate_server_in_wait is the job's side, and test/sim/models/signals.py checks these rules.
%%
%% A job's item has the `signals' that no wait has taken yet, and while the job is `awaiting' or
%% held, its `wait'. The result of a wait is saved as a step, in the same write that removes its
%% signal. So a signal is taken once, and all runs get the same result.
%%
%% One function, decide/2, ends a wait. It runs when a run asks, again when that run has ended,
%% since a signal may have come in between, and then at each signal and at the deadline.
-module(quorate_server_waits).

-include("../quorate_server_process.hrl").

-export([open/4, park/4, signal/2, expire/2, is_awaited/3, warn_untaken/3]).
-export([with_jobs/3, job_info/1]).

-export_type([request/0]).

%% Without a `signal' it is a sleep.
-type request() :: #{time := {in | at, integer()} | infinity, signal => binary()}.

%% In the server's dictionary: its id and outbox during a callback, and the last warning.
-define(CALLBACK, '$quorate_callback_outbox').
-define(WARNED, '$quorate_signal_warning').

%% @doc A run has reached a wait without a saved result. `ended': the wait is over already, and its
%% result is in the open batch. `waits': the run has to end, and then {@link park/4} gets the wait.
-spec open(Name :: binary(), request(), quorate_server_jobs:job(), #server{}) ->
          {{ended, Result :: binary()} | {waits, quorate_outbox:wait()}
           | {error, run_ended | bad_time}, #server{}}.
open(Name, #{time := Time} = Request, {Key, _} = Job, Server) ->
    Now = quorate_server_table:now(),
    case {quorate_server_outbox:find_job(Job, Server), deadline(Time)} of
        {none, _} ->
            {{error, run_ended}, Server};
        {_, error} ->
            {{error, bad_time}, Server};
        {Item, Until} ->
            Times = case Item of
                        #{waits := #{Name := Left}} -> maps:with([since, until], Left);
                        #{} -> #{since => Now, until => Until}
                    end,
            Wait = maps:merge(maps:with([signal], Request), Times#{name => Name}),
            case decide(Now, with_signals(Item#{wait => Wait})) of
                #{wait := _} ->
                    {{waits, Wait}, Server};
                #{steps := #{Name := Result}} = Ended ->
                    Open = quorate_server_batch:open(Server),
                    {{ended, Result}, quorate_server_outbox:note_step(Key, Name, Ended, Open)}
            end
    end.

%% @doc Makes a job `awaiting' once its run has ended at a wait. The state is saved too, even if it
%% is still that of `init/1', because a server without a saved state never sleeps.
-spec park(quorate_outbox:wait(), quorate_outbox:key(), quorate_outbox:item(), #server{}) ->
          #server{}.
park(#{name := Name} = Wait, Key, Item, Server) ->
    Now = quorate_server_table:now(),
    Parked = decide(Now, quorate_server_job_states:move({await, Wait}, Now, with_signals(Item))),
    quorate_server_batch:keep_state(
      quorate_server_outbox:save_now(quorate_server_outbox:note_step(Key, Name, Parked, Server))).

%% @doc Carries out the action `signal'. A signal that comes after the deadline doesn't end that
%% wait, even if the server has yet to notice the deadline.
-spec signal({signal, Job :: binary(), Signal :: binary(), Result :: binary()}, #server{}) ->
          #server{}.
signal({signal, Name, Signal, Result}, Server) ->
    Now = quorate_server_table:now(),
    case unfinished(Name, quorate_server_outbox:get(Server)) of
        none ->
            ok = warn("drops the signal ~0tP, because it has no unfinished job ~0tP; a callback "
                      "can check that with job_info/1", Signal, Name, Server),
            Server;
        Item ->
            #{signals := Signals} = Job = decide(Now, with_signals(Item)),
            ok = case Signals of
                     #{Signal := _} ->
                         warn("got a second signal ~0tP for the job ~0tP, and keeps it for a "
                              "further wait; send each signal once, or number their names",
                              Signal, Name, Server);
                     #{} ->
                         ok
                 end,
            Kept = Job#{signals := Signals#{Signal => maps:get(Signal, Signals, []) ++ [Result]}},
            note_decided({job, Name}, Item, decide(Now, Kept), quorate_server_batch:open(Server))
    end.

%% @doc Ends the waits whose deadline has come. That is saved with the job's next attempt.
-spec expire(Now :: integer(), #server{}) -> #server{}.
expire(Now, Server) ->
    Over = quorate_outbox:due(wait, Now, quorate_server_outbox:get(Server)),
    lists:foldl(fun({Key, Job}, S) -> note_decided(Key, Job, decide(Now, Job), S) end,
                Server, Over).

%% @doc Returns whether a wait would take this signal at once.
-spec is_awaited(Job :: binary(), Signal :: binary(), #server{}) -> boolean().
is_awaited(Name, Signal, Server) ->
    case quorate_server_outbox:find({job, Name}, Server) of
        #{wait := #{signal := Signal, until := Until}} -> Until > quorate_server_table:now();
        _ -> false
    end.

%% @doc Warns if a job has returned its result and left a signal that no wait has taken.
-spec warn_untaken(quorate_outbox:key(), quorate_outbox:item(), #server{}) -> ok.
warn_untaken({job, Name}, Item, Server) ->
    case [Signal || {Signal, [_ | _]} <- maps:to_list(maps:get(signals, Item, #{}))] of
        [] -> ok;
        [Signal | _] -> warn("drops the signal ~0tP, because the job ~0tP has ended without "
                             "waiting for it", Signal, Name, Server)
    end.

%% In a callback

%% @doc Runs a callback with the outbox in the process dictionary, where {@link job_info/1} reads
%% it.
-spec with_jobs(quorate:id(), quorate_outbox:outbox(), fun(() -> Result)) -> Result.
with_jobs(Id, Outbox, Callback) ->
    _ = put(?CALLBACK, {Id, Outbox}),
    try Callback() after erase(?CALLBACK) end.

%% @doc See {@link quorate_server:job_info/1}.
-spec job_info(Name :: term()) -> quorate_server:job_info() | undefined.
job_info(Name) ->
    quorate_server_nested:is_server() orelse error(not_in_callback),
    {Id, Outbox} = case get(?CALLBACK) of undefined -> {<<>>, none}; Found -> Found end,
    case unfinished(quorate_untrusted:key(Name), Outbox) of
        none ->
            undefined;
        Item ->
            Now = quorate_server_table:now(),
            Wait = quorate_outbox:describe_wait(Now, Item, fun quorate_etf:decode/1),
            Wait#{id => quorate_outbox:job_id(Id, Item), status => quorate_outbox:status(Now, Item)}
    end.

%% Internals

deadline(infinity) -> infinity;
deadline(Time) -> quorate_timers:time(Time, quorate_server_timers:delay_start()).

unfinished(Name, Outbox) ->
    case quorate_outbox:find({job, Name}, Outbox) of
        #{result := _} -> none;
        Item -> Item
    end.

with_signals(Job) -> maps:merge(#{signals => #{}}, Job).

%% Ends the job's wait with its oldest signal, or at its deadline; otherwise the job stays as it is.
%% If the wait and its signal have the same name, the emptied list stays, so that a second signal of
%% that name can be logged.
decide(Now, #{wait := #{name := Name, until := Until} = Wait, signals := Signals} = Job) ->
    Signal = maps:get(signal, Wait, none),
    case Signals of
        #{Signal := [Result]} when Signal =/= Name ->
            end_wait(Result, Now, Job#{signals := maps:remove(Signal, Signals)});
        #{Signal := [Result | Later]} ->
            end_wait(Result, Now, Job#{signals := Signals#{Signal := Later}});
        #{} when Until > Now -> Job;
        #{} when Signal =:= none -> end_wait(quorate_untrusted:encode(ok), Now, Job);
        #{} -> end_wait(quorate_untrusted:encode(timeout), Now, Job)
    end;
decide(_, Job) ->
    Job.

end_wait(Result, Now, Job) -> quorate_server_job_states:move({end_wait, Result}, Now, Job).

note_decided(Key, #{wait := #{name := Name}}, Job, Server) ->
    quorate_server_outbox:note_step(Key, Name, Job, Server);
note_decided(Key, _, Job, Server) ->
    quorate_server_outbox:note_item(Key, Job, Server).

%% A warning that equals the one before is left out, so that a repeated call can't flood the log.
warn(Text, Signal, Name, #server{id = Id}) ->
    Warning = erlang:phash2({Text, Signal, Name}),
    case put(?WARNED, Warning) of
        Warning -> ok;
        _ -> logger:warning("quorate: server ~ts " ++ Text,
                            [quorate_log:text(Id), quorate_redact:term(quorate_etf:decode(Signal)),
                             20, quorate_redact:term(quorate_etf:decode(Name)), 20])
    end.
