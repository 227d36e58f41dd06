%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc {@link quorate_server:timeline/2}: reads a server's chain once, and compares each version
%% with the version before it. quorate_server_job_events compares the jobs.
%%
%% Older versions are patches against newer ones. So it goes backwards, with two decoded versions
%% in memory, and adds the durations in a second pass.
-module(quorate_server_timeline).

-export([read/2]).

-type event() :: quorate_server:timeline_event().

-record(version, {head :: quorate_chain:head() | none,
                  fields = #{} :: map(), % of the stored value
                  outbox = none :: quorate_outbox:outbox() | none,
                  decode = fun quorate_etf:decode/1 :: fun((binary()) -> term())}).

-record(query, {id :: quorate:id(),
                values :: boolean() | [Name :: binary()],
                until :: integer()}).

-define(TIMEOUT_MS, 10000).
-define(VALUE_MAX, 16384).
%% Ten times what an outbox accepts. Comparing signals takes quadratic time at worst.
-define(SIGNALS_MAX, 10000).

-spec read(Server :: term(), Options :: term()) ->
          {ok, [event()]} | {error, quorate_server:reason()}.
read(Server, Given) ->
    case query(Server, Given) of
        {ok, #query{id = Id, until = Until} = Query} ->
            case quorate_chain_store:read(Id, 0, quorate_deadline:timeout(Until)) of
                {ok, Stored, Options} ->
                    %% An isolated server can store any term as its outbox.
                    try of_chain(Stored, Options, Query)
                    catch error:_ -> {error, corrupt}
                    end;
                {error, Reason} ->
                    {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% Internals

query(Server, Given) ->
    case quorate_server_options:with_defaults(Given, #{values => false, timeout => ?TIMEOUT_MS}) of
        {ok, Options} ->
            case quorate_server_job_query:parse(list, Server, Options) of
                {ok, #{servers := {id, Id}, values := Values, until := Until}} ->
                    Latest = quorate_deadline:in(timer:hours(1)),
                    {ok, #query{id = Id, values = Values, until = min(Until, Latest)}};
                {error, Reason} when Reason =/= {badarg, servers} -> {error, Reason};
                _ -> {error, {badarg, server}}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

of_chain(Stored, Options, Query) ->
    History = quorate_history:open(Stored, #{max_age => infinity}, os:system_time(millisecond)),
    #version{fields = Fields} = Newest = newest(History),
    case {is_map_key(state, Fields) orelse jobs(Newest) =/= #{}, quorate_history:limits(Options)} of
        {false, _} ->
            {error, not_found};
        {true, none} ->
            {error, {badarg, no_history}};
        {true, _} ->
            Writes = walk(Newest, History, Query, [unseen_restore(Newest, Options, Query)]),
            {Timed, _} = lists:mapfoldl(fun add_durations/2, #{}, Writes),
            {ok, join_gaps(join_rules(lists:append(Timed)))}
    end.

%% Returns a list of events for each write.
walk(#version{head = none}, _, _, Writes) ->
    Writes;
walk(Version, History, #query{until = Until} = Query, Later) ->
    case quorate_deadline:now_ms() < Until of
        true ->
            Older = quorate_history:drop_newest(History),
            Before = newest(Older),
            walk(Before, Older, Query,
                 [compare(missing(Before, Version), Before, Version, Query) | Later]);
        false ->
            [compare([timeout], #version{head = none}, Version, Query) | Later]
    end.

join_gaps([#{event := gap, cause := Same}, #{event := gap, cause := Same} = Gap | Events]) ->
    join_gaps([Gap | Events]);
join_gaps([Event | Events]) -> [Event | join_gaps(Events)];
join_gaps([]) -> [].

%% A job learns its rule after the write that has queued it. That is one event, at the earlier time.
join_rules(Events) -> element(1, lists:foldr(fun join_rule/2, {[], #{}}, Events)).

%% `Next' has the following event of each job.
join_rule(#{id := Id} = Event, {Later, Next}) ->
    case {Event, Next} of
        {#{event := queued}, #{Id := #{event := queued, rule := _} = Ruled}}
          when not is_map_key(rule, Event) ->
            Joined = maps:merge(Ruled, Event),
            {[Joined | lists:delete(Ruled, Later)], Next#{Id := Joined}};
        _ ->
            {[Event | Later], Next#{Id => Event}}
    end;
join_rule(Event, {Later, Next}) ->
    {[Event | Later], Next}.

%% What a deployment keeps of a deleted server doesn't belong to its successor.
newest(History) ->
    Head = quorate_history:newest_head(History),
    case Head =:= none orelse quorate_chain:is_deleted(Head) of
        true -> #version{head = none};
        false -> decode(Head, quorate_history:newest(History))
    end.

decode(_, {{_, 0}, {<<>>, _}}) ->
    #version{head = none}; % the base of a server that was created during a deployment
decode(Head, {_, {<<>>, _}}) ->
    #version{head = Head};
decode(Head, {_, {Bytes, _}}) ->
    case quorate_etf:decode(Bytes) of
        {quorate_server, 1, #{} = Fields} -> open(none, #version{head = Head, fields = Fields});
        _ -> #version{head = Head}
    end.

open(Restore, #version{head = #{version := {Epoch, _}}, fields = Fields} = Version) ->
    {Outbox, Decode} = quorate_outbox_client:open(Fields, Epoch, Restore),
    Signals = [quorate_outbox:signal_count(Item) || {_, Item} <- quorate_outbox:items(Outbox)],
    true = lists:sum(Signals) =< ?SIGNALS_MAX,
    Version#version{outbox = Outbox, decode = Decode}.

%% The work of a restored server is held, although no owner may have saved that yet.
unseen_restore(Newest, #{restored := Restore}, Query) ->
    compare([], Newest, open(Restore, Newest), Query);
unseen_restore(_, _, _) ->
    [].

%% Internals: two versions

compare(Missing, Before, #version{head = #{version := Number, time := At} = Head} = After, Query) ->
    Causes = Missing ++ noted_gaps(Before, After),
    Return = return(Before, After),
    Link = case {Return, Causes, quorate_chain:follows(Head)} of
               {[_], _, _} -> reverted;
               {[], [], {_, _}} -> complete;
               _ -> incomplete
           end,
    Events = [#{event => gap, cause => Cause} || Cause <- Causes] ++ Return,
    {Ends, Others} = lists:partition(fun(#{event := Kind}) -> Kind =:= ended end,
                                     job_events(Link, Before, After, Query)),
    [Event#{at => At, version => Number}
     || Event <- Events ++ Ends ++ state(Before, After, Query) ++ Others].

%% Thinning flags no gap for the versions that differ only in their outboxes.
missing(#version{head = Before}, #version{head = #{version := Version} = Head}) ->
    Previous = case Before of
                   none -> none;
                   #{version := Its} -> Its
               end,
    case {quorate_chain:follows(Head), Previous, Version} of
        {Previous, _, _} -> [];
        {Named, _, _} when Named =/= unknown; map_get(after_gap, Head) -> [dropped];
        {_, {Epoch, Seq}, {Epoch, Next}} when Next =:= Seq + 1 -> [];
        {_, none, {_, 1}} -> [];
        {_, _, {_, 1}} -> [restart];
        _ -> [dropped]
    end.

%% A value that has returned has no outbox of its own until the server has started.
noted_gaps(#version{outbox = #{} = Before, fields = #{outbox := _}},
           #version{outbox = #{} = After, fields = #{outbox := _}}) ->
    case {map_get(restore, After) =/= map_get(restore, Before),
          maps:get(gap, After, 0) > maps:get(gap, Before, 0)} of
        {true, _} -> [restore];
        {false, true} -> [too_large];
        {false, false} -> []
    end;
noted_gaps(_, _) ->
    [].

%% A backup that replaces the state of an existing server names no version.
return(#version{head = Same}, #version{head = Same}) ->
    [];
return(#version{fields = Before}, #version{head = Head, fields = Fields}) ->
    case {quorate_chain:describe(Head), Before, Fields} of
        {#{reverted_to := To}, _, _} -> [#{event => reverted, to => To}];
        {_, #{returned := Parts}, #{returned := Parts}} -> [];
        {_, _, #{returned := _, state := _}} when not is_map_key(outbox, Fields) ->
            [#{event => reverted}];
        _ -> []
    end.

state(#version{fields = #{vsn := Vsn, state := Same}},
      #version{fields = #{vsn := Vsn, state := Same}}, _) ->
    [];
state(#version{head = Before}, #version{head = Head, fields = #{vsn := Vsn, state := State}},
      #query{values = Values}) ->
    Event = #{event => state, vsn => Vsn},
    %% An isolated server may encode the same state differently after a restart.
    IsSame = Before =/= none
        andalso quorate_chain:state_since(Before) =:= quorate_chain:state_since(Head),
    case {IsSame, Values, State} of
        {true, _, _} -> [];
        {_, true, {'$quorate_isolated', Bytes}} ->
            [with_value(Bytes, fun quorate_untrusted:mark/1, Event)];
        {_, true, _} ->
            case quorate_user_term:shorten(State, ?VALUE_MAX) of
                State -> [Event#{value => State}];
                Short -> [Event#{value => Short, truncated => true}]
            end;
        _ -> [Event]
    end;
state(_, _, _) ->
    [].

jobs(#version{outbox = Outbox}) ->
    maps:from_list([{{map_get(number, Job), quorate_outbox:job_name(Pair)}, Job}
                    || {{job, _}, Job} = Pair <- quorate_outbox:items(Outbox)]).

%% A job is decoded by the rules of the version that has it, since only that may be isolated.
job_events(Link, Before, After, #query{id = Id} = Query) ->
    {Old, New} = {jobs(Before), jobs(After)},
    Later = case Before#version.decode =:= After#version.decode of
                true -> After#version.outbox;
                false -> none
            end,
    Last = fun(Job) -> quorate_server_doubt:of_removed(Job, Later, Link =:= incomplete) end,
    Changes = [{Name, Last(Job), Before, quorate_server_job_events:removed(Link, Job)}
               || {{_, Name}, Job} <- lists:sort(maps:to_list(maps:without(maps:keys(New), Old)))]
        ++ [{Name, Job, After,
             quorate_server_job_events:changed(Link, maps:get(Key, Old, none), Job)}
            || {{_, Name} = Key, Job} <- lists:sort(maps:to_list(New))],
    [decoded(Event#{job => Name, id => JobId}, Decode, Query)
     || {Name, Job, #version{decode = Decode}, Events} <- Changes, Events =/= [],
        JobId <- [quorate_outbox:job_id(Id, Job)],
        Event <- with_doubt(Events, JobId, Job, Decode)].

%% Of the events of one write, the first that ends a run or the job names the steps in doubt.
with_doubt([#{event := Kind} = Event | Events], JobId, Job, Decode) ->
    case lists:member(Kind, [error, result, paused, wait, ended]) of
        true -> [maps:merge(Event, quorate_server_doubt:describe(JobId, Job, Decode)) | Events];
        false -> [Event | with_doubt(Events, JobId, Job, Decode)]
    end;
with_doubt([], _, _, _) ->
    [].

decoded(#{job := Job} = Encoded, Decode, #query{values = Values}) ->
    Names = maps:map(fun(_, Bytes) -> Decode(Bytes) end, maps:with([job, name, signal], Encoded)),
    Event = maps:merge(maps:remove(value, Encoded), Names),
    IsNamed = is_list(Values) andalso lists:member(maps:get(name, Encoded, Job), Values),
    case Encoded of
        #{value := Bytes} when IsNamed -> Event#{value => Decode(Bytes)};
        #{value := Bytes} when Values =:= true -> with_value(Bytes, Decode, Event);
        #{} -> Event
    end.

with_value(Bytes, Decode, Event) when byte_size(Bytes) =< ?VALUE_MAX ->
    Event#{value => Decode(Bytes)};
with_value(Bytes, Decode, Event) ->
    Event#{value => quorate_server_job_values:value(Bytes, ?VALUE_MAX, Decode), truncated => true}.

%% Internals: durations

%% Only a write has a time, so a step counts from the previous write of its run. `Starts' has the
%% times at which each job, its wait, and its current step began.
add_durations([#{event := gap} | _] = Events, Starts) ->
    %% These may have happened at any time within the gap, and in any run.
    {[case Event of #{event := run} -> Event; _ -> maps:remove(run, Event) end || Event <- Events],
     maps:filter(fun({Span, _}, _) -> Span =:= job end, Starts)};
add_durations(Events, Starts) ->
    {[with_duration(Event, Starts) || Event <- Events], lists:foldl(fun start/2, Starts, Events)}.

with_duration(#{event := Kind, id := Id, at := At} = Event, Starts) ->
    Spans = #{step => step, step_error => step, error => step, wait_ended => wait, result => job},
    case maps:find({maps:get(Kind, Spans, none), Id}, Starts) of
        {ok, Since} -> Event#{duration => At - Since};
        error -> Event
    end;
with_duration(Event, _) ->
    Event.

start(#{event := Kind, id := Id, at := At}, Starts) ->
    case Kind of
        job -> Starts#{{job, Id} => At};
        wait -> Starts#{{wait, Id} => At};
        wait_ended -> maps:remove({wait, Id}, Starts#{{step, Id} => At});
        signal -> Starts;
        _ when Kind =:= run; Kind =:= step; Kind =:= step_error -> Starts#{{step, Id} => At};
        _ -> maps:remove({step, Id}, Starts)
    end;
start(_, Starts) ->
    Starts.
