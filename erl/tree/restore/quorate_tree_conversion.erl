%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes the state with which a process continues from what was saved of it, by its rule. This
%% runs in that process, and throws `{cannot_restore, Why}'.
%%
%% Either an adapter or `code_change' converts a value, never both. An adapter that is new or has
%% changed may have been written to convert, so `code_change' gets only the value of an unchanged
%% adapter, and only if that has the shape of the state.
-module(quorate_tree_conversion).

-export([run/4]).

-spec run(quorate_tree_value:entry(), {module(), Rule :: term(), quorate_tree_process:first()},
          FromInit :: [quorate_tree_config:field()], {Saved :: term(), Fresh :: term()}) -> term().
run(Entry, {Module, _, _} = Code, FromInit, {Saved, Fresh}) ->
    try convert(Entry, Code, Saved, Fresh) of
        State -> lists:foldl(fun(Field, Acc) -> take(Field, Code, Fresh, Acc) end, State, FromInit)
    catch
        throw:{cannot_restore, _} = Refusal ->
            throw(Refusal);
        Class:Reason:Stack ->
            logger:error("quorate: tree ~ts can't convert the saved state of ~0tp: ~tp:~0tP~n~ts",
                         [quorate_tree_host:name(quorate_tree_host:own()), Module, Class,
                          quorate_redact:term(Reason), 20, lists:map(fun frame/1, Stack)]),
            erlang:raise(Class, Reason, Stack)
    end.

%% Internals

%% A misspelt rule is reported, and must not keep the tree from starting with a plain state.
convert(Entry, {_, {adapter, Adapter}, _} = Code, Saved, Fresh) ->
    case code:ensure_loaded(Adapter) =:= {module, Adapter}
        andalso erlang:function_exported(Adapter, restore, 2) of
        true -> Adapter:restore(value(Entry, Code, Saved, Fresh), Fresh);
        false -> quorate_tree_code:convert(Entry, Code, Saved, Fresh)
    end;
convert(Entry, Code, Saved, Fresh) ->
    quorate_tree_code:convert(Entry, Code, Saved, Fresh).

value(Entry, {Module, {adapter, Adapter}, _} = Code, Saved, Fresh) ->
    Checksum = quorate_tree_code:checksum(Adapter),
    case Entry of
        #{module := Module, adapter := Adapter, adapter_code := Checksum} ->
            quorate_tree_code:convert_value(Entry, Code, Saved, Fresh);
        #{adapter := _} ->
            ok = skip_code_change(Entry, Module),
            Saved;
        #{} ->
            ok = skip_code_change(Entry, Module),
            Adapter:save(Saved)
    end.

%% The versions of a renamed module can't be compared.
skip_code_change(#{module := Module} = Entry, Module) ->
    case quorate_tree_code:compare_vsn(Entry, Module) =:= changed
        andalso lists:keymember(code_change, 1, Module:module_info(exports)) of
        true ->
            Name = quorate_wording:say(quorate_wording:syntax(Module), {value, Module}),
            Text = quorate_untrusted:text(<<"code_change of ", Name/binary, " was skipped">>, 255),
            quorate_tree_host:tell({code_change_skipped, Text}, quorate_tree_host:own());
        false ->
            ok
    end;
skip_code_change(_, _) ->
    ok.

%% Arguments are states.
frame({Module, Function, Args, Place}) when is_list(Args) ->
    frame({Module, Function, length(Args), Place});
frame({Module, Function, Arity, Place}) ->
    io_lib:format("  ~tp:~tp/~b (~ts:~b)~n",
                  [Module, Function, Arity, proplists:get_value(file, Place, ""),
                   proplists:get_value(line, Place, 0)]);
frame(_) ->
    "".

%% Internals: `from_init'

take(Field, {Module, _, #{behaviour := Behaviour}}, Fresh, State) ->
    Keys = case Behaviour of
               gen_statem -> [2 | Field];
               _ -> Field
           end,
    try copy(Keys, Fresh, State)
    catch error:_ -> ok = log_missing(Field, Module), State
    end.

copy([], Fresh, _) ->
    Fresh;
copy([Key | Keys], #{} = Fresh, #{} = Map) ->
    New = map_get(Key, Fresh),
    Map#{Key => copy(Keys, New, maps:get(Key, Map, New))};
copy([Position | Keys], Fresh, Tuple) when tuple_size(Fresh) =:= tuple_size(Tuple) ->
    setelement(Position, Tuple, copy(Keys, element(Position, Fresh), element(Position, Tuple)));
copy([Key | Keys], Fresh, Pairs) ->
    {_, New} = lists:keyfind(Key, 1, Fresh),
    lists:keystore(Key, 1, Pairs, {Key, copy(Keys, New, proplists:get_value(Key, Pairs, New))}).

log_missing(Field, Module) ->
    case quorate_log:is_first({?MODULE, Module, Field}) of
        true -> logger:warning("quorate: the state of ~0tp has no field ~0tp to take from its "
                               "init; correct from_init in tree_rules", [Module, Field]);
        false -> ok
    end.
