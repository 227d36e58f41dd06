%% SPDX-License-Identifier: Apache-2.0
%% Writes 160 states at once, and finds out which of these rounds a member's own disk has.
-module(ct_bursts).

-export([write/4, stored/2, await_gate/2]).
%% These run on the client.
-export([write_all/3, read_all/1]).

-define(IDS, [integer_to_binary(N) || N <- lists:seq(1, 160)]).

-spec write(quorate_ct:peer(), quorate_ct:member(), Round :: integer(), Size :: pos_integer()) ->
    ok.
write(Client, #{node := Node}, Round, Size) ->
    quorate_ct:call(Client, ?MODULE, write_all, [Node, Round, Size], 60000).

%% The different rounds and errors.
-spec stored(quorate_ct:peer(), quorate_ct:member()) -> [term()].
stored(Client, #{node := Node}) ->
    quorate_ct:call(Client, ?MODULE, read_all, [Node], 60000).

-spec await_gate(quorate_ct:context(), quorate_ct:member()) -> ok.
await_gate(#{work := Work} = Context, #{node := Node, port := Port}) ->
    {0, _, _} = quorate_ct:run(Context, quorate,
                               ["wait", "--for", "replicas", "--timeout", "25",
                                "--cookie-file", filename:join(Work, "cookie"),
                                "--target", lists:concat([Node, "=127.0.0.1:", Port])]),
    ok.

-spec write_all(node(), integer(), pos_integer()) -> ok.
write_all(Node, Round, Size) ->
    Write = fun(Id) ->
        quorate_ct:retry(write, [timeout, no_quorum, busy, unsupported], fun() ->
            erpc:call(Node, state_replicator, replicate_state, [Id, {Round, <<0:Size/unit:8>>}])
        end)
    end,
    Calls = [erpc:send_request(node(), fun() -> Write(Id) end) || Id <- ?IDS],
    lists:foreach(fun(Call) -> {ok, _} = erpc:receive_response(Call) end, Calls).

-spec read_all(node()) -> [term()].
read_all(Node) ->
    lists:usort([case erpc:call(Node, state_replicator, get_state, [Id]) of
                     {ok, {Round, _}, _} -> Round;
                     Other -> Other
                 end || Id <- ?IDS]).
