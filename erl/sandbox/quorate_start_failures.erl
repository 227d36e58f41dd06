%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The saved states that have failed to start on this node, for the note `states_not_starting'
%% and for quorate_start_review. The worker keeps them, so they survive a change of leader, and end
%% with its code. An entry stays while its sandbox runs under other code.
-module(quorate_start_failures).

-export([new/0, failed/3, add/3, clear/1, has/1, list/0, put_blame/2, summary/0, may_try/2]).
-export([is_newer/1, age_ms/0, put_review/1, for_rebalancer/0]).
-export([reason/1, expect_crashes/0, may_still_crash/0]).
-export([put_in_after_start/1, in_after_start/0]).

-export_type([row/0, blame/0]).

%% `own': the state worked until this code got it. `follows': its previous start had failed too,
%% under whichever code. `earlier': it fails under all other code as well.
-type blame() :: own | follows | earlier.
%% Without a reason, the state hasn't been tried here.
-type row() :: {quorate:id(), Reason :: binary() | none, blame()}.

-define(TABLE, ?MODULE).
-define(FACTS, quorate_start_facts).
-define(ENTRIES_MAX, 10000).
%% An old node can meet any number of newer states, which must leave room for other failures.
-define(NEWER_MAX, 1000).
-define(REBALANCER_IDS_MAX, 200).
-define(EXAMPLES, 3).
-define(FIRST_CRASH_MS, 2000).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, ordered_set]),
    ?FACTS = ets:new(?FACTS, [named_table, public]),
    true = ets:insert(?FACTS, [{Key, quorate_deadline:now_ms()} || Key <- [began, settled]]),
    put_review(none).

%% @doc Returns how long Quorate has been running on this node.
-spec age_ms() -> integer().
age_ms() -> quorate_deadline:now_ms() - ets:lookup_element(?FACTS, began, 2).

%% @doc Notes that a tree has just started, so a review can't yet know whether it keeps running.
-spec expect_crashes() -> ok.
expect_crashes() ->
    true = ets:insert(?FACTS, {settled, quorate_deadline:in(?FIRST_CRASH_MS)}),
    ok.

-spec may_still_crash() -> boolean().
may_still_crash() -> quorate_deadline:left(ets:lookup_element(?FACTS, settled, 2)) > 0.

%% @doc Takes the trees that have yet to finish a message of `after_start'.
-spec put_in_after_start([{SinceMs :: integer(), quorate:id()}]) -> ok.
put_in_after_start(Trees) ->
    true = ets:insert(?FACTS, {in_after_start, lists:sublist(lists:sort(Trees), ?EXAMPLES)}),
    ok.

%% @doc Returns the ones that have been at it the longest.
-spec in_after_start() -> [{ForMs :: integer(), quorate:id()}].
in_after_start() ->
    [{quorate_deadline:now_ms() - Since, Id}
     || {_, Trees} <- ets:lookup(?FACTS, in_after_start), {Since, Id} <- Trees].

%% @doc Takes from a review the workers that have this code, and whether newer states count here.
-spec put_review({[node()], CountsNewer :: boolean()} | none) -> ok.
put_review(none) ->
    put_review({[node()], false});
put_review({Workers, CountsNewer}) ->
    true = ets:insert(?FACTS, [{workers, Workers}, {counts_newer, CountsNewer}]),
    ok.

%% @doc Takes the reason why the child of a sandbox has not started with its saved state.
-spec failed(quorate:id(), term(), blame()) -> ok.
failed(Id, {cannot_restore, _, {newer_state, Saved, Own}}, Blame) ->
    add(Id, quorate_reason:newer_state(Saved, Own), Blame);
failed(_, {quorate_halt, _}, _) -> ok;
failed(Id, {cannot_restore, _, Why}, Blame) ->
    add(Id, <<"cannot_restore: ", (quorate_reason:kind(Why))/binary>>, Blame);
failed(Id, {Class, Reason, Stack}, Blame) when is_list(Stack) ->
    add(Id, quorate_reason:kind({exception, Class, Reason, Stack}), Blame);
failed(Id, {Reason, [{_, _, _, _} | _] = Stack}, Blame) ->
    failed(Id, {error, Reason, Stack}, Blame);
failed(Id, Reason, Blame) ->
    add(Id, quorate_reason:kind(Reason), Blame).

%% @doc A further failure keeps the blame of the first. Newer states of a sandbox with `app' are
%% left to its deployment, whose rollback reverts them.
-spec add(quorate:id(), binary(), blame()) -> ok.
add(Id, Text, Blame) ->
    Reason = binary:copy(Text),
    case is_newer(Reason) andalso (quorate_deployment_table:granted(Id) =/= none
                                   orelse ets:info(?TABLE, size) >= ?NEWER_MAX) of
        true -> ok;
        false -> change({2, Reason}, {Id, Reason, Blame})
    end.

%% @doc Returns whether the reason is a state with a higher version than the code.
-spec is_newer(Reason :: binary() | none) -> boolean().
is_newer(<<"newer_state", _/binary>>) -> true;
is_newer(_) -> false.

-spec put_blame(quorate:id(), blame()) -> ok.
put_blame(Id, Blame) -> change({3, Blame}, {Id, none, Blame}).

-spec clear(quorate:id()) -> ok.
clear(Id) ->
    true = ets:delete(?TABLE, Id),
    ok.

-spec has(quorate:id()) -> boolean().
has(Id) -> reason(Id) =/= none.

-spec reason(quorate:id()) -> binary() | none.
reason(Id) ->
    case ets:lookup(?TABLE, Id) of
        [{_, Reason, _}] -> Reason;
        [] -> none
    end.

-spec list() -> [row()].
list() -> ets:tab2list(?TABLE).

%% @doc Returns the key for a keep-alive, as quorate_server_findings does.
-spec summary() -> #{states_not_starting => {pos_integer(), [{quorate:id(), binary()}]}}.
summary() ->
    %% A match specification can test a prefix only by comparisons.
    Counts = {'orelse', ets:lookup_element(?FACTS, counts_newer, 2),
              {'<', '$2', <<"newer_state">>}, {'>', '$2', <<"newer_state", 255>>}},
    Failed = fun(Result) -> [{{'$1', '$2', '_'}, [{is_binary, '$2'}, Counts], [Result]}] end,
    case ets:select(?TABLE, Failed({{'$1', '$2'}}), ?EXAMPLES) of
        {First, _} ->
            Count = max(length(First), ets:select_count(?TABLE, Failed(true))),
            #{states_not_starting => {Count, First}};
        '$end_of_table' ->
            #{}
    end.

%% @doc Returns the workers with this code, and sandboxes whose modules the rebalancer should keep
%% away from them (c_src/node/workers/tasks.c). The first ids in order might all be of one module.
-spec for_rebalancer() -> [{not_starting, [node()], [quorate:id()]}].
for_rebalancer() ->
    Mixed = lists:sort([{erlang:phash2(Id), Id} || {Id, <<_/binary>>, own} <- list()]),
    case [Id || {_, Id} <- lists:sublist(Mixed, ?REBALANCER_IDS_MAX)] of
        [] -> [];
        Ids -> [{not_starting, ets:lookup_element(?FACTS, workers, 2), Ids}]
    end.

%% @doc Tells another worker whether this one may load a state that has failed under `Code'.
-spec may_try(quorate:id(), quorate_code_identity:code()) -> boolean().
may_try(Id, Code) ->
    %% A failure that can't be noted would send the server back and forth.
    not has(Id) andalso not is_full() andalso Code =/= quorate_code_identity:get().

%% Internals

is_full() -> ets:info(?TABLE, size) >= ?ENTRIES_MAX.

change(Element, {Id, _, _} = New) ->
    case ets:update_element(?TABLE, Id, Element) orelse is_full() of
        true ->
            ok;
        false ->
            true = ets:insert(?TABLE, New),
            gen_server:cast(quorate_start_review, added)
    end.
