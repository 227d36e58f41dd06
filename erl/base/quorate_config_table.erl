%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc This node's copy of the cluster's configuration. The agent writes it, before it starts
%% any later sandbox; readers call nobody. The table outlives the lease and the agent.
-module(quorate_config_table).

-export([new/0, put/1, is_missing/0, lookup/1, copy/0, put_report/2, report/0]).

-export_type([copy/0]).

%% `source': the lease's incarnation and the cluster. Positions of one source only grow.
-type copy() :: #{source := term(), position := {Revision :: non_neg_integer(), integer()},
                  items := binary(), labels := quorate_config_items:labels()}.

-define(TABLE, ?MODULE).

-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, {read_concurrency, true}]),
    ok.

%% @doc Replaces all values in one step, unless the copy is a late message of an earlier member.
-spec put(copy()) -> ok.
put(#{source := Source, position := Position} = Copy) ->
    case copy() of
        #{source := Source, position := Later} when Later > Position -> ok;
        _ -> replace(Copy)
    end.

%% @doc Returns whether the table still waits for its first copy.
-spec is_missing() -> boolean().
is_missing() -> ets:whereis(?TABLE) =/= undefined andalso row(is_known) =:= [].

%% @doc `none': no member has sent the configuration yet.
-spec lookup(binary()) -> {ok, Value :: binary(), Revision :: non_neg_integer()} | not_found | none.
lookup(Key) ->
    %% In this order, or the first copy could arrive in between.
    IsKnown = row(is_known) =/= [],
    case row(Key) of
        [{_, <<>>, _}] -> not_found;
        [{_, Value, Revision}] -> {ok, Value, Revision};
        [] when IsKnown -> not_found;
        [] -> none
    end.

-spec copy() -> copy() | none.
copy() ->
    case row(copy) of
        [{_, Copy}] -> Copy;
        [] -> none
    end.

%% @doc Stores what the callbacks have applied, and the names of the callbacks that have failed.
-spec put_report(non_neg_integer(), binary()) -> ok.
put_report(Revision, Refusing) ->
    true = ets:insert(?TABLE, {report, Revision, Refusing}),
    ok.

%% @doc Returns that, for a keep-alive.
-spec report() -> #{config => {non_neg_integer(), binary()}}.
report() ->
    maps:from_list([{config, {Revision, Refusing}} || {_, Revision, Refusing} <- row(report)]).

%% Internals

replace(#{position := {Revision, _}, items := Items, labels := Labels} = Copy) ->
    Values = quorate_config_items:values(quorate_config_items:decode(Items), Labels),
    Gone = [Key || [Key] <- ets:match(?TABLE, {'$1', '_', '_'}),
                   is_binary(Key), not is_map_key(Key, Values)],
    true = ets:insert(?TABLE, [{copy, Copy}, {is_known} | [{Key, <<>>, Revision} || Key <- Gone]]
                      ++ [{Key, Value, Revision} || {Key, Value} <- maps:to_list(Values)]),
    lists:foreach(fun(Key) -> ets:delete(?TABLE, Key) end, Gone).

%% Without Quorate there is no table.
row(Key) ->
    try ets:lookup(?TABLE, Key)
    catch error:badarg -> []
    end.
