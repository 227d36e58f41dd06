%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives processes that have just started their saved entries: the whole tree after its start,
%% or a part after a restart. Throws `{cannot_restore, Path, Why}'.
%%
%% ```
%%   1. match the entries with the processes, and repeat the `start_child' of those that are missing
%%   2. freeze these processes, create their tables, and put their states back
%%   3. stop the children that had been stopped
%% '''
-module(quorate_tree_restore).

-export([start/3, restore/1]).

-include("quorate_tree.hrl").

%% For each step.
-define(STEP_MS, 30000).

%% @doc Returns the records of a tree that has just started, once it has its state.
-spec start(Root :: pid(), quorate_tree_value:value(), #tree{}) -> #tree{}.
start(Root, {?TAG, 1, #{root := Entry, aside := Aside, resets := Resets}}, Empty) ->
    case quorate_tree_walk:new(Root, Entry, Empty#tree{aside = Aside, resets = Resets}, step()) of
        {ok, New} ->
            %% The second walk finds what `handle_continue' has started.
            Tree = settle(settle(New, starting, step()), starting, step()),
            restore(quorate_tree_walk:map(fun of_init/1, Tree), starting);
        error ->
            throw({cannot_restore, [], no_answer})
    end.

-spec restore(#tree{}) -> #tree{}.
restore(Tree) -> restore(Tree, restoring).

%% Internals

step() -> quorate_deadline:in(?STEP_MS).

of_init(#proc{origin = request} = Proc) -> Proc#proc{origin = init};
of_init(Proc) -> Proc.

due(Tree) -> [Each || {_, #proc{saved = {restore, _}}} = Each <- quorate_tree_walk:list(Tree)].

restore(Before, Mode) ->
    case due(Before) of
        [] ->
            Before#tree{has_restarts = false};
        _ ->
            Tree = put_back(match(start_children(Before, Mode, #{}), true), all),
            Due = due(Tree),
            lists:foreach(fun({_, Proc}) -> stop_children(Proc, Due) end, Due),
            Finished = quorate_tree_walk:map(fun finish/1, lists:foldl(fun set_aside/2, Tree, Due)),
            restore(settle(Finished, Mode, step()), Mode)
    end.

settle(Before, Mode, Until) ->
    Tree = quorate_tree_walk:update(Before, Mode, Until),
    #tree{root = #proc{pid = Root}, is_complete = IsComplete} = Tree,
    case {IsComplete, is_process_alive(Root) andalso quorate_deadline:left(Until) > 0} of
        {true, _} -> Tree;
        {false, true} -> receive after 1 -> settle(Tree, Mode, Until) end;
        {false, false} -> throw({cannot_restore, Tree#tree.awaited, no_answer})
    end.

match(Tree, IsLast) ->
    quorate_tree_walk:map(fun(Proc) -> quorate_tree_match:children(Proc, IsLast) end, Tree).

%% Internals: dynamic children

%% A start may fail because it needs the state of a sibling, or a child of another supervisor. So it
%% is tried again with the states in place, and once more after all others.
start_children(Before, Mode, Results) ->
    Tree = create_tables(match(settle(Before, Mode, step()), false)),
    Missing = lists:sort(lists:flatmap(fun missing/1, due(Tree))),
    With = fun(Failures) ->
                   [Each || {_, Path, Parent, _} = Each <- Missing,
                            maps:get({Path, Parent}, Results, 0) =:= Failures]
           end,
    case {With(1), With(0), With(2)} of
        {[], [], []} -> Tree;
        {[], [], Last} -> start_some(Last, put_back(Tree, plain), Mode, Results);
        {[], Untried, _} -> start_some(Untried, Tree, Mode, Results);
        {Failed, _, _} -> start_some(Failed, put_back(Tree, plain), Mode, Results)
    end.

%% `either' may have come from an `init' that new code has changed.
missing({Path, #proc{kind = supervisor, saved = {restore, Entry}, rule = Rule} = Proc})
  when Rule =/= fresh ->
    IsSameCode = maps:get(code, Entry, none) =:= quorate_tree_code:checksum(Proc#proc.module),
    [{Order, Path ++ [Key], Proc#proc.pid, Child}
     || {Key, #{start := {Origin, Order, _}} = Child} <- maps:to_list(children(Entry)),
        Origin =:= request orelse IsSameCode orelse is_map_key(hash, Child)];
missing(_) ->
    [].

children(Entry) -> maps:get(children, Entry, #{}).

%% A child may start others below another supervisor, which then have to be matched first.
start_some(Missing, Tree, Mode, Before) ->
    Handles = quorate_tree_handles:counterparts(Tree),
    IsReady = fun({_, _, _, #{start := {_, _, Request}}}) ->
                      quorate_tree_handles:is_ready(Request, Handles)
              end,
    [{_, First, _, _} | _] = Ready = case lists:filter(IsReady, Missing) of
                                         [] -> [hd(Missing)];
                                         Some -> Some
                                     end,
    Results = [{{Path, Parent}, start_child(Each, Handles, maps:get({Path, Parent}, Before, 0))}
               || {_, Path, Parent, _} = Each <- Ready, level(Path) =:= level(First)],
    Started = maps:groups_from_list(fun({{_, Parent}, _}) -> Parent end, Results),
    Note = fun(#proc{pid = Pid} = Proc) ->
                   lists:foldl(fun note_start/2, Proc, maps:get(Pid, Started, []))
           end,
    start_children(quorate_tree_walk:map(Note, Tree), Mode,
                   maps:merge(Before, maps:from_list(Results))).

level(Path) -> [case is_integer(Key) of true -> 0; false -> Key end || Key <- lists:droplast(Path)].

note_start({{Path, _}, Pid}, #proc{saved = {restore, #{children := Children} = Entry}} = Proc)
  when is_pid(Pid) ->
    Noted = maps:update_with(lists:last(Path), fun(Child) -> Child#{started => Pid} end, Children),
    Proc#proc{saved = {restore, Entry#{children := Noted}}};
note_start(_, Proc) ->
    Proc.

%% Returns the child, `absent', or the number of its failures.
start_child({_, Path, Parent, Entry}, Handles, Failures) ->
    case request_start(Parent, lists:last(Path), Entry, Handles) of
        {ok, Pid} when is_pid(Pid) -> Pid;
        {ok, Pid, _} when is_pid(Pid) -> Pid;
        {error, {already_started, Pid} = Why} when node(Pid) =:= node() ->
            case process_info(Pid, parent) of
                {_, Parent} -> Pid;
                _ -> failed(Path, Why, Entry, Failures)
            end;
        {error, Why} -> failed(Path, Why, Entry, Failures);
        _Ignored -> absent
    end.

failed(Path, Why, #{module := Module} = Entry, Failures) ->
    case is_map_key(is_reset, Entry) orelse quorate_tree_code:checksum(Module) =:= 0 of
        true -> absent;
        false when Failures < 2 -> Failures + 1;
        false -> throw({cannot_restore, Path, {start_child, Why}})
    end.

request_start(Parent, Key, #{start := {_, _, Packed}} = Entry, Handles) ->
    try
        Request =
            quorate_tree_handles:unpack(Packed, quorate_tree_handles:resolve(Packed, Handles)),
        ok = case Entry of
                 #{hash := _} -> ok;
                 #{} -> stop_child(Parent, Key, deleted)
             end,
        quorate_tree_otp:start_child(Parent, Request, ?STEP_MS)
    catch
        throw:{cannot_restore, Why} -> {error, Why};
        exit:{Reason, {gen_server, call, _}} -> {error, Reason}
    end.

%% Internals: states

%% Returns the processes that get something back.
receivers(Tree) ->
    [Each || {Path, #proc{saved = {restore, Entry}, rule = Rule} = Proc} = Each <- due(Tree),
             Rule =/= fresh, is_map_key(body, Entry) orelse is_map_key(tables, Entry),
             can_take(Entry, Proc) orelse throw({cannot_restore, Path, other_kind})].

can_take(#{body := _}, #proc{kind = Kind}) -> Kind =:= server;
can_take(_, #proc{first = First}) -> First =/= none.

create_tables(Tree) ->
    Owners = [{Path, Pid, [{Key, Options} || {Key, Options, _} <- Tables]}
              || {Path, #proc{pid = Pid, saved = {_, #{tables := Tables}}}} <- receivers(Tree)],
    Jobs = [{Pid, fun(_) -> quorate_tree_process:create_tables(Saved) end}
            || {_, Pid, Saved} <- Owners],
    Answers = quorate_tree_process:ask(Jobs, step()),
    Tables = maps:from_list([{Pid, result(Path, Answer, [])}
                             || {{Path, Pid, _}, Answer} <- lists:zip(Owners, Answers)]),
    quorate_tree_walk:map(fun(#proc{pid = Pid, tables = Known} = Proc) ->
                                  Proc#proc{tables = maps:get(Pid, Tables, Known)}
                          end, Tree).

%% If the process has exited, its successor gets the same entry.
result(_, {ok, Result}, _) -> Result;
result(_, ended, Default) -> Default;
result(Path, {error, Why}, _) -> throw({cannot_restore, Path, Why});
result(Path, timeout, _) -> throw({cannot_restore, Path, no_answer}).

%% An adapter may call its siblings, so those continue while it runs. With `plain' nothing is done
%% that can't be done twice.
put_back(Tree, Which) ->
    Handles = quorate_tree_handles:counterparts(Tree),
    Receivers = receivers(Tree),
    {Adapted, Plain} =
        lists:partition(fun({_, #proc{rule = Rule}}) -> is_tuple(Rule) end, Receivers),
    Until = step(),
    Send = fun(Procs) ->
                   [{Path, quorate_tree_process:send(Pid, job(Path, Proc, Handles, Which), Until)}
                    || {Path, #proc{pid = Pid} = Proc} <- Procs]
           end,
    {_, Freeze} = quorate_tree_snapshot:freeze([Pid || {_, #proc{pid = Pid}} <- Receivers], Until),
    ok = await(Send(Plain), Until),
    Last = case Which of
               all -> Send(Adapted);
               plain -> []
           end,
    ok = quorate_freeze:thaw(Freeze),
    ok = await(Last, Until),
    Tree.

await(Requests, Until) ->
    {Paths, Aliases} = lists:unzip(Requests),
    _ = lists:zipwith(fun(Path, Answer) -> result(Path, Answer, ok) end, Paths,
                      quorate_tree_process:await(Aliases, Until)),
    ok.

job(Path, #proc{saved = {restore, Whole}, module = Module, tables = Tables} = Proc, Handles,
    Which) ->
    Entry = maps:without([children, newer], Whole),
    Resolve = fun(Packed) ->
                      try {Packed, quorate_tree_handles:resolve(Packed, Handles)}
                      catch throw:{cannot_restore, Why} -> throw({cannot_restore, Path, Why})
                      end
              end,
    Parts = lists:map(Resolve, maps:values(maps:with([body, timeouts], Entry))),
    Rows = [{Table, Resolve(Packed)} || {Key, _, Packed} <- maps:get(tables, Entry, []),
                                        {_, Table} <- [lists:keyfind(Key, 1, Tables)]],
    Code = {Module, Proc#proc.rule, Proc#proc.first},
    fun(State) ->
            Saved = lists:foldl(fun(Part, Acc) -> maps:merge(Acc, body(Part, Which)) end,
                                #{rows => [{Table, unpack(Each)} || {Table, Each} <- Rows],
                                  module => Module}, Parts),
            Convert = fun(Old, Fresh) -> quorate_tree_code:convert(Entry, Code, Old, Fresh) end,
            quorate_tree_process:put_back(Saved, Convert, State)
    end.

unpack({Packed, Handles}) -> quorate_tree_handles:unpack(Packed, Handles).

%% With `keep', links and monitors may lead out of the tree.
body({_, Handles} = Part, all) ->
    Own = maps:from_keys(maps:values(Handles), true),
    maps:map(fun(Key, Targets) when Key =:= links; Key =:= monitors ->
                     [Target || Target <- Targets, is_map_key(Target, Own) orelse is_tuple(Target)];
                (_, Value) ->
                     Value
             end, unpack(Part));
body(Part, plain) ->
    maps:with([state, dictionary], unpack(Part)).

%% Internals: the end

stop_children(#proc{kind = supervisor, pid = Parent, children = Children}, Due) ->
    _ = [begin
             ok = unlink_servers(Pid, Due),
             stop_child(Parent, case HasId of true -> Key; false -> Pid end, How)
         end || {Key, #proc{saved = {_, #{stopped := How}}, pid = Pid, has_id = HasId}}
                    <- maps:to_list(Children)],
    ok;
stop_children(_, _) ->
    ok.

%% In the saved states this child is gone, so its exit must not harm those that have started it.
unlink_servers(Child, Due) ->
    Links = case process_info(Child, links) of
                {_, Linked} -> Linked;
                undefined -> []
            end,
    _ = quorate_tree_process:ask([{Pid, fun(_) -> {keep, unlink(Child)} end}
                                  || {_, #proc{kind = server, pid = Pid, first = #{}}} <- Due,
                                     lists:member(Pid, Links)], step()),
    ok.

stop_child(Parent, Child, How) ->
    try
        _ = supervisor:terminate_child(Parent, Child),
        _ = case How =:= deleted andalso not is_pid(Child) of
                true -> supervisor:delete_child(Parent, Child);
                false -> ok
            end,
        ok
    catch
        exit:_ -> ok % its successor gets the same entry
    end.

set_aside({Path, #proc{saved = {restore, Entry}, rule = fresh}}, Tree) ->
    quorate_tree_value:set_aside(Path, replaced, Entry, Tree);
set_aside({Path, #proc{saved = {restore, Entry}, children = Running}}, Before) ->
    Newer = [{At, not_carried, New}
             || {At, #{newer := New}} <- quorate_tree_value:entries(Path, Entry)],
    Replaced = [{Path ++ [Key], replaced, Child} || {Key, Child} <- maps:to_list(children(Entry)),
                                                    is_map_key(Key, Running)],
    lists:foldl(fun({At, Why, Each}, Tree) -> quorate_tree_value:set_aside(At, Why, Each, Tree) end,
                Before, Newer ++ Replaced).

%% The entries that are left belong to children that this release lacks.
finish(#proc{saved = {restore, _}, rule = fresh} = Proc) ->
    Proc#proc{saved = none};
finish(#proc{saved = {restore, Entry}, others = Others, children = Running} = Proc) ->
    Absent = [{Key, maps:without([newer, started], Child)}
              || {Key, Child} <- maps:to_list(children(Entry)), not is_map_key(Key, Running),
                 quorate_tree_value:has_state(Child)],
    Proc#proc{saved = maps:without([children, next, newer, is_reset], Entry), reading = none,
              others = maps:merge(Others, maps:from_list(Absent))};
finish(Proc) ->
    Proc.
