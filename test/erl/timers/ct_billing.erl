%% SPDX-License-Identifier: Apache-2.0
%% An account whose calls, messages and timers carry out the actions that they contain. Its state is
%% a list of notes. The provider is a directory: it takes charges once it has the file `open', and
%% records each with its idempotency key.
-module(ct_billing).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

options() -> persistent_term:get({?MODULE, options}, #{}).

init(_) -> {ok, []}.

resume(Notes, _) -> {ok, Notes, lists:append([Actions || {on_resume, Actions} <- Notes])}.

handle_call(notes, _, Notes) -> {reply, Notes, Notes};
handle_call({note, Note}, _, Notes) -> {reply, ok, Notes ++ [Note]};
handle_call(forget, _, _) -> {reply, ok, []};
handle_call({close, Actions}, _, _) -> {delete, ok, Actions};
handle_call(Actions, _, Notes) -> {reply, ok, Notes, Actions}.

handle_cast({note, Note}, Notes) -> {noreply, Notes ++ [Note]};
handle_cast(Actions, Notes) -> {noreply, Notes, Actions}.

handle_timer(Name, {if_open, Dir, Actions}, Notes) ->
    true = is_open(Dir),
    handle_timer(Name, Actions, Notes);
handle_timer(Name, {once_open, Dir, Actions} = Payload, Notes) ->
    case is_open(Dir) of
        true -> handle_timer(Name, Actions, Notes);
        false -> timer:sleep(100), handle_timer(Name, Payload, Notes)
    end;
handle_timer(_, Actions, Notes) ->
    {noreply, Notes, Actions}.

handle_async(Name, _, Notes) -> {noreply, Notes ++ [Name]}.

%% The provider

charge(Dir) ->
    #{key := Key, id := Id} = quorate_server:job(),
    case is_open(Dir) of
        true -> file:write_file(filename:join(Dir, "charges"), [Key, " ", Id, "\n"], [append]);
        false -> timer:sleep(100), charge(Dir)
    end.

is_open(Dir) -> filelib:is_regular(filename:join(Dir, "open")).

open(Dir) -> ok = file:write_file(filename:join(Dir, "open"), <<>>).

close(Dir) -> ok = file:delete(filename:join(Dir, "open")).

%% Returns the accounts, once for each idempotency key.
charged(Dir) ->
    case file:read_file(filename:join(Dir, "charges")) of
        {ok, Text} -> [element(1, string:to_integer(Line))
                       || Line <- lists:usort(string:lexemes(Text, "\n"))];
        {error, enoent} -> []
    end.

%% For tests

job(Name) -> {job, Name, {erlang, node, []}}.

charge_job(Dir) -> {job, charge, {?MODULE, charge, [Dir]}}.

send(To, Message) -> {send, {?MODULE, To}, Message}.

id(Key) -> <<?MODULE_STRING "/", (integer_to_binary(Key))/binary>>.

call(Key, Request) ->
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, 30000),
    Reply.

work(Key) -> ct_outbox:work({?MODULE, Key}).

sleep(Key) -> ct_outbox:sleep({?MODULE, Key}).
