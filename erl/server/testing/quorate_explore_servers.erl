%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the scheduler knows of the servers of a schedule: their processes, and the timers and
%% the work that each had when it was last idle. That stays true while a server sleeps.
-module(quorate_explore_servers).

-export([new/0, name/2, started/3, summary/1, idle/3, leaving/2, follow/1]).
-export([number/2, id/2, process/2, address/2, is_saved/2, job_number/3]).
-export([times/2, due/2, work/2]).

-export_type([servers/0, summary/0, time/0]).

-record(known, {number :: pos_integer(),     % the same in each run, unlike its key
                address :: quorate_server_options:address(),
                pid = none :: pid() | none,
                is_leaving = false :: boolean(),
                times = [] :: [{At :: integer(), kind()}],
                first_timer = infinity :: integer() | infinity,
                items = [] :: [{quorate_outbox:key(), quorate_outbox:item()}],
                is_saved = true :: boolean()}).

-opaque servers() :: #{quorate:id() => #known{}}.
%% `pause': work waits for its next attempt. `wait': a job's sleep, or its wait for a signal, ends.
%% `expiry': the time of `delete_after'.
-type kind() :: pause | {timer | wait, Name :: term()} | expiry.
-type time() :: {At :: integer(), kind(), quorate:id()}.
-opaque summary() :: {quorate_timers:timers(), [{quorate_outbox:key(), quorate_outbox:item()}],
                      IsSaved :: boolean()}.

-spec new() -> servers().
new() -> #{}.

%% @doc Gives a server its number when it is first mentioned.
-spec name(quorate_server_options:address(), servers()) -> servers().
name(#{id := Id} = Address, All) ->
    maps:merge(#{Id => #known{number = map_size(All) + 1, address = Address}}, All).

-spec started(quorate_server_options:address(), pid(), servers()) -> servers().
started(#{id := Id} = Address, Pid, Before) ->
    #{Id := Server} = All = name(Address, Before),
    All#{Id := Server#known{pid = Pid, is_leaving = false}}.

%% @doc In a server: returns what the scheduler needs of its stored value. It is copied to the
%% scheduler and into the trace, so the user's data is left out.
-spec summary(quorate_server_value:store()) -> summary().
summary(Store) ->
    {maps:remove('$outbox', quorate_server_value:timers(Store)),
     [{Key, maps:without([call, steps, step_errors, order, messages, result, signals], Item)}
      || {Key, Item} <- quorate_outbox:items(quorate_server_value:outbox(Store))],
     not quorate_server_value:has_unsaved_outbox(Store)}.

-spec idle(quorate:id(), summary(), servers()) -> servers().
idle(Id, {Timers, Items, IsSaved}, All) ->
    Server = map_get(Id, All),
    All#{Id := Server#known{times = times_of(Timers, Items), items = Items, is_saved = IsSaved,
                            first_timer = quorate_timers:earliest(Timers)}}.

%% @doc Notes that a server was told to sleep.
-spec leaving(quorate:id(), servers()) -> servers().
leaving(Id, All) -> All#{Id := (map_get(Id, All))#known{is_leaving = true}}.

%% @doc Finds out what has become of the servers that have exited. `changing': one of them is not
%% yet restarted, asleep or removed. Otherwise returns those that have just fallen asleep.
-spec follow(servers()) -> {[quorate:id()], servers()} | changing.
follow(All) ->
    Fates = [{Id, fate(Id, Server)}
             || {Id, #known{pid = Pid, is_leaving = IsLeaving} = Server} <- maps:to_list(All),
                is_pid(Pid), IsLeaving orelse not is_process_alive(Pid)],
    case lists:keymember(changing, 2, Fates) of
        true -> changing;
        false -> {[Id || {Id, {sleeps, _}} <- Fates],
                  maps:merge(All, maps:from_list([{Id, Server} || {Id, {_, Server}} <- Fates]))}
    end.

-spec number(quorate:id(), servers()) -> pos_integer().
number(Id, All) -> (map_get(Id, All))#known.number.

-spec id(pos_integer(), servers()) -> quorate:id().
id(Number, All) -> hd([Id || {Id, #known{number = Own}} <- maps:to_list(All), Own =:= Number]).

-spec process(quorate:id(), servers()) -> pid() | none.
process(Id, All) -> (map_get(Id, All))#known.pid.

-spec address(quorate:id(), servers()) -> quorate_server_options:address().
address(Id, All) -> (map_get(Id, All))#known.address.

%% @doc Returns whether a crash would lose no progress of the server's outbox.
-spec is_saved(quorate:id(), servers()) -> boolean().
is_saved(Id, All) -> (map_get(Id, All))#known.is_saved.

-spec job_number(quorate:id(), Name :: term(), servers()) -> quorate_outbox:serial() | unknown.
job_number(Id, Name, All) ->
    case lists:keyfind({job, quorate_untrusted:key(Name)}, 1, (map_get(Id, All))#known.items) of
        {_, #{number := Number}} -> Number;
        false -> unknown
    end.

%% @doc Returns what becomes due after this time, the earliest first.
-spec times(Now :: integer(), servers()) -> [time()].
times(Now, All) ->
    lists:keysort(1, [{At, Kind, Id}
                      || #known{address = #{id := Id}, times = Times} <- in_order(All),
                         {At, Kind} <- Times, At > Now]).

%% @doc Returns the servers that have a timer to fire.
-spec due(Now :: integer(), servers()) -> [quorate:id()].
due(Now, All) ->
    [Id || #known{address = #{id := Id}, first_timer = At} <- in_order(All), At =< Now].

%% @doc Returns the work that has to finish. Held, failed and awaiting jobs need not, nor those
%% behind them.
-spec work(Now :: integer(), servers()) ->
          [{quorate:id(), quorate_outbox:key(), running | queued | waiting, quorate_outbox:item()}].
work(Now, All) ->
    [{Id, Key, Status, Item}
     || #known{address = #{id := Id}, items = Items} <- in_order(All), {Key, Item} <- Items,
        not quorate_server_namesakes:is_behind(Item), Status <- [quorate_outbox:status(Now, Item)],
        lists:member(Status, [running, queued, waiting])].

%% Internals

in_order(All) -> lists:keysort(#known.number, maps:values(All)).

fate(Id, #known{pid = Pid, number = Number, address = Address} = Server) ->
    case {quorate:sandbox(Id), is_process_alive(Pid)} of
        {{error, not_found}, _} -> {gone, #known{number = Number, address = Address}};
        {{ok, #{status := sleeping}}, _} -> {sleeps, Server#known{pid = none, is_leaving = false}};
        {{ok, #{moving := true}}, _} -> changing;
        {{ok, #{status := running}}, true} -> {stays, Server#known{is_leaving = false}};
        _ -> changing
    end.

times_of(Timers, Items) ->
    [{quorate_timers:at(Timer), kind(Name, Timer)} || {Name, Timer} <- maps:to_list(Timers)]
        ++ [{At, pause} || {_, #{at := At} = Item} <- Items, is_integer(At),
                           not quorate_server_namesakes:is_behind(Item)]
        ++ [{At, {wait, quorate_etf:decode(Name)}}
            || {_, #{at := awaiting, wait := #{name := Name, until := At}}} <- Items,
               is_integer(At)].

kind(Name, Timer) ->
    case {quorate_server_timers:is_own(Name), quorate_timers:failures(Timer)} of
        {true, _} -> expiry;
        {false, 0} -> {timer, Name};
        {false, _} -> pause
    end.
