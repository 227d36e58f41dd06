%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The saved states that have failed to start on this node, for the note `states_not_starting'
%% and for quorate_start_review. The worker keeps them, so they survive a change of leader, and end
%% with its code. An entry stays while its sandbox runs under other code.
-module(quorate_start_failures).

-export([new/0, failed/3, add/3, clear/1, has/1, list/0, put_blame/2, summary/0, may_try/2]).

-export_type([row/0, blame/0]).

%% `own': the state worked until this code got it. `follows': its previous start had failed too,
%% under whichever code. `earlier': it fails under all other code as well.
-type blame() :: own | follows | earlier.
%% Without a reason, the state hasn't been tried here.
-type row() :: {quorate:id(), Reason :: binary() | none, blame()}.

-define(TABLE, ?MODULE).
-define(ENTRIES_MAX, 10000).
-define(EXAMPLES, 3).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, ordered_set]),
    ok.

%% @doc Takes the reason why the child of a sandbox has not started with its saved state.
-spec failed(quorate:id(), term(), blame()) -> ok.
failed(_, {cannot_restore, _, {newer_state, _, _}}, _) -> ok;
failed(_, {quorate_halt, _}, _) -> ok;
failed(Id, {cannot_restore, _, Why}, Blame) ->
    add(Id, <<"cannot_restore: ", (quorate_reason:kind(Why))/binary>>, Blame);
failed(Id, {Class, Reason, Stack}, Blame) when is_list(Stack) ->
    add(Id, quorate_reason:kind({exception, Class, Reason, Stack}), Blame);
failed(Id, {Reason, [{_, _, _, _} | _] = Stack}, Blame) ->
    failed(Id, {error, Reason, Stack}, Blame);
failed(Id, Reason, Blame) ->
    add(Id, quorate_reason:kind(Reason), Blame).

%% @doc A further failure keeps the blame of the first.
-spec add(quorate:id(), binary(), blame()) -> ok.
add(Id, Text, Blame) ->
    Reason = binary:copy(Text),
    change({2, Reason}, {Id, Reason, Blame}).

-spec put_blame(quorate:id(), blame()) -> ok.
put_blame(Id, Blame) -> change({3, Blame}, {Id, none, Blame}).

-spec clear(quorate:id()) -> ok.
clear(Id) ->
    true = ets:delete(?TABLE, Id),
    ok.

-spec has(quorate:id()) -> boolean().
has(Id) ->
    case ets:lookup(?TABLE, Id) of
        [{_, Reason, _}] -> Reason =/= none;
        [] -> false
    end.

-spec list() -> [row()].
list() -> ets:tab2list(?TABLE).

%% @doc Returns the key for a keep-alive, as quorate_server_findings does.
-spec summary() -> #{states_not_starting => {pos_integer(), [{quorate:id(), binary()}]}}.
summary() ->
    Failed = fun(Result) -> [{{'$1', '$2', '_'}, [{is_binary, '$2'}], [Result]}] end,
    case ets:select(?TABLE, Failed({{'$1', '$2'}}), ?EXAMPLES) of
        {First, _} ->
            Count = max(length(First), ets:select_count(?TABLE, Failed(true))),
            #{states_not_starting => {Count, First}};
        '$end_of_table' ->
            #{}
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
