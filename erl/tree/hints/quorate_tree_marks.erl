%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Puts into the trace of a watched server which message it handles, and what has come of it.
%% The trace shows neither callbacks nor states. This runs in that server.
-module(quorate_tree_marks).

-export([hooked/2, event/3, saw_state/1, forget_state/0, trace_sends/1, needs_sends/0]).
-export([key/1, callback/1, tag/1]).

-export_type([mark/0]).

-include("../quorate_tree_otp.hrl").

%% In `handles', the first key is `none' once the message can't be a part of a start. `done' has the
%% pids in the message that may be relays, unless the server monitors them.
-type mark() :: {handles, key() | none, key() | none, quorate_tree_hint_text:callback()}
              | {done, HasCastChangedState :: boolean(), [pid()]}.
-type key() :: reference() | integer().

-record(marks, {wrapper :: pid(),
                start_until :: quorate_deadline:deadline(),
                state :: fun(() -> term()) | unknown, % crash reports don't show it then
                is_cast = false :: boolean(),
                pids = [] :: [pid()]}).

%% `over' after the watch.
-define(KEY, '$quorate_tree_marks').
%% As long as a restore waits for tasks.
-define(START_MS, 2000).
-define(TERMS_MAX, 64).

%% @doc Called when the server gets its hook.
-spec hooked(Wrapper :: pid(), State :: term()) -> ok.
hooked(Wrapper, State) ->
    case quorate_tree_watches:is_watched(Wrapper) of
        true ->
            _ = put(?KEY, #marks{wrapper = Wrapper, start_until = quorate_deadline:in(?START_MS),
                                 state = fun() -> State end}),
            quorate_tree_trace:mark({handles, none});
        false ->
            ok
    end.

%% @doc Called by the hook.
-spec event(quorate_tree_otp:message() | other, quorate_tree_otp:call_event(),
            sys:system_event()) -> ok.
event(other, _, _) ->
    ok;
event(Message, Call, Event) ->
    case get(?KEY) of
        #marks{} = Marks when Message =:= done -> done(Event, Marks);
        #marks{wrapper = Wrapper} = Marks ->
            case quorate_tree_watches:takes_events(Wrapper) of
                true -> handles(Message, content(Message, Call), Event, Marks);
                false -> _ = put(?KEY, over), quorate_tree_trace:mark({handles, none})
            end;
        _ ->
            ok
    end.

%% @doc The hook doesn't see the state that a restore has put in.
-spec saw_state(State :: term()) -> ok.
saw_state(State) -> put_state(fun() -> State end).

-spec forget_state() -> ok.
forget_state() -> put_state(unknown).

%% @doc Has the collector record the caller's sends (`sent' in quorate_tree_waits.hrl). After a
%% watch the collector turns that flag off at the first send, so it must not be behind.
-spec trace_sends(own | #{}) -> ok.
trace_sends(Sent) ->
    ok = quorate_tree_trace:mark({sent, Sent}, true),
    case get(?KEY) of
        undefined ->
            ok;
        _ ->
            ok = quorate_tree_runtime:await_trace(self()),
            ok = quorate_tree_collector:catch_up(),
            quorate_tree_trace:mark({sent, Sent}, true)
    end.

%% @doc Returns whether a watcher or `check/3' may want to see all sends of the caller.
-spec needs_sends() -> boolean().
needs_sends() -> get(?KEY) =/= undefined orelse quorate_tree_names:surroundings() =:= check.

%% Anywhere

%% @doc Returns what identifies a message. Only the reference of a task's result is known before.
-spec key(Message :: term()) -> key().
key({Ref, _}) when is_reference(Ref) -> Ref;
key(Message) -> erlang:phash2(Message).

%% @doc Returns which callback of a `gen_server' gets a message.
-spec callback(Message :: term()) -> quorate_tree_hint_text:callback().
callback(?CALL(_, Request)) -> callback(handle_call, Request);
callback(?CAST(Request)) -> callback(handle_cast, Request);
callback(Message) -> callback(handle_info, Message).

%% @doc Returns the atom by which a clause would match a message, if it has one.
-spec tag(Message :: term()) -> #{message => atom()}.
tag(?CAST(Request)) -> tag(Request);
tag(Tag) when is_atom(Tag) -> #{message => Tag};
tag(Tuple) when is_atom(element(1, Tuple)) -> #{message => element(1, Tuple)};
tag(#{'__struct__' := Module}) when is_atom(Module) -> #{message => Module};
tag(_) -> #{}.

%% Internals

callback(Name, Content) -> (tag(Content))#{name => Name}.

put_state(State) ->
    case get(?KEY) of
        #marks{} = Marks -> _ = put(?KEY, Marks#marks{state = State}), ok;
        _ -> ok
    end.

content(call, {call, _, Request}) -> {handle_call, Request};
content({message, ?CAST(Request)}, _) -> {handle_cast, Request};
content({message, Message}, _) -> {handle_info, Message};
content(_, _) -> {handle_info, []}.

handles(Message, {Name, Content}, Event, Marks) ->
    Key = case Message of
              {message, Whole} -> key(Whole);
              _ -> none
          end,
    OfStart = case quorate_deadline:left(Marks#marks.start_until) of
                  0 -> none;
                  _ -> Key
              end,
    Callback = case Event of
                   {in, _} -> callback(Name, Content);
                   _ -> callback(event, Content)
               end,
    _ = put(?KEY, Marks#marks{is_cast = Name =:= handle_cast, pids = relays(Content)}),
    quorate_tree_trace:mark({handles, OfStart, Key, Callback}).

%% The events of a state machine lack its data, so each of its casts counts as a change.
done({consume, _, _, _}, Marks) ->
    mark_done(Marks#marks.is_cast, Marks);
done(Event, #marks{state = Before, is_cast = IsCast} = Marks) ->
    State = element(tuple_size(Event), Event),
    _ = put(?KEY, Marks#marks{state = fun() -> State end}),
    mark_done(IsCast andalso Before =/= unknown andalso Before() =/= State, Marks).

mark_done(IsChanged, #marks{pids = []}) ->
    quorate_tree_trace:mark({done, IsChanged, []});
mark_done(IsChanged, #marks{pids = Pids}) ->
    {_, Monitors} = process_info(self(), monitors),
    quorate_tree_trace:mark({done, IsChanged, Pids -- [Pid || {process, Pid} <- Monitors]}).

%% Only its own node can tell whether a remote pid is a relay.
relays(Signal) when element(1, Signal) =:= 'DOWN'; element(1, Signal) =:= 'EXIT' ->
    [];
relays(Content) ->
    [Pid || Pid <- lists:usort(pids([Content], ?TERMS_MAX)),
            node(Pid) =/= node() orelse quorate_tree_name_table:address(Pid) =/= error].

pids([Term | Rest], Left) when Left > 0 ->
    case Term of
        _ when is_pid(Term) -> [Term | pids(Rest, Left - 1)];
        [Head | Tail] -> pids([Head, Tail | Rest], Left - 1);
        _ when tuple_size(Term) =< Left -> pids(tuple_to_list(Term) ++ Rest, Left - 1);
        _ when map_size(Term) =< Left -> pids(maps:values(Term) ++ Rest, Left - 1);
        _ -> pids(Rest, Left - 1)
    end;
pids(_, _) ->
    [].
