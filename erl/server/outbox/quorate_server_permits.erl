%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The permits of a server (quorate_permit): a job with a limit needs one for each attempt, and
%% so does a projection. A part of the server's process.
%%
%% The outbox says which work waits, and the permits follow it. So nothing has to be undone here
%% when a job is cancelled, or a write is refused. Waiting doesn't keep the server awake.
%%
%% Each step of the outbox calls admit/3, which requests the missing permits and releases those that
%% no item needs any more. The limiter's answer comes as a message (event/3), and the next step
%% starts the work. A permit is released when its attempt ends. The projection has the key
%% `project', and a job that waits has `queued' in place of the time of its next attempt, `at'.
-module(quorate_server_permits).

-include("../quorate_server_process.hrl").

-export([admit/3, admit_no_job/3, event/3, release/2, release_unused/1, stop/1]).

-type pair() :: {quorate_outbox:key(), quorate_outbox:item()}.

-define(PROJECTIONS, 4).
-define(PAUSE_MAX_MS, 60000).

%% @doc Takes the jobs, results and projection that are due, and returns those that may start now,
%% with the jobs whose permits have come. Asks for permits for the others.
-spec admit(Now :: integer(), Due :: [pair()], #server{}) -> {[pair()], #server{}}.
admit(Now, Due, Before) ->
    {Limited, Free} = lists:partition(fun needs_permit/1, Due),
    Queued = lists:foldl(fun(Pair, S) -> queue(Now, Pair, S) end, Before, Limited),
    admit(Now, Free, [Pair || {project, _} = Pair <- Limited]
                         ++ quorate_outbox:queued(quorate_server_outbox:get(Queued)), Queued).

%% @doc As {@link admit/3} for a server that is to stop. Its waiting jobs give their permits back.
-spec admit_no_job(Now :: integer(), Due :: [pair()], #server{}) -> {[pair()], #server{}}.
admit_no_job(Now, Due, Server) ->
    admit(Now, [Pair || {_, #{result := _}} = Pair <- Due], [Pair || {project, _} = Pair <- Due],
          Server).

%% @doc Takes an event of a request. `Ticket' is the number of that request, unrelated to the
%% tickets of messages. `waits': the wait is normal. `obstacle': why it may not end, for the health
%% checks.
-spec event(Ticket :: term(), quorate_permit:event(), #server{}) -> #server{}.
event(Ticket, Event, #server{attempts = #attempts{permits = Permits}} = Server) ->
    case [Found || {_, #permit{ticket = Own}} = Found <- maps:to_list(Permits), Own =:= Ticket] of
        [{Key, Permit}] -> event(Event, Key, Permit, Server);
        [] -> Server
    end.

%% @doc Releases the permit of an item, if it has one.
-spec release(quorate_outbox:key(), #server{}) -> #server{}.
release(Key, #server{attempts = #attempts{permits = Permits} = Attempts} = Server) ->
    case Permits of
        #{Key := #permit{handle = Handle}} ->
            ok = quorate_permit:release(Handle),
            Server#server{attempts = Attempts#attempts{permits = maps:remove(Key, Permits),
                                                       seen = none}};
        #{} ->
            Server
    end.

%% @doc Releases the permits of all work that doesn't run, since the server can start none for now.
-spec release_unused(#server{}) -> #server{}.
release_unused(Server) -> release_stale([], Server).

%% @doc Runs when the server stops. A projection that waits for a permit is still due, and would
%% wake the server at once. So it is postponed by about as long as it has waited. A job needs no
%% such pause: it keeps its place in the limiter, which wakes the server.
-spec stop(#server{}) -> #server{}.
stop(#server{attempts = #attempts{permits = #{project := _}}} = Server) ->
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

admit(_, Free, [], #server{attempts = #attempts{permits = Permits}} = Server)
  when map_size(Permits) =:= 0 ->
    {Free, Server};
admit(Now, Free, Waiting, Before) ->
    Server = lists:foldl(fun(Pair, S) -> request(Now, Pair, S) end, release_stale(Waiting, Before),
                         Waiting),
    {Free ++ [Pair || {Key, _} = Pair <- Waiting, is_granted(Key, Server)], Server}.

needs_permit({project, _}) -> true;
needs_permit({_, Item}) -> is_map_key(limit, Item) andalso not is_map_key(result, Item).

queue(_, {project, _}, Server) ->
    Server;
queue(Now, {Key, _}, Server) ->
    update(Key, fun(Job) -> Job#{at := queued, queued_at => Now} end, Server).

is_granted(Key, #server{attempts = #attempts{permits = Permits}}) ->
    (map_get(Key, Permits))#permit.status =:= granted.

%% Keeps only the permits of work that is in `Waiting', or is running.
release_stale(Waiting, #server{attempts = #attempts{permits = Permits}} = Server) ->
    Waits = maps:from_list(Waiting),
    maps:fold(fun(Key, Permit, S) ->
                      case is_current(Key, Permit, S)
                          andalso (is_map_key(Key, Waits) orelse is_running(Key, S)) of
                          true -> S;
                          false -> release(Key, S)
                      end
              end, Server, Permits).

%% A job may have been replaced by a job with the same name.
is_current(Key, #permit{for = For}, Server) ->
    case {For, quorate_server_outbox:find(Key, Server)} of
        {{project, _}, _} -> true;
        {{job, _, Number}, #{number := Number}} -> true;
        _ -> false
    end.

is_running(project, #server{attempts = #attempts{running = Running}}) ->
    lists:keymember(project, 1, maps:values(Running));
is_running(Key, Server) ->
    map_get(at, quorate_server_outbox:find(Key, Server)) =:= running.

request(_, {Key, _}, #server{attempts = #attempts{permits = Permits}} = Server)
  when is_map_key(Key, Permits) ->
    Server;
request(Now, {Key, Item}, #server{id = Id, arguments = #{scope := Scope}} = Server) ->
    {For, Tenant} = purpose(Key, Item, Server),
    Since = maps:get(queued_at, Item, Now),
    Ticket = erlang:unique_integer([monotonic, positive]),
    Handle = quorate_permit:request(Ticket, #{id => Id, scope => Scope, for => For,
                                              tenant => Tenant, waited => max(0, Now - Since)}),
    Permit = #permit{ticket = Ticket, handle = Handle, for = For, since = Since},
    put_permit(Key, Permit, without([obstacle], Key, Server)).

%% Returns the limit and the tenant of a request. Projections that have failed are a tenant of their
%% own.
purpose(project, #{failures := Failures}, #server{options = Options}) ->
    {{project, maps:get(project_concurrency, Options, ?PROJECTIONS)},
     case Failures of 0 -> <<>>; _ -> <<"failed">> end};
purpose(_, #{limit := {Name, Tenant}, number := Number}, _) ->
    {{job, Name, Number}, Tenant}.

event(granted, Key, #permit{since = Since, for = For} = Permit, Server) ->
    ok = quorate_server_telemetry:permit(For, max(0, quorate_server_table:now() - Since)),
    put_permit(Key, Permit#permit{status = granted},
               without(case Key of project -> [obstacle, queued_at]; _ -> [obstacle] end, Key,
                       Server));
event(waits, Key, #permit{since = Since}, Server) ->
    update(Key, fun(Item) -> maps:remove(obstacle, Item#{queued_at => Since}) end, Server);
event({obstacle, Text}, Key, _, Server) ->
    update(Key, fun(Item) -> Item#{obstacle => Text} end, Server).

%% `seen = none' makes quorate_server_scheduler look at the outbox again.
put_permit(Key, Permit, #server{attempts = #attempts{permits = Permits} = Attempts} = Server) ->
    Server#server{attempts = Attempts#attempts{permits = Permits#{Key => Permit}, seen = none}}.

without(Fields, Key, Server) -> update(Key, fun(Item) -> maps:without(Fields, Item) end, Server).

update(Key, Change, Server) ->
    case quorate_server_outbox:find(Key, Server) of
        none -> Server;
        Item -> quorate_server_outbox:note(fun(O) -> quorate_outbox:put(Key, Change(Item), O) end,
                                           Server)
    end.
