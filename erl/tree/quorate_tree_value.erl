%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The stored value of a tree, in format 1:
%%
%% ```
%%   {'$quorate_tree', 1, #{root => Entry, aside => [{Path, Why, Entry}], resets => [Token],
%%                          words => the heap that its terms take}}
%% '''
%%
%% An entry describes one process, and has the entries of its children. The user's terms are stored
%% in external term format, so the state of a child that this release lacks passes through unread.
-module(quorate_tree_value).

-export([store/1, open/1, entry/1, identity/1, set_aside/4, has_state/1, entries/2, states/1]).
-export([reset/3, discard/2, target/1, parts/1]).

-export_type([value/0, entry/0, packed/0, aside/0, problem/0]).

-include("quorate_tree.hrl").

-type value() :: {?TAG, 1, map()}.
%% A term, or a term with the map from its handles to their names (quorate_tree_handles).
-type packed() :: binary() | {binary(), Names :: binary()}.
-type entry() ::
        #{module := module(),
          name => term(),
          hash => integer(),                    % of its first state; only without an id
          code => integer(), vsn => term(), shape => quorate_tree_code:shape(),
          records => quorate_tree_code:records(),
          start => {request | either, Order :: integer(), packed()} | unknown,
          body => packed(), adapter => module(), timeouts => packed(),
          tables => [{quorate_tree_process:table_key(), Options :: [term()], Rows :: packed()}],
          words => non_neg_integer(),
          newer => entry(),                     % a later state that could not be carried
          stopped => terminated | deleted,      % `init' starts it, and it was stopped since
          is_reset => true,
          children => #{Key :: term() => entry()}, next => pos_integer(),
          started => pid()}.                    % only while it is being restored
-type aside() :: {quorate_tree:path(), not_carried | crashed | replaced | reset, entry()}.
-type problem() :: {Reason :: atom(), Field :: [term()]}.

%% States that were never acknowledged are set aside only up to these limits.
-define(UNSAVED_MAX, 100).
-define(UNSAVED_BYTES_MAX, (4 bsl 20)).

-spec store(#tree{}) -> value().
store(#tree{root = Root, aside = Aside, resets = Resets}) ->
    Entry = entry(Root),
    {?TAG, 1, #{root => Entry, aside => Aside, resets => Resets, words => words(Entry)}}.

-spec open(undefined | {ok, term()}) -> {ok, value()} | {error, newer_format | not_a_tree_state}.
open(undefined) -> {ok, {?TAG, 1, #{root => none, aside => [], resets => []}}};
open({ok, {?TAG, 1, #{root := _, aside := _, resets := _}} = Value}) -> {ok, Value};
open({ok, {?TAG, _, _}}) -> {error, newer_format};
open({ok, _}) -> {error, not_a_tree_state}.

%% @doc Returns what was last saved of a process and those below it.
-spec entry(#proc{}) -> entry() | none.
entry(#proc{saved = none}) ->
    none;
entry(#proc{saved = {restore, Entry}, others = Others, next = Next} = Proc) ->
    entry(Proc#proc{saved = Entry, others = maps:merge(Others, maps:get(children, Entry, #{})),
                    next = max(Next, maps:get(next, Entry, 1))});
entry(#proc{saved = Entry, children = Children, others = Others})
  when map_size(Children) + map_size(Others) =:= 0 ->
    Entry;
entry(#proc{saved = Entry, children = Children, others = Others, next = Next}) ->
    Running = [{Key, Below} || {Key, Child} <- maps:to_list(Children),
                               #{} = Below <- [entry(Child)]],
    case maps:merge(Others, maps:from_list(Running)) of
        All when map_size(All) =:= 0 -> Entry;
        All -> Entry#{children => All, next => Next}
    end.

%% @doc Returns the part of an entry by which the process is recognized after the next start.
-spec identity(#proc{}) -> entry().
identity(#proc{module = Module, name = Name, has_id = HasId, first = First}) ->
    Entry = case {HasId, First} of
                {true, _} -> #{module => Module};
                {false, #{hash := Hash}} -> #{module => Module, hash => Hash};
                {false, none} -> #{module => Module, hash => 0}
            end,
    case Name of
        undefined -> Entry;
        _ -> Entry#{name => Name}
    end.

-spec set_aside(quorate_tree:path(), atom(), entry(), #tree{}) -> #tree{}.
set_aside(Path, not_carried, Entry, #tree{aside = Aside} = Tree) ->
    Rest = [Each || {At, Why, _} = Each <- Aside, {At, Why} =/= {Path, not_carried}],
    Tree#tree{aside = limit([{Path, not_carried, Entry} | Rest], ?UNSAVED_MAX, ?UNSAVED_BYTES_MAX)};
set_aside(Path, Why, Entry, #tree{aside = Aside} = Tree) ->
    Tree#tree{aside = add_aside(Path, Why, Entry, Aside)}.

-spec has_state(entry()) -> boolean().
has_state(Entry) ->
    lists:any(fun({_, Each}) -> is_map_key(body, Each) orelse is_map_key(tables, Each) end,
              entries([], Entry)).

%% @doc Returns the state of an entry, and the rows of its tables.
-spec parts(entry()) -> [packed()].
parts(Entry) ->
    maps:values(maps:with([body], Entry)) ++ [Rows || {_, _, Rows} <- maps:get(tables, Entry, [])].

%% @doc Lists an entry and those below it.
-spec entries(quorate_tree:path(), entry() | none) -> [{quorate_tree:path(), entry()}].
entries(_, none) ->
    [];
entries(Path, Entry) ->
    [{Path, Entry} | [Below || {Key, Child} <- maps:to_list(maps:get(children, Entry, #{})),
                               Below <- entries(Path ++ [Key], Child)]].

%% @doc See {@link quorate_tree:decode/1}.
-spec states(value()) -> [quorate_tree:saved_state()].
states({?TAG, 1, #{root := Root, aside := Aside}}) ->
    [decode(Path, Status, Entry) || {Top, Status, Above} <- [{[], saved, Root} | Aside],
                                    {Path, Entry} <- entries(Top, Above),
                                    is_map_key(body, Entry) orelse is_map_key(tables, Entry)].

%% @doc Sets the state of a child aside, once for each token. A dynamic child still starts.
-spec reset(Token :: term(), quorate_tree:child(), value()) ->
          {ok, value()} | {error, no_child | ambiguous}.
reset(Token, Child, {?TAG, 1, #{root := Root, aside := Aside, resets := Done} = Map} = Value) ->
    case {lists:member(Token, Done), find(target(Child), entries([], Root))} of
        {true, _} ->
            {ok, Value};
        {false, [{Path, Entry}]} ->
            Empty = (maps:with([module, name, hash, start], Entry))#{is_reset => true},
            {ok, {?TAG, 1, Map#{root := put_entry(Path, Empty, Root),
                                resets := lists:sublist([Token | Done], ?UNSAVED_MAX),
                                aside := add_aside(Path, reset, Entry, Aside)}}};
        {false, []} ->
            {error, no_child};
        {false, _} ->
            {error, ambiguous}
    end.

%% @doc Drops what is set aside of a child, or kept for a child without a process.
-spec discard(quorate_tree:child(), #tree{}) -> {ok, #tree{}} | {error, no_child}.
discard(Child, #tree{root = Root, aside = Aside} = Tree) ->
    Is = fun(Path, Entry) -> Child =:= all orelse find(target(Child), [{Path, Entry}]) =/= [] end,
    case Tree#tree{root = without_absent([], Root, Is),
                   aside = [Each || {Path, _, Entry} = Each <- Aside, not Is(Path, Entry)]} of
        Tree when Child =/= all -> {error, no_child};
        Changed -> {ok, Changed}
    end.

%% @doc Returns a child's name as its process knows it.
-spec target(quorate_tree:child()) -> term().
target({via, _, Name}) -> Name;
target({global, Name}) -> Name;
target(Child) -> Child.

%% Internals

words(#{children := Children} = Entry) ->
    lists:sum([maps:get(words, Entry, 0) | [words(Child) || Child <- maps:values(Children)]]);
words(#{words := Words}) -> Words;
words(_) -> 0.

add_aside(Path, Why, Entry, Aside) ->
    case has_state(Entry) of
        true -> [{Path, Why, Entry} | Aside];
        false -> Aside
    end.

limit([{_, not_carried, Entry} = First | Rest], Count, Bytes) ->
    case Bytes - erlang:external_size(Entry) of
        Left when Left >= 0, Count > 0 -> [First | limit(Rest, Count - 1, Left)];
        _ -> limit(Rest, Count, Bytes)
    end;
limit([Acknowledged | Rest], Count, Bytes) ->
    [Acknowledged | limit(Rest, Count, Bytes)];
limit([], _, _) ->
    [].

decode(Path, Status, #{module := Module} = Entry) ->
    Body = case Entry of
               #{body := Packed} -> maps:with([state], term(Packed));
               #{} -> #{}
           end,
    Body#{path => Path, module => Module, status => Status,
          tables => [{case Key of {Name, _} -> Name; Name -> Name end, term(Rows)}
                     || {Key, _, Rows} <- maps:get(tables, Entry, [])]}.

term({Bytes, _}) -> quorate_etf:decode(Bytes);
term(Bytes) -> quorate_etf:decode(Bytes).

find(Child, Entries) ->
    [Found || {Path, Entry} = Found <- Entries,
              Path =:= Child orelse lists:member(Child, aliases(Path, Entry))].

aliases(Path, Entry) ->
    Id = case Path =:= [] orelse is_map_key(hash, Entry) of
             true -> [];
             false -> [lists:last(Path)]
         end,
    quorate_tree_walk:aliases(Id, maps:get(name, Entry, undefined)).

put_entry([], New, _) ->
    New;
put_entry([Key | Path], New, #{children := Children} = Entry) ->
    Entry#{children := Children#{Key := put_entry(Path, New, map_get(Key, Children))}}.

without_absent(Path, #proc{children = Children, others = Others} = Proc, Is) ->
    Stays = fun(Key, Entry) -> is_map_key(stopped, Entry) orelse not Is(Path ++ [Key], Entry) end,
    Proc#proc{others = maps:filter(Stays, Others),
              children = maps:map(fun(Key, Child) -> without_absent(Path ++ [Key], Child, Is) end,
                                  Children)}.
