%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The option `save_as': code of a new `vsn' stores its states in an older shape, so that the
%% previous code can still run them.
%%
%% Each such write checks that load/2 restores the state, since the next wake would otherwise lose
%% the difference. Saving under the new `vsn' instead would silently end the way back. A state that
%% is saved under a higher number stays there: it may hold what the old shape can't.
-module(quorate_server_dump).

-export([written/1, applies/2, dump/4]).

%% Of the path to a difference, in the log.
-define(DEPTH_MAX, 8).

%% @doc Returns the `vsn' under which a new state is saved.
-spec written(quorate_server_options:options()) -> non_neg_integer().
written(#{vsn := Vsn} = Options) -> maps:get(save_as, Options, Vsn).

%% @doc Returns whether the next write of a state uses dump/2. Without a saved state `Stored' is 0.
-spec applies(SaveAs :: non_neg_integer() | none, Stored :: non_neg_integer()) -> boolean().
applies(SaveAs, Stored) -> SaveAs =/= none andalso Stored =< SaveAs.

%% @doc Returns what to store. `Saved' is what save/1 keeps of the state. Exceptions of the user's
%% code pass through.
-spec dump(module(), SaveAs :: non_neg_integer(), State :: term(), Saved :: term()) ->
          {ok, term()} | {error, lossy_dump}.
dump(Module, SaveAs, State, Saved) ->
    Dumped = Module:dump(SaveAs, State),
    Load = fun(Term) -> Module:load(SaveAs, Term) end,
    Loaded = quorate_server_structs:convert(Load, {Module, []}, Dumped),
    case quorate_server_value:save(Module, Loaded) of
        Saved ->
            {ok, Dumped};
        Other ->
            Path = lists:sublist(difference(Saved, Other), ?DEPTH_MAX),
            logger:error("quorate: a state of ~ts can't be saved as vsn ~b, because load/2 doesn't "
                         "restore it from the result of dump/2; they differ at the path ~0tP. Use "
                         "what the old shape can't hold only once save_as is removed",
                         [Module, SaveAs, quorate_redact:term(Path), 30]),
            {error, lossy_dump}
    end.

%% Internals

%% Returns the keys and positions that lead to a difference, and none of the values.
difference(#{} = One, #{} = Other) ->
    [Key | _] = [Each || Each <- maps:keys(maps:merge(One, Other)),
                         maps:find(Each, One) =/= maps:find(Each, Other)],
    case {One, Other} of
        {#{Key := Left}, #{Key := Right}} -> [Key | difference(Left, Right)];
        _ -> [Key]
    end;
difference(One, Other) when is_tuple(One), is_tuple(Other) ->
    difference(tuple_to_list(One), tuple_to_list(Other), 1);
difference(One, Other) when is_list(One), is_list(Other) ->
    difference(One, Other, 1);
difference(_, _) ->
    [].

difference([Same | One], [Same | Other], Position) -> difference(One, Other, Position + 1);
difference([Left | _], [Right | _], Position) -> [Position | difference(Left, Right)];
difference(_, _, Position) -> [Position].
