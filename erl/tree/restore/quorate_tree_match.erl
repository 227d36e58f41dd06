%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the process of each saved child among those that have just started. A child without
%% an id is recognized by its name, or else by its first state. If `init' has started as many
%% children of a module as were saved, the rest are paired in the order of their starts.
%%
%% A child that `handle_continue' starts is often saved as a request, like any dynamic child. If new
%% code changes its first state, it is recognized by that request, which may have gained keys.
-module(quorate_tree_match).

-export([children/2]).

-include("../quorate_tree.hrl").

%% @doc Moves entries from a process that is being restored to its children, which get the saved
%% keys. `IsLast': nothing more will start, so weaker evidence counts too.
-spec children(#proc{}, IsLast :: boolean()) -> #proc{}.
children(#proc{saved = {restore, #{children := Entries} = Entry}, children = Children} = Proc,
         IsLast) when map_size(Entries) > 0 ->
    Free = [Each || {_, #proc{saved = none}} = Each <- maps:to_list(Children)],
    Ways = case IsLast of
               true -> [pid, id, name, hash, module, request, module, grown, module, stopped];
               false -> [pid, id, name, hash, module, request, module, grown, module]
           end,
    Sorted = lists:sort([{is_map_key(start, Each), Key} || {Key, Each} <- maps:to_list(Entries)]),
    {Pairs, Left, Unknown} =
        lists:foldl(fun pair/2, {[], [{Key, map_get(Key, Entries)} || {_, Key} <- Sorted],
                                 lists:sort(fun is_earlier/2, Free)}, Ways),
    Placed = maps:merge(maps:without([Key || {Key, _} <- Free], Children), maps:from_list(Pairs)),
    Next = maps:get(next, Entry, 1),
    lists:foldl(fun(Child, Parent) -> put_unknown(Child, Next, Parent) end,
                Proc#proc{saved = {restore, Entry#{children := maps:from_list(Left)}},
                          children = Placed, next = max(Proc#proc.next, Next)}, Unknown);
children(Proc, _) ->
    Proc.

%% Internals

is_earlier({_, #proc{pid = First}}, {_, #proc{pid = Second}}) -> First =< Second.

pair(_, {_, Entries, Procs} = Done) when Entries =:= []; Procs =:= [] ->
    Done;
pair(Way, {Pairs, Entries, Procs}) ->
    Saved = maps:groups_from_list(fun({Key, Entry}) -> of_entry(Way, Key, Entry) end, Entries),
    Running = maps:groups_from_list(fun({Key, Proc}) -> of_proc(Way, Key, Proc) end, Procs),
    Found = [Pair || {Sign, Some} <- maps:to_list(Saved), Sign =/= none,
                     #{Sign := Candidates} <- [Running],
                     Way =/= module orelse length(Some) =:= length(Candidates),
                     Pair <- zip(Way, Some, Candidates), fits(Pair)],
    {[{Key, with_entry(Way, Entry, Proc#proc{request_of_init = none})}
      || {{Key, Entry}, {_, Proc}} <- Found] ++ Pairs,
     without([Key || {{Key, _}, _} <- Found], Entries),
     without([Key || {_, {Key, _}} <- Found], Procs)}.

zip(grown, Entries, Procs) ->
    grown(Entries, [{request(Proc), Each} || {_, Proc} = Each <- Procs]);
zip(Way, [Entry | Entries], [Proc | Procs]) ->
    [{Entry, Proc} | zip(Way, Entries, Procs)];
zip(_, _, _) ->
    [].

%% Positions prove nothing, because the hook may have seen only the later starts of one loop.
grown([{_, #{start := {_, _, Packed}}} = Entry | Entries], [_ | _] = Procs) ->
    Saved = request(Packed),
    case lists:splitwith(fun({Request, _}) -> not is_part(Saved, Request) end, Procs) of
        {Earlier, [{_, Proc} | Later]} -> [{Entry, Proc} | grown(Entries, Earlier ++ Later)];
        {_, []} -> grown(Entries, Procs)
    end;
grown(_, _) ->
    [].

without(Keys, List) ->
    Taken = maps:from_keys(Keys, true),
    [Each || {Key, _} = Each <- List, not is_map_key(Key, Taken)].

of_entry(pid, _, Entry) -> maps:get(started, Entry, none);
of_entry(id, Key, Entry) when not is_map_key(hash, Entry) -> {id, Key};
of_entry(_, _, Entry) when not is_map_key(hash, Entry) -> none;
of_entry(stopped, _, #{stopped := _, name := Name}) -> {name, Name};
of_entry(stopped, _, #{stopped := _, module := Module, hash := Hash}) -> {Module, Hash};
of_entry(_, _, #{stopped := _}) -> none;
of_entry(name, _, #{name := Name}) -> {name, Name};
of_entry(_, _, #{name := _}) -> none;
of_entry(hash, _, #{module := Module, hash := Hash}) -> {Module, Hash};
of_entry(request, _, #{module := Module, start := {_, _, Packed}}) -> {Module, request(Packed)};
of_entry(grown, _, #{module := Module, start := {_, _, _}}) -> {module, Module};
of_entry(module, _, #{start := {request, _, _}}) -> none;
of_entry(module, _, #{module := Module}) -> {module, Module};
of_entry(_, _, _) -> none.

of_proc(pid, _, #proc{pid = Pid}) -> Pid;
of_proc(id, Key, #proc{has_id = true}) -> {id, Key};
of_proc(Way, Key, #proc{module = Module} = Proc) when Way =:= request; Way =:= grown ->
    case {of_proc(module, Key, Proc), request(Proc), Way} of
        {none, _, _} -> none;
        {_, none, _} -> none;
        {_, Request, request} -> {Module, Request};
        {Sign, _, grown} -> Sign
    end;
of_proc(stopped, Key, Proc) ->
    of_entry(stopped, Key, (quorate_tree_value:identity(Proc))#{stopped => deleted});
of_proc(Way, Key, Proc) -> of_entry(Way, Key, quorate_tree_value:identity(Proc)).

request(#proc{request = {_, Request}}) -> {ok, quorate_tree_terms:mask(Request)};
request(#proc{request_of_init = {_, Request}}) -> {ok, quorate_tree_terms:mask(Request)};
request(#proc{}) -> none;
request(Packed) -> {ok, quorate_tree_terms:mask(quorate_tree_handles:unpack(Packed, #{}))}.

is_part(#{} = Old, #{} = New) ->
    lists:all(fun({Key, Value}) -> is_map_key(Key, New) andalso is_part(Value, map_get(Key, New))
              end, maps:to_list(Old));
is_part([{Key, Value} | Old], New) when is_atom(Key), length(New) > 0 ->
    is_part({Key, Value}, lists:keyfind(Key, 1, New)) andalso (Old =:= [] orelse is_part(Old, New));
is_part([Head | Old], [Other | New]) -> is_part(Head, Other) andalso is_part(Old, New);
is_part(Old, New) when is_tuple(Old), is_tuple(New) ->
    is_part(tuple_to_list(Old), tuple_to_list(New));
is_part(Old, New) -> Old =:= New.

%% A static child that was deleted, and replaced by another under its id.
fits({{_, #{start := {request, _, _}, module := Saved} = Entry}, {_, #proc{module = Module}}}) ->
    Saved =:= Module orelse is_map_key(started, Entry);
fits(_) ->
    true.

with_entry(pid, Entry, Proc) -> Proc#proc{saved = {restore, maps:remove(started, Entry)}};
with_entry(_, Entry, #proc{origin = request} = Proc) ->
    Proc#proc{saved = {restore, maps:remove(started, Entry)}, origin = init};
with_entry(_, Entry, Proc) ->
    Proc#proc{saved = {restore, maps:remove(started, Entry)}, origin = init, request = none}.

%% A key below the saved `next' may belong to a child that has yet to start.
put_unknown({Key, #proc{has_id = HasId} = Child}, Next, Before) when HasId; Key >= Next ->
    Before#proc{children = (Before#proc.children)#{Key => Child}};
put_unknown({_, Child}, _, Before) ->
    {Key, #proc{children = Children} = Parent} = quorate_tree_walk:free_key(Before),
    Parent#proc{children = Children#{Key => Child}}.
