%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The application. Without configuration it starts a member beside this node, and
%% attaches this node as a worker.
-module(quorate_app).
-behaviour(application).

-export([start/2, stop/1, settings/1]).

-spec start(application:start_type(), term()) -> {ok, pid()} | {error, term()}.
start(_, _) ->
    Settings = settings([]),
    case autostart(Settings) of
        true -> quorate_sup:start_link(Settings);
        false -> quorate_sup:start_empty();
        {error, Text} -> {error, Text}
    end.

-spec stop(term()) -> ok.
stop(_) ->
    ok.

%% @doc Returns the settings of the application's environment, with these in their place.
-spec settings(quorate_config:settings() | map()) -> quorate_config:settings() | term().
settings(Given) ->
    _ = application:load(quorate),
    Environment = [Setting || {Key, _} = Setting <- application:get_all_env(quorate),
                              Key =/= included_applications, not is_epmd_flag(Key)],
    try maps:from_list(pairs(Given)) of
        Map ->
            Set = maps:filter(fun(_, Value) -> Value =/= nil end, Map),
            maps:to_list(maps:merge(maps:from_list(Environment), Set))
    catch
        error:_ -> Given % quorate_config says what is wrong with it
    end.

%% Internals

autostart(Settings) ->
    Given = proplists:get_value(autostart, Settings, true),
    case quorate_setting:normalize([{autostart, Given}]) of
        {ok, []} -> true;
        {ok, [{autostart, Start}]} when is_boolean(Start) -> Start;
        _ -> {error, lists:flatten(io_lib:format("quorate: autostart is true or false, not ~0tp",
                                                 [Given]))}
    end.

pairs(Given) when is_map(Given) -> maps:to_list(Given);
pairs(Given) -> Given.

%% Flags of {@link quorate_epmd}, which the kernel reads before any application runs. They
%% look like settings of this application.
is_epmd_flag(Key) ->
    (Key =:= epmd_nodes orelse Key =:= epmd_fallback)
        andalso lists:any(fun([Flag | _]) -> Flag =:= atom_to_list(Key);
                             ([]) -> false
                          end, flags(init:get_argument(quorate))).

flags({ok, Flags}) -> Flags;
flags(error) -> [].
