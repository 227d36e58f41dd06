%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses the isolation policy with which a worker starts an isolated server, when the policy
%% in the server's code differs from the stored policy.
%%
%% An operator can enforce a policy for an id, which the code must not loosen
%% (docs/guides/isolation.md#enforced-policies). So the code's policy is stored together with the
%% specification: by that the members tell this change from an operator's, and let it allow no more
%% than the enforced policy.
-module(quorate_server_policy).

-export([for_start/3]).

%% @doc Returns the policy for the start of an isolated sandbox. If a server's module has changed
%% its policy, the stricter of the new and the stored policy applies. If neither is within the
%% other, the worker has to store the new policy first, and the start fails if it lacks that right.
%% The returned child names the module whose policy was read (`found'), also after a rename, and
%% loads no other module.
-spec for_start(quorate:id(), quorate_spec:child(), Stored :: quorate_policy:policy()) ->
          {ok, quorate_spec:child(), quorate_policy:policy()} | {error, term()}.
for_start(Id, #{start := {quorate_server, start_link, [#{options := _} = Given]}} = Child,
          Stored) ->
    Arguments = Given#{found => quorate_server_finder:find_now(Id, Given)},
    case policy(Id, Arguments, Stored) of
        {ok, Policy} -> {ok, Child#{start := {quorate_server, start_link, [Arguments]}}, Policy};
        {error, Reason} -> {error, Reason}
    end;
for_start(_, Child, Stored) ->
    {ok, Child, Stored}.

%% Internals

policy(Id, #{found := Module, options := Given} = Arguments, Stored) ->
    %% The policy that the code had when the specification was stored.
    Before = maps:find(isolation, Given),
    try quorate_server_options:read(Module) of
        {ok, #{isolation := InCode}} when Before =/= {ok, InCode} ->
            logger:notice("quorate: server ~ts starts with ~tp, which has a new isolation policy",
                          [quorate_log:text(Id), Module]),
            {ok, New} = quorate_policy:parse(InCode),
            case {quorate_policy:is_within(New, Stored), quorate_policy:is_within(Stored, New)} of
                {true, _} -> {ok, New};
                {_, true} -> {ok, Stored};
                _ -> replace(Id, quorate_server_options:rename(Module, Arguments),
                             Given#{isolation => InCode})
            end;
        _ ->
            {ok, Stored}
    catch
        _:_ -> {ok, Stored} % the server reports it, and doesn't load
    end.

%% Stores the new policy. After `cannot_isolate' the other workers are tried, which may have the
%% right.
replace(Id, #{module := Module} = Arguments, #{isolation := InCode} = Options) ->
    {Spec, _} = quorate_server_options:sandbox(Arguments, Options),
    case quorate:change_sandbox(Id, #{isolation => InCode, spec => Spec}) of
        ok ->
            stored(Id);
        {error, forbidden} ->
            Why = io_lib:format("~ts: ~tp has a new isolation policy, and this worker lacks the "
                                "right manage; store the policy with change_sandbox, then call "
                                "retry_sandbox", [node(), Module]),
            {error, {cannot_isolate, unicode:characters_to_binary(Why)}};
        {error, Reason} ->
            {error, {policy_not_changed, Reason}}
    end.

%% Reads the policy back, since a policy that is enforced for the id may have limited it.
stored(Id) ->
    case quorate_client:read(node_selector, explain, [Id]) of
        {ok, #{isolation := Policy}} -> quorate_policy:parse(Policy);
        Other -> {error, {policy_not_changed, Other}}
    end.
