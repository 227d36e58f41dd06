%% SPDX-License-Identifier: Apache-2.0
%% Changes the cluster's configuration under the faults. A client on each worker increments the
%% key `count' with the option `expect', and sets `twin' to the same number. The file `config' of
%% each host has what its node saw, as terms:
%%
%%   {acknowledged, Revision, Count}
%%   {watched, Revision, Count, RevisionBefore}
%%   {torn, Config}                             a callback got only half of a change
-module(chaos_config).

-export([client/1, apply/1, local/0, check/2]).

-define(PAUSE_MS, 600).
-define(CHANGE_MS, 3000).
-define(AGREE_MS, 30000).

-type event() :: tuple().
%% By node: the revision, and the count in its table and in its callback.
-type views() :: [{node(), term()}].

%% On a worker

%% Runs until it gets the message `quiet'.
-spec client(string()) -> ok.
client(Host) ->
    Work = filename:dirname(os:getenv("CHAOS_CALLS")),
    persistent_term:put({?MODULE, file}, filename:join(Work, "config" ++ Host)),
    ok = quorate_config_sync:register(?MODULE),
    _ = spawn_link(fun() -> ok = quorate_config_sync:watch(count), watch(0) end),
    change().

-spec apply(map()) -> ok.
apply(Config) ->
    Count = maps:get(<<"count">>, Config, 0),
    _ = Count =:= maps:get(<<"twin">>, Config, 0) orelse note({torn, Config}),
    persistent_term:put({?MODULE, applied}, Count).

-spec local() -> term().
local() ->
    case quorate_config_sync:get(count) of
        {ok, Count, Revision} -> {Revision, Count, persistent_term:get({?MODULE, applied}, none)};
        Error -> Error
    end.

change() ->
    receive
        quiet -> ok
    after rand:uniform(?PAUSE_MS) ->
        _ = case quorate_config_sync:get(count) of
                {ok, Count, Revision} -> increment(Count + 1, Revision);
                {error, not_found} -> increment(1, 0);
                {error, _} -> later
            end,
        change()
    end.

increment(Count, Expected) ->
    case quorate_config_sync:set(#{count => Count, twin => Count},
                                 #{expect => Expected, wait => 200, timeout => ?CHANGE_MS}) of
        {ok, #{revision := Revision}} -> note({acknowledged, Revision, Count});
        {error, _} -> ok
    end.

watch(Before) ->
    receive
        {quorate_config, count, Result, Revision} ->
            Count = case Result of
                        {ok, Number} -> Number;
                        {error, not_found} -> 0
                    end,
            ok = note({watched, Revision, Count, Before}),
            watch(Revision)
    end.

note(Event) ->
    file:write_file(persistent_term:get({?MODULE, file}), io_lib:format("~0p.~n", [Event]),
                    [append, raw]).

%% In the controller, when all is mended and the clients have ended

-spec check(file:filename(), Client :: pid()) -> ok.
check(Work, Client) ->
    Views = await_agreement(Client, erlang:monotonic_time(millisecond) + ?AGREE_MS),
    Events = lists:append([begin {ok, Terms} = file:consult(File), Terms end
                           || File <- filelib:wildcard(filename:join(Work, "config?"))]),
    chaos_log:say("configuration: ~b changes acknowledged, ~b values watched; ~b nodes have ~0p",
                  [length([ack || {acknowledged, _, _} <- Events]),
                   length([seen || {watched, _, _, _} <- Events]), length(Views),
                   lists:usort([View || {_, View} <- Views])]),
    case faults(Events, Views) of
        [] -> prove(Events, Views);
        Faults -> chaos_log:violation("configuration: ~0p", [Faults])
    end.

await_agreement(Client, Until) ->
    Members = [{Member, member_view(Client, Member)} || Member <- chaos_api:members()],
    Views = Members ++ peer:call(Client, chaos_api, on_workers, [?MODULE, local, []], ?AGREE_MS),
    case agree(Views) orelse erlang:monotonic_time(millisecond) > Until of
        true -> Views;
        false -> receive after 250 -> await_agreement(Client, Until) end
    end.

member_view(Client, Member) ->
    case peer:call(Client, rpc, call,
                   [Member, config_sync, get, [count, #{consistency => local}], ?CHANGE_MS],
                   ?AGREE_MS) of
        {ok, Count, Revision} -> {Revision, Count, Count};
        Error -> Error
    end.

agree(Views) ->
    case lists:usort([View || {_, View} <- Views]) of
        [{_, Count, Count}] -> true;
        _ -> false
    end.

%% Each change increments the count, so counts and revisions have the same order.
-spec faults([event()], views()) -> [tuple()].
faults(Events, Views) ->
    Acknowledged = [{Revision, Count} || {acknowledged, Revision, Count} <- Events],
    Final = [{Revision, Count} || {_, {Revision, Count, _}} <- Views],
    Seen = lists:usort(Acknowledged ++ [{R, Count} || {watched, R, Count, _} <- Events] ++ Final),
    Counts = [Count || {_, Count} <- Acknowledged],
    [{nodes_disagree, Views} || not agree(Views)]
        ++ [{lost, Last} || Last <- [lists:max([{0, 0} | Seen])], not lists:member(Last, Final)]
        ++ [{acknowledged_twice, Count} || Count <- Counts -- lists:usort(Counts)]
        ++ [{two_histories, First, Next}
            || {{R1, C1} = First, {R2, C2} = Next} <- neighbours(Seen), R1 =:= R2 orelse C1 >= C2]
        ++ [{watcher_went_back, Event}
            || {watched, Revision, _, Before} = Event <- Events, Revision < Before]
        ++ [{half_a_change, Config} || {torn, Config} <- Events]
        ++ [{nothing_was_changed} || Acknowledged =:= []].

neighbours([First, Next | Others]) -> [{First, Next} | neighbours([Next | Others])];
neighbours(_) -> [].

%% Each check must find a fault that is planted in the records of this run.
prove(Events, [{Node, {Revision, Count, _}} | Others] = Views) ->
    Acknowledged = {acknowledged, Revision, Count},
    lists:foreach(fun({Kind, Planted, Final}) ->
        lists:keymember(Kind, 1, faults(Planted, Final))
            orelse chaos_log:violation("the check of the configuration misses ~p", [Kind])
    end, [{nodes_disagree, Events, [{Node, {Revision - 1, Count - 1, Count - 1}} | Others]},
          {nodes_disagree, Events, [{N, {Revision, Count, Count - 1}} || {N, _} <- Views]},
          {lost, [{acknowledged, Revision + 1, Count + 1} | Events], Views},
          {acknowledged_twice, [Acknowledged, Acknowledged | Events], Views},
          {two_histories, [{watched, Revision, Count - 1, 0} | Events], Views},
          {watcher_went_back, [{watched, Revision, Count, Revision + 1} | Events], Views},
          {half_a_change, [{torn, #{}} | Events], Views},
          {nothing_was_changed, [], Views}]).
