%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Detects Ecto transactions. In a test, it reports a request that changes a server from inside
%% a transaction, whose rollback would not undo the change.
%%
%% Only the caller knows of the transaction, and only the server knows whether the request writes.
%% So the caller marks the request with `in_transaction', and the server reports it.
-module(quorate_server_transactions).

-export([is_inside/0, mark/3, watch/3, warn/1, describe/1]).

-export_type([write/0]).

%% It has no data of the request but its leading atom, so it is the same in each explored schedule.
-type write() :: {module(), {call | cast, Tag :: atom()} | call | cast | delete}.

%% In the dictionary of a server while it handles a marked request, so that it marks its own calls.
-define(MARKED, '$quorate_in_transaction').

%% @doc Returns whether the calling process is inside a transaction. This also works in production.
-spec is_inside() -> boolean().
is_inside() -> lists:any(fun is_transaction/1, get()).

%% @doc In the caller: returns the `Meta' to send. Reports a deletion, which has no callback.
-spec mark(#{id := binary(), module := module(), _ => _}, Body :: term(), Meta :: map()) -> map().
mark(#{id := Id, module := Module}, Body, Meta) ->
    case {is_inside(), Body} of
        {false, _} -> Meta;
        {true, delete} -> ok = report(Id, {Module, delete}), Meta;
        {true, {Kind, Request}} -> Meta#{in_transaction => {Id, {Module, label(Kind, Request)}}}
    end.

%% @doc In the server: runs the callback for a marked request.
-spec watch({quorate:id(), write()}, State :: term(), fun(() -> Result)) -> Result
          when Result :: {{ok | error, term()}, Server :: term()}.
watch({Id, Write}, State, Run) ->
    _ = put(?MARKED, true),
    {Outcome, _} = Result = Run(),
    _ = erase(?MARKED),
    case writes(Outcome, State) of
        true -> ok = report(Id, Write), Result;
        false -> Result
    end.

-spec warn(write()) -> ok.
warn(Write) -> logger:warning("quorate: ~ts", [describe(Write)]).

-spec describe(write()) -> unicode:chardata().
describe({Module, Request}) ->
    [request(Request), quorate_wording:say(quorate_wording:syntax(Module), {value, Module}),
     " writes inside Repo.transaction, and a rollback would not undo it. Call the server outside "
     "the transaction, and let its job write the rows with Quorate.Ecto.step/3"].

%% Internals

%% This is what Repo.in_transaction?/0 reads, here for all repositories. The SQL sandbox keeps its
%% own transaction in the connection, so that doesn't count.
is_transaction({{'Elixir.Ecto.Adapters.SQL', _Pool}, #{conn_mode := transaction}}) -> true;
is_transaction({?MARKED, true}) -> true;
is_transaction(_) -> false.

label(Kind, Request) when is_atom(Request) -> {Kind, Request};
label(Kind, Request) when is_atom(element(1, Request)) -> {Kind, element(1, Request)};
label(Kind, _) -> Kind.

request(delete) -> "a deletion of ";
request({Kind, Tag}) -> io_lib:format("the ~ts ~ts to ", [Kind, Tag]);
request(Kind) -> io_lib:format("a ~ts to ", [Kind]).

%% A read with a request id saves that id, but leaves nothing to undo.
writes({ok, {_, {_, State}, Actions}}, State) -> lists:any(fun is_lasting/1, Actions);
writes({ok, _}, _) -> true;
writes({error, _}, _) -> false.

is_lasting(Action) ->
    quorate_server_action_table:has(is_saved, Action)
        orelse quorate_server_action_table:has(is_work, Action).

report(Id, Write) ->
    case quorate_explore_hooks:is_explored(Id) of
        true -> quorate_explore_hooks:note(Id, {in_transaction, Write});
        false -> warn(Write)
    end.
