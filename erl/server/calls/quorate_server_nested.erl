%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls from a callback of one server to another server, which must not deadlock.
%%
%% The calling server first commits its batch: the target may be waiting for one of the replies
%% in it. Then it publishes whom it is about to call, and follows the calls that the target and
%% its targets are making. If they lead back, the request is not sent. Of two servers that call
%% each other at the same moment, at least one sees the cycle, since both publish first.
%%
%% A callback usually raises if its call fails, and the exception hides whether that error is
%% temporary. So the process notes what has become of the calls of the running callback, and passes
%% that on to a caller that is a server too.
-module(quorate_server_nested).

-export([become_server/1, is_server/0, is_nested/0, before_callback/1, after_callback/0]).
-export([call/3, track/1, attempted/1, cause/1, has_effect/0, answer/2]).

-include("../quorate_server.hrl").

%% What the calls of the running callback have done. `has_effect': one of them may have changed a
%% server. `error': why the last call has failed; after an exception in its server, the cause of
%% that exception.
-type calls() :: #{has_effect := boolean(), error => term()}.

%% Keys of the process dictionary: calls(); and the function that commits the batch, which is
%% replaced by its result once it has run.
-define(CALLS, '$quorate_server_calls').
-define(COMMIT, '$quorate_server_commit').
%% A server that has just got its reply still looks as if it waited, so a cycle has to last.
-define(CONFIRM_MS, 10).
-define(LOOK_MS, 1000).
-define(CYCLE_MAX, 32).

%% @doc Marks the calling process as the server with this id.
-spec become_server(quorate:id()) -> ok.
become_server(Id) ->
    _ = put(?SERVER, Id),
    ok.

-spec is_server() -> boolean().
is_server() -> is_binary(get(?SERVER)).

%% @doc Returns whether a server waits for the calls of this process: it is that server, or runs a
%% function under a lock for one of its callbacks.
-spec is_nested() -> boolean().
is_nested() -> get(?SERVER) =/= undefined.

%% @doc Forgets the calls of the last callback, and leaves the function that commits the open batch,
%% in case the next callback calls a server.
-spec before_callback(fun(() -> {ok | {error, term()}, Committed :: term()}) | undefined) -> ok.
before_callback(Commit) ->
    _ = erase(?CALLS),
    _ = put(?COMMIT, Commit),
    ok.

%% @doc Returns the result of that function, if it was called.
-spec after_callback() -> {ok | {error, term()}, Committed :: term()} | none.
after_callback() ->
    case erase(?COMMIT) of
        {_, _} = Result -> Result;
        _ -> none
    end.

%% @doc Makes a call to the server `Target', from another server.
-spec call(quorate:id(), integer(), fun(() -> Result)) -> Result | {error, term()}.
call(Target, Until, Call) ->
    case server_id(get(?SERVER)) of
        Target -> {error, {deadlock, [Target, Target]}};
        Id -> from_server(commit(get(?COMMIT)), {Id, Target, Until}, Call)
    end.

%% @doc Notes the result of a call or a cast.
-spec track(fun(() -> Result)) -> Result.
track(Request) ->
    ok = put_calls(maps:remove(error, calls())),
    Result = Request(),
    ok = case Result of
             {error, {exception, _, _, _}} -> ok; % attempted/1 has noted its cause
             {error, Reason} -> put_calls((calls())#{error => Reason});
             _ -> put_calls(maps:remove(error, calls()))
         end,
    Result.

%% @doc Notes one attempt of a call, and returns its result in the form that other callers get. A
%% target whose callback has raised wraps its answer in `?NESTED', with what its own calls have
%% done.
-spec attempted({ok, Answer :: term()} | {error, term()}) -> {ok, term()} | {error, term()}.
attempted({ok, {?NESTED, Answer, #{has_effect := HasEffect} = Inner}}) ->
    ok = put_calls(Inner#{has_effect := HasEffect orelse has_effect()}),
    {ok, Answer};
attempted(Result) ->
    ok = put_calls(#{has_effect => may_have_run(Result) orelse has_effect()}),
    Result.

%% @doc Returns the error by which to judge the failure of the last callback: the error of its last
%% call, if the callback raised after that and the error is temporary ("passes").
-spec cause(Reason :: term()) -> Cause :: term().
cause(Reason) ->
    case {Reason, calls()} of
        {{exception, _, _, _}, #{error := Inner}} ->
            case quorate_server_errors:passes(Inner) of
                true -> Inner;
                false -> Reason
            end;
        _ ->
            Reason
    end.

%% @doc Returns whether a call of the last callback may have changed a server.
-spec has_effect() -> boolean().
has_effect() -> map_get(has_effect, calls()).

%% @doc Returns the answer to a call whose callback has raised. After an outage the caller sends a
%% request with an id again, unless that could repeat an effect, and an idempotent request always.
-spec answer(quorate_server_callback:exception(), Meta :: map()) ->
          {error | retry, term()} | {?NESTED, {error | retry, term()}, calls()}.
answer(Exception, Meta) ->
    Kind = case {quorate_server_errors:class(cause(Exception)), has_effect(), Meta} of
               {outage, false, #{id := _}} -> retry;
               {outage, _, #{idempotent := true}} -> retry;
               _ -> error
           end,
    case {Meta, get(?CALLS)} of
        {#{nested := true}, #{} = Calls} -> {?NESTED, {Kind, Exception}, Calls};
        _ -> {Kind, Exception}
    end.

%% Internals

server_id({for, Id}) -> Id;
server_id(Id) -> Id.

calls() ->
    case get(?CALLS) of
        undefined -> #{has_effect => false};
        Calls -> Calls
    end.

put_calls(Calls) ->
    _ = put(?CALLS, Calls),
    ok.

may_have_run({ok, {retry, _}}) -> false;
may_have_run({ok, {error, Reason}}) -> quorate_server_errors:outcome(Reason) =/= no_effect;
may_have_run({ok, _}) -> true;
may_have_run({error, {ended, Reason}}) when ?HAS_NOT_RUN(Reason) -> false;
may_have_run({error, Reason}) -> quorate_server_errors:outcome(Reason) =/= no_effect.

commit(undefined) ->
    ok;
commit({Result, _}) ->
    Result;
commit(Commit) ->
    Committed = Commit(),
    _ = put(?COMMIT, Committed),
    commit(Committed).

from_server(ok, {Id, Target, _} = Edge, Call) ->
    ok = quorate_server_table:put_wait(Id, {make_ref(), Target}),
    try
        case deadlock(Edge, none) of
            none -> Call();
            Cycle -> {error, {deadlock, [Id | Cycle] ++ [Id]}}
        end
    after
        quorate_server_table:put_wait(Id, none)
    end;
from_server({error, Reason}, _, _) ->
    {error, {not_saved, Reason}}.

%% A cycle is a deadlock only if two looks in a row find the same calls, each with its own
%% reference, and all their servers are blocked in a `receive'.
deadlock({Id, Target, Until} = Edge, Before) ->
    Path = follow(Target, Id, Until, []),
    case {Path, lists:all(fun({_, _, IsBlocked}) -> IsBlocked end, Path)} of
        {[], _} -> none;
        {Before, true} -> [Server || {Server, _, _} <- Path];
        _ -> receive after ?CONFIRM_MS -> deadlock(Edge, Path) end
    end.

%% Follows the published calls from server to server. Returns the path if it leads back to `Id'.
follow(Id, Id, _, Path) ->
    lists:reverse(Path);
follow(_, _, _, Path) when length(Path) >= ?CYCLE_MAX ->
    [];
follow(Server, Id, Until, Path) ->
    case wait(Server, min(?LOOK_MS, quorate_deadline:left(Until))) of
        {{Ref, Next}, IsBlocked} -> follow(Next, Id, Until, [{Server, Ref, IsBlocked} | Path]);
        {none, _} -> []
    end.

wait(_, 0) ->
    {none, false};
wait(Id, Timeout) ->
    case quorate:whereis_name({quorate_sandbox, Id, Timeout}) of
        undefined ->
            {none, false};
        Pid when node(Pid) =:= node() ->
            quorate_server_table:wait(Id);
        Pid ->
            try quorate_remote:erpc(node(Pid), quorate_server_table, wait, [Id], Timeout)
            catch _:_ -> {none, false}
            end
    end.
