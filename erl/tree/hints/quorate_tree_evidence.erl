%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What only a server itself can see of the hints `founder' and `ignored_down'. It runs in that
%% server, and adds to its readings; quorate_tree_state_hints draws the conclusions. Most servers
%% never have anything to note.
-module(quorate_tree_evidence).

-export([asked/1, ended/1, started_task/0, saw_work/2, add_to/1, has_asked/0, is_first_init/0]).
-export([uses_after_start/1, after_start/0]).

-export_type([evidence/0]).

-include("../quorate_tree_waits.hrl").

%%   restoring     the answer that it has got from `quorate_tree:restoring/0'
%%   outlived      the processes that its `init' has monitored, and that it no longer monitors
%%   has_task      it has started a linked task, which it may have awaited at once
%%   ignores_down  such a task has outlasted a callback, and the server doesn't trap exits
%%   after_start   the messages that its start has asked for
-type evidence() :: #{restoring => boolean(), outlived => [pid()], has_task => true,
                      ignores_down => true, after_start => [quorate_tree_hint_text:callback()]}.

-define(KEY, '$quorate_tree_evidence').
-define(OUTLIVED_MAX, 16).

-spec asked(Answer :: boolean()) -> ok.
asked(Answer) -> note(restoring, Answer).

-spec has_asked() -> boolean().
has_asked() -> is_map_key(restoring, own()).

-spec is_first_init() -> boolean().
is_first_init() -> maps:find(restoring, own()) =:= {ok, false}.

-spec uses_after_start([quorate_tree_hint_text:callback()]) -> ok.
uses_after_start([]) -> ok;
uses_after_start(Callbacks) -> note(after_start, Callbacks ++ maps:get(after_start, own(), [])).

%% @doc Returns the key for the evidence of a hint that `after_start' may cure.
-spec after_start() -> quorate_tree_hint_text:evidence().
after_start() -> maps:with([after_start], own()).

%% @doc Takes waits that have ended.
-spec ended([#wait{}]) -> ok.
ended(Waits) ->
    case [Pid || #wait{how = first_monitor, detail = none, to = Pid} <- Waits, is_pid(Pid)] of
        [] -> ok;
        Pids -> note(outlived, lists:sublist(Pids ++ maps:get(outlived, own(), []), ?OUTLIVED_MAX))
    end.

-spec started_task() -> ok.
started_task() -> note(has_task, true).

%% @doc Takes the present work, and the results of tasks that the server has handled as messages.
%% Those stand for the tasks that were quicker than any snapshot.
-spec saw_work([quorate_tree_work:work()], Results :: [reference()]) -> ok.
saw_work([], []) ->
    ok;
saw_work(Work, Results) ->
    HasTask = lists:any(fun is_linked_task/1, Work)
        orelse Results =/= [] andalso is_map_key(has_task, own()),
    case HasTask andalso process_info(self(), trap_exit) =:= {trap_exit, false} of
        true -> note(ignores_down, true);
        false -> ok
    end.

-spec add_to(Reading) -> Reading when Reading :: map().
add_to(Reading) ->
    case get(?KEY) of
        #{outlived := _} = Evidence -> Reading#{evidence => Evidence};
        #{ignores_down := _} = Evidence -> Reading#{evidence => Evidence};
        _ -> Reading
    end.

%% Internals

%% The next `init' starts its own task again.
is_linked_task(#{type := Type, is_linked := true, monitors := [_ | _], is_of_init := false}) ->
    Type =:= task orelse Type =:= process;
is_linked_task(_) ->
    false.

note(Key, Value) ->
    _ = put(?KEY, (own())#{Key => Value}),
    ok.

own() ->
    case get(?KEY) of
        undefined -> #{};
        Evidence -> Evidence
    end.
