%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Looks up the offset of a time zone in a module with Elixir's behaviour
%% `Calendar.TimeZoneDatabase': that of the setting `time_zone_database', else Elixir's own. UTC
%% needs none. An isolated server can't read a database's files, and asks its worker.
-module(quorate_time_zone).

-export([offset/2]).

-export_type([why/0]).

%% What a server calls through quorate_host.
-callback offset(Zone :: binary(), Seconds :: integer()) -> {ok, integer()} | {error, why()}.

-type why() :: no_database | not_found | {failed, Kind :: binary()}.

-define(DAY, 86400).
%% 1970-01-01 in days since the year 0.
-define(EPOCH_DAYS, 719528).
-define(SECOND_US, 1000000).

%% @doc Returns the seconds by which the zone's clock is ahead of UTC at this time.
-spec offset(Zone :: binary(), UnixSeconds :: integer()) -> {ok, integer()} | {error, why()}.
offset(Zone, _) when Zone =:= <<"Etc/UTC">>; Zone =:= <<"UTC">>; Zone =:= <<"utc">> ->
    {ok, 0};
offset(Zone, Seconds) ->
    case {is_name(Zone), database()} of
        {false, _} -> {error, not_found};
        {true, undefined} -> {error, no_database};
        {true, Database} -> ask(Database, Zone, Seconds)
    end.

%% Internals

%% A database may take the name for a path, and the name may come from an isolated server.
is_name(<<First, Rest/binary>>) ->
    IsOther = fun(C) -> (C >= $0 andalso C =< $9) orelse lists:member(C, "_+-/") end,
    is_letter(First)
        andalso lists:all(fun(C) -> is_letter(C) orelse IsOther(C) end, binary_to_list(Rest));
is_name(<<>>) ->
    false.

is_letter(C) -> (C >= $A andalso C =< $Z) orelse (C >= $a andalso C =< $z).

database() ->
    case quorate_setting_values:at_start(time_zone_database) of
        undefined -> application:get_env(elixir, time_zone_database, undefined);
        Database -> Database
    end.

ask(Database, Zone, Seconds) ->
    IsoDays = {?EPOCH_DAYS + Seconds div ?DAY, {Seconds rem ?DAY * ?SECOND_US, ?DAY * ?SECOND_US}},
    try Database:time_zone_period_from_utc_iso_days(IsoDays, Zone) of
        {ok, #{utc_offset := Standard, std_offset := Summer}}
          when is_integer(Standard), is_integer(Summer), abs(Standard + Summer) < ?DAY ->
            {ok, Standard + Summer};
        {error, time_zone_not_found} -> {error, not_found};
        {error, utc_only_time_zone_database} -> {error, no_database};
        _ -> {error, {failed, <<"bad_return">>}}
    catch
        _:Reason -> {error, {failed, quorate_reason:kind(Reason)}}
    end.
