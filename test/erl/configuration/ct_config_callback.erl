%% SPDX-License-Identifier: Apache-2.0
%% Callbacks for the cluster's configuration, which the value of `cb.mode' tells how to fail; and
%% a sandbox that remembers the value that it has read at its start.
-module(ct_config_callback).

-export([validate/1, apply/1, applied/0, break/1, start_link/2]).

validate(#{<<"cb.low">> := Low, <<"cb.high">> := High}) when Low > High ->
    {error, low_above_high};
validate(#{<<"cb.mode">> := Mode}) ->
    act(validate, Mode);
validate(#{}) ->
    ok.

apply(Config) ->
    case persistent_term:get({?MODULE, is_broken}, false) of
        true ->
            {error, broken};
        false ->
            ok = act(apply, maps:get(<<"cb.mode">>, Config, none)),
            persistent_term:put(?MODULE, Config)
    end.

applied() -> persistent_term:get(?MODULE, none).

break(IsBroken) -> persistent_term:put({?MODULE, is_broken}, IsBroken).

start_link(Key, _Context) ->
    Value = quorate_config_sync:value(Key, none),
    {ok, spawn_link(fun() -> put(value, Value), timer:sleep(infinity) end)}.

act(Step, {Step, Node, How}) when Node =:= node() ->
    case How of
        refuse -> {error, not_here};
        crash -> error(lists:seq(1, 1000));
        hang -> timer:sleep(infinity);
        {wait_for, Pid} -> Pid ! {waiting, self()}, receive continue -> ok end;
        loop -> loop();
        nonsense -> nonsense
    end;
act(_, _) ->
    ok.

loop() -> loop().
