%% SPDX-License-Identifier: Apache-2.0
%% The part of a `Calendar.TimeZoneDatabase' that cron timers use, from the files of the package
%% tzdata (RFC 8536). They list the changes up to 2037.
-module(ct_tzdata).

-export([time_zone_period_from_utc_iso_days/2, changes/1]).

time_zone_period_from_utc_iso_days({Days, {Parts, PartsADay}}, Zone) ->
    Unix = (Days - calendar:date_to_gregorian_days(1970, 1, 1)) * 86400
        + Parts * 86400 div PartsADay,
    case changes(Zone) of
        none ->
            {error, time_zone_not_found};
        Changes ->
            {_, Offset, IsSummer} = hd(lists:dropwhile(fun({At, _, _}) -> At > Unix end, Changes)),
            {ok, #{utc_offset => Offset - 3600 * IsSummer, std_offset => 3600 * IsSummer,
                   zone_abbr => Zone}}
    end.

%% Returns `{UnixSeconds, Offset, 0 | 1}', the latest first.
changes(Zone) ->
    case persistent_term:get({?MODULE, Zone}, none) of
        none ->
            case file:read_file(<<"/usr/share/zoneinfo/", Zone/binary>>) of
                {ok, File} -> persistent_term:put({?MODULE, Zone}, parse(File)), changes(Zone);
                {error, _} -> none
            end;
        Changes ->
            Changes
    end.

%% The second block has times of 64 bits.
parse(<<"TZif", _:16/binary, Ut:32, Std:32, Leaps:32, Count:32, Types:32, Chars:32,
        _:(5 * Count + 6 * Types + Chars + 8 * Leaps + Std + Ut)/binary, Second/binary>>) ->
    <<"TZif", _:28/binary, N:32, Kinds:32, _:32, Times:(8 * N)/binary, Indexes:N/binary,
      Table:(6 * Kinds)/binary, _/binary>> = Second,
    Change = fun(At, Index) ->
        <<Offset:32/signed, IsSummer, _>> = binary_part(Table, 6 * Index, 6),
        {At, Offset, IsSummer}
    end,
    lists:reverse(lists:zipwith(Change, [-1 bsl 63 | [At || <<At:64/signed>> <= Times]],
                                [0 | binary_to_list(Indexes)])).
