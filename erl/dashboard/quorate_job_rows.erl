%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns jobs into bounded text for the command line and the dashboard. Without `details' a row
%% has nothing of the user's but the server's id and atoms. The terms of an isolated server are
%% always shown that way, since formatting them could run its code.
-module(quorate_job_rows).

-export([job/2, group/2, server/1]).

-define(STATES, 'Elixir.Quorate.Dashboard.States').
-define(STEPS_MAX, 10).
-define(NAME_MAX, 100).
-define(ARGUMENTS_MAX, 2000).
-define(MARKED(Term), (element(1, Term) =:= '$quorate_isolated')).

%% @doc For a job of quorate_server:jobs/2, or of quorate_server_gave_up.
-spec job(#{server := quorate:id(), atom() => term()}, HasDetails :: boolean()) -> map().
job(#{server := Id} = Job, HasDetails) ->
    maps:fold(fun(Key, Value, Row) -> maps:merge(Row, field(Key, Value, HasDetails)) end,
              #{server => Id, key => key(Id)}, Job).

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

%% Internals

%% As dashboard_put_key() of the members.
key(Id) -> << <<(escape(Byte))/binary>> || <<Byte>> <= Id >>.

escape(Byte) when Byte >= $a, Byte =< $z; Byte >= $A, Byte =< $Z; Byte >= $0, Byte =< $9;
                  Byte =:= $-; Byte =:= $.; Byte =:= $_; Byte =:= $~ ->
    <<Byte>>;
escape(Byte) ->
    <<$%, (binary:encode_hex(<<Byte>>))/binary>>.

field(Key, Name, HasDetails) when Key =:= name; Key =:= wait; Key =:= waits_for ->
    #{Key => name(Name, HasDetails)};
field(steps, Steps, HasDetails) ->
    #{step_count => length(Steps),
      steps => [name(Step, HasDetails) || Step <- lists:sublist(Steps, ?STEPS_MAX)]};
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

name(Name, HasDetails) when not HasDetails; is_atom(Name); ?MARKED(Name) ->
    quorate_server_details:label(Name);
name(Name, true) ->
    text(Name, ?NAME_MAX).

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
    case HasDetails andalso text(Reason, 1) =/= undefined of
        true -> #{frames => Frames, message => without_banner(Message)};
        false -> #{frames => Frames}
    end.

without_banner(Message) -> re:replace(Message, "^\\*\\* \\([^)]*\\) ", "", [{return, binary}]).

%% `undefined': Inspect would show hidden fields.
text(Term, Max) ->
    HasElixir = erlang:module_loaded(elixir)
        andalso code:ensure_loaded(?STATES) =:= {module, ?STATES},
    Shown = case HasElixir of
                true -> elixir(show_term, [Term]);
                false -> #{text => unicode:characters_to_binary(
                                     io_lib:format("~0tP", [Term, 30], [{chars_limit, Max}]))}
            end,
    case Shown of
        #{text := <<Bytes/binary>>} -> quorate_untrusted:text(Bytes, Max);
        #{} -> undefined
    end.

elixir(Function, Args) -> apply(?STATES, Function, Args).
