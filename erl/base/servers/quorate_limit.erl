%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the names, the tenants and the definitions of limits for jobs, and brings each into
%% one form.
-module(quorate_limit).

-export([name/1, tenant/1, parse_all/1, longest_period/1, warn_of_mistakes/2]).
-export([parse_stored/1, check_stored/2, period_ms/1]).

-export_type([name/0, tenant/0, limit/0, bounds/0]).

-type name() :: binary().
%% Jobs without a tenant share `<<>>'.
-type tenant() :: binary().
-type bounds() :: #{concurrency => pos_integer(), rate => {pos_integer(), Ms :: pos_integer()}}.
%% A limit in this form parses as itself. Only the cluster's configuration has `paused'.
-type limit() :: #{concurrency => pos_integer(), rate => {pos_integer(), Ms :: pos_integer()},
                   per_tenant => bounds(), paused => boolean()}.

%% As JOB_LIMIT_NAME_MAX of the members.
-define(NAME_MAX, 64).
-define(TENANT_MAX, 255).
%% The limiter keeps the time of each start within a period.
-define(COUNT_MAX, 1000000).
-define(DAY_MS, 86400000).

%% @doc A name is a part of a key of the cluster's configuration, and has its characters.
-spec name(term()) -> {ok, name()} | error.
name(Given) when Given =:= nil; Given =:= undefined ->
    error;
name(Given) ->
    case quorate_config_items:key(Given) of
        {ok, Name} when byte_size(Name) =< ?NAME_MAX -> {ok, Name};
        _ -> error
    end.

-spec tenant(term()) -> {ok, tenant()} | error.
tenant(Given) when Given =:= nil; Given =:= undefined -> {ok, <<>>};
tenant(Given) when is_atom(Given) -> tenant(atom_to_binary(Given));
tenant(Given) when is_integer(Given) -> tenant(integer_to_binary(Given));
tenant(Given) when is_binary(Given), byte_size(Given) =< ?TENANT_MAX -> {ok, binary:copy(Given)};
tenant(Given) ->
    case io_lib:printable_unicode_list(Given) of
        true -> tenant(unicode:characters_to_binary(Given));
        false -> error
    end.

-spec parse(term()) -> {ok, limit()} | {error, Why :: binary()}.
parse(Given) -> parse(Given, [concurrency, rate, per_tenant]).

%% @doc For a value of the cluster's configuration.
-spec parse_stored(term()) -> {ok, limit()} | {error, Why :: binary()}.
parse_stored(Given) -> parse(Given, [concurrency, rate, per_tenant, paused]).

%% @doc Parses the setting `limits'.
-spec parse_all(term()) -> {ok, #{name() => limit()}} | {error, Why :: binary()}.
parse_all(Given) ->
    try {ok, maps:from_list(lists:map(fun named/1, maps:to_list(map(Given))))}
    catch throw:{invalid, Why} -> {error, Why}
    end.

%% @doc Checks a change of the cluster's configuration. An empty value deletes its key.
-spec check_stored(Key :: binary(), Value :: binary()) -> ok | {error, Why :: binary()}.
check_stored(<<"job_limits.", _/binary>> = Key, Value) when Value =/= <<>> ->
    try parse_stored(quorate_config_items:term(Value)) of
        {ok, _} -> ok;
        {error, Why} -> {error, <<Key/binary, " is not a valid limit: ", Why/binary>>}
    catch
        error:_ -> {error, <<Key/binary, " can't be decoded">>}
    end;
check_stored(_, _) ->
    ok.

%% @doc Returns the period of the rate, or 0 without a rate.
-spec period_ms(#{rate => {pos_integer(), pos_integer()}, _ => _}) -> non_neg_integer().
period_ms(#{rate := {_, Ms}}) -> Ms;
period_ms(#{}) -> 0.

%% @doc Returns 0 for a limit without a rate.
-spec longest_period(limit()) -> non_neg_integer().
longest_period(#{per_tenant := Bounds} = Limit) -> max(period_ms(Limit), period_ms(Bounds));
longest_period(Limit) -> period_ms(Limit).

%% @doc Logs what is valid in a definition, but probably not meant.
-spec warn_of_mistakes(name(), Given :: term()) -> ok.
warn_of_mistakes(Name, Given) ->
    lists:foreach(fun(Text) -> logger:warning("quorate: in the limit ~ts, ~ts", [Name, Text]) end,
                  lists:flatmap(fun mistakes/1, maps:to_list(quorate_input:map(Given)))).

%% Internals

parse(Given, Keys) ->
    try {ok, bounds(Given, Keys)}
    catch throw:{invalid, Why} -> {error, Why}
    end.

mistakes({Key, nil}) ->
    [io_lib:format("~0tp is nil, so it sets no bound; is an environment variable missing?", [Key])];
mistakes({rate, {_, Ms}}) when Ms < 100; Ms =:= 3600; Ms =:= 86400 ->
    [io_lib:format("the period of the rate is ~b milliseconds, not seconds; use second, minute, "
                   "hour or day", [Ms])];
mistakes({per_tenant, Bounds}) ->
    lists:flatmap(fun mistakes/1, maps:to_list(quorate_input:map(Bounds)));
mistakes(_) ->
    [].

named({Given, Definition}) ->
    case {name(Given), parse(Definition)} of
        {{ok, Name}, {ok, Limit}} -> ok = warn_of_mistakes(Name, Definition), {Name, Limit};
        {{ok, Name}, {error, Why}} -> invalid("~ts: ~ts", [Name, Why]);
        {error, _} -> invalid("a name has up to ~b ASCII characters, without spaces or =; not "
                              "~0tp", [?NAME_MAX, Given])
    end.

map(Given) ->
    case quorate_input:map(Given) of
        #{} = Map -> maps:filter(fun(_, Value) -> Value =/= nil end, Map);
        _ -> invalid("expected a map or a keyword list, not ~0tp", [Given])
    end.

%% JSON, which `quorate config get' prints, has strings for atoms and lists for tuples.
bounds(Given, Keys) ->
    Map = maps:from_list([{word(Key, Keys), Value} || {Key, Value} <- maps:to_list(map(Given))]),
    case {maps:keys(Map) -- Keys, map_size(Map)} of
        {[Unknown | _], _} -> invalid("unknown key ~0tp; expected some of ~w", [Unknown, Keys]);
        {[], 0} -> invalid("expected some of ~w", [Keys]);
        {[], _} -> maps:map(fun value/2, Map)
    end.

word(Given, Words) ->
    hd([Word || Word <- Words, atom_to_binary(Word) =:= Given] ++ [Given]).

value(paused, Is) when is_boolean(Is) -> Is;
value(paused, Other) -> invalid("paused is true or false, not ~0tp", [Other]);
value(concurrency, 0) ->
    invalid("concurrency is a number from 1 to ~b, not 0; pause_limit/1 pauses a limit",
            [?COUNT_MAX]);
value(concurrency, Count) -> count(concurrency, Count);
%% A string of two digits is such a list too.
value(rate, [Count, Period]) when Period < $0; Period > $9 -> value(rate, {Count, Period});
value(rate, {Count, Period}) ->
    {count("the count of a rate", Count), period(word(Period, [second, minute, hour, day]))};
value(rate, Other) -> invalid("rate is {Count, Period}, not ~0tp", [Other]);
value(per_tenant, Bounds) -> bounds(Bounds, [concurrency, rate]).

%% Numbers from environment variables are strings.
count(_, Count) when is_integer(Count), Count > 0, Count =< ?COUNT_MAX ->
    Count;
count(What, Given) ->
    try binary_to_integer(string:trim(iolist_to_binary(Given))) of
        Count -> count(What, Count)
    catch
        error:_ -> invalid("~ts is a number from 1 to ~b, not ~0tp", [What, ?COUNT_MAX, Given])
    end.

period(second) -> 1000;
period(minute) -> 60000;
period(hour) -> 3600000;
period(day) -> ?DAY_MS;
period(Ms) when is_integer(Ms), Ms > 0, Ms =< ?DAY_MS -> Ms;
period(Other) ->
    invalid("the period of a rate is second, minute, hour, day, or up to ~b milliseconds; not ~0tp",
            [?DAY_MS, Other]).

-spec invalid(string(), [term()]) -> no_return().
invalid(Format, Args) ->
    Text = io_lib:format(Format, Args, [{chars_limit, 300}]),
    throw({invalid, unicode:characters_to_binary(Text)}).
