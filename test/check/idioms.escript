#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Finds ways of writing a condition that save a line and cost the reader a minute:
%%
%%   [act() || IsDue]                          a comprehension in place of `case`, with only
%%   [act(V) || {ok, V} <- [find()]]           filters, or over a list of one element
%%   case IsKnown andalso find() of            a `case` whose value is a boolean or data
%%   _ = IsDone orelse act()                   an operator in place of `case`, in ?STRICT
%%
%% It also finds the old `catch Expr`, which OTP 29 deprecates.
%%
%% The arguments are the Erlang source files.
-mode(compile).

-define(STRICT, ["erl/server/", "erl/inside/"]).
-define(OPERATOR, "`andalso` or `orelse` in place of `case`").

main(Files) ->
    Findings = lists:usort(lists:flatmap(fun file/1, Files)),
    [io:format("~ts:~b: ~ts~n", [File, Line, Text]) || {File, Line, Text} <- Findings],
    io:format("idioms: ~b modules, ~b findings~n", [length(Files), length(Findings)]),
    halt(min(1, length(Findings))).

file(File) ->
    {ok, Forms} = epp:parse_file(File, [{includes, [filename:dirname(File)]}]),
    [{File, erl_anno:line(Anno), Text} || Form <- Forms, {Anno, Text} <- form(Form),
                                          Text =/= ?OPERATOR orelse is_strict(File)].

is_strict(File) -> lists:any(fun(Folder) -> lists:prefix(Folder, File) end, ?STRICT).

%% A form that can't be parsed would otherwise pass unchecked.
form({error, {Location, Module, Reason}}) ->
    [{erl_anno:new(Location), Module:format_error(Reason)}];
form({function, _, _, _, Clauses}) -> walk(Clauses);
form(_) -> [].

walk(Node) when is_tuple(Node) -> check(Node) ++ walk(tuple_to_list(Node));
walk(Nodes) when is_list(Nodes) -> lists:flatmap(fun walk/1, Nodes);
walk(_) -> [].

check({Kind, Anno, _, Qualifiers}) when Kind =:= lc; Kind =:= bc; Kind =:= mc ->
    case is_condition(Qualifiers) of
        true -> [{Anno, "a comprehension in place of `case`"}];
        false -> []
    end;
check({'case', Anno, Value, Clauses}) ->
    case mixes(Value, [Pattern || {clause, _, [Pattern], _, _} <- Clauses]) of
        true -> [{Anno, "a `case` that mixes booleans with data"}];
        false -> []
    end;
check({match, Anno, {var, _, '_'}, {op, _, Operator, _, _}})
  when Operator =:= 'andalso'; Operator =:= 'orelse' ->
    [{Anno, ?OPERATOR}];
check({'catch', Anno, _}) ->
    [{Anno, "the old `catch Expr`, which OTP 29 deprecates; use `try`"}];
check(_) ->
    [].

%% After a real generator, a list of one is the usual way to name or match a value for each element.
is_condition([{generate, _, _, {cons, _, _, {nil, _}}} | _]) -> true;
is_condition([Qualifier | Rest]) ->
    not lists:member(element(1, Qualifier), [generate, b_generate, m_generate])
        andalso is_condition(Rest);
is_condition([]) -> true.

mixes({op, _, Operator, _, Right}, Patterns) when Operator =:= 'andalso'; Operator =:= 'orelse' ->
    is_data(Right) orelse not lists:all(fun is_boolean_pattern/1, Patterns);
mixes(_, _) ->
    false.

is_data({op, _, Operator, _, Right}) when Operator =:= 'andalso'; Operator =:= 'orelse' ->
    is_data(Right);
is_data(Expression) ->
    lists:member(element(1, Expression), [tuple, cons, nil, map, record, bin, integer, string]).

is_boolean_pattern({atom, _, Atom}) -> is_boolean(Atom);
is_boolean_pattern(_) -> false.
