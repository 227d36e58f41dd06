%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The hints that trees have shown on this node (quorate_tree_hints), for the
%% note `tree_hints'. A hint is about code, so it outlives the sandbox that has shown it. It ends
%% when its module is replaced or a setting accepts it. The worker doesn't have the code of an
%% isolated tree, so that hint ends with its virtual machine.
-module(quorate_tree_hint_table).

-export([new/0, add/3, clear/2, is_open/1, is_cleared/1, of_modules/1, summary/0, code/1]).

-export_type([hint/0, source/0]).

%% `short' fits into a health note. `code' is the module's checksum.
-type hint() :: #{name := binary(), reason := quorate_tree_config:hint(), code := binary(),
                  short := binary(), message := binary()}.
-type source() :: {module, module()} | {isolated, Proxy :: pid()}.

-define(ROWS_MAX, 1000).
-define(EXAMPLES, 3).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    ok.

%% @doc Returns whether the hint is new for this code. A cleared one returns, but isn't new.
-spec add(hint(), source(), quorate:id()) -> boolean().
add(#{name := Name, reason := Reason, code := Code} = Hint, Source, Id) ->
    Key = {Name, Reason, Code},
    Row = {Key, Source, Hint#{id => Id}},
    case ets:member(?MODULE, Key) of
        true -> not ets:insert(?MODULE, Row);
        false -> has_room(Source) andalso ets:insert_new(?MODULE, Row)
    end.

-spec clear(source(), {Name :: binary(), quorate_tree_config:hint()}) -> ok.
clear(Source, {Name, Reason}) ->
    _ = [ets:update_element(?MODULE, Key, {2, cleared})
         || {Key, _, _} <- ets:match_object(?MODULE, {{Name, Reason, '_'}, Source, '_'})],
    ok.

-spec is_open({Name :: binary(), quorate_tree_config:hint(), Code :: binary()}) -> boolean().
is_open(Key) ->
    try lists:any(fun holds/1, ets:lookup(?MODULE, Key))
    catch error:badarg -> false
    end.

-spec is_cleared(hint()) -> boolean().
is_cleared(#{name := Name, reason := Reason, code := Code}) ->
    lists:keymember(cleared, 2, ets:lookup(?MODULE, {Name, Reason, Code})).

%% @doc Leaves out the hints of isolated trees.
-spec of_modules([module()]) -> [quorate_tree:advice()].
of_modules(Modules) ->
    [#{module => Module, reason => Reason, message => Message}
     || {_, {module, Module}, #{reason := Reason, message := Message}} <- open(),
        lists:member(Module, Modules)].

%% @doc Returns the key for a keep-alive, as quorate_server_findings does.
-spec summary() -> #{tree_hints => {pos_integer(), [{quorate:id(), binary()}]}}.
summary() ->
    case [{Id, Short} || {_, _, #{id := Id, short := Short}} <- open()] of
        [] -> #{};
        All -> #{tree_hints => {length(All), lists:sublist(All, ?EXAMPLES)}}
    end.

%% @doc Never loads the module, since the agent must not wait for the code server. A code reloader
%% removes a module that has changed.
-spec code(module()) -> binary().
code(Module) ->
    try erlang:get_module_info(Module, md5)
    catch error:badarg -> <<"none">>
    end.

%% Internals

%% Untrusted code can invent any number of hints, and must not crowd out the others.
has_room({module, _}) -> true;
has_room({isolated, _}) -> ets:info(?MODULE, size) < ?ROWS_MAX.

open() ->
    try ets:tab2list(?MODULE) of
        Rows -> lists:filter(fun holds/1, Rows)
    catch
        error:badarg -> [] % check/3 needs no application
    end.

holds({{_, Reason, Code}, {module, Module}, _}) ->
    code(Module) =:= Code andalso not quorate_tree_config:accepts(Module, Reason);
holds({_, {isolated, Proxy}, _}) -> is_process_alive(Proxy);
holds({_, cleared, _}) -> false.
