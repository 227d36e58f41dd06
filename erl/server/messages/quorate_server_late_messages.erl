%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the messages that have waited for too long, for quorate_server_health. Stored messages
%% have no time, so each queue gets *marks*: a monotonic time, and its last message then.
%%
%% The marks are in the process dictionary, because the rollback of a batch must not undo them.
-module(quorate_server_late_messages).

-export([find/1]).

-type mark() :: {At :: integer(), Last :: quorate_outbox:serial()}.

-record(marks, {seen = none :: quorate_outbox:outbox() | none,
                queues = #{} :: #{quorate_outbox:key() => [mark(), ...]}, % the oldest first
                oldest = gb_sets:empty() :: gb_sets:set({integer(), quorate_outbox:key()})}).

%% Within the time after which a message is late.
-define(MARKS_MAX, 24).

%% @doc Returns the receiver of the oldest message, if that is late.
-spec find(quorate_outbox:outbox()) -> {ok, Receiver :: quorate:id()} | none.
find(Outbox) ->
    case quorate_outbox:sum(messages, Outbox) of
        0 -> _ = erase(?MODULE), none;
        _ -> find(Outbox, case get(?MODULE) of undefined -> #marks{}; Known -> Known end)
    end.

%% Internals

find(Outbox, #marks{seen = Seen} = Before) ->
    Now = quorate_deadline:now_ms(),
    LateMs = quorate_health_config:late_ms(),
    Update = fun(Key, Marks) ->
                     update(Key, quorate_outbox:find(Key, Outbox), {Now, LateMs}, Marks)
             end,
    #marks{oldest = Oldest} = After =
        lists:foldl(Update, Before#marks{seen = Outbox},
                    quorate_outbox:changed_keys(Seen, Outbox, [delivery, due])),
    _ = put(?MODULE, After),
    case gb_sets:next(gb_sets:iterator(Oldest)) of
        {{At, {send, Receiver, _}}, _} when Now - At >= LateMs -> {ok, Receiver};
        _ -> none
    end.

update(Key, Item, Times, #marks{queues = Queues, oldest = Oldest} = Marks) ->
    Earlier = maps:get(Key, Queues, []),
    Others = case Earlier of
                 [{At, _} | _] -> gb_sets:delete({At, Key}, Oldest);
                 [] -> Oldest
             end,
    case Item of
        #{messages := _, at := Due} when Due =/= held ->
            [{First, _} | _] = Kept = marks(Times, Item, Earlier),
            Marks#marks{queues = Queues#{Key => Kept},
                        oldest = gb_sets:insert({First, Key}, Others)};
        _ ->
            Marks#marks{queues = maps:remove(Key, Queues), oldest = Others}
    end.

%% A mark stays for as long as one of its messages is in the queue.
marks({Now, LateMs}, #{messages := Messages} = Queue, Before) ->
    First = quorate_outbox:message_number(quorate_outbox:first_message(Queue)),
    Last = quorate_outbox:message_number(lists:last(Messages)),
    case lists:reverse(lists:dropwhile(fun({_, Number}) -> Number < First end, Before)) of
        [{At, Number} | _] = Kept when Number =:= Last; Now - At < LateMs div ?MARKS_MAX ->
            lists:reverse(Kept);
        Kept ->
            lists:reverse(Kept, [{Now, Last}])
    end.
