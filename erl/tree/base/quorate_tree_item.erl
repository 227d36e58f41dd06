%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc One thing that a saved process waits for. Items are stored, so their layout never changes:
%%
%% ```
%%   {mail, none, none, Message}
%%   {send_after | start_timer, Due, Ref, Message}
%%   {timeout, Due, Ms, Message}                    of a gen_server
%%   {machine, Due, none, {Type, Message}}          a timeout of a gen_statem
%%   {monitor | first_monitor, none, Ref | none, {Target, Tag}}
%% '''
%%
%% quorate_tree_durable_read lists those of trees. The term is encoded in a reading, and
%% packed in an entry, where a reference is encoded too.
-module(quorate_tree_item).

-export([new/4, how/1, due/1, id/1, term/1, with_due/2, map_term/2]).
-export([is_message/1, is_monitor/1, has/2, only/2, terms/1, decode/1]).

-export_type([item/0]).

-include("../quorate_tree_waits.hrl").

-type due() :: UnixMs :: integer() | none.
-type id() :: reference() | binary() | integer() | none.
-type item() :: {How :: atom(), due(), id(), term()}.

-spec new(How :: atom(), due(), id(), term()) -> item().
new(How, Due, Id, Term) -> {How, Due, Id, Term}.

-spec how(item()) -> atom().
how({How, _, _, _}) -> How.

-spec due(item()) -> due().
due({_, Due, _, _}) -> Due.

-spec id(item()) -> id().
id({_, _, Id, _}) -> Id.

-spec term(item()) -> term().
term({_, _, _, Term}) -> Term.

-spec with_due(due(), item()) -> item().
with_due(Due, {How, _, Id, Term}) -> {How, Due, Id, Term}.

-spec map_term(fun((term()) -> term()), item()) -> item().
map_term(Fun, {How, Due, Id, Term}) -> {How, Due, Id, Fun(Term)}.

%% @doc Returns whether it is mail, or becomes mail at its deadline.
-spec is_message(item()) -> boolean().
is_message({How, Due, _, _}) -> How =:= mail orelse Due =/= none.

-spec is_monitor(item()) -> boolean().
is_monitor({How, _, _, _}) -> ?IS_MONITOR(How).

-spec has(How :: atom(), [item()]) -> boolean().
has(How, Items) -> lists:keymember(How, 1, Items).

-spec only(How :: atom(), [item()]) -> [item()].
only(How, Items) -> [Item || Item <- Items, how(Item) =:= How].

-spec terms([item()]) -> [term()].
terms(Items) -> lists:map(fun term/1, Items).

%% @doc Returns the term of an item of a trusted entry, with the handles of the saved process.
-spec decode(item()) -> term().
decode({_, _, _, {Bytes, _Names}}) -> quorate_etf:decode(Bytes);
decode({_, _, _, Bytes}) -> quorate_etf:decode(Bytes).
