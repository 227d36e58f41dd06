%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The processes of quorate_ensure on this node whose last attempt has failed, for the note
%% `boot_starts_failing'. A row counts until its process has exited.
-module(quorate_boot_failures).

-export([new/0, put/2, summary/0]).

-define(EXAMPLES, 3).

%% @doc Creates the table. The calling process owns it.
-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    ok.

-spec put(Name :: binary(), Reason :: binary()) -> ok.
put(Name, Reason) ->
    try ets:insert(?MODULE, {self(), Name, Reason}) of
        true -> ok
    catch
        error:badarg -> ok % Quorate hasn't started; the next attempt repeats this
    end.

%% @doc Returns the key for a keep-alive, as quorate_server_findings does.
-spec summary() -> #{boot_starts_failing => {pos_integer(), [{binary(), binary()}]}}.
summary() ->
    {Rows, Ended} = lists:partition(fun({Pid, _, _}) -> is_process_alive(Pid) end,
                                    ets:tab2list(?MODULE)),
    _ = [ets:delete(?MODULE, Pid) || {Pid, _, _} <- Ended],
    case [{Name, Reason} || {_, Name, Reason} <- Rows] of
        [] -> #{};
        All -> #{boot_starts_failing => {length(All), lists:sublist(All, ?EXAMPLES)}}
    end.
