%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes a report of this node's server modules once a second, which the agent sends with a
%% keep-alive. In local mode it keeps the reports itself. The messages of exceptions stay here.
-module(quorate_server_reporter).
-behaviour(gen_server).

-export([start_link/1, message/2, local_window/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {taken_at :: integer(),
                was_empty = true :: boolean(), % the last report
                messages = [] :: [{{Group :: integer(), quorate:id()}, binary()}], % newest first
                window :: quorate_server_window:window() | none}).

-define(REPORT_MS, 1000).
-define(ASK_MS, 1000).
-define(MESSAGES_MAX, 500).
%% A member may still show the exception of an earlier report.
-define(MESSAGES_OF_GROUP, 4).
%% Keeps a report below SERVER_REPORT_SIZE_MAX of the members.
-define(ROWS_MAX, 200).

-spec start_link(IsLocal :: boolean()) -> gen_server:start_ret().
start_link(IsLocal) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, IsLocal, []).

%% @doc Returns the message of an exception that a node has reported, or `<<>>'.
-spec message(node(), {Group :: integer(), quorate:id()}) -> binary().
message(Node, Key) ->
    try quorate_remote:call({?MODULE, Node}, {message, Key}, ?ASK_MS)
    catch exit:_ -> <<>>
    end.

-spec local_window() -> quorate_server_window:window().
local_window() -> gen_server:call(?MODULE, window).

-spec init(boolean()) -> {ok, #state{}}.
init(IsLocal) ->
    _ = erlang:send_after(?REPORT_MS, self(), report),
    {ok, #state{taken_at = quorate_deadline:now_ms(),
                window = case IsLocal of
                             true -> quorate_server_window:new();
                             false -> none
                         end}}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({message, Key}, From, #state{messages = Messages} = State) ->
    ok = quorate_remote:reply(From, proplists:get_value(Key, Messages, <<>>)),
    {noreply, State};
handle_call(window, _, #state{window = Window} = State) ->
    {reply, Window, State};
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

%% The agent passes on the question of a member.
-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({details, Id, Answer}, State) ->
    _ = spawn(fun() -> Answer(quorate_server_details:read(Id)) end),
    {noreply, State};
handle_cast({tree, Id, Answer}, State) ->
    _ = spawn(fun() -> Answer(quorate_tree_details:read(Id, atoms)) end),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(report, State) ->
    _ = erlang:send_after(?REPORT_MS, self(), report),
    case quorate_server_metrics:has_report() of
        true -> {noreply, State};
        false -> {noreply, report(quorate_deadline:now_ms(), State)}
    end;
handle_info(_, State) ->
    {noreply, State}.

%% Internals

%% One empty report tells that no timer fails any more, and that no work waits.
report(Now, #state{taken_at = Before, messages = Messages, window = Window} = State) ->
    Exceptions = quorate_server_metrics:take_exceptions(),
    Rows = lists:sublist([Row#{module => Module} || {Module, Row} <- maps:to_list(rows())],
                         ?ROWS_MAX),
    Limits = lists:sublist(quorate_limit_sup:usage(), ?ROWS_MAX),
    Report = #{ms => Now - Before, modules => Rows, limits => Limits,
               exceptions => [maps:remove(message, Exception) || Exception <- Exceptions]},
    Next = State#state{taken_at = Now, was_empty = {Rows, Exceptions, Limits} =:= {[], [], []},
                       messages = lists:foldl(fun keep_message/2, Messages, Exceptions)},
    if
        Next#state.was_empty, State#state.was_empty -> Next;
        Window =:= none -> ok = quorate_server_metrics:put_report(Report), Next;
        true -> Next#state{window = quorate_server_window:add(Report, Now, Window)}
    end.

rows() ->
    Gauges = [{timers_failing, Id, 1} || {Id, _} <- quorate_server_findings:list(timer)]
        ++ [{waiting_work, Id, Count} || {Id, Count} <- quorate_server_findings:list(waiting)],
    lists:foldl(fun({Key, Id, Count}, Rows) ->
                        Module = quorate_server_metrics:module(Id),
                        Row = maps:get(Module, Rows, #{}),
                        Rows#{Module => Row#{Key => maps:get(Key, Row, 0) + Count}}
                end, quorate_server_metrics:take_counts(), Gauges).

keep_message(#{group := Group, id := Id, message := Message}, Messages) ->
    {Same, Others} = lists:partition(fun({{Each, _}, _}) -> Each =:= Group end, Messages),
    Newest = lists:sublist([{{Group, Id}, Message} | Same], ?MESSAGES_OF_GROUP),
    lists:sublist(Newest ++ Others, ?MESSAGES_MAX).
