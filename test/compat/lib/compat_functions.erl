%% SPDX-License-Identifier: Apache-2.0
%% The functions that a member answers, one a line in surface/functions.txt. These include the steps
%% of merges and backups, which nodes and commands of an earlier release call.
-module(compat_functions).
-export([check/1, write/1]).

-define(RECORD, "surface/functions.txt").

%% Functions without arguments take effect, so the member is of no further use.
check(Member) ->
    _ = [begin
             [Module, Function, Arity] = string:lexemes(Line, ":/"),
             compat:holds(exists(Member, Module, Function, binary_to_integer(Arity)),
                          ["a member has ", Line], gone)
         end || Line <- compat_shape:read_lines(compat:here(?RECORD))],
    ok.

%% Tries each function that the manual or the record names, with each arity.
write(Member) ->
    Pages = [begin {ok, Text} = file:read_file(Page), Text end
             || Page <- filelib:wildcard(filename:join(compat:product(), "docs/*/*calls.md"))],
    {match, Named} = re:run(Pages, "`([a-z_]+):([a-z_]+)\\(",
                            [global, {capture, all_but_first, binary}]),
    Recorded = [lists:droplast(string:lexemes(Line, ":/"))
                || Line <- compat_shape:read_lines(compat:here(?RECORD))],
    compat_shape:write_lines(compat:here(?RECORD), "MODULE:FUNCTION/ARITY of a member.",
                             [[Module, ":", Function, "/", integer_to_list(Arity)]
                              || [Module, Function] <- lists:usort(Named ++ Recorded),
                                 Arity <- lists:seq(0, 5),
                                 exists(Member, Module, Function, Arity)]).

%% The answer to invalid arguments tells a function from no function.
exists(Member, Module, Function, Arity) ->
    Call = {binary_to_atom(Module), binary_to_atom(Function), lists:duplicate(Arity, 0.5)},
    case gen_server:call({quorate, Member}, Call, 30000) of
        {error, {undef, _}} -> false;
        _ -> true
    end.
