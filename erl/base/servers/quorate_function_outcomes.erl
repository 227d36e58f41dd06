%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The outcomes of each function of a server module since the last report. A part of
%% quorate_server_metrics. An isolated server can invent any names, so their number is bounded for
%% each module.
-module(quorate_function_outcomes).

-export([new/0, add/2, take/0]).

-define(OF_MODULE_MAX, 64).
%% Keeps a report below SERVER_REPORT_SIZE_MAX of the members.
-define(TAKEN_MAX, 500).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {write_concurrency, true}]),
    ok.

%% @doc `Module' is any term that stands for a module. `full': it has too many other functions.
-spec add(Module :: term(), quorate_server_metrics:outcomes()) -> ok | full.
add(Module, {Kind, Function, Outcome, Count}) ->
    Key = {Module, Kind, Function},
    Place = case Outcome of succeeded -> 2; failed -> 3 end,
    try
        case ets:member(?MODULE, Key) orelse admit(Module, {Module, Kind, binary:copy(Function)}) of
            true -> _ = ets:update_counter(?MODULE, Key, {Place, Count}), ok;
            false -> full
        end
    catch
        error:badarg -> ok % the application is stopping
    end.

%% @doc Returns the counts that are not 0, and resets them. The largest come first, so those that
%% are left over get their turn.
-spec take() -> #{Module :: term() => quorate_server_metrics:functions()}.
take() ->
    Rows = ets:select(?MODULE, [{{'$1', '$2', '$3'}, [{'>', {'+', '$2', '$3'}, 0}],
                                 [{{{'-', {'+', '$2', '$3'}}, '$_'}}]}]),
    lists:foldl(fun take/2, #{}, lists:sublist(lists:keysort(1, Rows), ?TAKEN_MAX)).

%% Internals

%% Many servers may meet a new function at once, and only the one that inserts it counts it.
admit(Module, Key) ->
    Count = {count, Module},
    case ets:update_counter(?MODULE, Count, 0, {Count, 0}) < ?OF_MODULE_MAX of
        true ->
            _ = case ets:insert_new(?MODULE, {Key, 0, 0}) of
                    true -> ets:update_counter(?MODULE, Count, 1);
                    false -> known
                end,
            true;
        false ->
            false
    end.

take({_, {{Module, Kind, Function} = Key, Succeeded, Failed}}, Taken) ->
    _ = ets:update_counter(?MODULE, Key, [{2, -Succeeded}, {3, -Failed}]),
    Kinds = maps:get(Module, Taken, #{}),
    Taken#{Module => Kinds#{Kind => [{Function, {Succeeded, Failed}} | maps:get(Kind, Kinds, [])]}}.
