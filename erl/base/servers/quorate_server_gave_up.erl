%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The latest jobs that have given up on this node and were not kept, for the dashboard.
%% Nothing else stores them. The table is a ring, so it holds at most about 2 MB.
-module(quorate_server_gave_up).

-export([new/0, add/2, list/0]).

-export_type([job/0]).

%% An isolated server tells none of the optional keys, most of which have terms of the user's.
-type job() :: #{id := binary(), function := binary(), reason := binary(),
                 attempts := non_neg_integer(), name => term(), error => term(),
                 in_doubt => [map()], next_step_in_doubt => true, warning => binary()}.

-define(JOBS_MAX, 200).
-define(BYTES_MAX, 8192).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok.

-spec add(quorate:id(), job()) -> ok.
add(Id, Job) ->
    Number = ets:update_counter(?MODULE, count, 1, {count, 0}),
    Row = fitting([error, name, in_doubt],
                  Job#{server => Id, failed_at => os:system_time(millisecond)}),
    %% Encoded, because a part of a large binary would keep all of it.
    true = ets:insert(?MODULE, {Number rem ?JOBS_MAX, Number, term_to_binary(Row)}),
    ok.

%% @doc Returns the jobs, the newest first, with their `server' and `failed_at'.
-spec list() -> [#{server := quorate:id(), atom() => term()}].
list() ->
    Rows = lists:sort(ets:select(?MODULE, [{{'_', '$1', '$2'}, [], [{{'$1', '$2'}}]}])),
    [quorate_etf:decode(Bytes) || {_, Bytes} <- lists:reverse(Rows)].

%% Internals

fitting([], Row) ->
    Row;
fitting([Key | Keys], Row) ->
    case erlang:external_size(Row) =< ?BYTES_MAX of
        true -> Row;
        false -> fitting(Keys, maps:remove(Key, Row))
    end.
