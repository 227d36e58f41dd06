%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts how often in a row a carried message has crashed its process. The message returns
%% with the saved state, so without a limit the process would never recover.
%%
%% A process tells the collector when it takes such a message, and when it takes one that doesn't
%% follow from it. An exit in between counts. The collector keeps the counts, since it outlives the
%% processes, and the wrapper stores them before it exits.
-module(quorate_tree_crashes).

-export([expect/2, event/1, was_read/0, succeeded/0]).
-export([new/0, note/3, counts/2, only/2, add/2, limit/0, signals/2, failed_signals/1]).
-export([has_stopped/2]).

-export_type([key/0, counts/0, news/0, crashes/0, expected/0]).

%% `stopped' counts those exits that were no crashes.
-type key() :: {quorate_tree:path(), Hash :: integer() | {signals, SavedAt :: integer()}
                                     | {stopped, Hash :: integer()}}.
-type counts() :: #{key() => pos_integer()}.
%% `must_stay': the process may not even finish on that message.
%% Nor may it on a `signal' of interrupted work. On a `timer' it may.
-type ending() :: must_stay | signal | may_finish | timer.
-type expected() :: #{{message | monitor | timeout, term()} => {key(), ending()}}.
-type news() :: {handles, Wrapper :: pid(), {key(), ending()}} | handled
              | {exited, Reason :: term()}.

-record(own, {wrapper :: pid(),
              expected :: expected(),
              is_signal = false :: boolean(), % it handles the end of interrupted work
              handling = none :: {quorate_tree_init_timers:kind(), HasMail :: boolean()} | none}).

-record(crashes, {counts = #{} :: #{Wrapper :: pid() => counts()},
                  handling = #{} :: #{pid() => {reference(), Wrapper :: pid(), tuple()}},
                  by_tree = #{} :: #{Wrapper :: pid() => #{pid() => true}}}).

-opaque crashes() :: #crashes{}.

-define(KEY, '$quorate_tree_crashes').

-spec limit() -> pos_integer().
limit() -> 3.

-spec add(counts(), counts()) -> counts().
add(Counts, More) -> maps:merge_with(fun(_, A, B) -> A + B end, Counts, More).

%% @doc All signals of interrupted work share a key, so a process exits on at most one of them.
-spec signals(quorate_tree:path(), SavedAt :: integer()) -> key().
signals(Path, At) -> {Path, {signals, At}}.

-spec failed_signals(counts()) -> [key()].
failed_signals(Counts) -> lists:sort([Key || {_, {signals, _}} = Key <- maps:keys(Counts)]).

-spec has_stopped(key(), counts()) -> boolean().
has_stopped(Key, Counts) -> is_map_key(stopped(Key), Counts).

%% In the restored process

-spec expect(expected(), Wrapper :: pid()) -> ok.
expect(Expected, Wrapper) -> keep(#own{wrapper = Wrapper, expected = Expected}).

-spec event(quorate_tree_otp:message()) -> ok.
event(Event) ->
    case get(?KEY) of
        undefined -> ok;
        Own -> keep(event(Event, Own))
    end.

%% @doc A tree reads a process right after its message. A later exit has another cause.
-spec was_read() -> ok.
was_read() ->
    case get(?KEY) of
        #own{is_signal = true} = Own -> keep(handled(Own));
        _ -> ok
    end.

%% @doc The message belongs to a loop that has worked again (quorate_tree_repeats).
-spec succeeded() -> ok.
succeeded() -> event(call).

%% In the collector

-spec new() -> crashes().
new() -> #crashes{}.

-spec note(pid(), news(), crashes()) -> crashes().
note(Pid, {handles, Wrapper, Message}, Before) ->
    #crashes{handling = Handling, by_tree = ByTree} = Crashes = note(Pid, handled, Before),
    Ref = erlang:monitor(process, Pid, [{tag, ?MODULE}]),
    Crashes#crashes{handling = Handling#{Pid => {Ref, Wrapper, Message}},
                    by_tree = ByTree#{Wrapper => (of_tree(Wrapper, ByTree))#{Pid => true}}};
note(Pid, End, #crashes{counts = Counts, handling = Handling, by_tree = ByTree} = Crashes) ->
    case maps:take(Pid, Handling) of
        {{Ref, Wrapper, Message}, Rest} ->
            true = erlang:demonitor(Ref, [flush]),
            #crashes{counts = Counts#{Wrapper => count(End, Message, of_tree(Wrapper, Counts))},
                     by_tree = ByTree#{Wrapper => maps:remove(Pid, of_tree(Wrapper, ByTree))},
                     handling = Rest};
        error ->
            Crashes
    end.

%% @doc Whoever asks may have seen an exit before the collector.
-spec counts(Wrapper :: pid(), crashes()) -> {counts(), crashes()}.
counts(Wrapper, #crashes{by_tree = ByTree} = Before) ->
    Await = fun(Pid, Acc) ->
                    receive {?MODULE, _, process, Pid, Why} -> note(Pid, {exited, Why}, Acc) end
            end,
    Crashes = lists:foldl(Await, Before, [Pid || Pid <- maps:keys(of_tree(Wrapper, ByTree)),
                                                 not is_process_alive(Pid)]),
    {of_tree(Wrapper, Crashes#crashes.counts), Crashes}.

%% @doc Forgets the other trees.
-spec only(#{Wrapper :: pid() => boolean()}, crashes()) -> crashes().
only(Wrappers, #crashes{counts = Counts, by_tree = ByTree} = Crashes) ->
    IsUsed = fun(Wrapper, Map) -> map_size(Map) > 0 andalso is_map_key(Wrapper, Wrappers) end,
    Crashes#crashes{counts = maps:filter(IsUsed, Counts), by_tree = maps:filter(IsUsed, ByTree)}.

%% Internals

of_tree(Wrapper, Map) -> maps:get(Wrapper, Map, #{}).

stopped({Path, Hash}) -> {Path, {stopped, Hash}}.

count(handled, {Key, _}, Counts) -> maps:without([Key, stopped(Key)], Counts);
count({exited, killed}, _, Counts) -> Counts;
count({exited, _}, {Key, Ending}, Counts) when Ending =:= must_stay; Ending =:= signal ->
    Counts#{Key => limit()};
count({exited, shutdown}, _, Counts) -> Counts;
count({exited, Reason}, {Key, _}, Counts) when Reason =:= normal; element(1, Reason) =:= shutdown ->
    add(Counts, #{Key => 1, stopped(Key) => 1});
count({exited, _}, {Key, _}, Counts) -> add(Counts, #{Key => 1}).

keep(#own{expected = None, handling = none}) when map_size(None) =:= 0 ->
    _ = erase(?KEY),
    ok;
keep(Own) ->
    _ = put(?KEY, Own),
    ok.

event(done, #own{handling = {Kind, _}} = Own) ->
    Own#own{handling = {Kind, quorate_tree_mailbox:may_have(fun quorate_tree_otp:is_mail/1)}};
event(done, Own) ->
    Own;
event(call, Own) ->
    handled(Own);
event({_, Message} = Event, #own{wrapper = Wrapper, expected = Expected} = Own) ->
    Kind = quorate_tree_init_timers:kind(Message),
    case {take(Event, Expected), Own#own.handling} of
        {{Carried, Rest}, _} ->
            ok = quorate_tree_collector:tell({handles, Wrapper, Carried}),
            %% A monitor that came after the exit wouldn't tell a stop from a crash.
            _ = element(2, Carried) =:= timer andalso quorate_tree_collector:catch_up(),
            Own#own{expected = Rest, handling = {Kind, false},
                    is_signal = element(2, Carried) =:= signal};
        %% The next step of a countdown, or of a chain of messages.
        {error, {Last, HasMail}} when Last =:= Kind; HasMail -> Own;
        {error, _} -> handled(Own)
    end.

handled(#own{handling = none} = Own) ->
    Own;
handled(Own) ->
    ok = quorate_tree_collector:tell(handled),
    Own#own{handling = none}.

%% A process that was still there at the restore has really exited since.
take({message, {_, Ref, process, _, Reason}}, Expected) when is_map_key({monitor, Ref}, Expected) ->
    case maps:take({monitor, Ref}, Expected) of
        Found when Reason =:= noproc; Reason =:= noconnection -> Found;
        {{Key, _}, Rest} -> {{Key, may_finish}, Rest}
    end;
take(Event, Expected) ->
    maps:take(Event, Expected).
