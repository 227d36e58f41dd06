%% SPDX-License-Identifier: Apache-2.0
%% The test that a schedule runs: the clients and subscribers of a program, then enough time for
%% all work to end, and then the oracle.
-module(sim_clients).

-export([set_up/1, run/1]).

-define(MINUTE, 60000).
-define(RELAY_RETRY_MS, 600).

%% Cron timers need a clock that begins with a minute.
-spec set_up(sim_program:program()) -> ok.
set_up(#{options := Options} = Program) ->
    %% The limit on restarts goes by the real clock.
    maps:foreach(fun(Name, Own) -> sim_ledger:put({options, Name}, Own#{restarts => #{max => 1000}})
                 end, Options),
    maps:foreach(fun sim_ledger:put/2,
                 maps:with([write_faults, save_faults, resumes_timers], Program)),
    [ok = sim_ledger:note({projects, Name}) || {Name, #{project := true}} <- maps:to_list(Options)],
    _ = [ok = quorate_server:set_limit(sim, Limit) || #{limit := #{} = Limit} <- [Program]],
    ok = quorate_explore:advance(2 * ?MINUTE - quorate_server:now() rem ?MINUTE),
    sim_ledger:put(began, quorate_server:now()).

-spec run(sim_program:program()) -> ok.
run(#{options := Options, pages := Pages, clients := Clients}) ->
    lists:foreach(fun open_page/1, Pages),
    _ = quorate_explore:concurrently([fun() -> lists:foreach(fun perform/1, Operations) end
                                      || Operations <- Clients]),
    Names = maps:keys(Options),
    ok = sim_operator:pass_time(),
    ok = sim_member:heal(),
    ok = sim_ledger:put(save_faults, 0),
    ok = sim_operator:drain(Names),
    Last = maps:from_list([{Name, sim_operator:peek(Name)} || Name <- Names]),
    ok = quorate_explore:await_tasks(),
    ok = await_pages(Last),
    ok = sim_ledger:note({logs, Last}),
    Notes = sim_ledger:notes(),
    Faults = length([Kind || {fault, Kind, _} <- Notes]),
    [] = map_get(sim_expiring, Last),
    ok = sim_oracle:check(Last, Notes, Faults),
    Name = sim_ledger:pick(operate, Names -- [sim_archive, sim_expiring]),
    case sim_ledger:happens(operate, 15) andalso map_get(Name, Last) =/= [] of
        true -> sim_operator:run(Name, map_get(Name, Options));
        false -> ok
    end.

%% Internals

%% A relay repeats a refresh that has failed, but by a real timer. Its routine refresh comes much
%% later, so a notice that is missing without such a failure still fails the seed.
await_pages(Last) ->
    Views = maps:from_list([{{Page, Name}, View}
                            || {saw, {page, _} = Page, Name, View} <- sim_ledger:notes()]),
    case [Page || {{Page, Name}, View} <- maps:to_list(Views), View =/= map_get(Name, Last)] of
        [] -> ok;
        _ -> timer:sleep(?RELAY_RETRY_MS), quorate_explore:await_tasks()
    end.

perform({call, Tag, Name, cast, Then}) ->
    _ = quorate_server:cast(sim_app:server(Name), {Tag, cast, Then});
perform({call, Tag, sim_expiring, How, {_, [{job, Job, _, _, {_, [Send]}}]} = Then}) ->
    sim_ledger:note({expiring, Job, element(2, Send), call(Tag, sim_expiring, How, Then)});
%% A webhook may come again, whatever its first answer was.
perform({call, Tag, Name, outside_id, Then}) ->
    [sim_app:call(Name, {Tag, id, Then}, #{request_id => Tag}) || _ <- [first, second]];
perform({call, Tag, Name, long_id, Then}) ->
    [sim_app:call(Name, {Tag, id, Then}, #{request_id => Tag, keep_for => Days * 1440 * ?MINUTE})
     || Days <- [1, 2]];
%% A subscriber has the notice of its own change when its call returns.
perform({call, Tag, Name, subscribed, Then}) ->
    Server = sim_app:server(Name),
    First = subscribe(Name, #{}),
    case call(Tag, Name, id, Then) of
        {ok, Reply} -> sim_ledger:note({caught_up, Name, Reply, newest_view(First)});
        {error, _} -> ok
    end,
    ok = quorate_server:unsubscribe(Server);
perform({call, Tag, Name, How, Then}) ->
    call(Tag, Name, How, Then);
perform({peek, Name}) ->
    Peek = sim_ledger:count(peeks),
    ok = sim_ledger:note({peeks, {peek, Peek}}),
    sim_ledger:note({saw, {peek, Peek}, Name, sim_operator:peek(Name)});
perform({subscribe, Name}) ->
    open_page(Name);
perform({deploy, Name}) ->
    sim_operator:deploy(Name);
perform({read, Name}) ->
    read(Name);
perform({advance, Ms}) ->
    quorate_explore:advance(Ms).

call(Tag, Name, How, Then) ->
    Options = case How of
                  plain -> #{};
                  await -> #{await => true};
                  _ -> #{request_id => true}
              end,
    sim_app:call(Name, {Tag, How, Then}, Options).

subscribe(Name, Options) ->
    case quorate_server:subscribe(sim_app:server(Name), Options) of
        {ok, View} -> View;
        {error, Reason} when Reason =:= busy; Reason =:= timeout ->
            _ = sim_operator:peek(Name),
            subscribe(Name, Options)
    end.

newest_view(Last) ->
    receive
        {quorate_server, _, {changed, View}} -> newest_view(View);
        {quorate_server, _, deleted} -> newest_view([])
    after 0 ->
        Last
    end.

%% The other reads that wake no server.
read(Name) ->
    Server = sim_app:server(Name),
    {ok, Stream} = quorate_server:stream(Name),
    case quorate_server:next(Stream) of
        {_, {ok, View}, _} -> ok = sim_ledger:note({saw, stream, Name, View});
        _ -> ok
    end,
    {ok, _} = quorate_server:keys(Name),
    _ = quorate_server:timers(Server),
    _ = quorate_server:timeline(Server),
    case quorate_server:history(Server) of
        {ok, Versions} ->
            [sim_ledger:note({saw, history, Name, sim_app:view(Name, State)})
             || #{version := Version} <- Versions,
                {ok, State, _} <- [quorate_server:state_at(Server, Version)]];
        {error, _} ->
            []
    end.

%% A page outlives the client that has opened it.
open_page(Name) ->
    Opener = self(),
    Callers = [Opener | get('$callers')],
    Scope = quorate_server_table:scope(),
    Page = {page, sim_ledger:count(pages)},
    Pid = spawn(fun() ->
        _ = put('$callers', Callers),
        ok = quorate_server_table:adopt_scope(Scope),
        View = subscribe(Name, #{replay => true}),
        ok = sim_ledger:note({subscribed, Page, Name}),
        Opener ! {self(), subscribed},
        follow({changed, View}, Page, Name)
    end),
    receive {Pid, subscribed} -> ok end.

follow(Notice, Page, Name) ->
    ok = sim_ledger:note(case Notice of
                             {changed, View} -> {saw, Page, Name, View};
                             deleted -> {saw, Page, Name, []};
                             {event, Event} -> {event, Page, Name, Event};
                             _ -> {kept, Page, Notice}
                         end),
    receive {quorate_server, _, Next} -> follow(Next, Page, Name) end.
