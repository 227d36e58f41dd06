%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The permits of a server (quorate_permit): a job with a limit needs one for each attempt, and
%% so does a projection. A part of the server's process.
%%
%% The outbox says which work waits, and the permits follow it. So nothing has to be undone here
%% when a job is cancelled, or a write is refused. Waiting doesn't keep the server awake.
%%
%% Each step of the outbox calls admit/3, which requests the missing permits and releases those that
%% no item needs any more, for the items that have changed since its last call. The limiter's answer
%% comes as a message (event/3), and the next step starts the work. A permit is released when its
%% attempt ends. The projection has the key `project', and a job that waits is in the state
%% `queued'.
-module(quorate_server_permits).

-include("../quorate_server_process.hrl").
-include("quorate_server_outbox.hrl").

-export([new/0, admit/3, admit_no_job/3, event/3, use/3, release/2, release_unused/1, stop/1]).

-export_type([permits/0]).

%% The request of a job or a projection to its limiter. `job': the number and the limit of the job
%% that has requested or used it. `reserved' is a grant under a rate: the limiter has to learn when
%% the job really begins. `used': the job has begun.
-record(permit, {ticket :: pos_integer(),
                 handle :: quorate_permit:handle(),
                 for :: {job, quorate_limit:name(), quorate_outbox:serial()}
                      | {project, Concurrency :: pos_integer()},
                 since :: integer(),
                 job :: {quorate_outbox:serial(), Limit :: term()} | none,
                 status = waiting :: waiting | granted | reserved | used}).

-record(permits, {all = #{} :: #{quorate_outbox:key() => #permit{}},
                  tickets = #{} :: #{pos_integer() => quorate_outbox:key()},
                  granted = #{} :: #{quorate_outbox:key() => true}, % and not used
                  seen = none :: quorate_outbox:outbox() | none}). % by the last admit/3

-opaque permits() :: #permits{}.
-type pair() :: {quorate_outbox:key(), quorate_outbox:item()}.

-define(PAUSE_MAX_MS, 60000).
%% Characters of a job's name in a request.
-define(NAME_MAX, 60).

-spec new() -> permits().
new() -> #permits{}.

%% @doc Takes the jobs, results and projection that are due, and returns those that may start now,
%% with the jobs whose permits have come. Asks for permits for the others.
-spec admit(Now :: integer(), Due :: [pair()], #server{}) -> {[pair()], #server{}}.
admit(Now, Due, Before) ->
    {Limited, Free} = lists:partition(fun needs_permit/1, Due),
    Queued = lists:foldl(fun(Pair, S) -> queue(Now, Pair, S) end, Before, Limited),
    #server{permits = #permits{all = All, seen = Seen} = Permits} = Queued,
    Outbox = quorate_server_outbox:get(Queued),
    case Limited =:= [] andalso map_size(All) + quorate_outbox:count_in(queued, Outbox) =:= 0 of
        true when Seen =:= none ->
            {Free, Queued};
        true ->
            {Free, Queued#server{permits = new()}};
        false ->
            Changed = quorate_outbox:changed_keys(Seen, Outbox, [queued]),
            Projection = [Pair || {project, _} = Pair <- Limited],
            Suspects = case Seen of none -> maps:keys(All); _ -> [project | Changed] end,
            Server = follow(Now, Suspects, Projection ++ queued(Changed, Outbox),
                            Queued#server{permits = Permits#permits{seen = Outbox}}),
            Granted = maps:keys((Server#server.permits)#permits.granted),
            {Free ++ granted(Projection, Server) ++ queued(Granted, Outbox), Server}
    end.

%% @doc As {@link admit/3} for a server that is to stop. Its waiting jobs give their permits back.
-spec admit_no_job(Now :: integer(), Due :: [pair()], #server{}) -> {[pair()], #server{}}.
admit_no_job(Now, Due, Before) ->
    Projection = [Pair || {project, _} = Pair <- Due],
    Server = follow_only(Now, Projection, Before),
    {[Pair || {_, #{result := _}} = Pair <- Due] ++ granted(Projection, Server), Server}.

%% @doc Takes an event of a request. `Ticket' is the number of that request, unrelated to the
%% tickets of messages. `waits': the wait is normal. `obstacle': why it may not end, for the health
%% checks. `rule': what holds a job back, for listings.
-spec event(Ticket :: term(), quorate_permit:event(), #server{}) -> #server{}.
event(Ticket, Event, #server{permits = #permits{all = All, tickets = Tickets}} = Server) ->
    case Tickets of
        #{Ticket := Key} -> event(Event, Key, map_get(Key, All), Server);
        #{} -> Server
    end.

%% @doc Notes that the run of a job begins, which is what a rate counts.
-spec use(quorate_outbox:key(), quorate_outbox:item(), #server{}) -> #server{}.
use(Key, Item, #server{permits = #permits{all = All}} = Server) ->
    case All of
        #{Key := #permit{status = Status, handle = Handle} = Permit} when is_map_key(limit, Item) ->
            ok = case Status of
                     reserved -> (quorate_host:permits()):report_start(Handle);
                     _ -> ok
                 end,
            put_permit(Key, Permit#permit{status = used, job = job(Item)}, Server);
        #{} ->
            Server
    end.

%% @doc Releases the permit of an item, if it has one.
-spec release(quorate_outbox:key(), #server{}) -> #server{}.
release(Key, #server{permits = #permits{all = All, tickets = Tickets} = Permits} = Server) ->
    case All of
        #{Key := #permit{handle = Handle, ticket = Ticket}} ->
            ok = (quorate_host:permits()):release(Handle),
            put_permits(Permits#permits{all = maps:remove(Key, All),
                                        tickets = maps:remove(Ticket, Tickets),
                                        granted = maps:remove(Key, Permits#permits.granted)},
                        Server);
        #{} ->
            Server
    end.

%% @doc Releases the permits of all work that doesn't run, since the server can start none for now.
-spec release_unused(#server{}) -> #server{}.
release_unused(Server) -> follow_only(0, [], Server).

%% @doc Runs when the server stops. A projection that waits for a permit is still due, and would
%% wake the server at once. So it is postponed by about as long as it has waited. A job needs no
%% such pause: it keeps its place in the limiter, which wakes the server.
-spec stop(#server{}) -> #server{}.
stop(#server{permits = #permits{all = #{project := _}}} = Server) ->
    Now = quorate_server_table:now(),
    update(project, fun(#{queued_at := At} = Mark) ->
                            Pause = quorate_outbox:shortened(min(max(0, Now - At), ?PAUSE_MAX_MS)),
                            quorate_outbox:postpone(Now, Pause, Mark);
                       (Mark) ->
                            Mark
                    end, Server);
stop(Server) ->
    Server.

%% Internals

%% Of the permits with these keys, keeps only those of work that is in `Waiting' or is running. Then
%% requests the permits that `Waiting' lacks.
follow(Now, Keys, Waiting, #server{permits = #permits{all = All}} = Before) ->
    Waits = maps:from_list(Waiting),
    Review = fun(Key, Permit, S) ->
                     case is_current(Key, Permit, S)
                         andalso (is_map_key(Key, Waits) orelse is_running(Key, S)) of
                         true -> S;
                         false -> release(Key, S)
                     end
             end,
    lists:foldl(fun(Pair, S) -> request(Now, Pair, S) end,
                maps:fold(Review, Before, maps:with(Keys, All)), Waiting).

%% The next admit/3 has to look at all items.
follow_only(Now, Waiting, #server{permits = #permits{all = All} = Permits} = Server) ->
    follow(Now, maps:keys(All), Waiting, Server#server{permits = Permits#permits{seen = none}}).

%% Returns those of these jobs that wait for their limits, the oldest first.
queued(Keys, Outbox) ->
    Jobs = [{Number, {Key, Job}}
            || Key <- Keys,
               #{at := queued, number := Number} = Job <- [quorate_outbox:find(Key, Outbox)]],
    [Pair || {_, Pair} <- lists:keysort(1, Jobs)].

granted(Pairs, #server{permits = #permits{granted = Granted}}) ->
    [Pair || {Key, _} = Pair <- Pairs, is_map_key(Key, Granted)].

needs_permit({project, _}) -> true;
needs_permit({_, Item}) -> is_map_key(limit, Item) andalso not is_map_key(result, Item).

queue(_, {project, _}, Server) ->
    Server;
queue(Now, {Key, _}, Server) ->
    update(Key, fun(Job) -> quorate_server_job_states:move(queue, Now, Job) end, Server).

%% A job that replaces a job with the same limit takes its permit over, unless that was used.
is_current(project, _, _) ->
    true;
is_current(Key, #permit{job = {Number, Limit}, status = Status}, Server) ->
    case quorate_server_outbox:find(Key, Server) of
        #{number := Number, limit := Limit} -> true;
        #{limit := Limit} -> Status =/= used;
        _ -> false
    end.

job(#{number := Number, limit := Limit}) -> {Number, Limit};
job(#{}) -> none.

is_running(project, #server{attempts = #attempts{running = Running}}) ->
    lists:keymember(project, 1, maps:values(Running));
is_running(Key, Server) ->
    quorate_server_job_states:state(quorate_server_outbox:find(Key, Server)) =:= running.

request(_, {Key, _}, #server{permits = #permits{all = All}} = Server) when is_map_key(Key, All) ->
    Server;
request(Now, {Key, Item}, #server{id = Id, arguments = #{scope := Scope}} = Server) ->
    {For, Tenant} = purpose(Key, Item, Server),
    Since = maps:get(queued_at, Item, Now),
    Ticket = erlang:unique_integer([monotonic, positive]),
    Counted = quorate_queued_job:fault_since(Now, Item),
    Request = #{id => Id, scope => Scope, for => For, tenant => Tenant, name => name(Key),
                waited => max(0, Now - Counted), ahead => Counted - Since + ahead(Since, Item)},
    Handle = (quorate_host:permits()):request(Ticket, Request),
    Permit = #permit{ticket = Ticket, handle = Handle, for = For, since = Since, job = job(Item)},
    put_permit(Key, Permit, without([obstacle], Key, Server)).

%% Returns the limit and the tenant of a request. Projections that have failed are a tenant of their
%% own, so that they can't crowd out the others.
purpose(project, #{failures := Failures}, #server{options = Options}) ->
    Implied = quorate_server_option_table:implied(server, project_concurrency),
    {{project, maps:get(project_concurrency, Options, Implied)},
     case Failures of 0 -> <<>>; _ -> <<"failed">> end};
%% The limiter knows a job by a hash of its name, so a job keeps the place of the job it replaces.
purpose({job, Encoded}, #{limit := {Name, Tenant}}, _) ->
    <<High:32, Low:32, _/binary>> = erlang:md5(Encoded),
    {{job, Name, {High, Low}}, Tenant}.

name(project) ->
    <<"projection">>;
name({job, Encoded}) ->
    Text = io_lib:format("~0tP", [quorate_redact:term(quorate_etf:decode(Encoded)), 10],
                         [{chars_limit, ?NAME_MAX}]),
    unicode:characters_to_binary(lists:sublist(lists:flatten(Text), ?NAME_MAX)).

%% A job that a stop has cut has had its turn, so it goes before all jobs that were added after it.
ahead(QueuedAt, #{is_cut := true, since := AddedAt}) -> max(0, QueuedAt - AddedAt);
ahead(_, #{}) -> 0.

event(Grant, Key, #permit{since = Since, for = For} = Permit, Server)
  when Grant =:= granted; Grant =:= reserved ->
    ok = quorate_server_telemetry:permit(For, max(0, quorate_server_table:now() - Since)),
    put_permit(Key, Permit#permit{status = Grant},
               without(case Key of project -> [obstacle, queued_at]; _ -> [obstacle] end, Key,
                       Server));
event(waits, Key, #permit{since = Since}, Server) ->
    update(Key, fun(Item) -> maps:remove(obstacle, Item#{queued_at => Since}) end, Server);
event({rule, Rule, Ms}, Key, _, Server) ->
    Now = quorate_server_table:now(),
    update(Key, fun(Job) -> quorate_queued_job:note(Rule, Ms, Now, Job) end, Server);
event({obstacle, Text}, Key, _, Server) ->
    update(Key, fun(Item) -> Item#{obstacle => Text} end, Server).

put_permit(Key, #permit{ticket = Ticket, status = Status} = Permit, Server) ->
    #permits{all = All, tickets = Tickets, granted = Before} = Permits = Server#server.permits,
    Granted = case Status =:= granted orelse Status =:= reserved of
                  true -> Before#{Key => true};
                  false -> maps:remove(Key, Before)
              end,
    put_permits(Permits#permits{all = All#{Key => Permit}, tickets = Tickets#{Ticket => Key},
                                granted = Granted}, Server).

%% `seen = none' makes quorate_server_scheduler look at the outbox again.
put_permits(Permits, #server{attempts = Attempts} = Server) ->
    Server#server{permits = Permits, attempts = Attempts#attempts{seen = none}}.

without(Fields, Key, Server) -> update(Key, fun(Item) -> maps:without(Fields, Item) end, Server).

update(Key, Change, Server) ->
    case quorate_server_outbox:find(Key, Server) of
        none -> Server;
        Item -> quorate_server_outbox:note_item(Key, Change(Item), Server)
    end.
