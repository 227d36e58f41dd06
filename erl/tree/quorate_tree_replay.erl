%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Repeats the `start_child' of saved children that have no process. A part of
%% quorate_tree_restore, which decides when each is tried.
-module(quorate_tree_replay).

-export([missing/1, start_some/2, stop_child/3]).

-export_type([missing/0]).

-include("quorate_tree.hrl").

-type missing() :: {Order :: integer(), quorate_tree:path(), Parent :: pid(),
                    quorate_tree_value:entry()}.

-define(START_MS, 30000).

%% @doc `either' may have come from an `init' that new code has changed.
-spec missing({quorate_tree:path(), #proc{}}) -> [missing()].
missing({Path, #proc{kind = supervisor, saved = {_, #{children := Children} = Entry}} = Proc})
  when Proc#proc.rule =/= fresh ->
    IsSameCode = quorate_tree_code:is_same(Entry, Proc#proc.module),
    [{Order, Path ++ [Key], Proc#proc.pid, Child}
     || {Key, #{start := {Origin, Order, _}} = Child} <- maps:to_list(Children),
        Origin =:= request orelse IsSameCode orelse is_map_key(hash, Child)];
missing(_) ->
    [].

%% @doc Starts the children of one level. They may start others below another supervisor, which then
%% have to be matched first.
-spec start_some([missing(), ...], #tree{}) ->
          {[{quorate_tree:path(), pid() | absent | {error, term()}}], #tree{}}.
start_some(Missing, Tree) ->
    Handles = quorate_tree_handles:counterparts(Tree),
    IsReady = fun({_, _, _, #{start := {_, _, Request}}}) ->
                      quorate_tree_handles:is_ready(Request, Handles)
              end,
    [{_, First, _, _} | _] = Ready = case lists:filter(IsReady, Missing) of
                                         [] -> [hd(Missing)];
                                         Some -> Some
                                     end,
    Results = [{Parent, Path, start_child(Each, Handles)}
               || {_, Path, Parent, _} = Each <- Ready, level(Path) =:= level(First)],
    Started = maps:groups_from_list(fun({Parent, _, _}) -> Parent end, Results),
    Note = fun(#proc{pid = Pid} = Proc) ->
                   lists:foldl(fun note_start/2, Proc, maps:get(Pid, Started, []))
           end,
    {[{Path, Result} || {_, Path, Result} <- Results], quorate_tree_walk:map(Note, Tree)}.

-spec stop_child(Parent :: pid(), IdOrPid :: term(), terminated | deleted) -> ok.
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

%% Internals

level(Path) -> [case is_integer(Key) of true -> 0; false -> Key end || Key <- lists:droplast(Path)].

note_start({_, Path, Pid}, #proc{saved = {restore, #{children := Children} = Entry}} = Proc)
  when is_pid(Pid) ->
    Noted = maps:update_with(lists:last(Path), fun(Child) -> Child#{started => Pid} end, Children),
    Proc#proc{saved = {restore, Entry#{children := Noted}}};
note_start(_, Proc) ->
    Proc.

start_child({_, Path, Parent, Entry}, Handles) ->
    case request_start(Parent, lists:last(Path), Entry, Handles) of
        {ok, Pid} when is_pid(Pid) -> Pid;
        {ok, Pid, _} when is_pid(Pid) -> Pid;
        {error, {already_started, Pid} = Why} when node(Pid) =:= node() ->
            case process_info(Pid, parent) of
                {_, Parent} -> Pid;
                _ -> failed(Why, Entry)
            end;
        {error, Why} -> failed(Why, Entry);
        _Ignored -> absent
    end.

failed(Why, #{module := Module} = Entry) ->
    case is_map_key(is_reset, Entry) orelse quorate_tree_code:checksum(Module) =:= 0 of
        true -> absent;
        false -> {error, Why}
    end.

request_start(Parent, Key, #{start := {_, _, Packed}} = Entry, Handles) ->
    try
        Request =
            quorate_tree_handles:unpack(Packed, quorate_tree_handles:resolve(Packed, Handles)),
        ok = case Entry of
                 #{hash := _} -> ok;
                 #{} -> stop_child(Parent, Key, deleted)
             end,
        quorate_tree_otp:start_child(Parent, Request, ?START_MS)
    catch
        throw:{cannot_restore, Why} -> {error, Why};
        exit:{Reason, {gen_server, call, _}} -> {error, Reason}
    end.
