%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The server's side of subscriptions. After each write it makes the new view, and sends the
%% view and the published events to the relays, which pass them on to the subscribers on their nodes
%% (quorate_server_relay). A part of the server's process.
-module(quorate_server_feed).

-include("../quorate_server_process.hrl").

-export([committed/2, view/1, publish/1, publish/2]).

%% Set while view/1 fails, so that only the first failure is logged.
-define(FAILING, '$quorate_view_fails').

%% @doc Runs after the write of a batch, and before its replies.
-spec committed(Written :: quorate_server_value:store(), #server{}) -> ok.
committed(Store, #server{id = Id} = Server) ->
    case (quorate_host:watchers()):is_watched(Id) of
        true -> changed(quorate_server_value:is_empty(Store), Server);
        false -> ok
    end,
    events(Server).

%% @doc Answers a relay that can't make the view from the stored value. No batch may be open.
-spec view(#server{}) -> {ok, {changed | initial, term()}} | {error, quorate_server:reason()}.
view(#server{module = Module, data = Data}) -> view(Module, Data).

view(_, #data{state = unloaded}) ->
    {error, busy};
view(Module, #data{state = {loaded, State}, store = Store}) ->
    Kind = case quorate_server_value:is_empty(Store) of
               true -> initial;
               false -> changed
           end,
    quorate_server_view:guarded(fun() -> {ok, {Kind, quorate_server_view:of_state(Module, State)}}
                                end).

%% @doc See {@link quorate_server:publish/1}.
-spec publish(term()) -> ok | {error, {badarg, not_in_server}}.
publish(Event) ->
    try (quorate_host:watchers()):event(quorate:sandbox_id(), quorate:epoch(), Event)
    catch error:not_in_sandbox -> {error, {badarg, not_in_server}}
    end.

%% @doc See {@link quorate_server:publish/2}.
-spec publish(term(), term()) -> ok | {error, {badarg, term()}}.
publish(Event, Given) ->
    case quorate_server_options:with_defaults(Given, #{keep => false}) of
        {ok, #{keep := true}} -> quorate_server_run:keep(Event);
        {ok, #{keep := false}} -> publish(Event);
        {ok, _} -> {error, {badarg, keep}};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

%% The first argument: the write has left no saved state.
changed(true, #server{id = Id, epoch = Epoch}) ->
    (quorate_host:watchers()):changed(Id, Epoch, deleted, fun() -> deleted end);
changed(false, #server{data = #data{state = unloaded}}) ->
    ok;
changed(false, #server{id = Id, epoch = Epoch} = Server) ->
    %% Drops the commit function that a call to another server would run: a view/1 that makes such a
    %% call must not commit this batch again.
    _ = quorate_server_nested:after_callback(),
    case view(Server) of
        {ok, {_, View}} ->
            _ = erase(?FAILING),
            ok = quorate_server_warnings:of_view(View, Server#server.module),
            (quorate_host:watchers()):changed(Id, Epoch, {changed, View},
                                              fun() -> view_before(Server) end);
        {error, {exception, _, _, _} = Exception} ->
            ok = log_failure(put(?FAILING, true), Id, Exception),
            (quorate_host:worker()):count_failure(failed_calls)
    end.

log_failure(true, _, _) ->
    ok;
log_failure(undefined, Id, Exception) ->
    logger:error("quorate: view/1 of server ~ts failed; the state is saved, and subscribers keep "
                 "their last view~n~ts",
                 [quorate_log:text(Id), quorate_server_callback:describe(Exception)]).

view_before(#server{module = Module, batch = #batch{before = Data}}) ->
    case view(Module, Data) of
        {ok, {changed, _} = Content} -> Content;
        _ -> deleted
    end.

%% The effects are listed newest first. The oldest `committed' of them belong to an earlier write,
%% which has sent their events.
events(#server{effects = []}) ->
    ok;
events(#server{id = Id, epoch = Epoch, effects = Effects, committed = Earlier}) ->
    _ = [(quorate_host:watchers()):event(Id, Epoch, Event)
         || {{publish, Event}, _} <- lists:nthtail(Earlier, lists:reverse(Effects))],
    ok.
