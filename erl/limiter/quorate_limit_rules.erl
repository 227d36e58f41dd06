%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the permits of waiting jobs which rule of their limit holds them back. A part of the
%% limiter's process.
%%
%% A server saves what it is told, and can't fall asleep while it gets messages. So a job hears of
%% its rule when it has asked, and then at most once a minute, unless the limit has changed or the
%% job now has to wait for a minute or more.
-module(quorate_limit_rules).

-export([explain/1]).

-include("quorate_limiter.hrl").

-define(QUIET_MS, 60000).
%% The time of a short rate moves on with each start. It is renewed often enough that the wait
%% never looks like a fault (quorate_queued_job).
-define(RENEW_MS, 300000).

%% @doc Goes through the claims in `unexplained'. Nothing may be left to grant.
-spec explain(#state{}) -> #state{}.
explain(#state{unexplained = []} = State) ->
    State;
explain(#state{key = {Kind, _, _}, unexplained = Keys, waiting = Waiting} = State) ->
    Claims = case {Kind =:= job andalso not quorate_explore_hooks:is_explored(), Keys} of
                 {false, _} -> #{};
                 {true, all} -> Waiting;
                 {true, _} -> maps:with(Keys, Waiting)
             end,
    State#state{unexplained = [], waiting = maps:merge(Waiting, tell(Claims, State))}.

%% Internals

%% Returns the claims that were told something.
tell(Claims, #state{queue = Queue, limit = Limit}) ->
    Now = quorate_limit_claims:rate_time(quorate_server_table:offset()),
    Tenants = lists:usort([Tenant || #claim{work = #{tenant := Tenant}} <- maps:values(Claims)]),
    Holds = case Limit of
                #{paused := true} -> maps:from_keys(Tenants, {paused, none});
                #{} -> quorate_limit_queue:holds(Tenants, Now, Queue)
            end,
    maps:filtermap(fun(_, #claim{work = #{tenant := Tenant}} = Claim) ->
                           tell(maps:get(Tenant, Holds, none), Now, Limit, Claim)
                   end, Claims).

tell(Hold, _, _, #claim{client = Client}) when Hold =:= none; Client =:= none ->
    false;
tell({Rule, Until} = Hold, Now, Limit, #claim{client = Client, permit = Pid} = Claim) ->
    case is_news(Hold, Now, Limit, Claim#claim.told) of
        true ->
            Ms = case Until of none -> none; _ -> max(0, Until - Now) end,
            ok = quorate_limit_claims:tell(Client, {rule, Pid, Rule, Ms}),
            {true, Claim#claim{told = {Hold, Now, Limit}}};
        false ->
            false
    end.

is_news(Same, _, _, {Same, _, _}) -> false;
is_news({_, Until}, Now, _, _) when is_integer(Until), Until - Now >= ?QUIET_MS -> true;
is_news({Rule, _}, Now, Limit, {{Rule, _}, At, Limit}) -> Now - At >= ?RENEW_MS;
is_news(_, Now, Limit, {_, At, Limit}) -> Now - At >= ?QUIET_MS;
is_news(_, _, _, _) -> true.
