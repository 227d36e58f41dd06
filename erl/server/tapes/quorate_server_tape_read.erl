%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc {@link quorate_server:read/3}. It asks a running server, which has its tape in memory. If
%% that gives no answer for any reason, it reads the stored value as `peek' does: the server may
%% sleep, hang, or run on a node of an earlier release.
-module(quorate_server_tape_read).

-include("../quorate_server_process.hrl").
-include("quorate_tape.hrl").

-export([read/3, ask/3, handle/3]).

-type result() :: {ok, quorate_tape:excerpt()}
                | {error, quorate_tape:read_error() | quorate_server:reason()}.

%% A busy or frozen server must not keep its tape from being read.
-define(ASK_MS, 1000).

-spec read(term(), Field :: term(), Options :: term()) -> result().
read(Server, Field, Given) ->
    Defaults = #{'after' => nil, before => nil, limit => ?LIMIT},
    case quorate_server_view:prepare(Server, Given, Defaults) of
        {ok, Address, Options} ->
            {Ms, Range} = maps:take(timeout, Options),
            Read = fun(IsExplored, _) -> read(Address, {read, Field, Range}, IsExplored, Ms) end,
            case quorate_tape:read(quorate_tape:new(), Range) of
                {error, {badarg, _}} = Error -> Error;
                _ -> quorate_explore_hooks:request(Address, peek, #{}, Read)
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Runs on the server's node, which checks its lease, and wakes nothing. Other nodes call it.
-spec ask(quorate:id(), Request :: tuple(), pos_integer()) -> term().
ask(Id, Request, Ms) ->
    case quorate_lookup:own_child(Id) of
        undefined -> not_here;
        Pid -> gen_server:call(Pid, quorate_outbox_client:request(Request, #{}), Ms)
    end.

%% @doc In the server, which sends the answer after its open batch.
-spec handle(Field :: term(), quorate_tape:range(), #server{}) -> {term(), #server{}}.
handle(Field, Range, Before) ->
    case quorate_server_batch:has_state(Before) of
        true -> answer(Field, Range, quorate_server_loader:load(#{}, Before));
        false -> {{ok, {error, not_found}}, Before}
    end.

%% Internals

answer(Field, Range, {ok, #server{data = #data{state = {loaded, State}}} = Server}) ->
    Update = fun(Elements) -> quorate_server_loader:update(Elements, Server) end,
    {{ok, quorate_server_view:guarded(fun() -> of_state(State, Field, Range, Update) end)}, Server};
answer(_, _, Failed) ->
    Failed.

%% In an explored test, the time that a server takes must decide nothing.
read(#{id := Id, module := Module} = Address, Request, IsExplored, Ms) ->
    Until = quorate_deadline:in(Ms),
    case quorate_server_view:vsn(Module) of
        {ok, Vsn} when IsExplored ->
            of_stored(Address, Vsn, Request, Until);
        {ok, Vsn} ->
            case of_running(Id, Request, min(?ASK_MS, 1 + Ms div 4)) of
                {ok, {ok, #{'__struct__' := ?EXCERPT}} = Result} -> Result;
                {ok, {error, {trimmed, First}} = Error} when is_integer(First) -> Error;
                {ok, {error, Reason} = Error} when is_atom(Reason) -> Error;
                _ -> of_stored(Address, Vsn, Request, Until)
            end;
        {error, Reason} ->
            {error, Reason}
    end.

of_running(Id, Request, Ms) ->
    try
        case ask(Id, Request, Ms) of
            not_here -> elsewhere(Id, Request, Ms);
            Answer -> Answer
        end
    catch
        _:_ -> none
    end.

elsewhere(Id, Request, Ms) ->
    case quorate_client:sandbox(Id, #{consistency => local, timeout => Ms}) of
        {ok, #{status := running, worker := Node}} ->
            quorate_remote:erpc(Node, ?MODULE, ask, [Id, Request, Ms], Ms);
        _ ->
            none
    end.

of_stored(#{id := Id} = Address, Vsn, {read, Field, Range}, Until) ->
    case quorate_server_view:read_lasting(Id, Until) of
        {ok, #{value := undefined}} ->
            {error, not_found};
        {ok, #{is_isolated := true}} ->
            {error, isolated};
        {ok, #{value := Value}} ->
            quorate_server_view:guarded(fun() -> of_value(Address, Vsn, Value, Field, Range) end);
        {error, Reason} ->
            {error, Reason}
    end.

of_value(Address, Vsn, Value, Field, Range) ->
    Renames = quorate_server_view:renames(Address, Vsn, Value),
    case quorate_server_view:load(Address, Vsn, Value) of
        {ok, State} ->
            of_state(State, Field, Range,
                     fun(Elements) -> quorate_server_structs:update(Renames, Elements) end);
        {error, Reason} ->
            {error, Reason}
    end.

%% `Update' has the structs in the elements follow a renamed module.
of_state(State, Field, Range, Update) ->
    case State of
        #{Field := #{'__struct__' := ?TAPE} = Tape} ->
            case quorate_tape:read(Tape, Range) of
                {ok, #{elements := Elements} = Excerpt} ->
                    {ok, Excerpt#{elements := Update(Elements)}};
                {error, Reason} ->
                    {error, Reason}
            end;
        _ ->
            {error, {badarg, tape}}
    end.
