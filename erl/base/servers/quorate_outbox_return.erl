%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What becomes of a server's outbox when an earlier state returns, by a revert, a rollback, a
%% restore or a merge. Pure; test/sim/models/messages.py checks these rules.
%%
%% The jobs and messages of the earlier state may have been carried out since, so they are held
%% until an operator decides. The server keeps its furthest position for each sender, so that it
%% takes no message twice. And the returned state is projected again.
%%
%% A worker can't decode the outbox of an isolated server. So whoever replaces a value only lists
%% the outboxes of both values under the key `returned', and the server applies the rule at its
%% start, in {@link open/4}.
%%
%% With `--run-work' the operator has decided beforehand, and the work stays as it was. That is the
%% kind `run' of a restore, or the entry `{run, none}' of `returned'.
-module(quorate_outbox_return).

-export([has_outbox/1, replace/2, replace_encoded/2, add_loser/2, let_run/1, delete/1]).
-export([decode/2, open/4, dropped/1]).

-type value() :: {ok, term()} | undefined.

-define(KEYS, [outbox, returned]).

-spec has_outbox(value()) -> boolean().
has_outbox(Value) -> parts(held, Value) =/= [].

%% @doc Returns an earlier value that takes the place of the present value.
-spec replace(Earlier :: value(), Present :: value()) -> value().
replace(Earlier, Present) ->
    Replaced = [{replaced, Part} || {_, Part} <- parts(held, Present)],
    with_returned(parts(held, Earlier) ++ Replaced, ?KEYS, Earlier).

%% @doc As {@link replace/2}, for the states in a chain. Decodes only those of servers.
-spec replace_encoded(binary(), binary()) -> binary().
replace_encoded(Earlier, Present) ->
    Before = from_chain(Earlier),
    case replace(Before, from_chain(Present)) of
        Before -> Earlier;
        {ok, Value} -> term_to_binary(Value, [{minor_version, 2}])
    end.

%% @doc Returns the value that wins a merge, with the work of the value that loses.
-spec add_loser(Winner :: value(), Loser :: value()) -> value().
add_loser(Winner, Loser) ->
    with_returned(returned(fields(Winner)) ++ parts(held, Loser), [], Winner).

%% @doc Lets the work of a value that {@link replace/2} has returned continue.
-spec let_run(value()) -> value().
let_run(Value) ->
    case returned(fields(Value)) of
        [] -> Value;
        Parts -> with_returned([{run, none} | Parts], [], Value)
    end.

%% @doc Returns what stays of the outbox when the worker deletes an isolated server.
-spec delete(value()) -> map().
delete(Value) ->
    case maps:with(?KEYS, fields(Value)) of
        None when None =:= #{} -> None;
        Kept -> Kept#{returned => lists:usort([{deleted, none} | maps:get(returned, Kept, [])])}
    end.

%% @doc Decodes the outboxes in the fields of a value.
-spec decode(fun((term()) -> term()), map()) -> map().
decode(Decode, Fields) ->
    maps:map(fun(outbox, Part) -> Decode(Part);
                (returned, Parts) -> [{How, Decode(Part)} || {How, Part} <- Parts];
                (_, Other) -> Other
             end, Fields).

%% @doc Returns the outbox with which an owner begins. `unknown': the sandbox lacks the option
%% `outbox', so its options are older than its value. An outbox that is still marked as isolated is
%% left out, since its jobs must not run on a worker.
-spec open(Fields :: map(), quorate:epoch(), quorate_outbox:restore() | unknown,
           Now :: integer()) -> quorate_outbox:outbox() | none.
open(#{outbox := #{restore := {run, Same} = Seen}} = Fields, Epoch, {recovery, Same}, Now) ->
    open(Fields, Epoch, Seen, Now); % only the members that know that decision hand it on
open(#{outbox := #{restore := Seen} = Own} = Fields, Epoch, Restore, Now)
  when Restore =/= none, Restore =/= Seen ->
    Parts = case Restore of
                {run, _} -> [{run, Own} | decided(maps:get(returned, Fields, []))];
                _ -> [{held, Own} | returned(Fields)]
            end,
    Outbox = lists:foldl(fun add/2, fresh(Parts, Epoch, Restore), Parts),
    case {Restore, quorate_outbox:find(project, Own)} of
        {{copy, _}, none} -> Outbox#{projected := true};
        {{copy, _}, Mark} -> quorate_outbox:put(project, Mark#{at := held},
                                                Outbox#{projected := true});
        _ -> project(Parts, Now, Outbox)
    end;
open(#{returned := Returned} = Fields, Epoch, Restore, Now) ->
    Parts = decided(Returned),
    Own = case open(maps:remove(returned, Fields), Epoch, Restore, Now) of
              none -> fresh(Parts, Epoch, Restore);
              Found -> Found
          end,
    Outbox = project([{own, Own} | Parts], Now, lists:foldl(fun add/2, Own, Parts)),
    case lists:keymember(deleted, 1, Parts) of
        true -> quorate_outbox:without_jobs(Outbox);
        false -> Outbox
    end;
open(#{outbox := #{last := {_, Counter}} = Outbox}, Epoch, _, _) ->
    Outbox#{last := {Epoch, Counter}};
open(_, _, _, _) ->
    none.

%% @doc Returns how many jobs and messages only the replaced values had.
-spec dropped(Fields :: map()) -> non_neg_integer().
dropped(Fields) ->
    Numbers = fun(How) ->
        lists:usort([Number || {Each, #{work := _} = Part} <- maps:get(returned, Fields, []),
                               Each =:= How, {Key, Item} <- quorate_outbox:items(Part),
                               Key =/= project, Number <- numbers(Item)])
    end,
    length(Numbers(replaced) -- Numbers(held)).

%% Internals

fields({ok, {quorate_server, 1, #{} = Fields}}) -> Fields;
fields(_) -> #{}.

parts(How, Value) ->
    case fields(Value) of
        #{outbox := Part} = Fields -> [{How, Part} | returned(Fields)];
        Fields -> returned(Fields)
    end.

%% The decision to run the work doesn't hold when the same value returns once more.
returned(Fields) -> lists:delete({run, none}, maps:get(returned, Fields, [])).

decided([{run, none} | Parts]) ->
    lists:map(fun({held, Part}) -> {run, Part};
                 (Other) -> Other
              end, Parts);
decided(Parts) ->
    Parts.

with_returned([], _, Value) ->
    Value;
with_returned(Parts, Without, undefined) ->
    with_returned(Parts, Without, {ok, {quorate_server, 1, #{}}});
with_returned(Parts, Without, {ok, {quorate_server, 1, #{} = Fields}}) ->
    {ok, {quorate_server, 1, (maps:without(Without, Fields))#{returned => lists:uniq(Parts)}}};
with_returned(_, _, Other) ->
    Other.

%% Recognizes a server's value by its first bytes. The length of the atom has one byte or two, since
%% a state that was written before the sandbox had a chain may use the older encoding.
from_chain(<<>>) -> undefined;
from_chain(<<131, 104, 3, _, 14, "quorate_server", _/binary>> = Bytes) ->
    {ok, quorate_etf:decode(Bytes)};
from_chain(<<131, 104, 3, _, 14:16, "quorate_server", _/binary>> = Bytes) ->
    {ok, quorate_etf:decode(Bytes)};
from_chain(_) -> {ok, other}.

%% New messages begin a new stream. In the old stream they would wait behind the held messages, or
%% move the receiver's position past them, so that it would skip them after their release.
fresh(Parts, Epoch, Restore) ->
    Counter = lists:max([0 | [Used || {_, #{last := {_, Used}}} <- Parts]]),
    quorate_outbox:new({Epoch, Counter + 1}, Restore).

project(Parts, Now, Outbox) ->
    quorate_outbox:changed([How || {How, #{projected := true}} <- Parts] =/= [], Now, Outbox).

%% The positions in an earlier value may be behind: the server may since have taken later messages,
%% and forgotten their sender. A late copy of such a message would be taken again. So these
%% positions lose their epoch, and only a sender that proves with a ticket that it is current gets
%% past them.
add({held, #{work := Work} = Part}, Outbox) ->
    add({run, Part#{work := maps:map(fun(_, Item) -> hold(Item) end, Work)}}, Outbox);
add({run, #{work := Work, senders := Senders} = Part}, #{work := Own} = Before) ->
    Outbox = maps:merge(maps:with([timers], Part), Before),
    add_senders(maps:map(fun(_, Position) -> quorate_outbox:without_epoch(Position) end, Senders),
                Outbox#{work := maps:merge(maps:remove(project, Work), Own)});
add({replaced, #{senders := Senders}}, Outbox) ->
    add_senders(Senders, Outbox);
add(_, Outbox) ->
    Outbox.

add_senders(Senders, #{senders := Own} = Outbox) ->
    Outbox#{senders := maps:merge_with(fun(_, One, Other) -> max(One, Other) end, Senders, Own)}.

%% The attempt that was running doesn't count, so a job that is released has at least one left.
hold(#{at := running, attempts := Attempts} = Job) -> Job#{at := held, attempts := Attempts - 1};
hold(Item) -> Item#{at := held}.

numbers(#{messages := _} = Queue) -> [Number || {Number, _} <- quorate_outbox:messages(Queue)];
numbers(#{number := Number}) -> [Number].
