%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns jobs into bounded text for the command line and the dashboard. Without `details' a row
%% has nothing of the user's but the server's id and atoms. The terms of an isolated server are
%% always shown that way, since formatting them could run its code.
-module(quorate_job_rows).

-export([jobs/2, job/2, group/2, server/1, key/1, name/2, event_value/3, in_doubt/3]).

-define(STEPS_MAX, 10).
-define(NAME_MAX, 100).
-define(ARGUMENTS_MAX, 2000).
%% Bytes of an answer, of which members take 1 MiB, and of the text of one value.
-define(PAGE_MAX, 800000).
-define(VALUE_MIN, 200).
-define(VALUE_MAX, 20000).
%% For the values of a page, since the user's implementation of Inspect may hang.
-define(VALUES_MS, 10000).
-define(MARKED(Term), (element(1, Term) =:= '$quorate_isolated')).

%% @doc For a page of quorate_server:jobs/2. Its jobs share the bytes that are left for values, so
%% a page of one job shows the most.
-spec jobs([quorate_server:listed_job()], HasDetails :: boolean()) -> [map()].
jobs(Jobs, HasDetails) ->
    Rows = [job(Job, HasDetails) || Job <- Jobs],
    Room = (?PAGE_MAX - erlang:external_size(Rows)) div max(1, length(Jobs)),
    Until = quorate_deadline:in(?VALUES_MS),
    [maps:merge(Row, values(Job, Room, Until)) || {Row, Job} <- lists:zip(Rows, Jobs)].

%% @doc For a job of quorate_server:jobs/2, or of quorate_server_gave_up.
-spec job(#{server := quorate:id(), atom() => term()}, HasDetails :: boolean()) -> map().
job(#{server := Id} = Job, HasDetails) ->
    maps:fold(fun(Key, Value, Row) -> maps:merge(Row, field(Key, Value, HasDetails)) end,
              (quorate_limit_rows:job(Job, HasDetails))#{server => Id, key => key(Id)}, Job).

%% @doc For a group of the summary. Its label may be a string of the user's.
-spec group(#{label := binary(), atom() => term()}, HasDetails :: boolean()) -> map().
group(#{label := Label} = Group, HasDetails) ->
    Name = case HasDetails orelse not is_map_key(is_string, Group) of
               true -> quorate_untrusted:text(Label, ?NAME_MAX);
               false -> undefined
           end,
    (maps:with([module, function, status, reason, count, since], Group))#{name => Name}.

-spec server({quorate:id(), Reason :: binary()}) -> map().
server({Id, Reason}) -> #{server => Id, key => key(Id), reason => Reason}.

%% @doc Percent-encodes an id, which need not be UTF-8.
-spec key(quorate:id()) -> binary().
key(Id) -> << <<(escape(Byte))/binary>> || <<Byte>> <= Id >>.

%% @doc For the name of a job, a step or a signal.
-spec name(term(), HasDetails :: boolean()) -> binary() | undefined.
name(Name, HasDetails) when not HasDetails; is_atom(Name); ?MARKED(Name) ->
    quorate_server_details:label(Name);
name(Name, true) ->
    text(Name, ?NAME_MAX).

%% @doc For the value of an event in a timeline, unless its server is isolated.
-spec event_value(Event :: atom(), term(), Max :: pos_integer()) -> binary() | undefined.
event_value(job, {_, _, Arguments}, Max) when length(Arguments) >= 0 ->
    cut(arguments(Arguments), Max);
event_value(error, Error, Max) -> cut(maps:get(message, failure(Error, true), undefined), Max);
event_value(step_error, Error, Max) -> value(error, Error, Max);
event_value(Event, Value, Max) -> value(Event, Value, Max).

%% @doc For the steps in doubt of a job or an event.
-spec in_doubt([quorate_server:step_in_doubt()], Max :: pos_integer(), HasDetails :: boolean()) ->
          #{in_doubt := [map()], in_doubt_count := non_neg_integer()}.
in_doubt(Steps, Max, HasDetails) ->
    #{in_doubt => [Step#{name := name(Name, HasDetails)}
                   || #{name := Name} = Step <- lists:sublist(Steps, min(Max, ?STEPS_MAX))],
      in_doubt_count => length(Steps)}.

%% Internals

cut(undefined, _) -> undefined;
cut(Text, Max) -> quorate_untrusted:text(Text, Max).

escape(Byte) when Byte >= $a, Byte =< $z; Byte >= $A, Byte =< $Z; Byte >= $0, Byte =< $9;
                  Byte =:= $-; Byte =:= $.; Byte =:= $_; Byte =:= $~ ->
    <<Byte>>;
escape(Byte) ->
    <<$%, (binary:encode_hex(<<Byte>>))/binary>>.

field(Key, Name, HasDetails) when Key =:= name; Key =:= wait; Key =:= waits_for ->
    #{Key => name(Name, HasDetails)};
field(step_order, Steps, HasDetails) ->
    #{step_count => length(Steps), steps => names(Steps, HasDetails)};
field(signals, Signals, HasDetails) ->
    #{signal_count => length(Signals), signals => names(Signals, HasDetails)};
field(failed_steps, Steps, HasDetails) ->
    #{failed_steps => names(Steps, HasDetails)};
field(in_doubt, Steps, HasDetails) ->
    in_doubt(Steps, ?STEPS_MAX, HasDetails);
field(Key, Value, _) when Key =:= hint; Key =:= next_step_in_doubt ->
    #{Key => Value};
field(options, Options, true) ->
    #{options => maps:map(fun(_, Value) -> text(Value, 2 * ?NAME_MAX) end, Options)};
field(call, {_, _, Arguments}, true) when length(Arguments) >= 0 ->
    #{arguments => arguments(Arguments)};
field(error, Error, HasDetails) when not is_tuple(Error); Error =:= {}; not ?MARKED(Error) ->
    failure(Error, HasDetails);
field(Key, Text, _) when is_binary(Text), Key =:= id; is_binary(Text), Key =:= function;
                         is_binary(Text), Key =:= reason; is_binary(Text), Key =:= limit ->
    #{Key => quorate_untrusted:text(Text, 2 * ?NAME_MAX)};
field(status, Status, _) ->
    #{status => Status};
%% An isolated server may have stored anything as a number.
field(Key, Number, _) when is_integer(Number), abs(Number) < 1 bsl 53 ->
    maps:with([attempts, failures, since, failed_at, at, queued_at, waiting_since],
              #{Key => Number});
field(_, _, _) ->
    #{}.

%% What an operator most likely looks for comes first.
values(#{values := #{steps := Steps, step_errors := Errors, signals := Signals} = Values,
         name := Job, call := {_, _, _}, step_order := Order}, Room, Until) ->
    InOrder = fun(Kind, Saved) ->
                      [{Kind, Name, Value} || Name <- Order, #{Name := Value} <- [Saved]]
              end,
    All = [{result, Job, Result} || Result <- maps:values(maps:with([result], Values))]
        ++ InOrder(error, Errors)
        ++ [{signal, Name, Value} || {Name, Kept} <- lists:sort(maps:to_list(Signals)),
                                     Value <- Kept]
        ++ InOrder(step, Steps),
    Max = max(?VALUE_MIN, min(?VALUE_MAX, Room div (2 * length(All) + 1))),
    Shown = try quorate_remote:run(fun() -> fitting(All, Max, Room) end,
                                   quorate_deadline:timeout(Until))
            catch error:{erpc, timeout} -> []
            end,
    #{value_count => length(All), values => Shown};
values(#{}, _, _) ->
    #{}. % without details, or of an isolated server

fitting([], _, _) ->
    [];
fitting([{Kind, Name, Value} | Rest], Max, Room) ->
    Row = #{kind => Kind, name => name(Name, true), value => value(Kind, Value, Max)},
    case Room - erlang:external_size(Row) of
        Left when Left >= 0 -> [Row | fitting(Rest, Max, Left)];
        _ -> []
    end.

value(error, {error, Reason, _Stack}, Max) -> text(Reason, Max);
value(error, {Class, Reason, _Stack}, Max) -> text({Class, Reason}, Max);
value(result, {exit, Reason} = Result, Max) ->
    case is_printed_map(Reason) of
        true -> undefined;
        false -> text(Result, Max)
    end;
value(_, Value, Max) -> text(Value, Max).

names(Names, HasDetails) -> [name(Name, HasDetails) || Name <- lists:sublist(Names, ?STEPS_MAX)].

%% One by one, since a list of small integers would be shown as characters.
arguments(Arguments) ->
    Texts = [text(Argument, ?ARGUMENTS_MAX) || Argument <- Arguments],
    case lists:member(undefined, Texts) of
        true -> undefined;
        false -> quorate_untrusted:text(iolist_to_binary([$[, lists:join(", ", Texts), $]]),
                                        ?ARGUMENTS_MAX)
    end.

failure({Reason, [{Module, Function, _, _} | _] = Stack}, HasDetails)
  when is_atom(Module), is_atom(Function), length(Stack) > 0 ->
    failure(error, Reason, Stack, HasDetails);
failure(Reason, HasDetails) ->
    failure(exit, Reason, [], HasDetails).

%% A message quotes values by Inspect, so it is shown only if the reason itself may be.
failure(Class, Reason, Stack, HasDetails) ->
    #{frames := Frames, message := Message} =
        quorate_exception:summary(job, {exception, Class, Reason, Stack}),
    case HasDetails andalso text(Reason, 1) =/= undefined andalso not is_printed_map(Reason) of
        true -> #{frames => Frames, message => without_banner(Message)};
        false -> #{frames => Frames}
    end.

without_banner(Message) -> re:replace(Message, "^\\*\\* \\([^)]*\\) ", "", [{return, binary}]).

%% 0.7.0 has stored a large error as Erlang prints it, with all fields of its structs.
is_printed_map(Reason) -> is_binary(Reason) andalso binary:match(Reason, <<"#{">>) =/= nomatch.

text(Term, Max) -> quorate_user_term:text(Term, Max).
