%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How long a relay lasts. A part of quorate_tree_relay.
%%
%% Once a lookup has returned its pid, the relay lasts as long as its process in the tree
%% (quorate_tree_relay_child), or until its node needs room (quorate_tree_relay_limit). Otherwise it
%% leaves when it is idle. It announces that in its row and waits a moment, for callers that have
%% just read the row. Later callers ask it to stay, so a name never has two relays on a node.
%%
%% The relay may miss a deletion, and find a later tree with the same id (quorate_birth). Its pid
%% must not stand for that tree, so it is `replaced': it refuses what is sent to the pid, passes on
%% what was sent to the name, and leaves the name to a new relay.
-module(quorate_tree_relay_life).

-export([leaving/1, serving/1, stopping/2, without_offer/1, leave/2, later/3, without_timer/1]).
-export([identify/2, is_current/2, retire/1]).

-include("../quorate_tree.hrl").
-include("quorate_tree_relay.hrl").

-define(LEAVE_MS, 1000).

-spec leaving(#relay{}) -> #relay{}.
leaving(#relay{life = serving} = Relay) ->
    ok = set_status(leaving, Relay),
    leaving(Relay#relay{life = leaving});
leaving(Relay) ->
    later(?LEAVE_MS, leave, Relay).

-spec serving(#relay{}) -> #relay{}.
serving(#relay{life = leaving} = Relay) ->
    ok = set_status(serving, Relay),
    serving(without_timer(Relay#relay{life = serving}));
serving(Relay) ->
    (without_offer(Relay))#relay{used_at = quorate_deadline:now_ms()}.

%% @doc It exits once its mail is settled, and can't be asked to stay.
-spec stopping(Reason :: term(), #relay{}) -> #relay{}.
stopping(Reason, Relay) ->
    ok = set_status(leaving, Relay),
    Relay#relay{life = {stopping, Reason}}.

%% @doc The next look, which repeats the offer, may be minutes away.
-spec without_offer(#relay{}) -> #relay{}.
without_offer(#relay{offer = none} = Relay) ->
    Relay;
without_offer(#relay{used_at = At} = Relay) ->
    ok = quorate_tree_relay_limit:withdraw(At),
    later(?PAUSE_MONITORED_MS, look, Relay#relay{offer = none}).

-spec leave(term(), #relay{}) -> no_return().
leave(Reason, Relay) ->
    _ = without_offer(Relay),
    ok = case Relay#relay.wrapper of
             {_, Wrapper, Ref} -> quorate_remote:demonitor(Ref, Wrapper, []);
             none -> ok
         end,
    ok = quorate_tree_casts:forget(),
    ok = quorate_route_calls:remove(self()),
    exit(Reason).

-spec later(non_neg_integer(), Purpose :: atom(), #relay{}) -> #relay{}.
later(Ms, Purpose, Relay) ->
    (without_timer(Relay))#relay{timer = erlang:start_timer(Ms, self(), {?TAG, Purpose})}.

-spec without_timer(#relay{}) -> #relay{}.
without_timer(#relay{timer = none} = Relay) ->
    Relay;
without_timer(#relay{timer = Timer} = Relay) ->
    _ = erlang:cancel_timer(Timer),
    Relay#relay{timer = none}.

%% A later tree with the same id

%% @doc Notes which tree has the id now.
-spec identify(quorate_birth:birth(), #relay{}) -> #relay{}.
identify(Birth, #relay{birth = Known, succession = none} = Before) ->
    Relay = Before#relay{birth = quorate_birth:latest(Birth, Known)},
    case Relay#relay.is_looked_up andalso quorate_birth:is_later(Birth, Known) of
        true -> Relay#relay{succession = replaced};
        false -> Relay
    end;
identify(_, Relay) ->
    Relay.

%% @doc Returns whether a row of a listing is known to show the relay's own tree.
-spec is_current(quorate:sandbox() | none, #relay{}) -> boolean().
is_current(_, #relay{birth = unknown}) -> false;
is_current(#{epoch := Epoch}, #relay{epoch = Epoch}) -> true;
is_current(#{pid := Wrapper}, #relay{wrapper = {_, Wrapper, _}}) -> true;
is_current(_, _) -> false.

%% @doc Frees the name. The queue has to be empty, or the next relay's mail could overtake it.
-spec retire(#relay{}) -> #relay{}.
retire(#relay{id = Id, target = Target, former = {_, Reason}, queue = []} = Relay) ->
    ok = quorate_tree_name_table:retire({Id, Target}),
    Relay#relay{succession = retired, life = {stopping, Reason}}.

%% Internals

set_status(_, #relay{succession = retired}) ->
    ok;
set_status(Status, #relay{id = Id, target = Target}) ->
    quorate_tree_name_table:set_status({Id, Target}, Status).
