%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the root of a tree tell that a new reading would equal its last one, without
%% encoding anything (quorate_tree_shortcut). It keeps a *baseline*: the terms that the last reading
%% was made from, which share their memory with the server. This runs in that server.
%%
%% A change that {@link compare/2} misses would be acknowledged and never saved. So whatever is
%% added to a reading has to be compared here, or rule a baseline out. To prove that, tests set the
%% variable `TREE_SHORTCUT_LOG' to the name of a file. Then a full reading follows each
%% shortcut, and a difference is added to that file, and ends the tree.
-module(quorate_tree_baseline).

-export([add/3, compare/2]).

-include("../quorate_tree_waits.hrl").

-record(baseline, {token :: reference(),
                   stamp :: quorate_tree_hook:stamp(),
                   state :: fun(() -> term()),          % crash reports don't show it then
                   dictionary :: [{term(), term()}],
                   seed :: term(),
                   labels :: quorate_tree_extras:labels(),
                   ties :: [{links | registered_name, term()}],
                   monitors :: [term()],
                   traps_exits :: boolean(),
                   repeats :: map(),
                   known :: #known{},
                   next_tick :: integer() | never,      % of an interval
                   check :: none | {file:filename(), quorate_tree_process:reading()}}).

-define(KEY, '$quorate_tree_baseline').

%% @doc Takes a reading, and adds the token of its baseline if it can have one.
-spec add(Rule :: term(), Mode :: term(), State :: term()) -> quorate_tree_process:reading().
add(Rule, Mode, State) ->
    _ = erase(?KEY),
    case Mode =:= resting andalso is_root() of
        true ->
            Ties = ties(),
            with_baseline(quorate_tree_process:read(Rule, Mode, State), Ties, State);
        false ->
            quorate_tree_process:read(Rule, Mode, State)
    end.

%% @doc Compares the server with the reading that has this token. After `unknown' the next reading
%% needs a system message of its own, since only that makes the trace report a timeout again.
-spec compare(Token :: reference(), State :: term()) ->
          same | changed | unknown | {missed, Keys :: [atom()]}.
compare(Token, State) ->
    case get(?KEY) of
        #baseline{token = Token} = Baseline -> if_hooked(Baseline, State);
        _ -> changed
    end.

%% Internals: a new baseline

is_root() ->
    process_info(self(), parent) =:= {parent, (quorate_tree_waits_read:known())#known.wrapper}.

with_baseline(Reading, Ties, State) ->
    case is_simple(Reading) andalso not quorate_tree_terms:is_too_large(map_get(body, Reading)) of
        true -> keep(new(State, Reading), Ties, Reading);
        false -> Reading
    end.

%% Other processes may have changed the ties during the reading, or ended a monitor.
keep(#baseline{ties = Ties, known = #known{generation = Trace}} = Baseline, Ties, Reading)
  when Trace =/= untraced ->
    _ = has_no_mail() andalso put(?KEY, Baseline),
    Reading#{baseline => Baseline#baseline.token};
keep(_, _, Reading) ->
    Reading.

%% Work can end and a timeout starts over without any sign here, and tables aren't compared.
is_simple(#{tables := [], children := [], problems := [], waits := #{items := Items}} = Reading)
  when not is_map_key(state_name, Reading) ->
    not quorate_tree_item:has(work, Items) andalso not quorate_tree_item:has(timeout, Items);
is_simple(_) ->
    false.

new(State, #{stamp := Stamp, waits := #{items := Items}} = Reading) ->
    #known{offset = Offset} = Known = quorate_tree_waits_read:known(),
    Ticks = [quorate_tree_item:due(Item) - Offset - ?ROUNDING_MS
             || Item <- quorate_tree_item:only(interval, Items)],
    #baseline{token = make_ref(), stamp = Stamp, state = fun() -> State end,
              dictionary = dictionary(), seed = seed(), labels = quorate_tree_extras:labels(),
              ties = ties(), monitors = monitors(), traps_exits = traps_exits(), known = Known,
              repeats = quorate_tree_repeats:verdicts(), next_tick = lists:min([never | Ticks]),
              check = case os:getenv("TREE_SHORTCUT_LOG") of
                          false -> none;
                          File -> {File, Reading}
                      end}.

%% Internals: comparing

%% `sys:no_debug/1' removes the hook. Then a server runs without a new stamp.
if_hooked(#baseline{stamp = Last} = Baseline, State) ->
    case quorate_tree_hook:own_stamp() of
        Last -> ok = quorate_tree_hook:install(self()), unknown;
        Stamp -> compare_all(Baseline#baseline{stamp = Stamp}, State)
    end.

%% The trace comes first among the rest, because it fills the table of work.
compare_all(Baseline, State) ->
    case has_same_terms(Baseline, State) of
        true ->
            case has_same_trace(Baseline) andalso is_undisturbed(Baseline) of
                true -> same(Baseline, State);
                false -> unknown
            end;
        false ->
            changed
    end.

has_same_terms(Baseline, State) ->
    State =:= (Baseline#baseline.state)()
        andalso dictionary() =:= Baseline#baseline.dictionary
        andalso seed() =:= Baseline#baseline.seed
        andalso quorate_tree_extras:labels() =:= Baseline#baseline.labels
        andalso quorate_tree_repeats:verdicts() =:= Baseline#baseline.repeats
        andalso traps_exits() =:= Baseline#baseline.traps_exits.

has_same_trace(Baseline) ->
    {Known, Events} = quorate_tree_waits_read:update(),
    ok = quorate_tree_waits_read:keep(Known),
    Known =:= Baseline#baseline.known
        andalso Events#events.loop =:= none.

%% No trace shows these changes. A callback may have taken the message of a timer, an interval or a
%% monitor by `receive', and another process may have canceled a timer.
is_undisturbed(#baseline{known = #known{waits = Waits, wrapper = Wrapper}} = Baseline) ->
    ties() =:= Baseline#baseline.ties
        andalso monitors() =:= Baseline#baseline.monitors
        andalso lists:all(fun quorate_tree_waits_read:is_running/1, maps:to_list(Waits))
        andalso quorate_deadline:now_ms() < Baseline#baseline.next_tick
        andalso not quorate_tree_work_table:has_started(self())
        andalso quorate_table_index:owned(self()) =:= []
        andalso not quorate_table_index:is_owner(Wrapper)
        andalso has_no_mail().

same(Baseline, State) ->
    _ = put(?KEY, Baseline),
    ok = quorate_tree_activity:was_same(),
    ok = quorate_tree_crashes:was_read(),
    check(Baseline, State).

%% Internals: what is compared

dictionary() -> [Entry || {Key, _} = Entry <- get(), quorate_tree_otp:is_users(Key)].

%% `rand:export_seed/0' is traced.
seed() -> get(rand_seed).

ties() -> process_info(self(), [links, registered_name]).

monitors() -> element(2, process_info(self(), monitors)).

traps_exits() -> element(2, process_info(self(), trap_exit)).

has_no_mail() -> quorate_tree_mailbox:count() =:= 0.

%% Internals: in tests

check(#baseline{check = none}, _) ->
    same;
check(#baseline{check = {File, Last}} = Baseline, State) ->
    case differences(Last, quorate_tree_process:read(carry, resting, State)) of
        [] -> same;
        Keys -> report(Keys, File, Baseline)
    end.

%% What keeps a tree awake depends on other processes. Neither that nor evidence is saved.
differences(#{waits := OldWaits} = Old, #{waits := NewWaits} = New) ->
    differences(Old, New, [stamp, waits, evidence]) ++ differences(OldWaits, NewWaits, [awake]).

differences(Old, New, Ignored) ->
    [Key || Key <- maps:keys(maps:merge(Old, New)) -- Ignored,
            maps:find(Key, Old) =/= maps:find(Key, New)].

%% Since the comparison a timer may have fired, the clock may have been set, or the trace broken.
report(Keys, File, Baseline) ->
    #known{offset = Offset, generation = Generation} = Baseline#baseline.known,
    case {quorate_tree_waits_read:known(), is_undisturbed(Baseline)} of
        {#known{offset = Offset, generation = Generation}, true} ->
            Line = io_lib:format("the shortcut of ~0p has missed a change of ~0p~n",
                                 [proc_lib:translate_initial_call(self()), Keys]),
            _ = file:write_file(File, Line, [append, raw]),
            {missed, Keys};
        _ ->
            _ = erase(?KEY),
            unknown
    end.
