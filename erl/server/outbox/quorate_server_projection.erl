%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a projection up to date: runs the user's `project/3' with the view of the saved state,
%% one attempt at a time, until it has succeeded for the newest state. A part of the server's
%% process.
%%
%% Each write of a changed state puts a mark with a new number into the outbox. That number is the
%% version that `project/3' gets. A success removes the mark, unless it has been renumbered since.
-module(quorate_server_projection).

-include("../quorate_server_process.hrl").

-export([mark/1, mark_if_missed/1, start/2, done/3]).

-import(quorate_server_outbox, [note/2]).

-record(attempt, {number :: quorate_outbox:serial(), % of the mark when it began
                  began :: integer(),
                  timeout :: reference()}).

-define(TIMEOUT_MS, 60000).
-define(PAUSE_MAX_MS, 60000).

%% @doc Has the present state projected without a pause: replaces the mark, and so its failures.
-spec mark(quorate_outbox:outbox()) -> quorate_outbox:outbox().
mark(Outbox) ->
    quorate_outbox:changed(true, quorate_server_table:now(),
                           quorate_outbox:remove(project, Outbox)).

%% @doc Marks a state that was saved by code without the option `project'.
-spec mark_if_missed(#server{}) -> #server{}.
mark_if_missed(#server{options = #{project := true}, data = #data{store = Store}} = Server) ->
    case {quorate_server_value:is_empty(Store), quorate_server_outbox:get(Server)} of
        {false, #{projected := false}} -> quorate_server_outbox:save_now(note(fun mark/1, Server));
        _ -> Server
    end;
mark_if_missed(Server) ->
    Server.

%% @doc Starts an attempt. The caller has a permit, and has loaded the state, unless the server is
%% deleted: a load would run `resume/2', which could bring the server back.
-spec start(quorate_outbox:item(), #server{}) -> #server{}.
start(Mark, #server{module = Module, options = Options, data = Data} = Server) ->
    case quorate_server_value:is_empty(Data#data.store) of
        true -> start_deletion(Mark, Server);
        false -> start(Mark, Module, Options, Data#data.state, Server)
    end.

%% @doc Notes the end of an attempt.
-spec done(#attempt{}, {ok | exit, term()}, #server{}) -> #server{}.
done(#attempt{number = Number, began = Began, timeout = Timer}, Result, Before) ->
    _ = erlang:cancel_timer(Timer),
    Server = quorate_server_permits:release(project, Before),
    case {Result, quorate_server_outbox:find(project, Server)} of
        {{exit, {Reason, Stack}}, _} when is_list(Stack) ->
            fail(Reason, Server);
        {{exit, Reason}, _} ->
            fail(Reason, Server);
        %% The state has changed during the attempt. The mark stays, due at once and without
        %% failures.
        {{ok, _}, #{number := Later}} when Later =/= Number ->
            Mark = quorate_outbox:item(Began, #{number => Later}),
            quorate_server_outbox:note_item(project, Mark, Server);
        {{ok, _}, _} ->
            note(fun(Outbox) -> quorate_outbox:remove(project, Outbox) end, Server)
    end.

-spec fail(Reason :: term(), #server{}) -> #server{}.
fail(Reason, Server) -> quorate_server_outbox:fail(project, Reason, ?PAUSE_MAX_MS, Server).

%% Internals

%% Without a load, it has to read the options and check here that the code may run on this node.
start_deletion(Mark, #server{id = Id, arguments = Arguments} = Server) ->
    Module = quorate_server_outbox:module(Server),
    Read = fun() -> quorate_server_options:read(Module) end,
    case quorate_server_callback:run(options, #{}, Read) of
        {ok, {ok, Options}} ->
            case (quorate_host:worker()):may_run(Id, Arguments, Module, Options) of
                true -> start(Mark, Module, Options, deleted, Server);
                false -> fail(not_isolated, Server)
            end;
        {ok, {error, Reason}} -> fail(Reason, Server);
        {error, Reason} -> fail(Reason, Server)
    end.

start(#{number := {Epoch, Counter} = Number}, Module, #{project := true}, State, Server) ->
    #server{arguments = #{key := Key}} = Server,
    Version = binary:encode_hex(<<Epoch:64, Counter:64>>),
    Pid = quorate_server_callback:start_task(project, #{}, fun() ->
        Arguments = [Key, change(Module, State), Version],
        ok = project(Module, Arguments),
        case quorate_server_table:has_flag(repeat_projections) of
            true -> repeat(Module, Arguments);
            false -> ok
        end
    end),
    Timer = erlang:send_after(?TIMEOUT_MS, self(), {quorate_server_callback, Pid, {exit, timeout}}),
    Attempt = #attempt{number = Number, began = quorate_server_table:now(), timeout = Timer},
    quorate_server_outbox:started(Pid, project, Attempt, Server);
%% The code no longer has the option `project', so the mark is dropped.
start(_, _, _, _, Server) ->
    note(fun(Outbox) -> quorate_outbox:changed(false, 0, Outbox) end, Server).

project(Module, Arguments) ->
    case apply(Module, project, Arguments) of
        ok -> ok;
        Other -> error({bad_return, {Module, project, Other}})
    end.

%% With the test option `repeat_projections', project/3 gets each version twice, as after a
%% failover.
repeat(Module, Arguments) ->
    try project(Module, Arguments)
    catch Class:Reason:Stack ->
        logger:error("quorate: project/3 of ~0tp fails if it gets the same version again, as it "
                     "will after a failover; return :ok then, or use Quorate.Projection.upsert/6",
                     [Module]),
        erlang:raise(Class, Reason, Stack)
    end.

change(_, deleted) -> deleted;
change(Module, {loaded, State}) -> {changed, quorate_server_view:of_state(Module, State)}.
