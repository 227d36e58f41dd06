%% SPDX-License-Identifier: Apache-2.0
%% A tree that starts after a deadline which its `init' computes.
-module(tree_deadlines_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2]).

-include("../ct_trees.hrl").

cases() ->
    [a_timer_of_no_time, a_message_instead_of_the_timer, a_message_with_a_reference_and_a_pid,
     check_sees_an_unheard_broadcast].

init_per_testcase(_, Config) ->
    ok = ct_elixir:load(Config),
    Config.

end_per_testcase(_, _) -> ok.

a_timer_of_no_time(Config) -> on_node(Config, fun() ->
    closes_once({via, quorate_tree, "tree"}, fun() -> erlang:send_after(0, self(), close) end)
end).

a_message_instead_of_the_timer(Config) -> on_node(Config, fun() ->
    Registry = 'Elixir.Quorate.Tree.Registry',
    {ok, _} = Registry:start_link([{keys, unique}, {name, auctions}]),
    closes_once({via, Registry, {auctions, <<"tree">>}}, fun() -> self() ! close end)
end).

a_message_with_a_reference_and_a_pid(Config) -> on_node(Config, fun() ->
    Set = fun(Ms) -> erlang:start_timer(Ms, self(), {close, self()}) end,
    closes_once({via, quorate_tree, "tree"}, Set, fun() -> Set(0) end)
end).

check_sees_an_unheard_broadcast(Config) -> on_node(Config, fun() ->
    Announce = fun() -> 'Elixir.Registry':dispatch(topics, news, fun(_) -> ok end) end,
    Start = {gen_server, start_link, [?MODULE, {Announce, none}, []]},
    {ok, #{hints := Hints}} = quorate_tree:check(Start, #{}, fun(_) -> ok end),
    ?assertMatch([_], [Hint || #{reason := sends_before_restore} = Hint <- Hints])
end).

closes_once(Name, WhenLate) ->
    closes_once(Name, fun(Ms) -> erlang:send_after(Ms, self(), close) end, WhenLate).

%% The bid brings the deadline forward, and the first server is lost before it can close.
closes_once(Name, Set, WhenLate) ->
    {Test, Starts} = {self(), atomics:new(1, [])},
    Begin = fun() ->
                    case atomics:add_get(Starts, 1, 1) of
                        1 -> Set(3600000);
                        _ -> _ = WhenLate(), timer:sleep(5)
                    end
            end,
    Close = fun(Bids) ->
                    case atomics:get(Starts, 1) of
                        1 -> exit(self(), kill);
                        _ -> Test ! {closed, Bids}
                    end
            end,
    ct_trees:create({gen_server, start_link, [Name, ?MODULE, {Begin, Close}, []]},
                    #{tree => true}),
    {ok, ok} = ct_trees:saved([], {bid, 7, Set}),
    ?assertEqual([7], receive {closed, Bids} -> Bids after 30000 -> none end),
    ct_releases:await_status(tree, not_found).

%% The auction

init({Begin, Close}) ->
    _ = put('$close', Close), % not a part of the saved state
    {ok, {none, []}, {continue, Begin}}.

handle_continue(Begin, {none, Bids}) -> {noreply, {Begin(), Bids}}.

handle_call({bid, Bid, Set}, _, {Timer, Bids}) ->
    _ = erlang:cancel_timer(Timer),
    {reply, ok, {Set(3000), [Bid | Bids]}}.

handle_info({timeout, _, {close, _}}, State) ->
    handle_info(close, State);
handle_info(close, {_, Bids} = State) ->
    _ = (get('$close'))(Bids),
    {stop, normal, State}.
