%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices that nobody uses a sandbox, and asks the cluster to put it to sleep.
%%
%% A process that handles a message, or a timer of its own, uses reductions; one that waits uses
%% none. So a sandbox is idle while the reductions of its processes stay the same: its child, and
%% whatever is linked with it and belongs to the sandbox. Others that look at processes, such
%% as {@link quorate_heaviest}, take a few, and so do checkpoints, which are left out:
%%
%% ```
%%   look ... look  checkpoint  look ... look ... asleep
%%       used?                     used?     used?
%% '''
%%
%% Looking at a busy sandbox costs some microseconds every 20 s. A helper does it, since a
%% process in native code may not answer.
-module(quorate_idleness).

-export([watch/4, stop/1, handle/2, start_save/2, saved/2]).
-export([look/1, save/2]).

-export_type([watch/0]).

-define(LOOK_MAX_MS, 20000).
%% Within that time {@link quorate_heaviest} takes up to 5 reductions of a process, and a look
%% one. The cheapest message takes 9.
-define(NOISE, 8).

-record(watch,
        {id :: quorate:id(),
         'after' :: pos_integer(),         % ms
         child :: pid(),
         sandbox :: pid(),                 % its own process
         since :: integer(),               % when it was last seen in use
         seen = #{} :: seen(),             % in the last look
         saves = false :: boolean(),       % a checkpoint is being taken
         looker :: {pid(), reference()} | undefined,
         timer :: reference() | undefined}).

-type watch() :: #watch{} | none.
-type seen() :: #{pid() => {Reductions :: non_neg_integer(), Messages :: non_neg_integer()}}.

%% @doc Watches the child of a sandbox in place of an earlier one. Called by the process of the
%% sandbox, which gets the messages for {@link handle/2}.
-spec watch(quorate:id(), pos_integer() | infinity, pid() | undefined, watch()) -> watch().
watch(Id, After, Child, Before) when is_integer(After), is_pid(Child) ->
    none = stop(Before),
    look_later(#watch{id = Id, 'after' = After, child = Child, sandbox = self(), since = now_ms()});
watch(_, _, _, Before) ->
    stop(Before).

-spec stop(watch()) -> none.
stop(none) ->
    none;
stop(#watch{timer = Timer} = Watch) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    _ = without_looker(Watch),
    none.

%% @doc Handles a message to the process of the sandbox, if it is one of these.
-spec handle(term(), watch()) -> watch().
handle({timeout, Timer, look}, #watch{timer = Timer, saves = true} = Watch) ->
    look_later(Watch);
handle({timeout, Timer, look}, #watch{timer = Timer} = Watch) ->
    Watch#watch{timer = undefined, looker = spawn_monitor(?MODULE, look, [Watch])};
handle({'DOWN', Ref, process, Pid, Result}, #watch{looker = {Pid, Ref}} = Watch) ->
    look_later(sleep_if_due(looked(Result, Watch#watch{looker = undefined})));
handle(_, Watch) ->
    Watch.

%% @doc Takes a checkpoint in a monitored process that exits with the result for {@link saved/2}.
-spec start_save(fun(() -> term()), watch()) -> {{pid(), reference()}, watch()}.
start_save(Save, none) ->
    {spawn_monitor(?MODULE, save, [Save, none]), none};
start_save(Save, Watch) ->
    {spawn_monitor(?MODULE, save, [Save, Watch]),
     start_timer((without_looker(Watch))#watch{saves = true})}.

%% @doc Returns what the function has returned; or why it failed. `undefined': nobody waits for it
%% any more.
-spec saved(term(), watch()) -> {term(), watch()}.
saved({looked, Result, Outcome, Seen}, #watch{} = Watch) ->
    {Outcome, (looked(Result, Watch))#watch{saves = false, seen = Seen}};
saved(Other, #watch{} = Watch) ->
    {Other, Watch#watch{saves = false, seen = #{}}};
saved(Other, none) ->
    {outcome(Other), none}.

%% @private
-spec look(watch()) -> no_return().
look(Watch) ->
    exit(look_again(Watch)).

%% @private
-spec save(fun(() -> term()), watch()) -> no_return().
save(Save, none) ->
    exit(Save());
save(Save, Watch) ->
    Looked = look_again(Watch),
    Outcome = Save(),
    exit({looked, Looked, Outcome, look_at_all(Watch)}).

%% Internals

now_ms() -> erlang:monotonic_time(millisecond).

%% The options may have changed meanwhile.
outcome({looked, _, Outcome, _}) -> Outcome;
outcome(Outcome) -> Outcome.

without_looker(#watch{looker = undefined} = Watch) ->
    Watch;
without_looker(#watch{looker = {Pid, Ref}} = Watch) ->
    true = erlang:demonitor(Ref, [flush]),
    true = exit(Pid, kill),
    Watch#watch{looker = undefined}.

look_later(Watch) ->
    start_timer(Watch#watch{timer = undefined}).

start_timer(#watch{timer = undefined, 'after' = After, since = Since} = Watch) ->
    Left = max(1, Since + After - now_ms()),
    Watch#watch{timer = erlang:start_timer(lists:min([?LOOK_MAX_MS, After div 2, Left]), self(),
                                           look)};
start_timer(Watch) ->
    Watch.

looked({idle, Seen}, Watch) -> Watch#watch{seen = Seen};
looked({used, Seen}, Watch) -> Watch#watch{seen = Seen, since = now_ms()};
looked(_, Watch) -> Watch#watch{since = now_ms()}.

%% Whatever the answer is, it asks again after a while, if the sandbox still runs and is idle.
%% A sandbox that owes a caller a reply is in use.
sleep_if_due(#watch{id = Id, 'after' = After, since = Since, seen = Seen} = Watch) ->
    Now = now_ms(),
    case Now - Since >= After of
        true ->
            _ = spawn(fun() ->
                              quorate_callers:are_waiting(maps:keys(Seen))
                                  orelse quorate_client:sleep(Id)
                      end),
            Watch#watch{since = Now - After + min(After, ?LOOK_MAX_MS)};
        false ->
            Watch
    end.

%% Looks at the known processes first: that wakes none of them, and most sandboxes are in use.
look_again(#watch{seen = Before} = Watch) ->
    Known = maps:map(fun(Pid, _) -> figures(Pid) end, Before),
    case is_idle(Before, Known) of
        true ->
            Seen = look_at_all(Watch),
            case is_idle(Before, Seen) of
                true -> {idle, Seen};
                false -> {used, Seen}
            end;
        false ->
            {used, maps:filter(fun(_, Figures) -> Figures =/= ended end, Known)}
    end.

figures(Pid) ->
    case process_info(Pid, [reductions, message_queue_len]) of
        [{_, Reductions}, {_, Messages}] -> {Reductions, Messages};
        undefined -> ended
    end.

is_idle(Before, Now) when map_size(Before) =:= map_size(Now) ->
    lists:all(fun({Pid, {Reductions, 0}}) ->
                      case Before of
                          #{Pid := {Earlier, _}} -> Reductions - Earlier =< ?NOISE;
                          #{} -> false
                      end;
                 (_) ->
                      false
              end, maps:to_list(Now));
is_idle(_, _) ->
    false.

look_at_all(#watch{child = Child, sandbox = Sandbox}) ->
    {group_leader, Leader} = process_info(self(), group_leader),
    maps:filter(fun(_, Figures) -> is_tuple(Figures) end,
                follow([Child], Leader, #{Sandbox => other})).

follow([], _, Seen) ->
    Seen;
follow([Pid | More], Leader, Seen) when not is_pid(Pid); is_map_key(Pid, Seen);
                                        node(Pid) =/= node() ->
    follow(More, Leader, Seen);
follow([Pid | More], Leader, Seen) ->
    case process_info(Pid, [group_leader, reductions, message_queue_len, links]) of
        [{_, Leader}, {_, Reductions}, {_, Messages}, {_, Links}] ->
            follow(Links ++ More, Leader, Seen#{Pid => {Reductions, Messages}});
        _ ->
            follow(More, Leader, Seen#{Pid => other})
    end.
