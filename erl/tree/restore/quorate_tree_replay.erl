%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Repeats the `start_child' of saved children that have no process. A part of
%% quorate_tree_restore, which decides when each is tried.
-module(quorate_tree_replay).

-export([missing/1, start_some/2, stop_child/3]).

-export_type([missing/0]).

-include("../quorate_tree.hrl").

-type missing() :: {Order :: integer(), quorate_tree:path(), Parent :: pid(),
                    quorate_tree_value:entry()}.

-define(START_MS, 30000).
%% More siblings of one kind than this are instances of one thing, such as rooms.
-define(DISTINCT_MAX, 8).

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
    [{_, _, First, _} | _] = Ready = case lists:filter(IsReady, Missing) of
                                         [] -> [hd(Missing)];
                                         Some -> Some
                                     end,
    Levels = levels([], Tree#tree.root, #{}),
    {Level, _} = map_get(First, Levels),
    Peers = maps:from_list([{Pid, Proc} || {Pid, {At, Proc}} <- maps:to_list(Levels),
                                           At =:= Level]),
    Results = start_each(Ready, Peers#{First := begun}, Handles),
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

%% Returns the level of each parent. Instances of one thing share a level, and so do the supervisors
%% in the same place below them, whose ids may contain the name of their instance.
levels(Level, #proc{pid = Pid, children = Children} = Proc, Levels) ->
    Parents = [Each || {_, #proc{kind = Kind, children = Below}} = Each <- maps:to_list(Children),
                       Kind =:= supervisor orelse map_size(Below) > 0],
    Groups = maps:groups_from_list(fun group/1, Parents),
    lists:foldl(fun({Place, Child}, Acc) -> levels([Place | Level], Child, Acc) end,
                Levels#{Pid => {Level, Proc}}, lists:flatmap(fun places/1, maps:to_list(Groups))).

group({Key, _}) when is_integer(Key) -> numbered;
group({Key, #proc{module = Module, origin = Origin}}) -> {Module, Origin, is_atom(Key)}.

places({Group, Members}) when Group =:= numbered; length(Members) > ?DISTINCT_MAX ->
    [{Group, Proc} || {_, Proc} <- Members];
places({Group, Members}) ->
    [{{Group, Rank}, Proc} || {Rank, {_, Proc}} <- lists:enumerate(lists:keysort(1, Members))].

%% If an earlier child has called another supervisor of the level, that one waits a round.
start_each([{_, Path, Parent, _} = Child | Rest], Peers, Handles) ->
    case is_undisturbed(maps:get(Parent, Peers, other_level)) of
        true ->
            Result = start_child(Child, Handles),
            [{Parent, Path, Result} | start_each(Rest, Peers#{Parent := begun}, Handles)];
        false ->
            start_each(Rest, Peers, Handles)
    end;
start_each([], _, _) ->
    [].

is_undisturbed(#proc{first = #{stamps := Stamps}, listed_at = At}) ->
    quorate_tree_hook:stamp(Stamps) =:= At;
is_undisturbed(Other) ->
    Other =:= begun.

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
        Result = quorate_tree_otp:start_child(Parent, Request, ?START_MS),
        case is_taken(Result) andalso not is_map_key(hash, Entry) of
            true ->
                ok = stop_child(Parent, Key, deleted),
                quorate_tree_otp:start_child(Parent, Request, ?START_MS);
            false ->
                Result
        end
    catch
        throw:{cannot_restore, Why} -> {error, Why};
        exit:{Reason, {gen_server, call, _}} -> {error, Reason}
    end.

%% The saved child had replaced a child of `init' under its id.
is_taken({error, {already_started, _}}) -> true;
is_taken(Result) -> Result =:= {error, already_present}.
