%% SPDX-License-Identifier: Apache-2.0
%% An isolated server that saves the largest state of a shape that it may save, and has to load it.
-module(ct_shapes).
-behaviour(quorate_server).

-export([all/0, largest/2]).
-export([options/0, init/1, handle_call/3, '__struct__'/0]).

-define(WAIT_MS, 60000).
-define(MEMORY, 192).

all() -> [rows, structs, text, nils, tuple, map, deep, binaries, floats].

%% Runs on a worker. Returns the units of the state, and the bytes of their encoding.
largest(server, Shape) ->
    Server = {?MODULE, atom_to_binary(Shape)},
    Call = fun(Request) -> quorate_server:call(Server, Request, ?WAIT_MS) end,
    Units = descend(fun(Units) ->
        case quorate_ct:retry(put, [no_quorum], fun() -> Call({put, Shape, Units}) end) of
            {ok, ok} -> true;
            {error, {not_saved, {limit, size}}} -> false
        end
    end, first(Shape)),
    reloaded(quorate_server:id(Server), Shape, Units, fun() -> Call(digest) end);
largest(plain, Shape) ->
    {ok, _} = ct_isolated:create(Shape, #{memory => ?MEMORY}, #{checkpoint => manual}),
    Units = descend(fun(Units) ->
        case ct_isolated:run(Shape, fun() -> save(Shape, Units) end) of
            {ok, _} -> true;
            {error, {badarg, state}} -> false
        end
    end, first(Shape)),
    reloaded(Shape, Shape, Units, fun() -> quorate:call(Shape, digest, ?WAIT_MS) end).

save(Shape, Units) ->
    true = garbage_collect(),
    quorate:replicate_state(state(Shape, Units), #{timeout => ?WAIT_MS}).

%% A third above the limit of OTP 25, which leaves the most memory.
first(Shape) -> 22 * 1048576 * 100 div (8 * erts_debug:flat_size(state(Shape, 100))).

descend(IsSaved, Units) ->
    case IsSaved(Units) of
        true -> Units;
        false -> descend(IsSaved, Units * 9 div 10)
    end.

reloaded(Id, Shape, Units, Digest) ->
    true = Units < first(Shape),
    _ = quorate:sleep(Id),
    true = quorate_ct:await(asleep, fun() ->
        [sleeping] =:= [Status || {ok, #{status := Status}} <- [quorate:sandbox(Id)]]
    end),
    State = state(Shape, Units),
    {Shape, {ok, Expected}} = {Shape, Digest()},
    Expected = erlang:phash2(State),
    ok = quorate:stop_sandbox(Id),
    {Units, erlang:external_size(State)}.

%% Most of them share their parts, so that the writer needs less memory than a load.
state(rows, Units) -> lists:duplicate(Units, #{id => 1, name => <<"user">>, tags => [a]});
state(structs, Units) -> maps:from_keys(lists:seq(1, Units), '__struct__'());
state(text, Units) -> lists:duplicate(Units, lists:duplicate(100, $a));
state(nils, Units) -> lists:duplicate(Units, []);
state(tuple, Units) -> erlang:make_tuple(Units, []);
state(map, Units) -> lists:duplicate(Units, maps:from_keys(lists:seq(1, 33), []));
state(deep, Units) -> lists:duplicate(Units, lists:foldl(fun(_, In) -> {In} end, [], "nested"));
state(binaries, Units) -> lists:duplicate(Units, binary:copy(<<1>>, 65));
state(floats, Units) -> lists:duplicate(Units, {0.5, 1 bsl 64}).

'__struct__'() -> #{'__struct__' => ?MODULE, name => <<"some name">>, tags => [a, b, c]}.

options() -> #{isolation => ct_isolated:policy(#{memory => ?MEMORY})}.

init(_) -> {ok, []}.

handle_call({put, Shape, Units}, _, _) ->
    true = garbage_collect(),
    {reply, ok, state(Shape, Units)};
handle_call(digest, _, State) ->
    {reply, erlang:phash2(State), State}.
