%% SPDX-License-Identifier: Apache-2.0
%% Each call goes into its node's history before it is sent, and again with its result. Times are
%% microseconds of CLOCK_MONOTONIC, which all hosts share.
-module(locks_history).

-export([open/1, call/3, begin_call/2, end_call/3, record/3, read/1, new_value/0, now_us/0]).

-export_type([call/0]).

-type call() :: #{id := atom(), request := term(), result := term(), otp := string() | library,
                  sent := integer(), ended := integer() | infinity, atom() => term()}.

-spec open(file:filename()) -> file:fd().
open(File) ->
    {ok, History} = file:open(File, [append, raw]),
    History.

-spec call(file:fd(), map(), fun(() -> Result)) -> Result.
call(History, Fields, Send) ->
    Key = begin_call(History, Fields),
    end_call(History, Key, Send()).

-spec begin_call(file:fd(), map()) -> Key :: term().
begin_call(History, Fields) ->
    Key = new_value(),
    Call = #{sent => now_us(), ended => infinity, result => no_answer,
             otp => erlang:system_info(otp_release)},
    ok = record(History, Key, maps:merge(Call, Fields)),
    Key.

-spec end_call(file:fd(), term(), Result) -> Result.
end_call(History, Key, Result) ->
    ok = record(History, Key, #{ended => now_us(), result => Result}),
    Result.

%% One system call for each line, so that a kill loses no call that was sent.
-spec record(file:fd(), term(), map()) -> ok.
record(History, Key, Fields) ->
    ok = file:write(History, iolist_to_binary(io_lib:format("~w.~n", [{Key, Fields}]))).

%% A line that is being written is left out.
-spec read(file:filename()) -> [call()].
read(File) ->
    {ok, Text} = file:read_file(File),
    Add = fun(Line, Calls) ->
        {ok, Tokens, _} = erl_scan:string(binary_to_list(Line)),
        {ok, {Key, Fields}} = erl_parse:parse_term(Tokens),
        Calls#{Key => maps:merge(maps:get(Key, Calls, #{}), Fields)}
    end,
    maps:values(lists:foldl(Add, #{}, lists:droplast(binary:split(Text, <<"\n">>, [global])))).

%% Unique among all nodes and their restarts.
-spec new_value() -> {pos_integer(), pos_integer()}.
new_value() ->
    {list_to_integer(os:getpid()), erlang:unique_integer([positive, monotonic])}.

-spec now_us() -> integer().
now_us() ->
    Source = erlang:system_info(os_monotonic_time_source),
    erlang:convert_time_unit(proplists:get_value(time, Source), native, microsecond).
