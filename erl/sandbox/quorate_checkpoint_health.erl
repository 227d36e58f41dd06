%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs the problems of checkpoints, and remembers which sandboxes of this node have one.
%% The agent sends a summary with its keep-alives, from which the member makes the findings
%% `checkpoints_failing' and `checkpoints_incomplete'. A problem is logged when it changes.
-module(quorate_checkpoint_health).

-export([new/0, failed/3, succeeded/1, omitted/3, forget/1, is_failing/1, summary/0]).
-export([configured/2, cannot_save/2, automatic_count/0]).

-define(FAILING, quorate_checkpoints_failing).
-define(NOT_CARRIED, quorate_checkpoints_not_carried).
-define(INCOMPLETE, quorate_checkpoints_incomplete).
-define(AUTOMATIC, quorate_checkpoints_automatic).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    lists:foreach(fun(Table) -> Table = ets:new(Table, [named_table, public, ordered_set]) end,
                  [?FAILING, ?NOT_CARRIED, ?INCOMPLETE, ?AUTOMATIC]).

%% @doc Forgets the problems of a sandbox with new options, and notes whether Quorate saves it.
-spec configured(quorate:id(), IsAutomatic :: boolean()) -> ok.
configured(Id, false) ->
    forget(Id);
configured(Id, true) ->
    ok = delete(?FAILING, Id),
    ok = delete(?INCOMPLETE, Id),
    true = ets:insert(?AUTOMATIC, {Id}),
    ok.

%% @doc Returns how many sandboxes need a final checkpoint when this node stops.
-spec automatic_count() -> non_neg_integer().
automatic_count() -> ets:info(?AUTOMATIC, size).

-spec failed(quorate:id(), quorate:epoch(), term()) -> ok.
failed(Id, Epoch, Reason) ->
    %% An outage says nothing about the code.
    ok = case lists:member(Reason, [store_unavailable, no_quorum, no_member]) of
             true -> ok;
             false -> quorate_deployment_table:count(Id, failed_checkpoints)
         end,
    case is_new(?FAILING, Id, Reason) of
        true ->
            logger:warning("quorate: sandbox ~ts, epoch ~b: checkpoint failed: ~0tP; changes since "
                           "the last checkpoint are only in memory",
                           [quorate_log:text(Id), Epoch, quorate_redact:term(Reason), 30]);
        false ->
            ok
    end.

-spec succeeded(quorate:id()) -> ok.
succeeded(Id) ->
    delete(?FAILING, Id).

%% @doc Notes whether a tree has a child that can't be carried. Its checkpoints are still
%% written, but count as failing, because they lack that child's changes.
-spec cannot_save(quorate:id(), boolean()) -> ok.
cannot_save(Id, false) ->
    delete(?NOT_CARRIED, Id);
cannot_save(Id, true) ->
    _ = is_new(?NOT_CARRIED, Id, not_carried) andalso
        logger:warning("quorate: tree ~ts: checkpoint failed for a child that can't be "
                       "carried, so its calls fail; Quorate.Tree.info/1 names the remedy",
                       [quorate_log:text(Id)]),
    quorate_deployment_table:count(Id, failed_checkpoints).

%% @doc Notes the paths of the children that a checkpoint has left out.
-spec omitted(quorate:id(), quorate:epoch(), [[term()]]) -> ok.
omitted(Id, _, []) ->
    delete(?INCOMPLETE, Id);
omitted(Id, Epoch, Paths) ->
    case is_new(?INCOMPLETE, Id, Paths) of
        true ->
            logger:warning("quorate: sandbox ~ts, epoch ~b: checkpoints omit the children ~0tP, "
                           "which don't answer system messages; use a gen_server or an Agent for "
                           "a state, a Task for none, or set a checkpoint callback",
                           [quorate_log:text(Id), Epoch, quorate_redact:term(Paths), 30]);
        false ->
            ok
    end.

-spec forget(quorate:id()) -> ok.
forget(Id) ->
    ok = delete(?AUTOMATIC, Id),
    ok = delete(?NOT_CARRIED, Id),
    ok = delete(?FAILING, Id),
    delete(?INCOMPLETE, Id).

-spec is_failing(quorate:id()) -> boolean().
is_failing(Id) ->
    ets:member(?FAILING, Id).

%% @doc Returns the keys for a keep-alive: for each problem the number of sandboxes, and one id.
%% Failed writes take precedence over children that aren't carried.
-spec summary() -> #{checkpoints_failing | checkpoints_incomplete => {integer(), quorate:id()}}.
summary() ->
    maps:from_list([{Key, {ets:info(Table, size), Id}}
                    || {Key, Table} <- [{checkpoints_failing, ?NOT_CARRIED},
                                        {checkpoints_failing, ?FAILING},
                                        {checkpoints_incomplete, ?INCOMPLETE}],
                       Id <- [ets:first(Table)], is_binary(Id)]).

%% Internals

is_new(Table, Id, Problem) ->
    Row = {Id, erlang:phash2(Problem)},
    ets:lookup(Table, Id) =/= [Row] andalso ets:insert(Table, Row).

delete(Table, Id) ->
    true = ets:delete(Table, Id),
    ok.
