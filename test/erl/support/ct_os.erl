%% SPDX-License-Identifier: Apache-2.0
%% Finds processes of the operating system, and their CPU time.
-module(ct_os).

-export([parent/1, children/1, descendants/1, cpu_ms/1, member_os_pid/2]).

stat(OsPid) ->
    {ok, Text} = file:read_file(lists:concat(["/proc/", OsPid, "/stat"])),
    string:lexemes(lists:last(string:split(Text, ")", trailing)), " ").

parent(OsPid) -> binary_to_integer(lists:nth(2, stat(OsPid))).

children(OsPid) ->
    [Child || {Child, Parent} <- parents(), Parent =:= OsPid].

descendants(OsPids) -> descendants(OsPids, parents()).

descendants([], _) ->
    [];
descendants(OsPids, Parents) ->
    Children = [Child || {Child, Parent} <- Parents, lists:member(Parent, OsPids)],
    Children ++ descendants(Children, Parents).

parents() ->
    [{OsPid, catch parent(OsPid)}
     || Name <- filelib:wildcard("[0-9]*", "/proc"), OsPid <- [list_to_integer(Name)]].

cpu_ms(OsPids) ->
    lists:sum([binary_to_integer(hd(string:lexemes(Text, " ")))
               || OsPid <- OsPids,
                  File <- filelib:wildcard(lists:concat(["/proc/", OsPid, "/task/*/schedstat"])),
                  {ok, Text} <- [file:read_file(File)]]) / 1.0e6.

member_os_pid(Context, #{node := Node}) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    quorate_ct:os_pid(Context, Name).
