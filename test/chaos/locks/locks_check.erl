%% SPDX-License-Identifier: Apache-2.0
%% What must hold of the calls of all nodes, and the proof that these checks can fail.
-module(locks_check).

-export([violations/2, missed_forgeries/1, counts/1]).

-type violation() :: {unexpected_answer | overlap | overtaken | runs_overlap | not_linearizable,
                      Id :: atom(), term()}.

%% How long a function may run after its frozen node has woken up.
-define(WAKING_US, 1000000).

-spec violations([locks_history:call()], [locks_faults:wake()]) -> [violation()].
violations(Calls, Wakes) ->
    [{unexpected_answer, Id, Call} || #{id := Id} = Call <- Calls, not is_expected(Call)]
    ++ lists:append([overlaps(Id, Own) ++ overtakings(Id, Own) ++ overlapping_runs(Id, Own, Wakes)
                     ++ nonlinear(Id, Own) || {Id, Own} <- by_id(Calls)]).

by_id(Calls) ->
    maps:to_list(maps:groups_from_list(fun(#{id := Id}) -> Id end, Calls)).

is_expected(#{request := Request, result := Result}) ->
    is_unclear(Result) orelse is_answer(Request, Result).

is_unclear({error, Reason}) -> lists:member(Reason, [timeout, no_quorum, busy]);
is_unclear(Result) -> Result =:= no_answer.

is_answer({acquire, #{ttl := Ttl}}, {ok, #{epoch := _, ttl := Ttl}}) -> true;
is_answer({acquire, _}, {error, {locked, #{epoch := _, holder := _}}}) -> true;
is_answer({renew, _}, {error, expired}) -> true;
is_answer({Kind, _}, ok) -> lists:member(Kind, [renew, release, await, run]);
is_answer({stayed, _}, Result) -> is_boolean(Result);
is_answer(with_lock, {ok, ok}) -> true;
is_answer(with_lock, {error, {Reason, _}}) -> lists:member(Reason, [locked, lock_lost]);
is_answer({save, _, _}, ok) -> true;
is_answer({save, Epoch, Value}, {error, _} = Error) -> is_answer({write, Epoch, 1, Value}, Error);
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
%% successful request, or until it sends its release. An acquisition counts as sent `waited' later.
%% Ordered by epoch.
promises(Calls) ->
    Renewed = [{Epoch, Sent} || #{request := {renew, Epoch}, result := ok, sent := Sent} <- Calls],
    Last = maps:from_list(lists:sort(Renewed)),
    Released = maps:from_list([{Epoch, Sent}
                               || #{request := {release, Epoch}, sent := Sent} <- Calls]),
    lists:sort([{Epoch, Ended, min(max(Began, maps:get(Epoch, Last, Began)) + 1000 * Ttl,
                                   maps:get(Epoch, Released, infinity))}
                || #{request := {acquire, _}, result := {ok, #{epoch := Epoch, ttl := Ttl} = Grant},
                     sent := Sent, ended := Ended} <- Calls,
                   Began <- [Sent + 1000 * maps:get(waited, Grant, 0)]]).

%% Neither a later holder nor a standby may learn earlier that the lock has ended.
overlaps(Id, Calls) ->
    Promises = promises(Calls),
    Awaited = [{Epoch, Ended}
               || #{request := {await, Epoch}, result := ok, ended := Ended} <- Calls],
    [{overlap, Id, #{epoch => Epoch, granted => Other, us => Until - From}}
     || {{Epoch, _, Until}, {Other, From, _}} <- overlapping(Promises)]
    ++ [{overlap, Id, #{epoch => Epoch, awaited => Other, us => Until - Ended}}
        || {Epoch, _, Until} <- Promises, {Other, Ended} <- Awaited, Other =:= Epoch,
           Ended < Until].

%% The pairs of these times, ordered by epoch, in which the later begins before the earlier ends.
overlapping([]) ->
    [];
overlapping([{_, _, Until} = First | Later]) ->
    [{First, Other} || {_, From, _} = Other <- Later, From < Until] ++ overlapping(Later).

%% The order of waiters

overtakings(Id, Calls) ->
    Stayed = maps:from_list([{Line, true}
                             || #{request := {stayed, Line}, result := true} <- Calls]),
    Turns = [{Line, Place, Epoch}
             || #{place := {Line, Place}, result := {ok, #{epoch := Epoch}}} <- Calls,
                is_map_key(Line, Stayed)],
    Lines = maps:groups_from_list(fun({Line, _, _}) -> Line end, lists:sort(Turns)),
    [{overtaken, Id, Line} || Line <- maps:values(Lines), lists:keysort(3, Line) =/= Line].

%% The functions of with_lock

overlapping_runs(Id, Calls, Wakes) ->
    Runs = lists:sort([{{Epoch, Host}, Sent, Ended}
                       || #{request := {run, Epoch}, host := Host, sent := Sent,
                            ended := Ended} <- Calls]),
    [{runs_overlap, Id, #{epoch => Epoch, next => Other, us => Until - From}}
     || {{{Epoch, Host}, _, Until}, {{Other, _}, From, _}} <- overlapping(Runs),
        not lists:any(fun({Woken, At}) ->
                          Woken =:= Host andalso At =< Until andalso Until < At + ?WAKING_US
                      end, Wakes)].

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
found(#{request := {run, _}, state := Value}) -> [Value];
found(_) -> [].

operation(#{request := read, sent := Sent, ended := Ended} = Call, _) ->
    [{Sent, Ended, {read, Value}} || Value <- found(Call)];
operation(#{request := {acquire, _}, result := {ok, #{epoch := Epoch}}} = Call, _) ->
    #{sent := Sent, ended := Ended} = Call,
    [{Sent, Ended, {acquire, Epoch, Value}} || Value <- found(Call)];
operation(#{request := {run, Epoch}, asked := Asked, sent := Began, state := Value}, _) ->
    [{Asked, Began, {acquire, Epoch, Value}}];
operation(#{request := {save, Epoch, Value}} = Call, FirstSeen) ->
    write(Call, {write, {Epoch, 1}, Value}, maps:find(Value, FirstSeen));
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
write(#{result := ok, sent := Sent, ended := Ended}, Effect, _) -> [{Sent, Ended, Effect}];
write(#{sent := Sent}, Effect, {ok, SeenAt}) -> [{Sent, max(Sent, SeenAt), Effect}];
write(_, _, error) -> [].

%% Whether the checks can fail

%% Each forgery adds a fault to the end of a real history. Returns those that pass.
-spec missed_forgeries([locks_history:call()]) -> [atom()].
missed_forgeries(AllCalls) ->
    Calls = [Call || #{id := first} = Call <- AllCalls],
    Now = lists:max([Ended || #{ended := Ended} <- Calls, is_integer(Ended)]),
    [{First, _, _} | _] = Promises = promises(Calls),
    {Last, _, _} = lists:last(Promises),
    Grant = fun(N, More) ->
        {{acquire, #{ttl => 1}}, {ok, #{epoch => Last + N, ttl => 1}}, More}
    end,
    Run = fun(N) -> {{run, Last + N}, ok, #{host => N, asked => Now, state => none,
                                            ended => Now + 100}} end,
    Forgeries =
        [{stale_read, not_linearizable, [{read, {error, not_found}}]},
         {empty_start, not_linearizable, [Grant(1, #{})]},
         {last_comes_first, overtaken,
          [Grant(1, #{place => {line, 2}}), Grant(2, #{place => {line, 1}}),
           {{stayed, line}, true}]},
         {runs_on, runs_overlap, [Run(1), Run(2)]},
         {former_holder, not_linearizable,
          [{{write, First, 9999, late}, no_answer}, {read, {ok, late, {First, 9999}}}]},
         {no_epoch, not_linearizable, [{{write, unowned}, {ok, #{version => {Last + 1, 1}}}}]},
         {late_renewal, overlap, [{{renew, First}, ok}]},
         {wrong_answer, unexpected_answer, [{read, {error, state_lost}}]}],
    Unreleased = [Call || #{request := Request} = Call <- Calls, Request =/= {release, First}],
    [Name || {Name, Kind, Forged} <- Forgeries,
             not lists:keymember(Kind, 1, violations(forge(Forged, Now) ++ Unreleased, [])
                                          -- violations(Unreleased, []))].

forge(Forged, Now) ->
    [forge_call(Call, Now + 2 * Number) || {Number, Call} <- lists:enumerate(Forged)].

forge_call({Request, Result}, Sent) ->
    forge_call({Request, Result, #{}}, Sent);
forge_call({Request, Result, More}, Sent) ->
    maps:merge(#{id => first, request => Request, result => Result, otp => "", sent => Sent,
                 ended => Sent + 1}, More).

%% What the nodes of each release of OTP have achieved.
-spec counts([locks_history:call()]) -> #{{Otp :: string() | library, atom()} => pos_integer()}.
counts(Calls) ->
    Keys = [{Otp, kind_of(Request, Result)}
            || #{otp := Otp, request := Request, result := Result} <- Calls],
    maps:map(fun(_, Same) -> length(Same) end, maps:groups_from_list(fun(Key) -> Key end, Keys)).

kind_of({acquire, _}, {ok, #{ephemeral := true}}) -> ephemeral_grants;
kind_of({acquire, _}, {ok, _}) -> grants;
kind_of({stayed, _}, true) -> lines;
kind_of(with_lock, {ok, _}) -> functions;
kind_of(with_lock, {error, {lock_lost, _}}) -> lost_locks;
kind_of({save, _, _}, ok) -> writes;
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
