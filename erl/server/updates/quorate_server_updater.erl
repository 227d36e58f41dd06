%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out a request of `update_all' or `upgrade' (quorate_server_update) on the current
%% state. A change joins the batch like the result of a callback, but doesn't restart the time of
%% `delete_after'. A part of the server's process.
-module(quorate_server_updater).

-include("../quorate_server_process.hrl").

-export([handle/4]).

%% `vsn' is that of the caller's code. `was_asleep': the server was woken for this request.
-type request() :: #{change := quorate_server_change:change(), vsn := non_neg_integer(),
                     timeout := pos_integer(), was_asleep := boolean()}.
-type answer() :: {ok, same | changed} | {error | retry, term()}.

-spec handle(request(), quorate_server_callback:context(), quorate_server_actions:run(),
             #server{}) -> {answer(), #server{}}.
handle(Request, Meta, Run, Server) ->
    case quorate_server_batch:has_state(Server) of
        true ->
            sleep_again(Request, update(Request, Run, quorate_server_loader:load(Meta, Server)));
        false ->
            {{error, not_found}, Server}
    end.

%% Internals

%% The caller checks the code and the deployments too, but either may have changed since.
update(#{vsn := Vsn} = Request, Run, {ok, #server{id = Id, options = #{vsn := Vsn}} = Server}) ->
    case quorate_deployment_table:open_for(Id) of
        {ok, Number} -> {{error, {in_progress, Number}}, Server};
        none -> carry_out(decide(Request, Server), Run, Server)
    end;
update(_, _, {ok, Server}) ->
    {{error, {different_code, [node()]}}, Server};
update(_, _, Failed) ->
    Failed.

decide(#{change := Change, timeout := Ms}, Server) ->
    #server{id = Id, module = Module, code = Code, arguments = #{key := Key, scope := Scope},
            options = Options, data = #data{state = {loaded, State}, store = Store}} = Server,
    Address = #{id => Id, module => Module, key => Key, scope => Scope},
    Stored = quorate_server_value:vsn(Store),
    Decide = fun() -> quorate_server_change:decide(Change, Address, Options, Stored, State) end,
    Decision = quorate_server_change:within(Ms, Decide),
    case quorate_server_reload:is_same_vsn(Code) of
        true -> Decision;
        false -> {error, {not_saved, code_changed}}
    end.

carry_out(same, _, Server) ->
    {{ok, same}, Server};
carry_out(upgrade, _, #server{options = Options, data = #data{store = Before}} = Server) ->
    case quorate_server_value:upgrade(quorate_server_dump:written(Options), Before) of
        {ok, Store} ->
            {{ok, changed},
             quorate_server_batch:note_store(Store, quorate_server_batch:open(Server))};
        same ->
            {{ok, same}, Server}
    end;
carry_out({ok, {_, delete, []}}, Run, Before) ->
    case quorate_server_deletion:run(request, #{}, Run, Before) of
        {ok, Server} -> {{ok, changed}, Server};
        Failed -> Failed
    end;
carry_out({ok, {_, _, Actions} = Result}, _, Server) ->
    case quorate_server_outbox:admit(update_all, Actions, #{}, Server) of
        ok -> {{ok, changed}, quorate_server_actions:carry_out(Result, #{}, Server)};
        {error, Reason} -> {{error, Reason}, Server}
    end;
carry_out({error, Reason}, _, Server) ->
    {{error, Reason}, Server}.

%% A server that was woken only for the update sleeps again, so that an update doesn't fill the
%% workers. The exceptions: after `retry' it moves to another worker, and if deleted it is removed.
sleep_again(#{was_asleep := true}, {{Tag, _} = Answer, Server}) when Tag =/= retry ->
    case quorate_server_batch:has_state(Server) of
        true -> {Answer, quorate_server_batch:effect(sleep_when_done, #{}, Server)};
        false -> {Answer, Server}
    end;
sleep_again(_, Result) ->
    Result.
