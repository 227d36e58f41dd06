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
        Job -> [{{job, Name}, Job} | [Pair || Kind <- [waiting, failed, finished],
                                              Pair <- others({Kind, Name}, Outbox)]]
    end.

%% @doc Adds a job that has its number and has not run, behind those of its name.
-spec add({Name :: binary(), origin()}, quorate_outbox:item(), Now :: integer(), outbox()) ->
          outbox().
add({Name, Origin}, Job, Now, Outbox) ->
    Key = key(Name, Origin, Job),
    Added = quorate_outbox:put(Key, Job#{name => Name}, Outbox),
    Place = quorate_outbox:count_in({waiting, Name}, Added),
    advance(Now, put_off(Now, [{Place, {Key, Job#{name => Name}}}], Added)).

%% @doc Returns whether a job from this timer waits already.
-spec has_firing(Name :: binary(), origin(), outbox()) -> boolean().
has_firing(_, none, _) -> false;
has_firing(Name, Origin, Outbox) -> quorate_outbox:find(key(Name, Origin, #{}), Outbox) =/= none.

%% @doc Gives each name whose job has ended or given up to the next job, and puts off the others.
-spec advance(Now :: integer(), outbox() | none) -> outbox() | none.
advance(Now, Before) ->
    case quorate_outbox:sum(namesakes, Before) of
        0 ->
            Before;
        _ ->
            Outbox = lists:foldl(fun(Name, All) -> fill(Now, Name, All) end, Before,
                                 quorate_outbox_index:vacant(quorate_outbox:index(Before))),
            Names = [Name || {_, #{name := Name}} <- quorate_outbox:due(behind, Now, Outbox)],
            put_off(Now, [Place || Name <- lists:usort(Names),
                                   Place <- lists:enumerate(others({waiting, Name}, Outbox))],
                    Outbox)
    end.

%% @doc Returns whether an item, or its row in a listing, waits for its namesake.
-spec is_behind(map()) -> boolean().
is_behind(Job) -> maps:get(reason, Job, none) =:= ?REASON.

%% Internals

others(Class, Outbox) ->
    quorate_outbox:pairs(quorate_outbox_index:list(Class, quorate_outbox:index(Outbox)), Outbox).

key(Name, {timer, Timer}, _) ->
    {job, <<Name/binary, "timer", (erlang:md5(quorate_untrusted:key(Timer)))/binary>>};
key(Name, none, #{number := {Epoch, Counter}}) ->
    {job, <<Name/binary, Epoch:64, Counter:64>>}.

%% A job that 0.13 has finished stays where it is, for its callback.
fill(Now, Name, Outbox) ->
    Index = quorate_outbox:index(Outbox),
    [Key | _] = [First || Kind <- [waiting, failed],
                          {_, First} <- [quorate_outbox_index:first({Kind, Name}, Index)]],
    promote(Now, {Key, quorate_outbox:find(Key, Outbox)},
            case quorate_outbox:find({job, Name}, Outbox) of
                none -> Outbox;
                Failed -> quorate_outbox:put(key(Name, none, Failed), Failed#{name => Name}, Outbox)
            end).

promote(Now, {Key, Before}, Outbox) ->
    {Name, Job} = maps:take(name, Before),
    Next = case {is_behind(Job), Job} of
               {true, #{at := At}} when is_integer(At) ->
                   quorate_outbox:postpone(Now, 0, maps:remove(reason, Job));
               {true, _} -> maps:remove(reason, Job);
               {false, _} -> Job
           end,
    quorate_outbox:put({job, Name}, Next, quorate_outbox:remove(Key, Outbox)).

put_off(Now, Places, Outbox) ->
    lists:foldl(fun({Place, {Key, #{at := At} = Job}}, Before)
                      when At =:= queued; is_integer(At), At =< Now ->
                        Pause = pause(Now, Place, Job),
                        Later = quorate_outbox:postpone(Now, Pause, Job#{reason => ?REASON}),
                        quorate_outbox:put(Key, Later, Before);
                   (_, Before) ->
                        Before
                end, Outbox, Places).

%% The clock of a test would stop at each of these times.
pause(Now, Place, #{since := Since}) ->
    case quorate_server_table:scope() of
        <<>> -> Place * ?APART_MS + min(max(0, Now - Since), ?AGE_MAX_MS);
        _ -> quorate_timers:never() - Now
    end.
