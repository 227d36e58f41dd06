%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandboxes of this node, and what an order means for them. Pure.
%%
%% Members repeat orders until they see the effect, so orders must be idempotent: a running
%% sandbox is reported again, and a sandbox that has stopped is never restarted under the same
%% epoch. So exits are remembered for longer than an order can be in transit.
-module(quorate_sandbox_table).

-export([new/0, new/1, size/1, start/4, confirm/3, stop/3, add/5, started/3, take_over/3,
         stopping/2, staying/2, lingering/2, ended/4, refused/4, find/2, current/3, take_all/1,
         take_others/2, running/1, running/2, forget/2, mode_of/1, update/3]).
-export([ask/3, add_provisional/5, is_provisional/3, told/2, provisional/1, offers/3]).

-export_type([table/0, entry/0, report/0, ending/0, mode/0, terms/0, asked/0]).

-define(REMEMBER_MS, 600000).
%% Ends that are remembered, about 200 bytes each, and the part of them that is dropped at once.
-define(ENDS_A_MIB, 50).
-define(ENDS_MIN, 8000).
-define(GENERATIONS, 4).
%% The most provisional sandboxes on this node.
-define(PROVISIONAL_MAX, 1000).
%% The most members that can wait for one start. There are fewer members than that.
-define(ASKED_MAX, 64).

-type mode() :: strong | available.
%% A strong sandbox ends with the lease, an available sandbox keeps running.
-type entry() :: #{id := quorate:id(), epoch := quorate:epoch(), mode := mode(),
                 sandbox := pid(), leader := pid(), child := pid() | undefined,
                 stopping := boolean(), lingers := boolean(),
                 terms => terms(), asked => [asked()],
                 may_sleep => boolean(), ends_itself => boolean()}.
%% With `may_sleep' a server needs no order to go to sleep. `ends_itself': it is trying that.
%% A provisional sandbox has `terms': it was started without a lease, under epoch 0, and is
%% offered with them.
-type terms() :: {Spec :: binary(), Options :: binary()}.
-type asked() :: {Member :: node(), Number :: non_neg_integer()}.
%% A member that waits for the start, and its number for the request.
-type report() :: {started | ending(), {quorate:id(), quorate:epoch(), term()}}.
-type ending() :: failed | stopped | handed_over.
%% `stopped' means that the sandbox is not wanted any more, `handed_over' that it is to restart
%% elsewhere.

%% Each is forgotten as a whole, since the agent must not spend long on it.
-record(generation,
        {ends = #{} :: #{quorate:id() => {quorate:epoch(), ending(), term()}},
         newest = 0 :: non_neg_integer(),     % their greatest epoch under this lease
         closed_at :: integer() | undefined}). % noted by the next forget/2

-record(table,
        {entries = #{} :: #{quorate:id() => entry()},
         ids = #{} :: #{pid() => quorate:id()}, % by the process of the sandbox
         open = #generation{} :: #generation{},
         older = [] :: [#generation{}],       % the newest first
         ends_max = infinity :: pos_integer() | infinity,
         %% Ends up to this epoch may have been dropped early, to save memory.
         dropped = 0 :: non_neg_integer()}).

-opaque table() :: #table{}.

-spec new() -> table().
new() ->
    #table{}.

%% @doc Returns a table that remembers only as many ends as suit a node with this memory.
-spec new(Mib :: non_neg_integer()) -> table().
new(Mib) ->
    #table{ends_max = max(?ENDS_MIN, Mib * ?ENDS_A_MIB)}.

-spec size(table()) -> non_neg_integer().
size(#table{entries = Entries}) ->
    map_size(Entries).

%% @doc Returns the mode that an order names.
-spec mode_of(map()) -> mode().
mode_of(#{mode := available}) -> available;
mode_of(_) -> strong.

%% @doc Decides about an order to start. `replace' means that an older epoch still runs here and
%% must end first. `surrender' means the same for an available sandbox that outlived its lease,
%% whose state is to be kept. `take_over' means that the running sandbox keeps running under the
%% new epoch, because it has the epoch `Prior', which the new one follows. `refuse' means that
%% the order is so old that its sandbox may have run here, and its end may have been dropped.
-spec start(quorate:id(), quorate:epoch(), none | quorate:epoch(), table()) ->
          start | refuse | {replace | surrender | take_over, entry()} | {report, report()}
          | nothing.
start(Id, Epoch, Prior, #table{entries = Entries, dropped = Dropped} = Table) ->
    case {Entries, last_end(Id, Table)} of
        {#{Id := #{epoch := Epoch, child := Child}}, _} when is_pid(Child) ->
            {report, {started, {Id, Epoch, Child}}};
        {#{Id := #{epoch := Present}}, _} when Present >= Epoch ->
            nothing;
        {_, {Epoch, Kind, Reason}} ->
            {report, {Kind, {Id, Epoch, Reason}}};
        {_, {Last, _, _}} when Last > Epoch ->
            nothing;
        {#{Id := #{lingers := true}}, _} ->
            nothing;
        {#{Id := #{mode := available, stopping := true}}, _} ->
            nothing;
        _ when Epoch =< Dropped ->
            refuse;
        {#{Id := #{mode := available, epoch := Prior, child := Child} = Entry}, _}
          when is_pid(Child) ->
            {take_over, Entry};
        {#{Id := #{mode := available, child := Child} = Entry}, _} when is_pid(Child) ->
            {surrender, Entry};
        {#{Id := Entry}, _} ->
            {replace, Entry};
        _ ->
            start
    end.

%% @doc Decides about a question whether this sandbox runs, as the log says. If it doesn't,
%% it will never start under that epoch, not even by an order that is still in transit.
-spec confirm(quorate:id(), quorate:epoch(), table()) -> {report(), table()} | nothing.
confirm(Id, Epoch, #table{entries = Entries} = Table) ->
    case {Entries, last_end(Id, Table)} of
        {#{Id := #{epoch := Epoch, child := Child}}, _} when is_pid(Child) ->
            {{started, {Id, Epoch, Child}}, Table};
        {#{Id := #{epoch := Present}}, _} when Present >= Epoch ->
            nothing;
        {_, {Epoch, Kind, Reason}} ->
            {{Kind, {Id, Epoch, Reason}}, Table};
        {_, {Last, _, _}} when Last > Epoch ->
            nothing;
        _ ->
            {{failed, {Id, Epoch, not_running}}, put_end(Id, {Epoch, failed, not_running}, Table)}
    end.

%% @doc Decides about an order to stop a sandbox of this epoch or a lower one. A sandbox that is
%% still starting can't be stopped gracefully, so it is killed. A sandbox that isn't here counts
%% as ended: its order to start may still be in transit from the previous member, and arrive after
%% the log has forgotten the sandbox. If it has ended here, the first report may be lost, and is
%% repeated: its reason decides whether the sandbox sleeps, restarts or is deleted.
-spec stop(quorate:id(), quorate:epoch(), table()) ->
          {stop | kill, entry()} | {report, report(), table()} | nothing.
stop(Id, Epoch, #table{entries = Entries} = Table) ->
    case {Entries, last_end(Id, Table)} of
        {#{Id := #{epoch := Present, stopping := true}}, _} when Present =< Epoch ->
            nothing;
        {#{Id := #{epoch := Present, child := undefined} = Entry}, _} when Present =< Epoch ->
            {kill, Entry};
        {#{Id := #{epoch := Present} = Entry}, _} when Present =< Epoch ->
            {stop, Entry};
        {_, {Epoch, Kind, Reason}} ->
            {report, {Kind, {Id, Epoch, Reason}}, Table};
        _ ->
            {report, {stopped, {Id, Epoch, not_running}},
             put_end(Id, {Epoch, stopped, not_running}, Table)}
    end.

-spec add(quorate:id(), quorate:epoch(), mode(), {Sandbox :: pid(), Leader :: pid()},
          table()) -> table().
add(Id, Epoch, Mode, {Sandbox, Leader}, #table{entries = Entries, ids = Ids} = Table) ->
    Entry = #{id => Id, epoch => Epoch, mode => Mode, sandbox => Sandbox, leader => Leader,
            child => undefined, stopping => false, lingers => false},
    bound(Table#table{entries = Entries#{Id => Entry}, ids = Ids#{Sandbox => Id}}).

%% @doc Decides about a request for a provisional start. `wait' means that the sandbox is
%% starting already, and that this member gets the same answer.
-spec ask(quorate:id(), asked(), table()) ->
          start | busy | {exists, quorate:epoch(), pid()} | {wait, table()}.
ask(Id, Asked, #table{entries = Entries} = Table) ->
    case Entries of
        #{Id := #{stopping := true}} ->
            busy;
        #{Id := #{epoch := Epoch, child := Child}} when is_pid(Child) ->
            {exists, Epoch, Child};
        #{Id := #{asked := Before} = Entry} when length(Before) < ?ASKED_MAX ->
            {wait, Table#table{entries = Entries#{Id := Entry#{asked := [Asked | Before]}}}};
        #{Id := _} ->
            busy;
        #{} ->
            may_start(provisional(Table))
    end.

may_start(Ids) when length(Ids) < ?PROVISIONAL_MAX -> start;
may_start(_) -> busy.

-spec add_provisional(quorate:id(), terms(), asked(), {Sandbox :: pid(), Leader :: pid()},
                      table()) -> table().
add_provisional(Id, Terms, Asked, Pids, Table) ->
    #table{entries = #{Id := Entry} = Entries} = Table1 = add(Id, 0, available, Pids, Table),
    Table1#table{entries = Entries#{Id := Entry#{terms => Terms, asked => [Asked]}}}.

%% @doc Returns whether a provisional sandbox runs here with these terms.
-spec is_provisional(quorate:id(), terms(), table()) -> boolean().
is_provisional(Id, Terms, #table{entries = Entries}) ->
    case Entries of
        #{Id := #{terms := Terms}} -> true;
        #{} -> false
    end.

%% @doc Notes that the members that asked for a start have their answers.
-spec told(quorate:id(), table()) -> table().
told(Id, #table{entries = Entries} = Table) ->
    case Entries of
        #{Id := #{asked := _} = Entry} ->
            Table#table{entries = Entries#{Id := Entry#{asked := []}}};
        #{} -> Table
    end.

%% @doc Returns the ids of all provisional sandboxes.
-spec provisional(table()) -> [quorate:id()].
provisional(#table{entries = Entries}) ->
    [Id || {Id, #{terms := _}} <- maps:to_list(Entries)].

%% @doc Returns up to `Max' running provisional sandboxes: those with ids after `After', then
%% from the first one on.
-spec offers(quorate:id(), pos_integer(), table()) -> [{quorate:id(), pid(), terms()}].
offers(After, Max, #table{entries = Entries}) ->
    All = lists:keysort(1, [{Id, Child, Terms}
                            || {Id, #{terms := Terms, child := Child, stopping := false}}
                                   <- maps:to_list(Entries), is_pid(Child)]),
    {Before, Behind} = lists:splitwith(fun({Id, _, _}) -> Id =< After end, All),
    lists:sublist(Behind ++ Before, Max).

%% @doc Notes that the child of a sandbox runs.
-spec started(pid(), pid(), table()) -> {report(), table()} | nothing.
started(Sandbox, Child, #table{entries = Entries} = Table) ->
    case find(Sandbox, Table) of
        {ok, #{id := Id, epoch := Epoch} = Entry} ->
            {{started, {Id, Epoch, Child}},
             Table#table{entries = Entries#{Id := Entry#{child := Child}}}};
        error ->
            nothing
    end.

%% @doc Continues a running sandbox under a later epoch.
-spec take_over(entry(), quorate:epoch(), table()) -> {report(), table()}.
take_over(#{id := Id, child := Child} = Entry, Epoch, #table{entries = Entries} = Table) ->
    {{started, {Id, Epoch, Child}},
     Table#table{entries = Entries#{Id := (maps:without([terms, asked], Entry))#{epoch := Epoch}}}}.

%% @doc Sets fields of a sandbox.
-spec update(quorate:id(), map(), table()) -> table().
update(Id, Fields, #table{entries = Entries} = Table) ->
    Table#table{entries = Entries#{Id := maps:merge(map_get(Id, Entries), Fields)}}.

-spec stopping(entry(), table()) -> table().
stopping(#{id := Id} = Entry, #table{entries = Entries} = Table) ->
    Table#table{entries = Entries#{Id := Entry#{stopping := true}}}.

%% @doc Takes {@link stopping/2} back.
-spec staying(entry(), table()) -> table().
staying(#{id := Id} = Entry, #table{entries = Entries} = Table) ->
    Table#table{entries = Entries#{Id := Entry#{stopping := false}}}.

%% @doc Marks a killed sandbox of which some processes have not ended yet. It is reported
%% neither as running nor as ended, and nothing starts in its place.
-spec lingering(entry(), table()) -> table().
lingering(#{id := Id} = Entry, #table{entries = Entries} = Table) ->
    Table#table{entries = Entries#{Id := Entry#{stopping := true, lingers := true,
                                          child := undefined}}}.

%% @doc Removes an ended sandbox, and remembers its end for repeated orders.
-spec ended(entry(), ending(), term(), table()) -> {report(), table()}.
ended(#{id := Id, epoch := Epoch, sandbox := Sandbox}, Kind, Reason, Table) ->
    #table{entries = Entries, ids = Ids} = Table,
    {{Kind, {Id, Epoch, Reason}},
     put_end(Id, {Epoch, Kind, Reason},
             Table#table{entries = maps:remove(Id, Entries), ids = maps:remove(Sandbox, Ids)})}.

%% @doc Remembers that this node refused to start a sandbox, which then never starts here under
%% that epoch. It is to start elsewhere.
-spec refused(quorate:id(), quorate:epoch(), term(), table()) -> {report(), table()}.
refused(Id, Epoch, Reason, Table) ->
    {{handed_over, {Id, Epoch, Reason}}, bound(put_end(Id, {Epoch, handed_over, Reason}, Table))}.

%% Keeps the end of the latest epoch, and its first reason: a later order to stop doesn't
%% change it.
put_end(Id, {Epoch, _, _} = End, #table{open = Open} = Table) ->
    #generation{ends = Ends, newest = Newest} = Open,
    case last_end(Id, Table) of
        {Later, _, _} when Later >= Epoch -> Table;
        _ -> Table#table{open = #generation{ends = Ends#{Id => End}, newest = max(Epoch, Newest)}}
    end.

last_end(Id, #table{open = Open, older = Older}) -> first_with(Id, [Open | Older]).

first_with(_, []) -> none;
first_with(Id, [#generation{ends = Ends} | _]) when is_map_key(Id, Ends) -> map_get(Id, Ends);
first_with(Id, [_ | Older]) -> first_with(Id, Older).

-spec find(pid(), table()) -> {ok, entry()} | error.
find(Sandbox, #table{entries = Entries, ids = Ids}) ->
    case Ids of
        #{Sandbox := Id} -> {ok, maps:get(Id, Entries)};
        #{} -> error
    end.

%% @doc Returns the sandbox that runs here under this epoch.
-spec current(quorate:id(), quorate:epoch(), table()) -> {ok, entry()} | error.
current(Id, Epoch, #table{entries = Entries}) ->
    case Entries of
        #{Id := #{epoch := Epoch} = Entry} -> {ok, Entry};
        #{} -> error
    end.

%% @doc Removes all sandboxes and returns them. Earlier ends stay known.
-spec take_all(table()) -> {[entry()], table()}.
take_all(#table{entries = Entries} = Table) ->
    {maps:values(Entries), Table#table{entries = #{}, ids = #{}}}.

%% @doc Removes and returns all sandboxes except those with these group leaders, when a lease ends.
-spec take_others([pid()], table()) -> {[entry()], table()}.
take_others(Leaders, #table{entries = Entries, ids = Ids} = Table) ->
    Wanted = maps:from_keys(Leaders, true),
    {Kept, Taken} = lists:partition(fun({_, #{leader := Leader}}) ->
                                            is_map_key(Leader, Wanted)
                                    end, maps:to_list(Entries)),
    {[Entry || {_, Entry} <- Taken],
     (without_epochs(Table))#table{
       entries = maps:from_list(Kept),
       ids = maps:without([Sandbox || {_, #{sandbox := Sandbox}} <- Taken], Ids)}}.

%% @doc Returns the sandboxes that an attach lists. A child that is being restarted has its
%% last pid. Provisional sandboxes are offered instead.
-spec running(table()) -> [{quorate:id(), quorate:epoch(), pid()}].
running(#table{entries = Entries}) ->
    [{Id, Epoch, Child} || {Id, #{epoch := Epoch, child := Child}} <- maps:to_list(Entries),
                           is_pid(Child), Epoch > 0].

%% @doc As {@link running/1}, for one id.
-spec running(quorate:id(), table()) -> [{quorate:id(), quorate:epoch(), pid()}].
running(Id, #table{entries = Entries} = Table) ->
    running(Table#table{entries = maps:with([Id], Entries)}).

%% @doc Begins a generation of ends, and forgets the old generations.
-spec forget(integer(), table()) -> table().
forget(Now, Table) ->
    #table{older = Older} = Closed = close(Table),
    Dated = [case At of undefined -> Generation#generation{closed_at = Now}; _ -> Generation end
             || #generation{closed_at = At} = Generation <- Older],
    case [G || #generation{closed_at = At} = G <- Dated, Now - At < ?REMEMBER_MS] of
        [] -> Closed#table{older = [], dropped = 0};
        Kept -> Closed#table{older = Kept}
    end.

close(#table{open = #generation{ends = Ends}} = Table) when map_size(Ends) =:= 0 -> Table;
close(#table{open = Open, older = Older} = Table) ->
    Table#table{open = #generation{}, older = [Open | Older]}.

%% Drops the oldest generations if there are too many ends.
bound(#table{open = #generation{ends = Ends}, ends_max = Max} = Table)
  when is_integer(Max), map_size(Ends) * ?GENERATIONS >= Max ->
    #table{older = Older, dropped = Dropped} = Closed = close(Table),
    {Kept, Gone} = split(Max - Max div ?GENERATIONS, Older, []),
    Closed#table{older = Kept, dropped = lists:max([Dropped | [G#generation.newest || G <- Gone]])};
bound(Table) ->
    Table.

split(Room, [#generation{ends = Ends} = Generation | Older], Kept) when Room > 0 ->
    split(Room - map_size(Ends), Older, [Generation | Kept]);
split(_, Gone, Kept) ->
    {lists:reverse(Kept), Gone}.

%% The next lease accepts no order of this lease, and its cluster may have lower epochs.
without_epochs(#table{open = Open, older = Older} = Table) ->
    Table#table{open = Open#generation{newest = 0}, dropped = 0,
                older = [Generation#generation{newest = 0} || Generation <- Older]}.
