%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandbox options that keep a server away from workers of earlier releases, which would
%% mishandle what it stores. quorate_server_writer adds them before it writes such a value.
%%
%% - `outbox' excludes the workers that can't read an outbox or its timer.
%% - `periodic_timers' excludes those that can't read such timers.
%% - `job_options' excludes those that would run jobs without their limits or their saved steps. The
%%   same workers don't know cron timers.
%% - `job_states' excludes those of 0.6.0, which would give the error of a job that is to be kept to
%%   handle_async/3, and crash on a failed job or a long chain.
-module(quorate_server_features).

-export([of_options/1, missing/4, explain_refusal/1]).

-export_type([features/0]).

%% Those that the sandbox is known to have. Its chain knows of `timers' and `outbox'.
-type features() :: [periodic_timers | job_options | job_states].

-spec of_options(Options :: map()) -> features().
of_options(Options) ->
    [Key || Key <- [periodic_timers, job_options, job_states], is_map_key(Key, Options)].

%% @doc Returns the options that a value with these timers needs, and its sandbox may lack.
-spec missing(Value :: term(), quorate_timers:timers(), quorate_chain_store:store() | none,
              features()) -> #{atom() => true}.
missing(Value, Timers, Chain, Known) ->
    Missing = for_timers(Timers, Chain, Known),
    case has_outbox(Value, Timers) andalso not knows_outbox(Chain) of
        true -> Missing#{timers => true, outbox => true};
        false -> Missing
    end.

%% @doc Members of an earlier release don't know these options either.
-spec explain_refusal(Reason :: term()) -> term().
explain_refusal({badarg, {unknown_option, Key}})
  when Key =:= periodic_timers; Key =:= outbox; Key =:= job_options; Key =:= job_states ->
    unsupported;
explain_refusal(Reason) ->
    Reason.

%% Internals

for_timers(Timers, _, _) when map_size(Timers) =:= 0 ->
    #{};
for_timers(Timers, Chain, Known) ->
    Missing = [Key || Key <- [periodic_timers, job_options, job_states] -- Known,
                      is_used(Key, Timers)],
    case Chain =/= none andalso quorate_chain_store:has_timers(Chain) of
        true -> maps:from_keys(Missing, true);
        false -> maps:from_keys([timers | Missing], true)
    end.

is_used(periodic_timers, Timers) ->
    quorate_timers:has_periodic(Timers);
is_used(job_options, Timers) ->
    quorate_outbox:has_job_options(Timers) orelse quorate_timers:has_cron(Timers);
is_used(job_states, Timers) ->
    quorate_outbox:has_job_states(Timers).

has_outbox({_, _, #{outbox := _}}, _) -> true;
has_outbox(_, Timers) -> is_map_key('$outbox', Timers).

knows_outbox(none) -> false;
knows_outbox(Chain) -> quorate_chain_store:restore(Chain) =/= unknown.
