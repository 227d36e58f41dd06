%% SPDX-License-Identifier: Apache-2.0
%% A server for tests: a chat with a tape.
-module(ct_tape).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

-define(MS, 120000).

call(Key, Request) ->
    {ok, Reply} = try_call(Key, Request),
    Reply.

try_call(Key, Request) -> quorate_server:call({?MODULE, Key}, Request, ?MS).

id(Key) -> quorate_server:id({?MODULE, Key}).

%% Returns the elements.
read(Key, Range) ->
    case quorate_server:read({?MODULE, Key}, log, Range#{timeout => ?MS}) of
        {ok, Excerpt} -> quorate_tape:to_list(Excerpt);
        {error, Reason} -> {error, Reason}
    end.

sleep(Key) ->
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id(Key)) end),
    true = quorate_ct:await(asleep, fun() -> status(Key) =:= sleeping end).

status(Key) -> map_get(status, element(2, quorate:sandbox(id(Key)))).

%% An element takes about 2 KiB.
message() -> #{role => user, text => base64:encode(rand:bytes(1480))}.

fill(Key, KiB) -> call(Key, {fill, KiB div 2}).

%% A question and its answer, which together have the size of an element.
turn(Key) ->
    ok = call(Key, {ask, self(), rand:bytes(200)}),
    receive answered -> ok end.

answer() ->
    #{log := Tape} = quorate_server:state(),
    [<<_:200/binary>>] = quorate_tape:to_list(quorate_tape:last(Tape, 1)),
    rand:bytes(1800).

init(_) -> {ok, #{log => quorate_tape:new(), asker => none}}.

view(#{log := Tape}) -> #{log => quorate_tape:last(Tape, 2)}.

handle_call({append, Elements}, _, Chat) ->
    {reply, ok, append(Elements, Chat)};
handle_call({fill, Count}, _, Chat) ->
    {reply, ok, append([message() || _ <- lists:seq(1, Count)], Chat)};
handle_call({trim, Keep}, _, #{log := Tape} = Chat) ->
    {reply, ok, Chat#{log := quorate_tape:trim(Tape, Keep)}};
handle_call({rotate, Element}, From, #{log := Tape} = Chat) ->
    handle_call({trim, quorate_tape:count(Tape)}, From, append([Element], Chat));
handle_call({ask, Asker, Question}, _, Chat) ->
    {reply, ok, append([Question], Chat#{asker := Asker}), [{job, answer, {?MODULE, answer, []}}]};
handle_call(tape, _, #{log := Tape} = Chat) ->
    {reply, Tape, Chat};
handle_call(last, _, Chat) ->
    {reply, map_get(log, view(Chat)), Chat};
handle_call(pid, _, Chat) ->
    {reply, self(), Chat}.

handle_async(answer, {ok, Answer}, #{asker := Asker} = Chat) ->
    {noreply, append([Answer], Chat#{asker := none}),
     [{after_save, fun() -> Asker ! answered end}]}.

append(Elements, #{log := Tape} = Chat) -> Chat#{log := quorate_tape:append(Tape, Elements)}.
