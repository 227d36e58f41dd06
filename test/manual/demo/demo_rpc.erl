%% SPDX-License-Identifier: Apache-2.0
%% Calls by rpc, which a demonstration can show as a shell would.
-module(demo_rpc).

-export([call/1, show/1, show_on/2, show_when/2, at_once/1, print/2]).

-type call() :: {node(), module(), atom(), [term()]}.

-define(WAIT_MS, 60000).
%% Only these keys of a result are shown.
-define(KEYS, [worker, quorum, leader, members_up, verdict]).

%% On a busy machine there can be an election at any time, and a worker can lose its lease. So this
%% repeats the call after the errors that these cause.
-spec call(call()) -> term().
call(Call) -> repeat(Call, fun is_final/1).

is_final({error, {Reason, _}}) ->
    is_final({error, Reason});
is_final({error, Reason}) ->
    not lists:member(Reason, [no_quorum, timeout, ended, not_saved, busy, moving, no_capacity,
                              worker_not_ready]);
is_final(_) ->
    true.

-spec show(call()) -> term().
show(Call) -> print(Call, call(Call)).

%% Makes the call from another node.
-spec show_on(node(), call()) -> term().
show_on(Caller, Call) ->
    [Name, _] = string:split(atom_to_list(Caller), "@"),
    print(Name, Call, erpc:call(Caller, ?MODULE, call, [Call])).

%% Repeats the call until it has this result, or one that the function accepts. Fails otherwise.
-spec show_when(call(), fun((term()) -> boolean()) | term()) -> term().
show_when(Call, Accepts) when is_function(Accepts) -> print(Call, repeat(Call, Accepts));
show_when(Call, Wanted) -> show_when(Call, fun(Result) -> Result =:= Wanted end).

-spec at_once([call()]) -> [term()].
at_once(Calls) ->
    Requests = [erpc:send_request(node(), ?MODULE, call, [Call]) || Call <- Calls],
    lists:map(fun erpc:receive_response/1, Requests).

-spec print(call(), Result) -> Result.
print(Call, Result) -> print("", Call, Result).

print(Prompt, {Node, Module, Function, Args}, Result) ->
    Shown = [Arg || Arg <- lists:map(fun without_timeout/1, Args), Arg =/= none],
    demo_words:say("   ~s> rpc:call(~p, ~p, ~p, ~ts).~n     ~ts",
                   [Prompt, Node, Module, Function, text(Shown), text(Result)]),
    Result.

repeat({Node, Module, Function, Args} = Call, Accepts) ->
    test_cluster:await(Call, fun() ->
        Result = rpc:call(Node, Module, Function, Args, 2 * ?WAIT_MS),
        case Accepts(Result) of
            true -> {true, Result};
            false -> {got, Result}
        end
    end, ?WAIT_MS).

without_timeout(#{timeout := _} = Options) when map_size(Options) =:= 1 -> none;
without_timeout(#{} = Options) -> maps:remove(timeout, Options);
without_timeout(Arg) -> Arg.

text(#{kind := _, object := _} = Violation) ->
    ["#{", pairs(maps:with([kind, object], Violation)), ", ...}"];
text([{Module, Function, Args, [{file, _} | _]} | _Stack]) ->
    ["[{", texts([Module, Function, Args]), ", ...}, ...]"];
text([#{} | _] = Maps) ->
    ["[", lists:join(",\n      ", lists:map(fun text/1, Maps)), "]"];
text(Map) when is_map(Map) ->
    case maps:with(?KEYS, Map) of
        Main when map_size(Main) > 0 -> ["#{", pairs(Main), ", ...}"];
        _ -> ["#{", pairs(Map), "}"]
    end;
text(Tuple) when is_tuple(Tuple) ->
    ["{", texts(tuple_to_list(Tuple)), "}"];
text([First | _] = List) when not is_integer(First) ->
    ["[", texts(List), "]"];
text(Term) ->
    io_lib:format("~0tp", [Term]).

texts(Terms) -> lists:join(", ", lists:map(fun text/1, Terms)).

pairs(Map) ->
    lists:join(", ", [[text(Key), " => ", text(Value)] || {Key, Value} <- maps:to_list(Map)]).
