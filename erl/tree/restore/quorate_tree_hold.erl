%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Held work for a tree. A timer of an earlier state that was due before the restore may
%% have fired already, and a tree's effects can't be held as a server's jobs are. So the timer
%% itself is set aside as `held', until `resend' or `discard'.
%%
%% The cutoff is the sandbox option `timers_held'. The value's origin keeps the last cutoff that was
%% applied, so a timer that has been resent isn't held again.
%%
%% These are not held: the timers of `init' and their successors, since the new `init' would set
%% them anyway; timeouts that any message ends; intervals; and mail.
-module(quorate_tree_hold).

-export([set_aside/2]).

-include("../quorate_tree.hrl").

%% @doc Runs before {@link quorate_tree_origin:open/3}, which moves the deadlines.
-spec set_aside(quorate_tree_value:value(), quorate_tree_origin:origin()) ->
          quorate_tree_value:value().
set_aside({?TAG, _, #{root := Root} = Stored} = Value, Origin) ->
    Cutoff = cutoff(Origin),
    case Cutoff > cutoff(maps:get(origin, Stored, #{})) of
        true ->
            Found = [{Path, Entry, Items} || {Path, Entry} <- quorate_tree_value:entries([], Root),
                                             [_ | _] = Items <- [overdue(Cutoff, Entry)]],
            lists:foldl(fun hold/2, Value, Found);
        false ->
            Value
    end.

%% Internals

cutoff(Origin) -> maps:get(timers_held, Origin, 0).

overdue(Cutoff, Entry) ->
    OfInit = quorate_tree_init_timers:of_init(quorate_tree_history:of_entry(Entry)),
    [Item || Item <- quorate_tree_waits_stored:items(Entry), Due <- [quorate_tree_item:due(Item)],
             is_integer(Due), Due =< Cutoff, can_be_held(Item, OfInit)].

can_be_held(Item, OfInit) ->
    case quorate_tree_item:how(Item) of
        How when How =:= timeout; How =:= interval -> false;
        machine -> element(1, quorate_tree_item:decode(Item)) =/= timeout;
        _ -> not lists:member(quorate_tree_init_timers:kind(quorate_tree_item:decode(Item)), OfInit)
    end.

hold({Path, #{pending := All} = Entry, Items}, {?TAG, Format, #{aside := Aside} = Stored}) ->
    Held = {Path, held, held_entry(Entry, Items)},
    quorate_tree_value:replace(Path, Entry#{pending := All -- Items},
                               {?TAG, Format, Stored#{aside := [Held | Aside]}}).

held_entry(Entry, Items) ->
    Held = (maps:with([module, name, hash], Entry))#{pending => Items},
    case quorate_tree_item:has(machine, Items) of
        true -> Held#{state_name => quorate_tree_value:state_name(Entry)};
        false -> Held
    end.
