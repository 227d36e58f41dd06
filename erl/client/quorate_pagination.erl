%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads lists that are longer than one answer, page by page. The pages together are not a
%% snapshot. An iterator keeps one page, and has no process. Timeouts and retries are up to the
%% function that reads a page.
-module(quorate_pagination).

-export([new/3, only/1, add_first/2, next/2, has_more/1, fold/3, all/1]).
-export([sandboxes/2, names/2]).

-export_type([pages/0]).

%% `items': the rest of the page. `options': those of the next page, if there may be one.
-record(pages, {read :: read() | undefined,
                key = id :: id | name,
                items = [] :: [item()],
                options = done :: options() | done}).

-opaque pages() :: #pages{}.
-type options() :: #{limit := pos_integer(), atom() => term()}.
%% A page with fewer than `limit' items is the last, unless it is tagged `more'.
-type read() :: fun((options()) -> [item()] | {more, [item(), ...]} | error()).
%% A row, or only its id.
-type item() :: map() | quorate:id().
-type error() :: {error, quorate:reason()}.

-define(PAGE, 5000).
-define(TIMEOUT_MS, 5000).

%% @doc The rows are sorted by `Key'. Options that are empty or `false' are left out.
-spec new(read(), Key :: id | name, options()) -> pages().
new(Read, Key, Options) ->
    Given = maps:filter(fun(_, Value) -> Value =/= <<>> andalso Value =/= false end, Options),
    #pages{read = Read, key = Key, options = Given}.

%% @doc Returns an iterator that has only this id, and reads nothing.
-spec only(quorate:id()) -> pages().
only(Id) -> #pages{items = [Id]}.

-spec add_first(item(), pages()) -> pages().
add_first(Item, #pages{items = Items} = Pages) -> Pages#pages{items = [Item | Items]}.

%% @doc Returns at most `Size' further items.
-spec next(Size :: pos_integer() | infinity, pages()) ->
          {ok, [item(), ...], pages()} | done | error().
next(Size, #pages{items = [_ | _] = Items} = Pages) ->
    {Group, Rest} = lists:split(min(Size, length(Items)), Items),
    {ok, Group, Pages#pages{items = Rest}};
next(_, #pages{options = done}) ->
    done;
next(Size, #pages{read = Read, key = Key, options = #{limit := Limit} = Options} = Pages) ->
    case Read(Options) of
        {error, Reason} -> {error, Reason};
        Items when length(Items) < Limit -> next(Size, Pages#pages{items = Items, options = done});
        Page ->
            Items = case Page of {more, Some} -> Some; _ -> Page end,
            After = key(Key, lists:last(Items)),
            next(Size, Pages#pages{items = Items, options = Options#{'after' => After}})
    end.

%% @doc `true' doesn't promise further items: the next page may be empty.
-spec has_more(pages()) -> boolean().
has_more(#pages{items = Items, options = Options}) -> Items =/= [] orelse Options =/= done.

%% @doc Calls a function with each page, until a read fails.
-spec fold(fun(([item(), ...], Acc) -> Acc), Acc, pages()) -> Acc | error().
fold(Fun, Acc, Pages) ->
    case next(infinity, Pages) of
        {ok, Page, Rest} -> fold(Fun, Fun(Page, Acc), Rest);
        done -> Acc;
        {error, Reason} -> {error, Reason}
    end.

-spec all(pages()) -> [item()] | error().
all(Pages) ->
    case fold(fun lists:reverse/2, [], Pages) of
        {error, Reason} -> {error, Reason};
        Reversed -> lists:reverse(Reversed)
    end.

%% @doc Returns all sandboxes whose ids have this prefix.
-spec sandboxes(binary(), map()) -> [quorate:sandbox()] | {error, quorate:reason()}.
sandboxes(Prefix, Filter) ->
    Size = byte_size(Prefix),
    all(fun quorate_client:sandboxes/1, id, Prefix, Filter,
        fun(Id) -> binary:longest_common_prefix([Id, Prefix]) =:= Size end).

%% @doc Returns all names `{Kind, Scope, Key}' of a scope. Their keys are non-empty binaries.
-spec names({atom(), atom()}, map()) -> [quorate:entry()] | {error, quorate:reason()}.
names({Kind, Scope}, Filter) ->
    all(fun quorate_client:names/1, name, {Kind, Scope, <<>>}, Filter,
        fun({K, S, Key}) -> K =:= Kind andalso S =:= Scope andalso is_binary(Key);
           (_) -> false
        end).

%% Internals

key(id, <<Id/binary>>) -> Id;
key(Key, Row) -> map_get(Key, Row).

%% The matching rows are consecutive and begin after `After'. All pages share one deadline.
all(List, Key, After, Filter, IsOne) ->
    Until = quorate_deadline:in(?TIMEOUT_MS),
    Read = fun(Options) ->
        case quorate_deadline:left(Until) of
            0 -> {error, timeout};
            Left -> matching(Key, IsOne, List(Options#{timeout => Left}))
        end
    end,
    all(new(Read, Key, Filter#{consistency => linearizable, limit => ?PAGE, 'after' => After})).

matching(_, _, {error, Reason}) -> {error, Reason};
matching(Key, IsOne, Rows) -> lists:takewhile(fun(Row) -> IsOne(key(Key, Row)) end, Rows).
