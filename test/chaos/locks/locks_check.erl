%% SPDX-License-Identifier: Apache-2.0
%% What must hold of the calls of all nodes, and the proof that these checks can fail.
-module(locks_check).

-export([violations/1, missed_forgeries/1, counts/1]).

-type violation() :: {unexpected_answer | overlap | not_linearizable, Id :: atom(), term()}.

-spec violations([locks_node:call()]) -> [violation()].
violations(Calls) ->
    [{unexpected_answer, Id, Call} || #{id := Id} = Call <- Calls, not is_expected(Call)]
    ++ lists:append([overlaps(Id, Own) ++ nonlinear(Id, Own) || {Id, Own} <- by_id(Calls)]).

by_id(Calls) ->
    maps:to_list(maps:groups_from_list(fun(#{id := Id}) -> Id end, Calls)).

is_expected(#{request := Request, result := Result}) ->
    is_unclear(Result) orelse is_answer(Request, Result).

is_unclear({error, Reason}) -> lists:member(Reason, [timeout, no_quorum, busy]);
is_unclear(Result) -> Result =:= no_answer.

is_answer({acquire, Ttl}, {ok, #{epoch := _, ttl := Ttl}}) -> true;
is_answer({acquire, _}, {error, {locked, #{epoch := _, holder := _}}}) -> true;
is_answer({renew, _}, {error, expired}) -> true;
is_answer({Kind, _}, ok) -> lists:member(Kind, [renew, release, await]);
is_answer({write, Epoch, Seq, _}, {ok, #{version := {Epoch, Seq}}}) -> true;
is_answer({write, _, _, _}, {error, expired}) -> true;
is_answer({write, Epoch, _, _}, {error, {stale_epoch, Current}}) -> Current > Epoch;
is_answer({write, _}, {ok, #{version := _}}) -> true;
is_answer({write, _}, {error, {badarg, needs_epoch}}) -> true;
is_answer(read, {ok, _, _}) -> true;
is_answer(read, {error, not_found}) -> true;
is_answer(_, _) -> false.

%% Promised times

%% A holder may act from the answer to its acquisition, until `ttl' after it sent its last
%% successful request, or until it sends its release. Ordered by epoch.
promises(Calls) ->
    Renewed = [{Epoch, Sent} || #{request := {renew, Epoch}, result := ok, sent := Sent} <- Calls],
    Last = maps:from_list(lists:sort(Renewed)),
    Released = maps:from_list([{Epoch, Sent}
                               || #{request := {release, Epoch}, sent := Sent} <- Calls]),
    lists:sort([{Epoch, Ended, min(maps:get(Epoch, Last, Sent) + 1000 * Ttl,
                                   maps:get(Epoch, Released, infinity))}
                || #{request := {acquire, Ttl}, result := {ok, #{epoch := Epoch}},
                     sent := Sent, ended := Ended} <- Calls]).

%% Neither a later holder nor a standby may learn earlier that the lock has ended.
overlaps(Id, Calls) ->
    Promises = promises(Calls),
    Awaited = [{Epoch, Ended}
               || #{request := {await, Epoch}, result := ok, ended := Ended} <- Calls],
    [{overlap, Id, #{epoch => Epoch, granted => Other, us => Until - From}}
     || {Epoch, _, Until} = Promise <- Promises, {Other, From, _} <- Promises -- [Promise],
        Other >= Epoch, From < Until]
    ++ [{overlap, Id, #{epoch => Epoch, awaited => Other, us => Until - Ended}}
        || {Epoch, _, Until} <- Promises, {Other, Ended} <- Awaited, Other =:= Epoch,
           Ended < Until].

%% States

nonlinear(Id, Calls) ->
    Seen = lists:sort([{Ended, Value} || #{ended := Ended} = Call <- Calls, Value <- found(Call)]),
    FirstSeen = maps:from_list([{Value, Ended} || {Ended, Value} <- lists:reverse(Seen)]),
    case locks_linear:check(lists:append([operation(Call, FirstSeen) || Call <- Calls])) of
        ok -> [];
        {error, Stuck} -> [{not_linearizable, Id, Stuck}]
    end.

found(#{request := read, result := {ok, Value, _}}) -> [Value];
found(#{request := read, result := {error, not_found}}) -> [none];
found(#{request := {acquire, _}, result := {ok, Lock}}) -> [maps:get(state, Lock, none)];
found(_) -> [].

operation(#{request := read, sent := Sent, ended := Ended} = Call, _) ->
    [{Sent, Ended, {read, Value}} || Value <- found(Call)];
operation(#{request := {acquire, _}, result := {ok, #{epoch := Epoch}}} = Call, _) ->
    #{sent := Sent, ended := Ended} = Call,
    [{Sent, Ended, {acquire, Epoch, Value}} || Value <- found(Call)];
operation(#{request := {write, _}, result := {error, Reason}}, _) when Reason =/= timeout ->
    [];
operation(#{request := {write, Value}} = Call, FirstSeen) ->
    write(Call, {write, Value}, maps:find(Value, FirstSeen));
operation(#{request := {write, Epoch, Seq, Value}} = Call, FirstSeen) ->
    write(Call, {write, {Epoch, Seq}, Value}, maps:find(Value, FirstSeen));
operation(_, _) ->
    [].

%% A write that failed may have reached a replica. It counts only if somebody saw its value.
write(#{result := {ok, _}, sent := Sent, ended := Ended}, Effect, _) -> [{Sent, Ended, Effect}];
write(#{sent := Sent}, Effect, {ok, SeenAt}) -> [{Sent, max(Sent, SeenAt), Effect}];
write(_, _, error) -> [].

%% Whether the checks can fail

%% Each forgery adds a fault to the end of a real history. Returns those that pass.
-spec missed_forgeries([locks_node:call()]) -> [atom()].
missed_forgeries(AllCalls) ->
    Calls = [Call || #{id := first} = Call <- AllCalls],
    Now = lists:max([Ended || #{ended := Ended} <- Calls, is_integer(Ended)]),
    [{First, _, _} | _] = Promises = promises(Calls),
    {Last, _, _} = lists:last(Promises),
    Forgeries =
        [{stale_read, not_linearizable, [{read, {error, not_found}}]},
         {empty_start, not_linearizable, [{{acquire, 1}, {ok, #{epoch => Last + 1, ttl => 1}}}]},
         {former_holder, not_linearizable,
          [{{write, First, 9999, late}, no_answer}, {read, {ok, late, {First, 9999}}}]},
         {no_epoch, not_linearizable, [{{write, unowned}, {ok, #{version => {Last + 1, 1}}}}]},
         {late_renewal, overlap, [{{renew, First}, ok}]},
         {wrong_answer, unexpected_answer, [{read, {error, state_lost}}]}],
    Unreleased = [Call || #{request := Request} = Call <- Calls, Request =/= {release, First}],
    [Name || {Name, Kind, Forged} <- Forgeries,
             not lists:keymember(Kind, 1, violations(forge(Forged, Now) ++ Unreleased)
                                          -- violations(Unreleased))].

forge(Forged, Now) ->
    [#{id => first, request => Request, result => Result, otp => "",
       sent => Now + 2 * Number, ended => Now + 2 * Number + 1}
     || {Number, {Request, Result}} <- lists:enumerate(Forged)].

%% What the nodes of each release of OTP have achieved.
-spec counts([locks_node:call()]) -> #{{Otp :: string(), atom()} => pos_integer()}.
counts(Calls) ->
    Keys = [{Otp, kind_of(Request, Result)}
            || #{otp := Otp, request := Request, result := Result} <- Calls],
    maps:map(fun(_, Same) -> length(Same) end, maps:groups_from_list(fun(Key) -> Key end, Keys)).

kind_of({acquire, _}, {ok, _}) -> grants;
kind_of({renew, _}, ok) -> renewals;
kind_of({await, _}, ok) -> waits;
kind_of({write, _, _, _}, {ok, _}) -> writes;
kind_of({write, _}, {ok, _}) -> writes_without_epoch;
kind_of(read, {ok, _, _}) -> reads;
kind_of(_, Result) ->
    case is_unclear(Result) of
        true -> unclear;
        false -> others
    end.
