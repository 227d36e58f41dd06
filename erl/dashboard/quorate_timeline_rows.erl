%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns a timeline into bounded text for the command line and the dashboard, by the rules of
%% quorate_job_rows. A state is shown as `load/2' makes it, since `save/1' may expose hidden fields.
-module(quorate_timeline_rows).

-export([read/2]).

%% These keep an answer below the 1 MiB that members take.
-define(ROWS_MAX, 700).
-define(VALUES_SIZE, 200000).
-define(VALUE_MAX, 20000).
-define(TEXT_MAX, 200).
%% The user's `load/2' or implementation of Inspect may hang.
-define(VALUES_MS, 5000).

-spec read(Server :: term(), HasDetails :: boolean()) ->
          {ok, #{events := [map()]}} | {error, quorate_server:reason()}.
read(Id, HasDetails) ->
    case quorate_server:timeline(Id, #{values => HasDetails}) of
        {ok, Events} -> {ok, #{events => rows(Id, newest(Events), HasDetails)}};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

newest(Events) when length(Events) =< ?ROWS_MAX ->
    Events;
newest(Events) ->
    [Last | Shown] = lists:nthtail(length(Events) - ?ROWS_MAX, Events),
    [(maps:with([at, version], Last))#{event => gap, cause => too_many} | Shown].

rows(_, Events, false) ->
    without_values(Events, false);
rows(Id, Events, true) ->
    Max = min(?VALUE_MAX, ?VALUES_SIZE div max(1, length(Events))),
    Detailed = fun() ->
        [maps:merge(Row, value(Id, Event, Max))
         || {Row, Event} <- lists:zip(without_values(Events, true), Events)]
    end,
    Result = case quorate_server_details:may_be_isolated(Id) of
                 true -> isolated;
                 false -> quorate_bounded:run(Detailed, ?VALUES_MS, [])
             end,
    case Result of
        {ok, Rows} -> Rows;
        _ -> rows(Id, Events, false)
    end.

%% All rows together name at most as many steps in doubt as there can be rows.
without_values(Events, HasDetails) ->
    Share = ?ROWS_MAX div max(1, length([Event || #{in_doubt := _} = Event <- Events])),
    [maps:merge(row(Event, HasDetails), in_doubt(Event, Share, HasDetails)) || Event <- Events].

in_doubt(#{in_doubt := Steps}, Max, HasDetails) ->
    quorate_job_rows:in_doubt(Steps, Max, HasDetails);
in_doubt(#{}, _, _) ->
    #{}.

row(#{event := queued, limit := _} = Event, HasDetails) ->
    maps:merge(row(maps:remove(limit, Event), HasDetails),
               quorate_limit_rows:event(Event, HasDetails));
row(Event, HasDetails) -> maps:filtermap(fun(Key, Each) -> field(Key, Each, HasDetails) end, Event).

field(Key, _, _) when Key =:= event; Key =:= cause; Key =:= outcome; Key =:= id -> true;
field(next_step_in_doubt, _, _) -> true;
field(Key, Name, HasDetails) when Key =:= job; Key =:= name; Key =:= signal ->
    {true, quorate_job_rows:name(Name, HasDetails)};
field(Key, Version, _) when Key =:= version; Key =:= to ->
    {true, quorate_server_details:version(Version)};
field(Key, Text, _) when Key =:= function; Key =:= reason ->
    {true, quorate_untrusted:text(Text, ?TEXT_MAX)};
%% An isolated server may have stored anything as a number.
field(Key, Number, _) when Key =:= at; Key =:= until; Key =:= run; Key =:= duration ->
    is_integer(Number) andalso abs(Number) < 1 bsl 53;
field(_, _, _) -> false.

value(_, #{value := {'$quorate_isolated', _}}, _) ->
    #{};
value(_, #{event := state, truncated := true}, _) ->
    #{};
value(Id, #{event := state, value := Saved, vsn := Vsn, version := Version}, Max) ->
    try quorate_server_details:load(Id, quorate_server_value:wrap(Vsn, Saved), Version) of
        {ok, State} -> #{value => quorate_user_term:text(State, Max)};
        {error, _} -> #{}
    catch
        _:_ -> #{}
    end;
value(_, #{event := Kind, value := Value}, Max) ->
    #{value => quorate_job_rows:event_value(Kind, Value, Max)};
value(_, _, _) ->
    #{}.
