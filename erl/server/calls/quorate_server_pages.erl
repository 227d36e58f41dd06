%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Long iterations over servers: lists their sandboxes in the order of their ids, and reads a
%% group of them concurrently.
-module(quorate_server_pages).

-export([new/3, read/2, concurrently/2, retry/1]).

%% Calls are repeated for this long, so that the election of a leader doesn't end a long iteration.
-define(RETRY_MS, 15000).
-define(PAUSE_MS, 100).

%% @doc `limit' is the size of a page. The items are ids, or maps with the keys in `Keep'.
-spec new(#{prefix := binary(), limit := pos_integer(), failed_jobs => boolean()},
          After :: binary(), Keep :: id | [atom()]) -> quorate_pagination:pages().
new(Range, After, Keep) ->
    quorate_pagination:new(fun(Options) -> read(Options, Keep) end, id,
                           Range#{'after' => After, consistency => linearizable}).

%% @doc Reads one page.
-spec read(Options :: map(), Keep :: id | [atom()]) ->
          [quorate:id() | map()] | {error, quorate:reason()}.
read(Options, Keep) ->
    case retry(fun() -> quorate_client:sandboxes(Options) end) of
        {error, Reason} -> {error, Reason};
        Rows -> [item(Keep, Row) || Row <- Rows]
    end.

%% @doc Calls a function for each input in a process of its own, in the caller's scope. The function
%% needs its own timeout.
-spec concurrently(fun((Input) -> Result), [Input]) ->
          [Result | {error, quorate_server_callback:exception()}].
concurrently(Fun, Inputs) ->
    Scope = quorate_server_table:scope(),
    Run = fun(Input) -> ok = quorate_server_table:adopt_scope(Scope), Fun(Input) end,
    Tasks = [quorate_remote:start(fun() -> Run(Input) end) || Input <- Inputs],
    [quorate_server_view:guarded(fun() -> quorate_remote:await(Task, infinity) end)
     || Task <- Tasks].

%% @doc Repeats a read after temporary errors.
-spec retry(fun(() -> Result)) -> Result.
retry(Call) -> quorate_deadline:retry(Call, repeatable, ?PAUSE_MS, quorate_deadline:in(?RETRY_MS)).

%% Internals

item(id, #{id := Id}) -> Id;
item(Keys, Row) -> maps:with(Keys, Row).
