%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a save of a tree from paying for each *member*: an outside process that a
%% server monitors. Once there are many, their monitors leave the server's waits, and stay encoded
%% as one binary until they change. Their pids and references need no names either, since a restore
%% keeps the pids, and replaces the references as it makes the monitors again.
%%
%% This runs in that server, except for {@link expand/1} and {@link list/1}.
-module(quorate_tree_members).

-export([take/2, remove/1, others/1, ended/0, release/0, reading/0, without/1]).
-export([expand/1, list/1]).

-include("../quorate_tree_waits.hrl").

-record(members, {monitors = #{} :: #{reference() => pid()},
                  ended = [] :: [reference()],
                  %% The rest holds while the runtime lists just these monitors.
                  listed = changed :: [tuple()] | changed,
                  others = [] :: [tuple()],
                  handles = #{} :: #{pid() | reference() => true},
                  bytes = <<>> :: binary()}).

-define(KEY, '$quorate_tree_members').
-define(MANY, 32).

%% @doc Takes the monitors of members, and returns the other waits. What `init' has put into the
%% state is no member, because the next `init' replaces it.
-spec take(Waits, OfInit :: [term()]) -> Waits when Waits :: #{term() => #wait{}}.
take(Waits, OfInit) ->
    New = [{Ref, Pid} || map_size(Waits) >= ?MANY orelse get(?KEY) =/= undefined,
                         not quorate_tree_host:is_isolated(),
                         {Ref, #wait{how = monitor, detail = none, message = 'DOWN', to = Pid}}
                             <- maps:to_list(Waits),
                         is_member(Pid), not lists:member(Pid, OfInit)],
    ok = add(maps:from_list(New), get(?KEY)),
    maps:without([Ref || {Ref, _} <- New], Waits).

%% @doc Takes the references that the server has canceled.
-spec remove(#{term() => term()}) -> ok.
remove(Removed) ->
    case get(?KEY) of
        undefined -> ok;
        Members -> keep(drop(maps:keys(maps:intersect(Removed, Members#members.monitors)), Members))
    end.

%% @doc Takes the monitors that the runtime lists, and returns those that aren't of members.
-spec others([tuple()]) -> [tuple()].
others(Listed) ->
    case get(?KEY) of
        undefined -> Listed;
        #members{listed = Listed, others = Others} -> Others;
        Members -> ok = keep(compare(Listed, Members)), others(Listed)
    end.

%% @doc Returns the monitors that have ended since the last call.
-spec ended() -> [reference()].
ended() ->
    case get(?KEY) of
        undefined -> [];
        #members{ended = Refs} = Members -> ok = keep(Members#members{ended = []}), Refs
    end.

%% @doc Turns all into ordinary waits again.
-spec release() -> #{reference() => #wait{}}.
release() ->
    case erase(?KEY) of
        undefined -> #{};
        #members{monitors = Monitors} ->
            maps:map(fun(_, Pid) -> #wait{how = monitor, to = Pid, message = 'DOWN'} end, Monitors)
    end.

%% @doc Returns the part of an entry, after {@link others/1}.
-spec reading() -> #{members => binary()}.
reading() ->
    case get(?KEY) of
        #members{monitors = Some, bytes = Bytes} when map_size(Some) > 0 -> #{members => Bytes};
        _ -> #{}
    end.

%% @doc A link to a member stays among the handles, because it can't be carried.
-spec without([Handle]) -> [Handle] when Handle :: {term(), quorate_tree_terms:place()}.
without(Handles) ->
    case get(?KEY) of
        undefined -> Handles;
        #members{handles = Own} ->
            [Each || {Handle, Place} = Each <- Handles,
                     not is_map_key(Handle, Own) orelse tl(Place) =:= [links]]
    end.

%% @doc Turns the members of an entry, and of those below it, into ordinary items for a restore.
-spec expand(Entry) -> Entry when Entry :: quorate_tree_value:entry() | none.
expand(#{members := Bytes, body := Body} = Entry) ->
    Items = [quorate_tree_item:new(monitor, none, encode(Ref),
                                   {encode({Pid, 'DOWN'}), encode(#{Pid => outside})})
             || {Ref, Pid} <- list(Bytes)],
    WithNames = case Body of {_, _} -> Body; _ -> {Body, encode(#{})} end,
    expand(maps:remove(members, Entry#{pending => maps:get(pending, Entry, []) ++ Items,
                                       body := WithNames}));
expand(#{children := #{} = Children} = Entry) ->
    Entry#{children := maps:map(fun(_, Child) -> expand(Child) end, Children)};
expand(Entry) ->
    Entry.

-spec list(binary()) -> [{reference(), pid()}].
list(Bytes) -> quorate_etf:decode(Bytes).

%% Internals

is_member(Pid) when is_pid(Pid) ->
    quorate_tree_work_table:owner(Pid) =:= none
        andalso (node(Pid) =/= node() orelse is_outside(process_info(Pid, group_leader))
                 andalso quorate_tree_name_table:address(Pid) =:= error);
is_member(_) ->
    false.

is_outside({_, Leader}) -> Leader =/= group_leader();
is_outside(undefined) -> false.

add(None, _) when map_size(None) =:= 0 -> ok;
add(New, undefined) -> add(New, #members{});
add(New, #members{monitors = Monitors} = Members) ->
    keep(Members#members{monitors = maps:merge(Monitors, New), listed = changed}).

drop([], Members) ->
    Members;
drop(Refs, #members{monitors = Monitors, ended = Ended} = Members) ->
    Members#members{monitors = maps:without(Refs, Monitors), ended = Refs ++ Ended,
                    listed = changed}.

%% A process may be monitored several times.
compare(Listed, #members{monitors = Monitors} = Members) ->
    Claim = fun(Ref, Pid, {Left, Gone}) ->
                    case Left of
                        #{Pid := [_ | Rest]} -> {Left#{Pid := Rest}, Gone};
                        #{} -> {Left, [Ref | Gone]}
                    end
            end,
    ByTarget = maps:groups_from_list(fun({_, Target}) -> Target end, Listed),
    {Others, Ended} = maps:fold(Claim, {ByTarget, []}, Monitors),
    #members{monitors = Running} = Next = drop(Ended, Members),
    Next#members{listed = Listed, others = lists:append(maps:values(Others)),
                 handles = maps:from_keys(maps:keys(Running) ++ maps:values(Running), true),
                 bytes = encode(maps:to_list(Running))}.

keep(Members) ->
    _ = put(?KEY, Members),
    ok.

encode(Term) -> term_to_binary(Term, [{minor_version, 2}]).
