%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Jobs of one server that have the same name. Pure, apart from a look at the test's scope.
%%
%% One of them has the key `{job, Name}', and only that one runs. The others wait behind it in the
%% order of their numbers, or have failed and made way. They have the field `name', and their keys
%% have further bytes after the encoded name, which a decoder ignores.
%%
%% Release 0.13 takes a waiting job for one that pauses. It runs the job when its time `at' has
%% come, and gives the result to `handle_async/3' under the right name. This release puts that time
%% off whenever it comes. The times are apart, since two runs of one name interrupt each other.
-module(quorate_server_namesakes).

-export([all/2, add/4, has_firing/3, advance/2, is_behind/1]).

-type outbox() :: quorate_outbox:outbox().
-type pair() :: {quorate_outbox:key(), quorate_outbox:item()}.
%% The periodic timer that has returned a job.
-type origin() :: {timer, Name :: term()} | none.

-define(REASON, <<"behind a job of the same name">>).
-define(APART_MS, 60000).
-define(AGE_MAX_MS, 3600000).

%% @doc Returns the jobs with an encoded name.
-spec all(Name :: binary(), outbox() | none) -> [pair()].
all(Name, Outbox) ->
    case quorate_outbox:find({job, Name}, Outbox) of
        none -> [];
        Job -> [{{job, Name}, Job} | [Pair || {_, #{name := Own}} = Pair <- others(Outbox),
                                              Own =:= Name]]
    end.

%% @doc Adds a job that has its number and has not run, behind those of its name.
-spec add({Name :: binary(), origin()}, quorate_outbox:item(), Now :: integer(), outbox()) ->
          outbox().
add({Name, Origin}, Job, Now, Outbox) ->
    advance(Now, quorate_outbox:put(key(Name, Origin, Job), Job#{name => Name}, Outbox)).

%% @doc Returns whether a job from this timer waits already.
-spec has_firing(Name :: binary(), origin(), outbox()) -> boolean().
has_firing(_, none, _) -> false;
has_firing(Name, Origin, Outbox) -> quorate_outbox:find(key(Name, Origin, #{}), Outbox) =/= none.

%% @doc Gives each name whose job has ended or given up to the next job, and puts off the others.
-spec advance(Now :: integer(), outbox() | none) -> outbox() | none.
advance(Now, Outbox) ->
    case others(Outbox) of
        [] ->
            Outbox;
        All ->
            Sorted = lists:sort(fun({_, #{number := A}}, {_, #{number := B}}) -> A =< B end, All),
            maps:fold(fun(Name, Others, Before) -> advance(Now, Name, Others, Before) end, Outbox,
                      maps:groups_from_list(fun({_, #{name := Name}}) -> Name end, Sorted))
    end.

%% @doc Returns whether an item, or its row in a listing, waits for its namesake.
-spec is_behind(map()) -> boolean().
is_behind(Job) -> maps:get(reason, Job, none) =:= ?REASON.

%% Internals

others(Outbox) -> [Pair || {_, #{name := _}} = Pair <- quorate_outbox:items(Outbox)].

key(Name, {timer, Timer}, _) ->
    {job, <<Name/binary, "timer", (erlang:md5(quorate_untrusted:key(Timer)))/binary>>};
key(Name, none, #{number := {Epoch, Counter}}) ->
    {job, <<Name/binary, Epoch:64, Counter:64>>}.

%% A job that 0.13 has finished stays where it is, for its callback.
advance(Now, Name, Others, Outbox) ->
    {Failed, Waiting} = lists:partition(fun({_, #{at := At}}) -> At =:= failed end,
                                        [Pair || {_, Job} = Pair <- Others,
                                                 not is_map_key(result, Job)]),
    case {quorate_outbox:find({job, Name}, Outbox), Waiting, Failed} of
        {none, [Next | Rest], _} ->
            put_off(Now, Rest, promote(Now, Next, Outbox));
        {none, [], [Next | _]} ->
            promote(Now, Next, Outbox);
        {#{at := failed} = Job, [Next | Rest], _} ->
            Aside = quorate_outbox:put(key(Name, none, Job), Job#{name => Name}, Outbox),
            put_off(Now, Rest, promote(Now, Next, Aside));
        _ ->
            put_off(Now, Waiting, Outbox)
    end.

promote(Now, {Key, Before}, Outbox) ->
    {Name, Job} = maps:take(name, Before),
    Next = case {is_behind(Job), Job} of
               {true, #{at := At}} when is_integer(At) ->
                   quorate_outbox:postpone(Now, 0, maps:remove(reason, Job));
               {true, _} -> maps:remove(reason, Job);
               {false, _} -> Job
           end,
    quorate_outbox:put({job, Name}, Next, quorate_outbox:remove(Key, Outbox)).

put_off(Now, Waiting, Outbox) ->
    lists:foldl(fun({Place, {Key, #{at := At} = Job}}, Before)
                      when At =:= queued; is_integer(At), At =< Now ->
                        Pause = pause(Now, Place, Job),
                        Later = quorate_outbox:postpone(Now, Pause, Job#{reason => ?REASON}),
                        quorate_outbox:put(Key, Later, Before);
                   (_, Before) ->
                        Before
                end, Outbox, lists:enumerate(Waiting)).

%% The clock of a test would stop at each of these times.
pause(Now, Place, #{since := Since}) ->
    case quorate_server_table:scope() of
        <<>> -> Place * ?APART_MS + min(max(0, Now - Since), ?AGE_MAX_MS);
        _ -> quorate_timers:never() - Now
    end.
