%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The steps of quorate_tree_waits_restore that its rules for plain and durable trees share.
-module(quorate_tree_resumed).

-export([unpack/2, add_monitor/3, add_message/3, put_wait/4, put_ref/3, expect/3]).

-include("../quorate_tree_waits.hrl").
-include("quorate_tree_resumed.hrl").

-type saved() :: quorate_tree_waits_stored:to_restore().

%% @doc Returns the term of an item, with its new handles and these new references.
-spec unpack(saved(), Refs :: map()) -> term().
unpack({Item, _}, Refs) ->
    {Packed, Handles} = quorate_tree_item:term(Item),
    quorate_tree_handles:unpack(Packed, maps:merge(Handles, maps:intersect(Handles, Refs))).

-spec add_monitor(monitor | first_monitor, saved(), #resumed{}) -> #resumed{}.
add_monitor(How, Saved, Resumed) ->
    {To, Tag} = unpack(Saved, #{}),
    ok = quorate_tree_stall:before_monitor(To),
    Ref = erlang:monitor(process, To, [{tag, Tag}]),
    expect({monitor, Ref}, Saved,
           put_wait(Ref, #wait{how = How, to = To, message = Tag}, Saved, Resumed)).

-spec add_message(term(), saved(), #resumed{}) -> #resumed{}.
add_message(Message, Saved, #resumed{due = Due} = Resumed) ->
    expect({message, Message}, Saved, Resumed#resumed{due = [{message, Message} | Due]}).

-spec put_wait(reference(), #wait{}, saved(), #resumed{}) -> #resumed{}.
put_wait(Ref, Wait, Saved, #resumed{known = #known{waits = Before} = Known} = Resumed) ->
    Waits = Before#{Ref => Wait#wait{began = erlang:monotonic_time(nanosecond)}},
    put_ref(Ref, Saved, Resumed#resumed{known = Known#known{waits = Waits}}).

%% @doc The restored state gets this reference in place of the saved one.
-spec put_ref(reference(), saved(), #resumed{}) -> #resumed{}.
put_ref(Ref, {Item, _}, #resumed{refs = Refs} = Resumed) ->
    case quorate_tree_item:id(Item) of
        none -> Resumed;
        Old -> Resumed#resumed{refs = Refs#{Old => Ref}}
    end.

%% @doc A crash on this event counts against the item.
-spec expect({message | monitor | timeout, term()}, saved(), #resumed{}) -> #resumed{}.
expect(Event, {_, Blame}, #resumed{expected = Expected} = Resumed) ->
    Resumed#resumed{expected = Expected#{Event => Blame}}.
