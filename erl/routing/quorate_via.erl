%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The callbacks of `{via, quorate, Name}', for registered names and for sandboxes.
-module(quorate_via).

-export([register_name/2, whereis_name/1, unregister_name/1, send/2]).

%% @doc See {@link quorate:register_name/2}.
-spec register_name(quorate:name(), pid()) -> yes | no.
register_name({quorate_sandbox, _, _}, _) ->
    no;
register_name(Name, Pid) when is_pid(Pid) ->
    case quorate_name_client:register(Name, Pid, #{}) of
        {ok, _} -> yes;
        {error, _} -> no
    end.

%% @doc See {@link quorate:whereis_name/1}. Only tail calls may lead to the lookup, which examines
%% the stack ({@link quorate_lookup_caller}).
-spec whereis_name(quorate:name()) -> pid() | undefined.
whereis_name({quorate_sandbox, Id, Timeout}) ->
    quorate_locator:process(quorate_input:id(Id), Timeout);
whereis_name(Name) ->
    quorate_lookup:name(Name).

%% @doc See {@link quorate:unregister_name/1}.
-spec unregister_name(quorate:name()) -> ok.
unregister_name({quorate_sandbox, _, _}) ->
    ok;
unregister_name(Name) ->
    case quorate_client:whereis(Name) of
        {ok, Pid, _} -> _ = quorate_name_client:unregister(Name, Pid), ok;
        {error, _} -> ok
    end.

%% @doc See {@link quorate:send/2}.
-spec send(quorate:name(), term()) -> pid().
send(Name, Message) ->
    case receiver(Name) of
        undefined -> exit({badarg, {Name, Message}});
        Pid -> Pid ! Message, Pid
    end.

%% Internals

receiver({quorate_sandbox, _, _} = Name) -> whereis_name(Name);
receiver(Name) -> quorate_lookup:receiver(Name).
