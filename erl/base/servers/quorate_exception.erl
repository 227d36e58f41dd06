%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes the exception of a server for the dashboard, and shortens it for the outbox. In a
%% summary only `message' can contain the state, and it never goes to a member.
-module(quorate_exception).

-export([summary/2, is_summary/1, explained/2, shorten/2, without_arguments/1]).

-export_type([summary/0]).

%% `kind': the class, and the module or leading atom of the reason.
-type summary() :: #{callback := binary(), kind := binary(), frames := [binary()],
                     message := binary()}.

-define(FRAMES_MAX, 8).
-define(TEXT_MAX, 200).
-define(MESSAGE_MAX, 2000).
-define(IS_TEXT(Text, Max), (is_binary(Text) andalso byte_size(Text) =< Max)).

%% @doc Never raises.
-spec summary(Callback :: atom(), {exception, error | exit | throw, term(), list()}) -> summary().
summary(Callback, {exception, Class, Reason, Stack}) ->
    Shown = [Frame || Frame <- Stack, Callback =/= job orelse not is_internal(Frame)],
    Frames = [frame(Module, Function, Arguments, Location)
              || {Module, Function, Arguments, Location} <- lists:sublist(Shown, ?FRAMES_MAX),
                 is_atom(Module), is_atom(Function)],
    #{callback => atom_to_binary(Callback),
      kind => quorate_reason:kind({exception, Class, in_elixir(Class, Reason, Stack), []}),
      frames => [text(Frame, ?TEXT_MAX) || Frame <- Frames],
      message => message(Callback, Class, Reason, Stack)}.

%% @doc Checks what an isolated virtual machine has sent.
-spec is_summary(term()) -> boolean().
is_summary(#{callback := Callback, kind := Kind, frames := Frames, message := Message} = Summary)
  when map_size(Summary) =:= 4, length(Frames) =< ?FRAMES_MAX, ?IS_TEXT(Message, ?MESSAGE_MAX) ->
    lists:all(fun(Text) -> ?IS_TEXT(Text, ?TEXT_MAX) end, [Callback, Kind | Frames]);
is_summary(_) ->
    false.

%% @doc Returns the reason of an error for Elixir to format. Elixir makes an ArgumentError of
%% `{badarg, What}' without reading `error_info', which has the explanation of a step or a wait.
-spec explained(Reason :: term(), erlang:stacktrace()) -> term().
explained({badarg, What} = Reason, Stack) when is_atom(What) ->
    case explanation(Reason, Stack) of
        <<>> ->
            Reason;
        Text ->
            #{message := Message} = Error = elixir(normalize, [error, Reason, Stack]),
            Error#{message := <<Message/binary, Text/binary>>}
    end;
explained(Reason, _) ->
    Reason.

%% @doc Shortens the reason of an error to `Max' bytes. The error keeps its form, and its stack
%% trace without the arguments, in up to half as many bytes more.
-spec shorten(Error :: term(), Max :: pos_integer()) -> term().
shorten(Error, Max) ->
    case {erlang:external_size(Error) =< Max, Error} of
        {true, _} -> Error;
        {_, {exception, Class, Why, Stack}} when is_atom(Class), length(Stack) >= 0 ->
            {exception, Class, short_reason(Why, Max), short_stack(Stack, Max div 2)};
        {_, {Why, [{_, _, _, _} | _] = Stack}} when length(Stack) > 0 ->
            {short_reason(Why, Max), short_stack(Stack, Max div 2)};
        _ -> short_reason(Error, Max)
    end.

%% @doc The arguments in a stack trace may be large, or contain secrets.
-spec without_arguments(erlang:stacktrace()) -> erlang:stacktrace().
without_arguments([{Module, Function, Args, Place} | Rest])
  when length(Args) >= 0, length(Place) >= 0 ->
    [{Module, Function, length(Args), proplists:delete(error_info, Place)} | Rest];
without_arguments(Stack) ->
    Stack.

%% Internals

short_reason(Reason, Max) ->
    case quorate_short_error:shorten(Reason, Max) of
        {ok, Short} -> Short;
        error -> quorate_user_term:shorten(Reason, Max)
    end.

short_stack(Stack, Max) ->
    [Frame || Frame <- lists:sublist(without_arguments(Stack), ?FRAMES_MAX),
              erlang:external_size(Frame) =< Max div ?FRAMES_MAX].

%% The frames through which Quorate calls a job and its steps.
is_internal({Module, _, _, _}) when is_atom(Module) ->
    lists:any(fun(Prefix) -> lists:prefix(Prefix, atom_to_list(Module)) end,
              ["quorate_server_", "quorate_explore_", "quorate_trace"]);
is_internal(_) ->
    false.

explanation(Reason, [{Module, fail, _, _} | _] = Stack)
  when Module =:= quorate_server_in_job; Module =:= quorate_server_in_wait ->
    try <<"; ", (map_get(general, Module:format_error(Reason, Stack)))/binary>>
    catch error:function_clause -> <<>> % the user has raised another error with this stack
    end;
explanation(_, _) ->
    <<>>.

%% Elixir's users know `{badkey, _}' as KeyError.
in_elixir(Class, Reason, Stack) ->
    try erlang:module_loaded(elixir) andalso elixir(normalize, [Class, Reason, Stack]) of
        #{'__struct__' := Module} = Exception when Module =/= 'Elixir.ErlangError' -> Exception;
        _ -> Reason
    catch
        _:_ -> Reason
    end.

elixir(Function, Args) -> apply('Elixir.Exception', Function, Args).

frame(Module, Function, Arguments, Location) ->
    [case atom_to_binary(Module) of
         <<"Elixir.", Name/binary>> -> [Name, $.];
         Name -> [Name, $:]
     end, atom_to_binary(Function), $/, arity(Arguments), place(Location)].

%% erlang:raise/3 accepts any term here, and as the location.
arity(Arguments) when length(Arguments) >= 0 -> integer_to_binary(length(Arguments));
arity(Arity) when is_integer(Arity), Arity < 256 -> integer_to_binary(Arity);
arity(_) -> <<"?">>.

place(Location) ->
    try
        #{file := File, line := Line} = maps:from_list(Location),
        <<" (", (unicode:characters_to_binary(filename:basename(File)))/binary, ":",
          (integer_to_binary(Line))/binary, ")">>
    catch
        error:_ -> <<>>
    end.

%% A saved state has no structs that hide fields, and Inspect.Error shows all fields.
message(Callback, _, _, _) when Callback =:= load; Callback =:= save ->
    <<>>;
message(_, Class, Reason, Stack) ->
    try
        Mistake = quorate_server_mistakes:explain({exception, Class, Reason, Stack}),
        Text = case {Mistake, erlang:module_loaded(elixir)} of
                   {{ok, Words}, _} when is_tuple(Reason) -> Words;
                   {_, true} -> elixir(format_banner, [Class, explained(Reason, Stack), Stack]);
                   {_, false} ->
                       [io_lib:format("~0tP", [quorate_redact:term(Reason), 30],
                                      [{chars_limit, ?MESSAGE_MAX}]),
                        explanation(Reason, Stack)]
               end,
        nomatch = binary:match(quorate_log:utf8(Text), <<"Inspect.Error">>),
        text(Text, ?MESSAGE_MAX)
    catch
        _:_ -> <<>>
    end.

text(Characters, Max) -> quorate_untrusted:text(quorate_log:utf8(Characters), Max).
