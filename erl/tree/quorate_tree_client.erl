%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The caller's side of the requests to a tree. A request is the call
%% `{?TAG, Request, IsSaved, Ms}' to the wrapper, which answers `{?TAG, Result}'. Nodes of other
%% releases exchange these, so they must not change.
%%
%% A tree saves a request unless the caller has asked for `save => false'. Such a request
%% travels as a call to the child `{?TAG, unsaved}'.
-module(quorate_tree_client).

-export([call/4, request/3, request/4, reset/3, describe/2]).

-export_type([request/0]).

-include("quorate_tree.hrl").

-type request() :: {call, Child :: term(), Request :: term()} | {run, {module(), atom(), [term()]}}
                 | info | {reset, Token :: term(), quorate_tree:child()}
                 | {discard, quorate_tree:child()}.

-define(RETRY_MS, 10).
%% After this time a busy tree is described as it was last seen.
-define(INFO_MS, 500).
-define(RESET_MS, 5000).

-spec call(quorate:target(), quorate_tree:child(), term(), map()) -> quorate_tree:result(term()).
call(Id, Child, Request, Options) ->
    request(Id, {call, quorate_tree_value:target(Child), Request}, Options).

%% @doc Checks the options `save' and `timeout'.
-spec request(quorate:target(), request(), term()) -> quorate_tree:result(term()).
request(Id, Request, #{} = Options) ->
    case {maps:keys(Options) -- [save, timeout], maps:get(save, Options, false),
          quorate_client:timeout(Options)} of
        {[Key | _], _, _} -> {error, {badarg, {unknown_option, Key}}};
        {_, IsSaved, _} when not is_boolean(IsSaved) -> {error, {badarg, save}};
        {_, _, Ms} when not is_integer(Ms); Ms =< 0 -> {error, {badarg, timeout}};
        {_, false, Ms} when is_map_key(save, Options) ->
            request(Id, {call, {?TAG, unsaved}, Request}, #{timeout => Ms});
        {_, IsSaved, Ms} -> request(Id, Request, IsSaved, min(Ms, quorate_input:timeout(infinity)))
    end;
request(_, _, _) ->
    {error, {badarg, options}}.

-spec request(quorate:target(), request(), boolean(), pos_integer()) -> quorate_tree:result(term()).
request(AnyId, Request, IsSaved, Ms) ->
    Id = quorate_input:id(AnyId),
    case {IsSaved andalso is_own(Id), quorate_tree_checking:reach(Id)} of
        {true, _} ->
            {error, {badarg, calling_self}};
        {false, {error, Reason}} ->
            {error, Reason};
        {false, ok} ->
            Until = quorate_deadline:in(Ms),
            quorate_trace:request(<<"call">>, Id, fun(_) -> send(Id, Request, IsSaved, Until) end)
    end.

%% @doc A tree whose starts fail finds the request in its options. The token makes it happen once.
-spec reset(quorate:any_id(), quorate_tree:child(), pos_integer()) -> quorate_tree:result(ok).
reset(Id, Child, Ms) ->
    Until = quorate_deadline:in(Ms),
    Token = {erlang:system_time(), erlang:phash2(make_ref())},
    Ask = fun() -> request(Id, {reset, Token, Child}, true, ?RESET_MS) end,
    case Ask() of
        {error, Reason} when Reason =:= timeout; element(1, Reason) =:= start_failed;
                             element(1, Reason) =:= ended ->
            Add = fun(Old) -> Old#{resets => maps:get(resets, Old, []) ++ [{Token, Child}]} end,
            case quorate_creation:change_tree_options(quorate_input:id(Id), Add) of
                ok -> forget_resets(quorate_deadline:retry(Ask, any, 100, Until), Id);
                Error -> Error
            end;
        Result ->
            Result
    end.

%% @doc Asks a tree of this node, without waking it.
-spec describe(quorate:id(), pos_integer()) -> quorate_tree:result(quorate_tree:info()).
describe(Id, Ms) ->
    case {quorate_node_table:child(Id), quorate_node_table:is_tree(Id)} of
        {{ok, Pid, _}, true} ->
            try gen_server:call(Pid, envelope(info, false, Ms), Ms) of
                {?TAG, {Class, _} = Result} when Class =:= ok; Class =:= error -> Result;
                _ -> {error, busy}
            catch
                exit:_ -> {error, timeout}
            end;
        _ ->
            {error, not_found}
    end.

%% Internals

%% A snapshot would wait for the process that waits for it.
is_own(AnyId) ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, _} -> quorate_node_table:id(AnyId) =:= {ok, Id};
        error -> false
    end.

envelope(info, _, Ms) -> {?TAG, info, false, min(?INFO_MS, Ms div 2 + 1)};
envelope(Request, IsSaved, Ms) -> {?TAG, Request, IsSaved, Ms}.

send(Id, Request, IsSaved, Until) ->
    Envelope = fun() -> envelope(Request, IsSaved, quorate_deadline:timeout(Until)) end,
    case quorate_owner_call:call_tree(Id, Envelope, Until) of
        {ok, {?TAG, {error, no_child}}} when element(2, Request) =:= {?TAG, unsaved} ->
            send(Id, element(3, Request), false, Until);
        {ok, {?TAG, {Class, _} = Result}} when Class =:= ok; Class =:= error ->
            Result;
        {ok, {?TAG, retry}} ->
            case quorate_deadline:left(Until) > ?RETRY_MS of
                true -> receive after ?RETRY_MS -> send(Id, Request, IsSaved, Until) end;
                false -> {error, timeout}
            end;
        {ok, _} ->
            {error, {unsafe_reply, malformed}};
        {error, Reason} ->
            {error, Reason}
    end.

%% Otherwise they would apply again after a revert. While the start still fails, they stay for the
%% reset of a further child.
forget_resets({ok, ok}, Id) ->
    Remove = fun(Options) -> maps:remove(resets, Options) end,
    case quorate_creation:change_tree_options(quorate_input:id(Id), Remove) of
        ok -> {ok, ok};
        Error -> Error
    end;
forget_resets(Error, _) ->
    Error.
