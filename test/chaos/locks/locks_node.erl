%% SPDX-License-Identifier: Apache-2.0
%% What a plain node does: it has only OTP and this module. Its holders are as careless as the
%% promise allows. They renew late or fall silent, and write until they are refused.
%%
%% Each call goes into the node's history before it is sent, and again with its result. Times are
%% microseconds of CLOCK_MONOTONIC, which all hosts share.
-module(locks_node).

-export([main/1, ids/0, open_history/1, call/3, read_history/1]).

-export_type([call/0, request/0]).

-type request() :: {acquire, TtlMs :: pos_integer()}
                 | {renew | release | await, Epoch :: pos_integer()}
                 | {write, Epoch :: pos_integer(), Seq :: pos_integer(), Value :: term()}
                 | {write, Value :: term()}
                 | read.
-type call() :: #{id := atom(), request := request(), result := term(), otp := string(),
                  sent := integer(), ended := integer() | infinity}.

-record(client, {id :: atom(), members :: [node()], history :: file:fd()}).
-record(lock, {epoch :: pos_integer(), ttl :: pos_integer(), seq = 1 :: pos_integer(),
               renew_at :: integer()}).

-define(PATIENCE_MS, 2500).

%% `free' is only written without an epoch. So is `taken', until holders come for it.
-spec ids() -> [atom()].
ids() -> [first, second, free, taken].

%% The arguments: the history's file, a seed, the time of the first holder of `taken', members.
-spec main([string()]) -> no_return().
main([File, Seed, TakenAt | Names]) ->
    non_existing = code:which(quorate),
    Members = [list_to_atom(Name) || Name <- Names],
    Jobs = [{first, fun compete/1}, {second, fun compete/1},
            {free, fun share/1}, {taken, fun share/1},
            {first, fun watch/1},
            {taken, fun(Client) -> sleep_until(list_to_integer(TakenAt)), compete(Client) end}],
    _ = [spawn_monitor(fun() ->
             _ = rand:seed(exsss, erlang:phash2({Seed, Number})),
             Client = #client{id = Id, members = Members, history = open_history(File)},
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

compete(Client) ->
    Ttl = 900 + 100 * rand:uniform(11),
    Sent = now_us(),
    case ask(Client, {acquire, Ttl}) of
        {ok, #{epoch := Epoch}} ->
            hold(Client, #lock{epoch = Epoch, ttl = Ttl, renew_at = renewal_time(Sent, Ttl)}),
            pause(300);
        {error, {locked, #{epoch := Epoch}}} ->
            ask(Client, {await, Epoch});
        _ ->
            pause(100)
    end.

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
    Key = new_value(),
    ok = record(History, Key, #{id => Id, request => Request, sent => now_us(), ended => infinity,
                                result => no_answer, otp => erlang:system_info(otp_release)}),
    Result = send(pick([rpc, gen_server]), Member, function_of(Id, Request),
                  pick([20, ?PATIENCE_MS, ?PATIENCE_MS, 300, 300, 300])),
    ok = record(History, Key, #{ended => now_us(), result => Result}),
    Result.

function_of(Id, {acquire, Ttl}) -> {quorum_manager, acquire_lock, [Id, #{ttl => Ttl}]};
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

%% Histories

-spec open_history(file:filename()) -> file:fd().
open_history(File) ->
    {ok, History} = file:open(File, [append, raw]),
    History.

%% One system call for each line, so that a kill loses no call that was sent.
record(History, Key, Fields) ->
    file:write(History, iolist_to_binary(io_lib:format("~w.~n", [{Key, Fields}]))).

%% A line that is being written is left out.
-spec read_history(file:filename()) -> [call()].
read_history(File) ->
    {ok, Text} = file:read_file(File),
    Add = fun(Line, Calls) ->
        {ok, Tokens, _} = erl_scan:string(binary_to_list(Line)),
        {ok, {Key, Fields}} = erl_parse:parse_term(Tokens),
        Calls#{Key => maps:merge(maps:get(Key, Calls, #{}), Fields)}
    end,
    maps:values(lists:foldl(Add, #{}, lists:droplast(binary:split(Text, <<"\n">>, [global])))).

%% Unique among all nodes and their restarts.
new_value() ->
    {list_to_integer(os:getpid()), erlang:unique_integer([positive, monotonic])}.

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

pause(LongestMs) -> timer:sleep(rand:uniform(LongestMs)).

sleep_until(Us) -> timer:sleep(max(0, Us - now_us()) div 1000).

now_us() ->
    Source = erlang:system_info(os_monotonic_time_source),
    erlang:convert_time_unit(proplists:get_value(time, Source), native, microsecond).
