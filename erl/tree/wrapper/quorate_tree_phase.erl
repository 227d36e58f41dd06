%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The phase of quorate_tree_control. Saved calls run in groups, which share a snapshot and a
%% write. Other snapshots, such as for a checkpoint, go from `idle' to `reading' and back. A
%% rollback leads from any phase to `idle'.
%%
%% ```
%%   idle --a saved call begins--> open --one ends--> closing --all have ended--> reading
%%     ^                      (others may join)          ^---the snapshot fails----' |
%%     '-----------the write ends, and all get their replies--------- writing <------'
%% '''
%%
%% A call leaves its group when its reply is deferred. Once it has that reply, it
%% joins the next group as a call that has ended.
%%
%% No snapshot begins during a write, so a checkpoint never gets an older state than a write that
%% began before it (quorate_writer).
-module(quorate_tree_phase).

-export([group/2, members/1, done/1, may_read/1, without_late/2]).

-export_type([phase/0, done/0]).

-include("../quorate_tree_call.hrl").

-type phase() :: idle | {open, Running :: pos_integer()}
               | {closing, Running :: non_neg_integer(), done()}
               | {reading, save | info | final | resumed | reset, done()}
               | {writing, done()}.
-type done() :: [{#call{}, {ok | error, term()}}].

-spec group(Running :: non_neg_integer(), done()) -> phase().
group(0, []) -> idle;
group(Running, []) when Running > 0 -> {open, Running};
group(Running, Done) when Running >= 0 -> {closing, Running, Done}.

%% @doc The inverse of {@link group/2}. It raises during a snapshot or a write.
-spec members(phase()) -> {Running :: non_neg_integer(), done()}.
members(idle) -> {0, []};
members({open, Running}) -> {Running, []};
members({closing, Running, Done}) -> {Running, Done}.

%% @doc Returns the saved calls that have ended, and wait for their snapshot.
-spec done(phase()) -> [#call{}].
done({_, _, Done}) -> [Call || {Call, _} <- Done];
done(_) -> [].

-spec may_read(phase()) -> boolean().
may_read(idle) -> true;
may_read({closing, 0, _}) -> true;
may_read(_) -> false.

%% @doc Removes the calls that have timed out while they waited for their snapshot.
-spec without_late(Now :: quorate_deadline:deadline(), phase()) -> phase().
without_late(Now, {closing, Running, Done}) -> group(Running, in_time(Now, Done));
without_late(Now, {reading, Kind, Done}) -> {reading, Kind, in_time(Now, Done)};
without_late(_, Phase) -> Phase.

%% Internals

in_time(Now, Done) -> [Each || {#call{until = Until}, _} = Each <- Done, Until > Now].
