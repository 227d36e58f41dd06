%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The hints of {@link quorate_tree:check/3} about states that come from elsewhere: from the
%% configuration, or from a database. A restore replaces such values with older ones.
-module(quorate_tree_sources).

-export([of_first_states/4, of_configuration/3]).

-import(quorate_tree_check_losses, [leaves/1]).

-define(SYSTEM, [kernel, stdlib, elixir, logger, ex_unit, mix, quorate]).
-define(HOUR_S, 3600).
%% A shorter text may occur in a field by chance.
-define(TEXT_MIN, 4).

-type states() :: [quorate_tree:saved_state()].

%% @doc Compares what `init' has returned twice before the exercise, and once after it. One
%% field is enough to show the cause.
-spec of_first_states(states(), states(), After :: states(), Options :: map()) ->
          [quorate_tree:problem()].
of_first_states(First, Second, After, Options) ->
    [quorate_tree_report:problem(Path, Module, {state_from_outside, [state | Field]})
     || #{path := Path, module := Module, state := One} = Saved <- First,
        #{state := Two} <- at(Path, Second), #{state := Three} <- at(Path, After),
        [Field | _] <- [[Each || Each <- changed(quorate_tree_terms:mask({One, Two, Three})),
                                 not is_taken(Each, taken(Saved, Options))]]].

%% @doc Takes the facts of a start with these states. A supervisor may have passed a value on.
-spec of_configuration(states(), quorate_tree_observer:facts(), Options :: map()) ->
          [quorate_tree:problem()].
of_configuration(States, Facts, Options) ->
    Reads = [{maps:get(restored, Own, none), Value}
             || #{settings := Settings} = Own <- maps:values(Facts), {Of, Value} <- Settings,
                not lists:member(Of, ?SYSTEM)],
    [quorate_tree_report:problem(Path, Module, {reads_configuration, Field})
     || Reads =/= [], #{status := saved, path := Path, module := Module, state := _} = Saved
                          <- States,
        not is_tuple(quorate_tree_rules:rule(id(Path), Module, carry, Options)),
        Field <- configured(Saved, Reads, taken(Saved, Options))].

%% Internals

at(Path, States) -> [Saved || #{path := At} = Saved <- States, At =:= Path].

id([]) -> root;
id(Path) -> {id, lists:last(Path)}.

taken(#{path := Path, module := Module}, Options) ->
    quorate_tree_rules:from_init(id(Path), Module, Options).

%% The data of a state machine is the second element of its state.
is_taken(Field, Taken) ->
    lists:any(fun(Keys) -> lists:prefix(Keys, Field) orelse lists:prefix([2 | Keys], Field) end,
              Taken).

fields(#{} = Map) -> Map;
fields(Tuple) when is_tuple(Tuple) -> maps:from_list(lists:enumerate(tuple_to_list(Tuple)));
fields([{Key, _} | _] = Pairs) when is_atom(Key) -> fields_of_pairs(quorate_input:map(Pairs));
fields(_) -> #{}.

fields_of_pairs(#{} = Map) -> Map;
fields_of_pairs(_) -> #{}.

changed({Same, _, Same}) ->
    [];
changed({One, Two, Three}) ->
    [A, B, C] = lists:map(fun fields/1, [One, Two, Three]),
    IsAlike = map_size(A) > 0 andalso map_size(maps:intersect(A, C)) =:= map_size(maps:merge(A, C)),
    case {is_now(One), One =:= Two andalso not IsAlike} of
        {true, _} -> [];
        {_, true} -> [[]];
        _ -> [[Key | Field] || {Key, X} <- maps:to_list(A), #{Key := Y} <- [B], #{Key := Z} <- [C],
                               Field <- changed({X, Y, Z})]
    end.

%% Two quick starts often read the same time from a clock.
is_now(Time) when is_integer(Time) ->
    lists:any(fun({Now, Unit}) -> abs(Time - Now) < ?HOUR_S * Unit end,
              [{erlang:Clock(Unit), Unit} || Clock <- [system_time, monotonic_time],
                                             Unit <- [1, 1000]]);
is_now(#{calendar := _, second := _}) -> true;
is_now({{_, _, _}, {_, _, Second}}) -> is_integer(Second);
is_now({Mega, Seconds, _}) when is_integer(Mega), is_integer(Seconds) ->
    is_now(Mega * 1000000 + Seconds);
is_now(_) -> false.

%% Without a field, the process has read a value that can't be recognized in its state.
configured(#{path := Path, state := State}, Reads, Taken) ->
    Values = [Leaf || {Reader, Value} <- Reads, Leaf <- values(Value),
                      is_binary(Leaf) orelse Reader =:= Path andalso is_number(Leaf)],
    case {holding(Values, State), Taken, lists:keymember(Path, 1, Reads)} of
        {[], [], true} -> [[]];
        {Fields, _, _} -> [[state | Field] || Field <- Fields, not is_taken(Field, Taken)]
    end.

values({ok, Value}) ->
    values(Value);
values(Term) ->
    case io_lib:printable_unicode_list(Term) of
        true -> [unicode:characters_to_binary(Term)];
        false -> leaves(Term)
    end -- [<<>>, 0].

holding(Values, Term) ->
    case maps:to_list(fields(Term)) of
        [] -> lists:usort([[] || Leaf <- values(Term), Value <- Values, contains(Leaf, Value)]);
        Fields -> [[Key | Field] || {Key, Inner} <- Fields, Field <- holding(Values, Inner)]
    end.

contains(Text, Value) when is_binary(Text), is_binary(Value), byte_size(Value) >= ?TEXT_MIN ->
    binary:match(Text, Value) =/= nomatch;
contains(Leaf, Value) ->
    Leaf =:= Value.
