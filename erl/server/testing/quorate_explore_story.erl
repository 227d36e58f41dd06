%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Words the results of quorate_explore: the events of a schedule in the user's terms, the
%% cause of its failure, and what was covered. Terms are in Elixir's syntax where Elixir runs.
-module(quorate_explore_story).

-export([coverage/1, failure/1, cause/1, read_alike/2]).

-export_type([who/0, line/0]).

-type who() :: test | {client, pos_integer()} | other | {child, who()}
             | {server | delivery | relay | {async | job | project, Name :: term()},
                quorate_server_options:address()}.
-type line() :: {who(), Event :: term()} | {fault, Kind :: atom(), {who(), Event :: term()}}.

%% A longer story shows its beginning, its faults and its end.
-define(LINES_MAX, 120).
-define(TERM_MAX, 160).

-spec coverage(quorate_explore:coverage()) -> unicode:chardata().
coverage(#{in_transaction := Writes} = Coverage) ->
    [coverage(maps:remove(in_transaction, Coverage)), warnings(Writes)];
coverage(#{replayed := Plan}) ->
    ["the schedule ", term(Plan), " passes; no other schedule was run"];
coverage(#{schedules := Count, faults := Faults} = Coverage) ->
    Complete = case Faults of
                   0 -> "without a fault";
                   _ -> ["with up to ", count(Faults, "fault")]
               end,
    [case Coverage of
         #{partial := {Done, Total}} ->
             ["the budget has ended after ", count(Count, "schedule"), ": all ", Complete, ", and ",
              io_lib:format("~b of ~b with ~b", [Done, Total, Faults + 1])];
         #{} when Count =:= 1 -> ["the only schedule ", Complete, " passes"];
         #{} -> ["all ", count(Count, "schedule"), " ", Complete, " pass"]
     end,
     case Coverage of
         #{repeated := 0} -> "";
         #{repeated := Repeated} ->
             ["; ", count(Repeated, "run"), " took a different path, and had to be repeated"]
     end,
     case Coverage of
         #{extended := true} -> "";
         #{} -> "; without the option extended, mistakes with casts, timeouts, subscribers and "
                "request ids may pass"
     end].

%% @doc Returns all of a failure but its cause.
-spec failure(quorate_explore:failure()) -> unicode:chardata().
failure(#{in_transaction := Writes} = Failure) ->
    [failure(maps:remove(in_transaction, Failure)), warnings(Writes), $\n];
failure(#{cause := {not_deterministic, _, _}, story := Story}) ->
    ["The test is not deterministic, so its schedules can't be explored. One run was:\n\n",
     story(Story)];
failure(#{cause := no_such_schedule, story := Story}) ->
    ["The replay ended here:\n\n", story(Story)];
failure(#{story := Story, replay := Plan, faults := Faults, schedules := Count} = Failure) ->
    [io_lib:format("Schedule ~b fails, ", [Count]),
     case Faults of 0 -> "without a fault"; _ -> ["with ", count(Faults, "fault")] end, ":\n\n",
     story(Story),
     case {Failure, is_elixir()} of
         {#{recurs := false}, _} ->
             "\nThe failure did not recur in the same schedule: the test is not deterministic.\n";
         {_, true} -> ["\nTo run only this schedule, add the option replay: ", term(Plan), "\n"];
         {_, false} -> ["\nTo run only this schedule, add the option replay => \"", Plan, "\"\n"]
     end].

-spec cause(quorate_explore:cause()) -> unicode:chardata().
cause({test, Class, Reason, Stack}) ->
    ["The test failed:\n", exception(Class, Reason, Stack)];
cause({{Who, What}, Class, Reason, Stack}) ->
    [string:titlecase(code(Who, What)), " raised. If that is expected, use the option allow.\n",
     exception(Class, Reason, Stack)];
cause({stuck, Ms, Unfinished}) ->
    ["The work can never finish: nothing has happened for ", duration(Ms), ".\n",
     unfinished(Unfinished)];
cause({endless, Count, Unfinished}) ->
    ["The work has not finished after ", count(Count, "event"), " (the option max_events).\n",
     unfinished([Line || {_, {work, _, _, _}} = Line <- Unfinished])];
cause({not_deterministic, First, Second}) ->
    ["After the same events, two runs continued differently:\n  ", next(First), "\n  ",
     next(Second), "\nLook for random numbers, the real clock, timers of processes, and data that "
     "an earlier schedule has left behind."];
cause(no_such_schedule) ->
    "The schedule to replay doesn't exist any more, because the code or the test has changed. "
    "Remove the option replay.".

-spec read_alike(line(), line()) -> boolean().
read_alike(One, Other) -> string:equal(text(One), text(Other)).

%% Internals: lines

warnings(Writes) ->
    [["\nWarning: ", quorate_server_transactions:describe(Write), $.] || Write <- Writes].

story(Lines) ->
    Numbered = lists:enumerate(texts(Lines)),
    Count = length(Numbered),
    IsShown = fun({Number, {Mark, _}}) ->
        Mark =:= fault orelse Number =< ?LINES_MAX div 2 orelse Count - Number < ?LINES_MAX div 2
    end,
    numbered(lists:filter(IsShown, Numbered), 1).

numbered([], _) ->
    [];
numbered([{Number, _} | _] = Lines, Expected) when Number > Expected ->
    ["     ...\n" | numbered(Lines, Number)];
numbered([{Number, {Mark, Text}} | Rest], _) ->
    [io_lib:format("~3b. ", [Number]), case Mark of fault -> "FAULT: "; event -> "" end, Text, $\n
     | numbered(Rest, Number + 1)].

texts(Lines) -> join([Line || Line <- repetitions(Lines, #{}), is_told(Line)]).

%% A message is delivered again after a crash. The receiver ignores it if it has saved its effect.
repetitions([{{delivery, From}, {deliver, To, Number, Bytes}} = Line | Rest], Seen)
  when is_binary(Bytes) ->
    Told = case Rest of
               [{_, {callback, handle_cast, _}} | _] -> Line;
               _ when is_map_key({From, Number}, Seen) -> {{server, To}, {ignores, Bytes}};
               _ -> Line
           end,
    [Told | repetitions(Rest, Seen#{{From, Number} => true})];
repetitions([Line | Rest], Seen) ->
    [Line | repetitions(Rest, Seen)];
repetitions([], _) ->
    [].

%% A reply that follows its call at once is on the line of the call.
join([{_, {request, _, _, _}} = Line, {_, {id_expired, _, _}} = Expiry | Rest]) ->
    [{event, text(Expiry)} | join([Line | Rest])];
join([{Who, {request, _, Body, _}} = Line | Later]) ->
    case {Body, lists:splitwith(fun({_, {job, _, _}}) -> true; (_) -> false end, Later)} of
        {{cast, _}, {Jobs, [{Who, {returned, {ok, _}}} | Rest]}} ->
            [{event, text(Line)} | join(Jobs ++ Rest)];
        {_, {Jobs, [{Who, {returned, Result}} | Rest]}} ->
            [{event, [text(Line), ", and gets ", reply(Result)]} | join(Jobs ++ Rest)];
        _ ->
            [{event, text(Line)} | join(Later)]
    end;
join([{fault, Kind, Line} | Rest]) -> [{fault, fault(Kind, Line)} | join(Rest)];
join([Line | Rest]) -> [{event, text(Line)} | join(Rest)];
join([]) -> [].

is_told({fault, _, _}) -> true;
is_told({_, {callback, Callback, _}}) -> Callback =/= handle_call andalso Callback =/= handle_cast;
is_told({_, {in_transaction, _}}) -> false;
is_told({_, {returns, Result}}) -> element(1, Result) =:= ok;
is_told({_, Event}) when is_atom(Event) -> Event =:= times_out;
is_told({_, Event}) ->
    not lists:member(element(1, Event), [ran, client, receipt, finish, save_step, id_overdue]).

next(none) -> "the test ends";
next(planned) -> "a fault happens, which was not possible in the other run";
next({with_shape, Shape, Line}) -> [text(Line), " (internally ", term(Shape), ")"];
next({with_faults, [], Line}) -> [text(Line), ", and no fault is possible there"];
next({with_faults, Faults, Line}) ->
    [text(Line), ", and these faults are possible there: ",
     lists:join(", ", lists:map(fun possible/1, Faults))];
next(Line) -> text(Line).

possible({timer, Number}) -> ["timer ", integer_to_list(Number)];
possible({Kind, Number}) -> [atom_to_list(Kind), " of server ", integer_to_list(Number)];
possible(Kind) -> atom_to_list(Kind).

text({_, {clock, Ms}}) ->
    ["the clock moves by ", duration(Ms)];
text({{delivery, From}, {deliver, To, _, refuse}}) ->
    [server(From), " gives up its message to ", server(To)];
text({{delivery, From}, {deliver, To, _, Bytes}}) ->
    [server(To), " gets ", term(quorate_etf:decode(Bytes)), " from ", server(From)];
text({_, {id_expired, Server, Id}}) ->
    ["the request id ", term(Id), " has expired in ", server(Server)];
text({Who, {job, Name, dropped}}) ->
    [who(Who), " keeps its job ", term(quorate_etf:decode(Name)),
     ", and drops a new job with that name"];
text({{server, Server}, {job, Name, Fate}}) ->
    [who({{job, quorate_etf:decode(Name)}, Server}), " is ", atom_to_list(Fate)];
text({Who, {raised, What, Class, Reason}}) ->
    [code(Who, What), " raises ",
     short(string:trim(hd(string:split(exception(Class, Reason, []), "\n"))))];
text({Who, Event}) ->
    [who(Who), " ", does(Who, Event)].

does(_, {request, To, {call, Request}, _}) -> ["calls ", server(To), " with ", term(Request)];
does(_, {request, To, {cast, Request}, _}) -> ["casts ", term(Request), " to ", server(To)];
does(_, {request, To, peek, _}) -> ["peeks at ", server(To)];
does(_, {request, To, delete, _}) -> ["deletes ", server(To)];
does(_, {stalled, _, Request}) -> ["now handles ", term(Request)];
does(_, {skipped, Views}) -> ["never get ", lists:join(" and ", lists:map(fun term/1, Views))];
does(_, {again, To, _}) -> ["repeats its request to ", server(To)];
does(_, {ignores, Bytes}) -> ["ignores a second delivery of ", term(quorate_etf:decode(Bytes))];
does(_, {returned, Result}) -> ["gets ", reply(Result)];
does(_, {callback, handle_timer, [Name, _]}) -> ["handles the timer ", term(Name)];
does(_, {callback, handle_async, [Name, Result]}) ->
    ["handles the result of ", term(Name), ": ", term(Result)];
does(_, {callback, Callback, Args}) ->
    ["runs ", atom_to_list(Callback), " with ", lists:join(", ", lists:map(fun term/1, Args))];
does(_, {start, _, _}) -> "starts";
does(_, {client, _}) -> "starts";
does(_, {step, Name}) -> ["runs the step ", term(Name)];
does(_, {save_step, Name}) -> ["saves the step ", term(Name)];
does(_, {returns, {ok, {'$quorate_snooze', Ms}}}) when is_integer(Ms) ->
    ["snoozes for ", duration(Ms)];
does(_, {returns, {ok, {'$quorate_wait', #{name := Name}}}}) ->
    ["waits at ", term(quorate_etf:decode(Name))];
does(_, {returns, _}) -> "ends";
does(_, {finish, _, _}) -> "passes its result to the server";
does(_, {receipt, To}) -> ["learns that ", server(To), " has handled its message"];
does(_, {advance, Ms}) -> ["advances the clock by ", duration(Ms)];
does(_, {ran, Callback, _}) -> ["has run ", atom_to_list(Callback)];
does(_, reads_state) -> "reads the state of its server";
does(_, saved) -> "has saved its state";
does(_, due) -> "handles what is due";
does(_, times_out) -> "exceeds its timeout";
does(_, resumes) -> "continues".

fault(delay, Line) -> ["this is delayed: ", text(Line)];
fault(late, {_, {request, To, _, _}}) -> [server(To), " will handle the next cast late"];
fault(timeout, {_, {request, To, _, _}}) ->
    ["the next call to ", server(To), " times out, and runs later"];
fault(skip, {Who, _}) -> ["the subscribers of ", who(Who), " skip the view of this change"];
fault(overtake, Line) -> ["everything is delayed while ", text(Line)];
fault(timer, {Who, {{wait, Name}, Ms}}) ->
    [duration(Ms), " pass, and the wait ", term(Name), " in ", who(Who), " ends"];
fault(timer, {Who, {{timer, Name}, Ms}}) ->
    [duration(Ms), " pass, and the timer ", term(Name), " of ", who(Who), " is due"];
fault(fail, {Who, {start, _, _}}) -> [who(Who), " fails at its start"];
fault(fail, {Who, {save_step, Name}}) ->
    [who(Who), " is killed after the step ", term(Name), " has run, and before it is saved"];
fault(fail, {Who, _}) -> [who(Who), " fails after it has done its work"];
fault(repeat, {Who, _}) -> [who(Who), " runs again with the same version"];
fault(sleep, {Who, _}) -> [who(Who), " falls asleep"];
fault(crash, {Who, {Moment, Runs}}) ->
    [who(Who), " crashes", moment(Moment),
     case [run(Run) || {{_, _} = Run, _} <- Runs] of
         [] -> "";
         Lost -> [", which interrupts ", lists:join(" and ", Lost)]
     end].

moment(none) -> "";
moment(saved) -> " after its write, before any reply, task, job or after_save";
moment({ran, Callback, _}) -> [" after ", atom_to_list(Callback), " has run, before its write"].

unfinished(Lines) ->
    [["  ", who(Who), " ", Text, $\n] || {Who, What} <- Lines, Text <- left(What)].

left({work, Key, Status, Item}) ->
    [["has ", case {Key, Item} of
                  {{job, Name}, _} -> ["the job ", term(quorate_etf:decode(Name))];
                  {project, _} -> "its projection";
                  {_, #{to := To}} -> ["a message to ", term(quorate_etf:decode(To))]
              end,
      ", which is ", atom_to_list(Status),
      [[" (", Why, ")"] || Why <- maps:values(maps:with([reason, obstacle], Item))]]];
left({waits, Stack}) ->
    IsUsers = fun({Module, _, _, _}) ->
        nomatch =:= re:run(atom_to_list(Module), "^(quorate|gen$|proc_lib|erlang|lists|timer|"
                                                 "Elixir\\.(Quorate|Process|Task|Enum)\\b)")
    end,
    [["waits in ", frame(Frame)] || Frame <- lists:sublist(lists:filter(IsUsers, Stack), 1)].

%% Internals: words

who(test) -> "the test";
who({client, Number}) -> ["client ", integer_to_list(Number)];
who(other) -> "a process";
who({child, Who}) -> ["a process of ", who(Who)];
who({{_, _} = Run, Server}) -> [run(Run), " of ", server(Server)];
who({relay, Server}) -> ["the subscribers of ", server(Server)];
who({_, Server}) -> server(Server).

run({job, Name}) -> ["the job ", term(Name)];
run({async, Name}) -> ["the task ", term(Name)];
run({project, _}) -> "the projection".

code({server, _} = Who, What) -> [the_code(What), " of ", who(Who)];
code(Who, _) -> who(Who).

the_code(job) -> "a job";
the_code(Callback) -> ["the callback ", atom_to_list(Callback)].

server(#{module := Module, key := Key}) -> [term(Module), " ", io_lib:format("\"~ts\"", [Key])].

reply({ok, Reply}) -> term(Reply);
reply({error, {exception, _, _, _}}) -> "that exception";
reply({error, Reason}) -> ["the error ", term(Reason)].

count(1, Noun) -> ["1 ", Noun];
count(Count, Noun) -> [integer_to_list(Count), " ", Noun, "s"].

duration(Ms) ->
    Units = [{86400000, " days"}, {3600000, " h"}, {60000, " min"}, {1000, " s"}, {1, " ms"}],
    hd([[integer_to_list(Ms div Unit), Name]
        || {Unit, Name} <- Units, Unit =:= 1 orelse Ms >= 100 * Unit
               orelse Ms >= Unit andalso Ms rem Unit =:= 0]).

term(Term) ->
    Elixir = 'Elixir.Kernel', % not there in an Erlang project, so xref must not look for it
    short(case is_elixir() of
              true -> apply(Elixir, inspect, [Term, [{limit, 12}, {width, infinity}]]);
              false -> io_lib:format("~0tP", [Term, 16])
          end).

short(Text) ->
    case string:length(Text) > ?TERM_MAX of
        true -> [string:slice(Text, 0, ?TERM_MAX), "..."];
        false -> Text
    end.

frame({Module, Function, Arity, Place} = Frame) ->
    Elixir = 'Elixir.Exception',
    case is_elixir() of
        true -> apply(Elixir, format_stacktrace_entry, [Frame]);
        false -> io_lib:format("~tp:~tp/~b, line ~p", [Module, Function, Arity,
                                                       proplists:get_value(line, Place)])
    end.

exception(Class, Reason, Stack) ->
    quorate_server_callback:describe({exception, Class, Reason, Stack}).

is_elixir() -> erlang:module_loaded(elixir).
