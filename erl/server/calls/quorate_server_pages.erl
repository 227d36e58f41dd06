%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Iterates over sandboxes in the order of their ids, in groups whose servers the caller reads
%% concurrently. It keeps one page of the listing, and has no process.
-module(quorate_server_pages).

-export([new/3, only/1, add_first/2, without/2, next/2, has_more/1]).
-export([concurrently/2, retry/1]).

-export_type([pages/0]).

%% `range': options of quorate:sandboxes/1. `items': the rest of the page. `after': the id after
%% which the next page begins.
-record(pages, {range = #{} :: map(),
                keep = id :: id | [atom()],
                items = [] :: [item()],
                'after' = done :: binary() | done}).

-opaque pages() :: #pages{}.
-type item() :: quorate:id() | map().

%% Calls are repeated for this long, so that the election of a leader doesn't end a long iteration.
-define(RETRY_MS, 15000).
-define(PAUSE_MS, 100).

%% @doc `limit' is the size of a page. The items are ids, or maps with the keys in `Keep'.
-spec new(#{prefix := binary(), limit := pos_integer(), failed_jobs => boolean()},
          After :: binary(), Keep :: id | [atom()]) -> pages().
new(Range, After, Keep) -> #pages{range = Range, keep = Keep, 'after' = After}.

%% @doc Returns an iterator that has only this id, and lists nothing.
-spec only(quorate:id()) -> pages().
only(Id) -> #pages{items = [Id]}.

-spec add_first(item(), pages()) -> pages().
add_first(Item, #pages{items = Items} = Pages) -> Pages#pages{items = [Item | Items]}.

%% @doc Lists the following pages without this option.
-spec without(atom(), pages()) -> pages().
without(Option, #pages{range = Range} = Pages) -> Pages#pages{range = maps:remove(Option, Range)}.

%% @doc Returns the next group, of at most `Size' items.
-spec next(Size :: pos_integer(), pages()) ->
          {ok, [item(), ...], pages()} | done | {error, quorate:reason()}.
next(Size, #pages{items = [_ | _] = Items} = Pages) ->
    Group = lists:sublist(Items, Size),
    {ok, Group, Pages#pages{items = lists:nthtail(length(Group), Items)}};
next(_, #pages{'after' = done}) ->
    done;
next(Size, #pages{range = #{limit := Limit} = Range, keep = Keep, 'after' = After} = Pages) ->
    Options = maps:filter(fun(_, Given) -> Given =/= <<>> andalso Given =/= false end,
                          Range#{'after' => After, consistency => linearizable}),
    case retry(fun() -> quorate_client:sandboxes(Options) end) of
        {error, Reason} ->
            {error, Reason};
        Rows ->
            next(Size, Pages#pages{items = [item(Keep, Row) || Row <- Rows],
                                   'after' = case length(Rows) < Limit of
                                                 true -> done;
                                                 false -> map_get(id, lists:last(Rows))
                                             end})
    end.

%% @doc `true' doesn't promise a further group: the next page may be empty.
-spec has_more(pages()) -> boolean().
has_more(#pages{items = Items, 'after' = After}) -> Items =/= [] orelse After =/= done.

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
