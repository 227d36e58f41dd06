%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The timers of an earlier state may have fired before that state returned.
%% They fire again, but their jobs and messages are held. A part of the server's process.
%%
%% The sandbox option `timers_held' is the cutoff: the time of the restore or revert. A timer is
%% overdue if its time is not after the cutoff, whenever it was set and whenever it fires.
%%
%% A timer that fails gets a later time. So before an overdue timer fires, its name is saved under
%% the key `timers' of the outbox.
-module(quorate_server_overdue).

-include("../quorate_server_process.hrl").

-export([save_names/1, carry_out/4]).

%% @doc Runs before each timer. The names get a write of their own, because the worker postpones a
%% timer that ends an isolated server's virtual machine.
-spec save_names(#server{}) -> #server{}.
save_names(#server{timers_held = 0} = Server) ->
    Server;
save_names(#server{timers_held = Cutoff, data = #data{store = Store}} = Server) ->
    Set = quorate_server_value:timer_set(Store),
    Failing = maps:with(maps:keys(quorate_timer_set:failures(Set)), quorate_timer_set:timers(Set)),
    Keys = [quorate_untrusted:key(Name)
            || {Name, Timer} <- quorate_timer_set:due(Cutoff, Set) ++ maps:to_list(Failing),
               is_overdue(Name, Timer, Server)],
    Names = maps:from_keys(Keys, true),
    case maps:without(maps:keys(names(Server)), Names) of
        None when None =:= #{} -> put_names(Names, Server);
        %% If that write is refused, the timer's own write has them.
        _ -> put_names(Names, element(2, quorate_server_actions:commit(put_names(Names, Server))))
    end.

%% @doc Ends the firing of a timer, and adds the result of its callback to the batch.
-spec carry_out(Name :: term(), quorate_timers:timer(), quorate_server_callback:result(),
                #server{}) -> #server{}.
carry_out(Name, Timer, {Reply, Next, Actions} = Result, #server{timers_held = Cutoff} = Before) ->
    Server = quorate_server_timers:handled(Name, Timer, Before),
    Meta = #{timer => Name, is_periodic => quorate_timers:interval(Timer) =/= once},
    case is_overdue(Name, Timer, Before) of
        true ->
            Others = maps:remove(quorate_untrusted:key(Name), names(Server)),
            quorate_server_actions:carry_out(
              {Reply, Next, [backdate(Action, Cutoff) || Action <- Actions]},
              Meta#{holds_work => true}, put_names(Others, Server));
        false ->
            quorate_server_actions:carry_out(Result, Meta, Server)
    end.

%% Internals

is_overdue(Name, Timer, #server{timers_held = Cutoff} = Server) ->
    case {quorate_timers:at(Timer) =< Cutoff, quorate_timers:failures(Timer)} of
        {true, _} -> not quorate_server_timers:is_own(Name);
        {false, 0} -> false;
        {false, _} -> is_map_key(quorate_untrusted:key(Name), names(Server))
    end.

%% A timer without a delay continues the work of the overdue timer that sets it.
backdate({timer, Name, {in, 0}, Payload}, Cutoff) -> {timer, Name, {at, Cutoff}, Payload};
backdate(Action, _) -> Action.

names(Server) ->
    case quorate_server_outbox:get(Server) of
        #{timers := Names} -> Names;
        _ -> #{}
    end.

put_names(Names, Server) ->
    case names(Server) of
        Names -> Server;
        _ -> quorate_server_outbox:change(fun(Outbox) -> Outbox#{timers => Names} end, Server)
    end.
