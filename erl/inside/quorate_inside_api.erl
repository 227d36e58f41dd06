%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The module `quorate' in an isolated virtual machine; quorate_inside loads it under that
%% name. It has the functions about its own sandbox. All others return `{error, forbidden}'.
-module(quorate_inside_api).

-export([sandbox_id/0, epoch/0, check_epoch/2, sleep/1]).
-export([replicate_state/1, replicate_state/2, replicate_state/3, replicate_state/4,
         save_state/2, recover_state/1, recover_state/2]).
-export([set_timer/3, cancel_timer/1, receive_timers/0, call_function/2, call_function/3]).
-export(['$handle_undefined_function'/2]).

-define(TIMEOUT_MS, 5000).
-define(TIMEOUT_MAX_MS, 3600000).

-spec sandbox_id() -> quorate:id().
sandbox_id() -> map_get(id, quorate_inside:about()).

-spec epoch() -> quorate:epoch().
epoch() -> map_get(epoch, quorate_inside:about()).

-spec check_epoch(quorate:any_id(), quorate:epoch()) -> {ok, current} | {error, term()}.
check_epoch(Id, Epoch) ->
    as_owner(check_epoch, Id, Epoch, fun() -> quorate_inside:request(check_epoch, <<>>) end).

-spec sleep(quorate:any_id()) -> ok | {error, term()}.
sleep(Id) -> as_owner(sleep, Id, epoch(), fun() -> quorate_inside:request(sleep, <<>>) end).

-spec replicate_state(term()) -> quorate:result(map()).
replicate_state(State) -> replicate_state(State, #{}).

-spec replicate_state(term(), term()) -> quorate:result(map()).
replicate_state(State, Given) ->
    #{is_tree := IsTree} = quorate_inside:about(),
    case {quorate_inside_state:encode(State), quorate_input:options(Given)} of
        _ when IsTree ->
            {error, {badarg, {tree, replicate_state}}};
        {error, _} ->
            {error, {badarg, state}};
        {{ok, Bytes}, #{} = Options} ->
            write(Bytes, maps:without([timers, traceparent], Options),
                  timers(quorate_input:map(maps:get(timers, Options, #{})), timers));
        _ ->
            {error, {badarg, options}}
    end.

-spec replicate_state(quorate:any_id(), quorate:epoch(), term()) -> quorate:result(map()).
replicate_state(Id, Epoch, State) -> replicate_state(Id, Epoch, State, #{}).

-spec replicate_state(quorate:any_id(), quorate:epoch(), term(), term()) -> quorate:result(map()).
replicate_state(Id, Epoch, State, Options) ->
    as_owner(replicate_state, Id, Epoch, fun() -> replicate_state(State, Options) end).

-spec save_state(quorate:any_id(), term()) -> quorate:result(map()).
save_state(Id, State) -> replicate_state(Id, epoch(), State).

-spec recover_state(quorate:any_id()) -> {ok, term(), quorate:version()} | {error, term()}.
recover_state(Id) ->
    case as_owner(recover_state, Id, epoch(), fun() -> quorate_inside:request(recover, <<>>) end) of
        {ok, State, Version} -> {ok, quorate_untrusted:trust(State), Version};
        {error, Reason} -> {error, Reason}
    end.

-spec recover_state(quorate:any_id(), term()) -> {ok, term(), quorate:version()} | {error, term()}.
recover_state(Id, _) -> recover_state(Id).

-spec set_timer(term(), quorate:timer_time(), term()) -> ok | {error, term()}.
set_timer(Key, Time, Message) -> change_timers(#{Key => {Time, Message}}).

-spec cancel_timer(term()) -> ok | {error, term()}.
cancel_timer(Key) -> change_timers(#{Key => cancel}).

-spec receive_timers() -> ok.
receive_timers() -> quorate_inside:receive_timers(self()).

-spec call_function(atom(), term()) -> {ok, term()} | {error, term()}.
call_function(Name, Argument) -> call_function(Name, Argument, ?TIMEOUT_MS).

-spec call_function(atom(), term(), quorate:time_limit()) -> {ok, term()} | {error, term()}.
call_function(Name, Argument, Timeout)
  when is_atom(Name), Timeout =:= infinity orelse is_integer(Timeout) andalso Timeout > 0 ->
    Bytes = quorate_untrusted:encode(Argument),
    case byte_size(Bytes) =< quorate_untrusted:size_max() of
        true -> quorate_inside:request({function, short(atom_to_binary(Name)),
                                        min(Timeout, ?TIMEOUT_MAX_MS)}, Bytes);
        false -> {error, {badarg, too_large}}
    end;
call_function(Name, _, _) ->
    {error, {badarg, case is_atom(Name) of true -> timeout; false -> name end}}.

-spec '$handle_undefined_function'(atom(), [term()]) -> {error, forbidden}.
'$handle_undefined_function'(Function, _) -> quorate_inside:forbid(quorate, Function).

%% Internals

short(Name) -> binary_part(Name, 0, min(255, byte_size(Name))).

as_owner(Function, Id, Epoch, Fun) ->
    #{id := Own, epoch := Current} = quorate_inside:about(),
    case quorate_node_table:id(quorate_input:id(Id)) of
        {ok, Own} when Epoch =:= Current -> Fun();
        {ok, Own} -> {error, {stale_epoch, Current}};
        _ -> '$handle_undefined_function'(Function, [])
    end.

write(Bytes, Options, {ok, Timers}) ->
    case [Key || {Key, Value} <- maps:to_list(Options),
                 not quorate_frame:is_option({Key, Value})] of
        [] -> quorate_inside:write(Options, Timers, Bytes);
        [Key | _] when Key =:= timeout; Key =:= seq; Key =:= expect -> {error, {badarg, Key}};
        [Key | _] -> {error, {badarg, {unknown_option, Key}}}
    end;
write(_, _, Error) ->
    Error.

change_timers(Given) ->
    case timers(Given, time) of
        {ok, Timers} -> quorate_inside:request({timers, Timers}, <<>>);
        Error -> Error
    end.

timers(Given, _) when Given =:= #{} ->
    {ok, []};
timers(Given, What) ->
    case quorate_timers:changes(Given, os:system_time(millisecond)) of
        {ok, Changes} ->
            case quorate_frame:timers(Changes) of
                {ok, Timers} -> {ok, Timers};
                {error, Limit} -> {error, {badarg, Limit}}
            end;
        error ->
            {error, {badarg, What}}
    end.
