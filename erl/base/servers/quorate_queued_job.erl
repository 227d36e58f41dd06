%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the item of a queued job says about its wait. Pure.
%%
%% The field `rule' has the bound of its limit that has last held the job back, and the time until
%% which a rate has done so. A wait until that time is intended, so it doesn't count toward the
%% finding about long waits. The rule is stored as text, because 0.13 lacks its atoms.
-module(quorate_queued_job).

-export([note/4, fault_since/2, describe/2, rule/1]).

-export_type([rule/0, note/0]).

-type rule() :: paused | rate | tenant_rate | concurrency | tenant_concurrency.
-type note() :: {Rule :: binary(), RateUntil :: integer()}.

-define(RULES, [paused, rate, tenant_rate, concurrency, tenant_concurrency]).
-define(OBSTACLES, [unknown_limit, invalid_limit, forbidden_limit]).
%% Each answer of the limiter gives a slightly different time, which is not worth a write.
-define(SAME_MS, 1000).

%% @doc Takes the limiter's answer. `Ms': the time until a rate allows a start.
-spec note(rule(), Ms :: non_neg_integer() | none, Now :: integer(), quorate_outbox:item()) ->
          quorate_outbox:item().
note(Rule, none, Now, Job) ->
    Job#{rule => {atom_to_binary(Rule), min(Now, rate_until(Job))}};
note(Rule, Ms, Now, Job) ->
    Until = case rate_until(Job) of
                Known when abs(Now + Ms - Known) < ?SAME_MS -> Known;
                _ -> Now + Ms
            end,
    maps:remove(obstacle, Job#{rule => {atom_to_binary(Rule), Until}}).

%% @doc Returns since when no rate explains the wait.
-spec fault_since(Now :: integer(), quorate_outbox:item()) -> integer().
fault_since(Now, Item) -> max(maps:get(queued_at, Item, Now), min(Now, rate_until(Item))).

%% @doc Returns the keys with which listings show why a job is queued.
-spec describe(Now :: integer(), quorate_outbox:item()) -> map().
describe(Now, Job) ->
    case rule(Job) of
        #{until := Until} = Keys when Until =< Now -> maps:remove(until, Keys);
        Keys -> Keys
    end.

%% @doc As {@link describe/2}, even if the time has passed. An isolated server may have stored
%% anything.
-spec rule(quorate_outbox:item()) -> #{rule => atom(), until => integer()}.
rule(#{obstacle := <<Text/binary>>} = Job) ->
    case known(hd(binary:split(Text, <<" ">>)), ?OBSTACLES) of
        [Rule] -> #{rule => Rule};
        [] -> rule(maps:remove(obstacle, Job))
    end;
rule(#{rule := {Text, Until}}) when is_integer(Until), abs(Until) < 1 bsl 53 ->
    case known(Text, ?RULES) of
        [Rule] when Rule =:= rate; Rule =:= tenant_rate -> #{rule => Rule, until => Until};
        [Rule] -> #{rule => Rule};
        [] -> #{}
    end;
rule(#{}) ->
    #{}.

%% Internals

rate_until(#{rule := {_, Until}}) -> Until;
rate_until(#{}) -> 0.

known(Text, Atoms) -> [Atom || Atom <- Atoms, atom_to_binary(Atom) =:= Text].
