%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads all processes of a tree as of one moment, at which no message is under way between
%% them. So a snapshot has both halves of a transfer or neither, and the effects of casts.
%%
%% Usually nothing has to stop for that. It reads the processes that have run, and looks at all of
%% them again: if each is waiting with an empty mailbox, and has taken no message since it was read,
%% then all readings were current when that look began. Only a tree that doesn't come to rest is
%% frozen. If some process takes more than 100 ms to stop, the others are thawed, and the next
%% attempt waits for the slow processes first. Mail that is left after their turns
%% (quorate_tree_turns) is part of the readings.
-module(quorate_tree_snapshot).

-export([take/2, take_frozen/2]).

-export_type([result/0]).

-include("quorate_tree.hrl").

%% `again': a child has to be restarted or restored first, or the wrapper has sent `interrupt'.
-type result() :: {ok | again | timeout, #tree{}}.

-define(ROUNDS, 6).
-define(LOOKS, 3).
-define(FREEZE_MS, 100).
-define(SLOW_MS, 1000).
-define(STEP_MS, 20).

-spec take(#tree{}, quorate_deadline:deadline()) -> result().
take(Tree, Until) ->
    try
        {ok, at_rest(forget_outdated(Tree), ?ROUNDS, min(Until, quorate_deadline:in(?FREEZE_MS)))}
    catch
        throw:{busy, Last} -> attempt(Last, {[], quorate_freeze:new()}, turns(Last, never), Until);
        throw:{again, Last} -> {again, Last}
    end.

%% @doc Takes the last snapshot before a stop. After `ok' the tree stays frozen.
-spec take_frozen(#tree{}, quorate_deadline:deadline()) ->
          {{ok, quorate_freeze:freeze()} | again | timeout, #tree{}}.
take_frozen(Tree, Until) ->
    New = turns(Tree, quorate_deadline:in(quorate_deadline:left(Until) div 3)),
    case frozen(Tree, quorate_freeze:new(), New, #{stop => Until, read => Until}) of
        {ok, Read, Freeze, _} -> {{ok, Freeze}, Read};
        {Failure, Last, Freeze, Turns} -> give_up(Failure, Freeze, Turns, Last)
    end.

%% Internals: a tree at rest

%% `sys:replace_state/2' and a hot code change pass no hook, but use reductions. An adapter may read
%% what others can change, such as counters.
forget_outdated(Tree) ->
    Check = fun(#proc{rule = {adapter, _}, reading = #{} = Reading} = Proc) ->
                    Proc#proc{reading = Reading#{stamp := 0}};
               (#proc{pid = Pid, reading = #{} = Reading, reductions = Before} = Proc) ->
                    case process_info(Pid, reductions) of
                        {_, Now} when Now - Before =< ?NOISE -> Proc;
                        _ -> Proc#proc{reading = Reading#{stamp := 0}}
                    end;
               (Proc) ->
                    Proc
            end,
    quorate_tree_walk:map(Check, Tree).

at_rest(Tree, 0, _) ->
    throw({busy, Tree});
at_rest(Before, Rounds, Until) ->
    Tree = poll(read_new(resting, Before, Until), Until),
    try quorate_tree_walk:map(fun(Proc) -> look(Proc, ?LOOKS) end, Tree)
    catch throw:{running, Pid} -> at_rest(forget([Pid], Tree), Rounds - 1, Until)
    end.

forget(Pids, Tree) -> change_readings(Pids, #{stamp => 0}, Tree).

change_readings([], _, Tree) ->
    Tree;
change_readings(Pids, Changes, Tree) ->
    Set = maps:from_keys(Pids, true),
    Change = fun(#proc{pid = Pid, reading = #{} = Reading} = Proc) when is_map_key(Pid, Set) ->
                     Proc#proc{reading = maps:merge(Reading, Changes)};
                (Proc) ->
                     Proc
             end,
    quorate_tree_walk:map(Change, Tree).

look(#proc{kind = Kind, rule = Rule} = Proc, _)
  when Rule =:= fresh; Kind =:= task; Kind =:= plain ->
    Proc;
look(#proc{pid = Pid} = Proc, Looks) ->
    Info = process_info(Pid, [message_queue_len, status, reductions]),
    case {Info, is_outdated(Proc) orelse is_unlisted(Proc)} of
        {[{_, 0}, {_, waiting}, {_, Reductions}], false} -> Proc#proc{reductions = Reductions};
        %% It may still be returning from its reading.
        {[{_, 0}, _, _], false} when Looks > 0 -> true = erlang:yield(), look(Proc, Looks - 1);
        _ -> throw({running, Pid})
    end.

is_outdated(#proc{rule = Rule, first = First}) when Rule =:= fresh; First =:= none -> false;
is_outdated(#proc{reading = none}) -> true;
is_outdated(#proc{first = #{stamps := Stamps}, reading = #{stamp := At}}) ->
    quorate_tree_hook:stamp(Stamps) =/= At.

is_unlisted(#proc{kind = supervisor, reading = #{stamp := At}, listed_at = Listed}) ->
    At =/= Listed;
is_unlisted(_) ->
    false.

%% Internals: reading

%% A reading may reveal further children.
read_new(Mode, Before, Until) ->
    Outdated = [Proc || Proc <- quorate_tree_walk:procs(Before), is_outdated(Proc)],
    update(read(Outdated, Mode, Before, Until), Until).

update(Before, Until) ->
    case {quorate_tree_walk:update(Before, running, Until), quorate_deadline:left(Until)} of
        {#tree{has_restarts = true} = Tree, _} -> throw({again, Tree});
        {#tree{is_complete = true} = Tree, _} -> Tree;
        {Tree, 0} -> throw({busy, Tree});
        {Tree, _} -> throw({again, Tree})
    end.

read([], _, Tree, _) ->
    Tree;
read(Procs, Mode, Tree, Until) ->
    Answers = quorate_tree_process:ask([job(Proc, Mode, Tree) || Proc <- Procs], Until),
    ByPid = maps:from_list(lists:zip([Pid || #proc{pid = Pid} <- Procs], Answers)),
    guarded(fun(#proc{pid = Pid} = Proc) when is_map_key(Pid, ByPid) ->
                    put_reading(map_get(Pid, ByPid), Proc, Until);
               (Proc) ->
                    Proc
            end, Tree).

job(#proc{pid = Pid, rule = Rule}, Given, #tree{is_idle = IsIdle, options = Options}) ->
    Then = case IsIdle of true -> shrink; false -> keep end,
    Mode = case quorate_tree_spec:carries_all(Options) of true -> Given; false -> state end,
    {Pid, fun(State) -> {Then, quorate_tree_process:read(Rule, Mode, State)} end}.

guarded(Fun, Tree) ->
    try
        quorate_tree_walk:map(Fun, Tree)
    catch
        exit:{timeout, _} -> throw({busy, Tree});
        exit:{_, {sys, _, _}} -> throw({again, Tree})
    end.

put_reading({ok, #{tables := Tables} = Given}, #proc{pid = Pid, first = First} = Proc, Until) ->
    Reading = case First of
                  #{behaviour := gen_statem} ->
                      Timeouts = quorate_tree_otp:timeouts(Pid, quorate_deadline:timeout(Until)),
                      quorate_tree_process:add_timeouts(Timeouts, First, Given);
                  #{} ->
                      Given
              end,
    Proc#proc{reading = Reading, is_saved = false,
              tables = [{Key, Table} || {Key, Table, _, _} <- Tables]};
put_reading({error, Reason}, #proc{module = Module}, _) ->
    exit({unsupported_process, Module, Reason});
put_reading(ended, Proc, _) ->
    Proc; % its supervisor tells what that means
put_reading(timeout, _, _) ->
    exit({timeout, reading}).

poll(Tree, Until) ->
    guarded(fun(Proc) ->
                    case quorate_tree_poll:is_needed(Proc) of
                        true -> quorate_tree_poll:poll(read_unstamped(Proc, Tree, Until), Until);
                        false -> Proc
                    end
            end, Tree).

%% Other behaviours may never call the hook.
read_unstamped(#proc{first = #{behaviour := other}} = Proc, Tree, Until) ->
    [Answer] = quorate_tree_process:ask([job(Proc, frozen, Tree#tree{is_idle = false})], Until),
    put_reading(Answer, Proc, Until);
read_unstamped(Proc, _, _) ->
    Proc.

%% Internals: a frozen tree

turns(#tree{options = Options} = Tree, Last) ->
    quorate_tree_turns:new([Pid || quorate_tree_spec:carries_all(Options),
                                   #proc{pid = Pid, kind = server, rule = Rule}
                                       <- quorate_tree_walk:procs(Tree), is_atom(Rule)], Last).

%% The busy servers of the last attempt stop after their present turns.
attempt(Tree, {Slow, Busy}, Before, Until) ->
    case await_slow(Slow -- busy(Busy), Busy, quorate_deadline:in(?SLOW_MS), Until) of
        {ok, Held} ->
            Ms = ?FREEZE_MS + length(servers(Tree)) div 50,
            case frozen(Tree, Held, Before, #{stop => quorate_deadline:in(Ms), read => Until}) of
                {timeout, Last, Freeze, Turns} ->
                    attempt(Last, {quorate_freeze:pids(Held), quorate_freeze:thaw_held(Freeze)},
                            Turns, Until);
                {Result, Last, Freeze, _} ->
                    ok = quorate_freeze:thaw(Freeze),
                    {Result, Last}
            end;
        {Failure, Held} ->
            give_up(Failure, Held, Before, Tree)
    end.

give_up(Failure, Freeze, Turns, Tree) ->
    ok = quorate_freeze:thaw(Freeze),
    Busy = maps:from_keys([Pid || Pid <- busy(Freeze),
                                  not quorate_tree_turns:has_taken(Pid, Turns)], true),
    Name = fun(#proc{pid = Pid} = Proc) when Failure =:= timeout, is_map_key(Pid, Busy) ->
                   Proc#proc{problems = [{no_answer, []}]};
              (Proc) ->
                   Proc
           end,
    {Failure, quorate_tree_walk:map(Name, Tree)}.

busy(Freeze) ->
    [Pid || Pid <- quorate_freeze:pids(Freeze), not quorate_freeze:is_held(Pid, Freeze)].

%% One slow process waits for another only until `Release', since that one may hang.
await_slow(New, Before, Release, Until) ->
    {Result, Freeze} = quorate_freeze:add(New, quorate_deadline:in(?STEP_MS), Before),
    Now = quorate_deadline:now_ms(),
    receive
        interrupt when Result =:= timeout -> {again, Freeze}
    after 0 ->
        if
            Now >= Until -> {timeout, Freeze};
            Result =:= ok -> {ok, Freeze};
            Now >= Release ->
                await_slow([], quorate_freeze:thaw_held(Freeze), Now + ?SLOW_MS, Until);
            true -> await_slow([], Freeze, Release, Until)
        end
    end.

servers(Tree) ->
    [Pid || #proc{pid = Pid, kind = Kind, rule = Rule} <- quorate_tree_walk:procs(Tree),
            Rule =/= fresh, Kind =/= task, Kind =/= plain].

frozen(Before, Held, Earlier, #{stop := Stop, read := Until} = Limits) ->
    Stopped = quorate_freeze:add(servers(Before) -- quorate_freeze:pids(Held), Stop, Held),
    case quorate_tree_turns:take(Stopped, Stop, Earlier) of
        {ok, Freeze, Turns} ->
            try read_frozen(quorate_tree_turns:cut_off(Turns), Before, Until) of
                Tree ->
                    case servers(Tree) -- quorate_freeze:pids(Freeze) of
                        [] -> {ok, Tree, Freeze, Turns};
                        _ -> frozen(Tree, Freeze, Turns, Limits)
                    end
            catch
                throw:{busy, Last} -> {timeout, Last, Freeze, Turns};
                throw:{again, Last} -> {again, Last, Freeze, Turns}
            end;
        {timeout, Freeze, Turns} ->
            {timeout, Before, Freeze, Turns}
    end.

read_frozen(CutOff, Before, Until) ->
    Read = read_new(frozen, forget(CutOff, forget_outdated(Before)), Until),
    change_readings(CutOff, #{is_cut_off => true}, update(poll(Read, Until), Until)).
