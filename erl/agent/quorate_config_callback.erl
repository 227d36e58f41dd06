%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls the callbacks of {@link quorate_config_sync} in processes of their own, with limits
%% of time and memory.
-module(quorate_config_callback).

-export([start/4, await/1, outcome/1]).

-export_type([outcome/0]).

-type outcome() :: ok | {error, term()}.

%% A reason travels to the members, which limit the size and the depth of terms.
-define(REASON_SIZE_MAX, 512).
-define(REASON_CHARS, 300).

%% @doc Calls these functions of the module one after the other, until one fails. The caller gets
%% a `DOWN' message within the time, whose reason is for {@link outcome/1}.
-spec start(module(), [validate | apply], JoinedValues :: binary(), pos_integer()) -> reference().
start(Module, Functions, Values, Timeout) ->
    %% This process enforces the time limit, even if the caller has gone.
    {_, Ref} = spawn_monitor(fun() ->
                                     case bounded(Module, Functions, Values, Timeout) of
                                         ok -> ok;
                                         {error, Reason} -> exit({error, short(Reason)})
                                     end
                             end),
    Ref.

-spec await(reference()) -> outcome().
await(Ref) ->
    receive {'DOWN', Ref, process, _, Exit} -> outcome(Exit) end.

-spec outcome(term()) -> outcome().
outcome(normal) -> ok;
outcome({error, Reason}) -> {error, Reason};
outcome(Reason) -> {error, short({crashed, Reason})}.

%% Internals

bounded(Module, Functions, Values, Timeout) ->
    Run = fun() -> run(Module, Functions, Values) end,
    case quorate_bounded:run(Run, Timeout, [limit_heap, spare_links]) of
        {ok, Outcome} -> Outcome;
        {exit, Reason} -> {error, {crashed, Reason}};
        timeout -> {error, timeout}
    end.

run(Module, Functions, Values) ->
    try
        {module, Module} = code:ensure_loaded(Module),
        call([Function || Function <- Functions, erlang:function_exported(Module, Function, 1)],
             Module, quorate_config_items:term(Values))
    catch
        _:Reason -> {error, {crashed, Reason}}
    end.

call([], _, _) ->
    ok;
call([Function | Others], Module, Config) ->
    case Module:Function(Config) of
        ok -> call(Others, Module, Config);
        {error, Reason} -> {error, Reason};
        Other -> {error, {bad_return, Other}}
    end.

short(Reason) ->
    case erlang:external_size(Reason) =< ?REASON_SIZE_MAX of
        true -> Reason;
        false -> text(Reason)
    end.

text(Reason) ->
    Chars = lists:flatten(io_lib:format("~0tp", [quorate_redact:term(Reason)],
                                        [{chars_limit, ?REASON_CHARS}])),
    unicode:characters_to_binary(lists:sublist(Chars, ?REASON_CHARS)).
