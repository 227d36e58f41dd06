%% SPDX-License-Identifier: Apache-2.0
%% What a plain node does: it has only OTP and this folder. Its holders are as careless as the
%% promise allows. They renew late or fall silent, and write until they are refused.
-module(locks_node).

-export([main/1, ids/0, ids_with_states/0, call/3]).

-import(locks_history, [new_value/0, now_us/0]).

-type request() :: {acquire, Options :: map()}
                 | {renew | release | await, Epoch :: pos_integer()}
                 | {write, Epoch :: pos_integer(), Seq :: pos_integer(), Value :: term()}
                 | {write, Value :: term()}
                 | read.

-record(client, {id :: atom(), members :: [node()], history :: file:fd()}).
-record(lock, {epoch :: pos_integer(), ttl :: pos_integer(), seq = 1 :: pos_integer(),
               is_ephemeral :: boolean(), renew_at :: integer()}).

-define(PATIENCE_MS, 2500).
-define(LINE_LENGTH, 4).

%% `brief' and `line' are always ephemeral.
-spec ids() -> [atom()].
ids() -> [brief, line | ids_with_states()].

%% `free' is only written without an epoch. So is `taken', until holders come for it.
-spec ids_with_states() -> [atom()].
ids_with_states() -> [first, second, free, taken].

%% The arguments: the history's file, a seed, the time of the first holder of `taken', members.
-spec main([string()]) -> no_return().
main([File, Seed, TakenAt | Names]) ->
    non_existing = code:which(quorate),
    Members = [list_to_atom(Name) || Name <- Names],
    Jobs = [{first, fun compete/1}, {second, fun compete/1},
            {brief, fun compete/1}, {line, fun line_up/1},
            {free, fun share/1}, {taken, fun share/1},
            {first, fun watch/1},
            {taken, fun(Client) -> sleep_until(list_to_integer(TakenAt)), compete(Client) end}],
    _ = [spawn_monitor(fun() ->
             _ = rand:seed(exsss, erlang:phash2({Seed, Number})),
             Client = #client{id = Id, members = Members, history = locks_history:open(File)},
             forever(fun() -> Job(Client) end)
         end) || {Number, {Id, Job}} <- lists:enumerate(Jobs)],
    receive
        {'DOWN', _, process, _, Reason} ->
            io:format("a client has crashed: ~p~n", [Reason]),
            halt(1)
    end.

forever(Step) ->
    _ = Step(),
    forever(Step).

%% Holders and standbys

compete(#client{id = Id} = Client) ->
    Ttl = 900 + 100 * rand:uniform(11),
    Sent = now_us(),
    case ask(Client, {acquire, (options(Id))#{ttl => Ttl}}) of
        {ok, #{epoch := Epoch} = Grant} ->
            RenewAt = renewal_time(Sent + 1000 * maps:get(waited, Grant, 0), Ttl),
            hold(Client, #lock{epoch = Epoch, ttl = Ttl, renew_at = RenewAt,
                               is_ephemeral = maps:get(ephemeral, Grant, false)}),
            pause(300);
        {error, {locked, #{epoch := Epoch}}} ->
            ask(Client, {await, Epoch});
        _ ->
            pause(100)
    end.

%% An ephemeral acquisition of `second' must not delete its state.
options(second) -> pick([#{}, #{wait => 200}, #{wait => 2000}, #{wait => 2000, ephemeral => true}]);
options(brief) -> #{wait => pick([0, 200, 2000, 2000]), ephemeral => true};
options(_) -> #{}.

renewal_time(Sent, Ttl) ->
    Sent + Ttl * pick([200, 300, 500, 900, 1000, 1030, 1100]).

hold(Client, #lock{renew_at = RenewAt} = Lock) ->
    pause(80),
    case now_us() >= RenewAt of
        true -> renew(Client, Lock);
        false -> use(Client, Lock, rand:uniform(20))
    end.

use(Client, #lock{epoch = Epoch}, 1) ->
    ask(Client, {release, Epoch});
use(Client, #lock{is_ephemeral = true} = Lock, _) ->
    hold(Client, Lock);
use(Client, #lock{epoch = Epoch, seq = Seq} = Lock, _) ->
    case ask(Client, {write, Epoch, Seq, new_value()}) of
        {error, {stale_epoch, _}} -> ok;
        _ -> hold(Client, Lock#lock{seq = Seq + 1})
    end.

renew(Client, #lock{epoch = Epoch, ttl = Ttl} = Lock) ->
    Sent = now_us(),
    case {ask(Client, {renew, Epoch}), pick([continue, continue, fall_silent])} of
        {ok, continue} -> hold(Client, Lock#lock{renew_at = renewal_time(Sent, Ttl)});
        {ok, fall_silent} -> ok;
        {{error, expired}, _} -> ok;
        _ -> hold(Client, Lock)
    end.

%% Waiters in a known order

%% One process sends them to the leader, so they arrive in this order. The call `{stayed, Line}'
%% tells whether that member has led all the time.
line_up(#client{members = Members} = Client) ->
    pause(1000),
    case leadership(pick(Members)) of
        {Leader, _} = Leadership when Leader =/= undefined -> line_up(Client, Leadership);
        _ -> ok
    end.

line_up(#client{id = Id, history = History} = Client, {Leader, _} = Leadership) ->
    Line = new_value(),
    Request = {acquire, #{ttl => 1000, wait => 2000, ephemeral => true}},
    Send = fun(Place, Sent) ->
        Key = locks_history:begin_call(History,
                                       #{id => Id, request => Request, place => {Line, Place}}),
        gen_server:send_request({quorate, Leader}, function_of(Id, Request), Key, Sent)
    end,
    Sent = lists:foldl(Send, gen_server:reqids_new(), lists:seq(1, ?LINE_LENGTH)),
    ok = take_turns(Client, Leader, Sent),
    locks_history:call(History, #{id => Id, request => {stayed, Line}},
                       fun() -> leadership(Leader) =:= Leadership end).

take_turns(#client{id = Id, history = History} = Client, Leader, Sent) ->
    case gen_server:receive_response(Sent, ?PATIENCE_MS, true) of
        {{reply, Result}, Key, Others} ->
            _ = locks_history:end_call(History, Key, Result),
            _ = [call(History, Leader, {Id, {release, Epoch}})
                 || {ok, #{epoch := Epoch}} <- [Result]],
            take_turns(Client, Leader, Others);
        {{error, {noconnection, _}}, _, Others} ->
            take_turns(Client, Leader, Others);
        End when End =:= no_request; End =:= timeout ->
            ok
    end.

leadership(Member) ->
    case rpc:call(Member, quorate, status, [], 300) of
        #{leader := Leader, term := Term} -> {Leader, Term};
        {badrpc, _} -> unknown
    end.

%% Without a lock

share(Client) ->
    _ = ask(Client, pick([read, {write, new_value()}])),
    pause(150).

watch(Client) ->
    _ = ask(Client, read),
    pause(150).

%% Calls

ask(#client{id = Id, members = Members, history = History}, Request) ->
    call(History, pick(Members), {Id, Request}).

-spec call(file:fd(), node(), {atom(), request()}) -> term().
call(History, Member, {Id, Request}) ->
    locks_history:call(History, #{id => Id, request => Request}, fun() ->
        send(pick([rpc, gen_server]), Member, function_of(Id, Request), patience(Request))
    end).

patience({acquire, #{wait := _}}) -> pick([20, 300, ?PATIENCE_MS, ?PATIENCE_MS, ?PATIENCE_MS]);
patience(_) -> pick([20, ?PATIENCE_MS, ?PATIENCE_MS, 300, 300, 300]).

function_of(Id, {acquire, Options}) -> {quorum_manager, acquire_lock, [Id, Options]};
function_of(Id, {renew, Epoch}) -> {quorum_manager, renew_lock, [Id, Epoch]};
function_of(Id, {release, Epoch}) -> {quorum_manager, release_lock, [Id, Epoch]};
function_of(Id, {await, Epoch}) -> {quorum_manager, await_unlock, [Id, Epoch]};
function_of(Id, {write, Value}) -> {state_replicator, replicate_state, [Id, Value]};
function_of(Id, read) -> {state_replicator, recover_state, [Id]};
function_of(Id, {write, Epoch, Seq, Value}) ->
    {state_replicator, replicate_state, [Id, Epoch, Value, #{seq => Seq}]}.

send(rpc, Member, {Module, Function, Args}, Timeout) ->
    case rpc:call(Member, Module, Function, Args, Timeout) of
        {badrpc, Reason} when Reason =:= timeout; Reason =:= nodedown -> no_answer;
        Result -> Result
    end;
send(gen_server, Member, Call, Timeout) ->
    try
        gen_server:call({quorate, Member}, Call, Timeout)
    catch
        exit:{timeout, _} -> no_answer;
        exit:{{nodedown, _}, _} -> no_answer
    end.

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

pause(LongestMs) -> timer:sleep(rand:uniform(LongestMs)).

sleep_until(Us) -> timer:sleep(max(0, Us - now_us()) div 1000).
