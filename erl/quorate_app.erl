%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The application. Without configuration it starts a member beside this node, and
%% attaches this node as a worker.
-module(quorate_app).
-behaviour(application).

-export([start/2, prep_stop/1, stop/1, start_link/1, settings/1]).

-spec start(application:start_type(), term()) -> {ok, pid()} | {error, term()}.
start(_, _) ->
    Settings = settings([]),
    case autostart(Settings) of
        true -> quorate_sup:start_link(Settings);
        false -> quorate_sup:start_empty();
        {error, Text} -> {error, Text}
    end.

-spec prep_stop(term()) -> ok.
prep_stop(_) ->
    quorate_shutdown:prepare().

-spec stop(term()) -> ok.
stop(_) ->
    quorate_stalled_ports:abandon().

%% @doc See {@link quorate:start_link/1}.
-spec start_link(quorate_app_settings:settings() | map()) -> {ok, pid()} | ignore | {error, term()}.
start_link(Given) ->
    Settings = settings(Given),
    case lists:any(fun is_of_application/1, [whereis(quorate_sup), whereis(quorate_starter)]) of
        true -> already_started(Settings =:= settings([]));
        false -> quorate_sup:start_link(Settings)
    end.

%% @doc Returns the settings of the application's environment, with these in their place.
-spec settings(quorate_app_settings:settings() | map()) -> quorate_app_settings:settings() | term().
settings(Given) ->
    _ = application:load(quorate),
    Environment = [Setting || {Key, _} = Setting <- application:get_all_env(quorate),
                              Key =/= included_applications, not is_epmd_flag(Key)],
    try maps:from_list(pairs(Given)) of
        Map ->
            Set = maps:filter(fun(_, Value) -> Value =/= nil end, Map),
            quorate_setting:hide(maps:to_list(maps:merge(maps:from_list(Environment), Set)))
    catch
        error:_ -> quorate_setting:hide(Given) % quorate_app_settings says what is wrong with it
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

is_of_application(Pid) ->
    is_pid(Pid) andalso application:get_application(Pid) =:= {ok, quorate}.

already_started(true) ->
    ignore;
already_started(false) ->
    Text = "quorate: the application quorate has already started Quorate, with other settings; "
           "set its autostart to false (config :quorate, autostart: false), or move the settings "
           "to its environment",
    case is_alive() of
        true -> {error, Text};
        false -> logger:warning(Text), ignore % Tests and tasks keep running.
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
