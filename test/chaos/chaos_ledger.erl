%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes that mix frequent checkpoints with explicit writes: counters, alone or in a
%% supervision tree. Each worker calls its counters by pid all the time, also while they stop, and
%% moves one now and then. The counters write Erlang terms to the file `callsHOST.ledger':
%%
%%   {began, Id, {Epoch, Time}, Count}    a counter starts with this count
%%   {saved, Id, {Epoch, Time}, Count}    replicate_state has acknowledged it
%%   {handed, Id, {Epoch, Time}, Count}   it stops gracefully, has answered calls up to this count,
%%                                        and Quorate has not reported a missing final checkpoint
%%
%% No counter may begin with less than an earlier `saved' or `handed'.
-module(chaos_ledger).
-behaviour(gen_server).

-export([sandboxes/0, is_ledger/1, start_callers/0, check/1, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, terminate/2]).

-define(EACH, 2).
-define(CHECKPOINT_MS, 150).
-define(CALL_MS, 10).
-define(SAVE_EVERY, 10).
-define(MOVE_MS, 4000).

%% The arguments of create_sandbox.
-spec sandboxes() -> [[term()]].
sandboxes() ->
    [[iolist_to_binary(io_lib:format("ledger-~s-~b", [Type, N])),
      #{id => ledger, start => {?MODULE, start_link, [Type]}, type => Type, restart => permanent},
      #{checkpoint => #{interval => ?CHECKPOINT_MS}}]
     || Type <- [worker, supervisor], N <- lists:seq(1, ?EACH)].

-spec is_ledger(binary()) -> boolean().
is_ledger(<<"ledger-", _/binary>>) -> true;
is_ledger(_) -> false.

%% On a worker.
-spec start_callers() -> ok.
start_callers() ->
    Ids = [Id || [Id | _] <- sandboxes()],
    _ = [spawn_link(fun() -> call(Id) end) || Id <- Ids],
    _ = spawn_link(fun() -> move(Ids) end),
    ok.

call(Id) ->
    Request = case rand:uniform(?SAVE_EVERY) of 1 -> save; _ -> add end,
    Pause = try gen_server:call(name(Id), Request) of
                _ -> rand:uniform(?CALL_MS) - 1
            catch
                exit:_ -> 10 * ?CALL_MS
            end,
    receive after Pause -> call(Id) end.

move(Ids) ->
    %% A counter must stay for a while to be shed.
    Mean = case chaos_shed:is_on() of true -> 10 * ?MOVE_MS; false -> ?MOVE_MS end,
    receive after rand:uniform(2 * Mean) -> ok end,
    _ = quorate:move_sandbox(one_of(Ids), one_of(chaos_api:workers())),
    move(Ids).

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

name(Id) -> binary_to_atom(Id).

%% The sandboxes

-spec start_link(worker | supervisor, quorate:context()) -> {ok, pid()} | {error, term()}.
start_link(worker, #{id := Id} = Context) ->
    gen_server:start_link({local, name(Id)}, ?MODULE, Context, []);
start_link(supervisor, Context) ->
    supervisor:start_link(?MODULE, {tree, Context}).

init({tree, Context}) ->
    {ok, {#{intensity => 0},
          [#{id => counter, start => {?MODULE, start_link, [worker, Context]}}]}};
init(#{state := Saved}) ->
    _ = process_flag(trap_exit, true),
    ok = chaos_shed:add_weight(),
    Count = case Saved of
                undefined -> 0;
                {ok, #{counter := Number}} -> Number;
                {ok, Number} -> Number
            end,
    ok = record(began, Count),
    {ok, Count}.

handle_call(add, _, Count) ->
    {reply, Count + 1, Count + 1};
handle_call(save, _, Count) ->
    _ = element(1, quorate:replicate_state(Count + 1)) =:= ok andalso record(saved, Count + 1),
    {reply, Count + 1, Count + 1}.

handle_cast(_, Count) ->
    {noreply, Count}.

terminate(Reason, Count) ->
    Reason =:= shutdown andalso not quorate_node_table:is_unsaved(quorate:sandbox_id())
        andalso record(handed, Count).

record(What, Count) ->
    Event = {What, quorate:sandbox_id(), {quorate:epoch(), quorate_os:clock()}, Count},
    file:write_file(os:getenv("CHAOS_CALLS") ++ ".ledger", io_lib:format("~w.~n", [Event]),
                    [append, raw]).

%% The check

-spec check(file:filename()) -> ok.
check(Work) ->
    Events = lists:append([begin {ok, Terms} = file:consult(File), Terms end
                           || File <- filelib:wildcard(filename:join(Work, "calls*.ledger"))]),
    _ = lists:foldl(fun event/2, #{}, lists:keysort(3, Events)),
    [Began, Saved, Handed] = [length([E || E <- Events, element(1, E) =:= What])
                              || What <- [began, saved, handed]],
    chaos_log:say("ledgers: ~b starts, ~b explicit writes, ~b graceful stops",
                  [Began, Saved, Handed]),
    _ = Saved > 0 orelse chaos_log:violation("no ledger has saved anything", []),
    ok.

event({began, Id, When, Count}, Promised) ->
    case Promised of
        #{Id := {Least, What}} when Count < Least ->
            chaos_log:violation("~s lost state: it began with ~b at ~w, after it had ~s ~b",
                                [Id, Count, When, What, Least]);
        #{} ->
            ok
    end,
    Promised;
event({What, Id, _, Count}, Promised) ->
    Promised#{Id => max({Count, What}, maps:get(Id, Promised, {0, What}))}.
