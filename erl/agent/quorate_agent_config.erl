%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that stores the cluster's configuration. It does so at once, so the
%% values are there before the next start order is carried out.
-module(quorate_agent_config).

-include("quorate_agent.hrl").

-export([received/2]).

-spec received(term(), #state{}) -> ok.
received(#{incarnation := Run, from := Cluster, position := {_, _}, items := Items,
           labels := #{}} = Body, #state{lease = Lease}) when is_binary(Items) ->
    %% The first copy comes before `attached', which may bind this node to another cluster.
    IsOurs = Cluster =:= 0 orelse quorate_lease:member(Lease) =:= undefined
        orelse quorate_lease:cluster(Lease) =:= Cluster,
    case IsOurs andalso quorate_lease:incarnation(Lease) =:= Run of
        true ->
            store((maps:with([position, base, items, labels], Body))#{source => {Run, Cluster}});
        false ->
            ok
    end;
received(_, _) ->
    ok.

%% Internals

store(Update) ->
    ok = quorate_config_table:put(Update),
    ok = quorate_config_watchers:changed(),
    quorate_config_server:changed().
