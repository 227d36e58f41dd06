%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Deletes a server on request, or because it is idle, and asks its `handle_delete/2' for
%% last actions. They are saved with the deletion, as those of `{delete, Actions}' are. A part of
%% the server's process.
-module(quorate_server_deletion).

-include("../quorate_server_process.hrl").

-export([run/4]).

%% @doc After an error the server keeps its state. With `force' in `Meta' no code of the user's
%% runs.
-spec run(request | idle, quorate_server_callback:context(), quorate_server_actions:run(),
          #server{}) -> {ok | {error | retry, quorate_server:reason()}, #server{}}.
run(_, #{force := true}, _, Server) ->
    {ok, quorate_server_batch:delete(forget_replies(Server))};
run(Reason, Meta, Run, Server) ->
    case quorate_server_batch:has_state(Server) andalso has_callback(Server) of
        true -> ask(Reason, Meta, Run, Server);
        false -> run(Reason, #{force => true}, Run, Server)
    end.

%% Internals

%% A server can be deleted although its module is gone, or its options are invalid.
has_callback(Server) ->
    Read = fun() -> quorate_server_options:read(quorate_server_outbox:module(Server)) end,
    case quorate_server_view:guarded(Read) of
        {ok, Options} -> is_map_key(handle_delete, Options);
        {error, _} -> false
    end.

%% resume/2 could start work, or fail, so a load for the deletion leaves it out. If the state stays
%% after all, the next message has to load it again.
ask(Reason, Meta, Run, Before) ->
    WasLoaded = quorate_server_loader:is_loaded(Before),
    case Run(handle_delete, [Reason], Meta#{skips_resume => true}, Before) of
        {{ok, Result}, Server} ->
            {ok, quorate_server_actions:carry_out(Result, Meta, forget_replies(Server))};
        {Error, Server} when WasLoaded ->
            {Error, Server};
        {Error, Server} ->
            {Error, quorate_server_batch:note_state(unloaded, Server)}
    end.

%% The saved replies may contain parts of the state.
forget_replies(#server{data = #data{requests = Requests}} = Server) ->
    quorate_server_batch:put_requests(quorate_server_requests:forget_replies(Requests), Server).
