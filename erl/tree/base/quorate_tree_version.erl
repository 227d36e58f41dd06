%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers which version of its module a server's state belongs to, since a hot load replaces
%% the code and leaves the state. Except for the first two, this runs in that server.
-module(quorate_tree_version).

-export([module/1, has_code_change/1]).
-export([first/0, restored/2, status/2, read/3, confirm/1, accept/1, unless_repeated/3]).

-export_type([status/0]).

%% Of the loaded code. It is `newer' only if something would convert the state.
-type status() :: current | newer | older.

-record(version,
        {module :: module(),
         code :: quorate_tree_code:description(),
         %% As long as the hook has this stamp, no other code has touched the state.
         untouched_at = none :: integer() | {suspended, integer()} | none,
         is_spoiled = false :: boolean(),     % older code has touched the state
         is_converted = false :: boolean()}). % by its restore, and not since

-define(KEY, '$quorate_tree_version').

%% @doc Returns the module of a local process, if that is a server of a tree.
-spec module(pid()) -> {ok, module()} | error.
module(Pid) ->
    case quorate_tree_runtime:in_dictionary(?KEY, Pid) of
        #version{module = Module} -> {ok, Module};
        undefined -> error
    end.

-spec has_code_change(module()) -> boolean().
has_code_change(Module) ->
    erlang:function_exported(Module, code_change, 3)
        orelse erlang:function_exported(Module, code_change, 4).

%% @doc Called after `init'. Returns the key for quorate_tree_process:first().
-spec first() -> #{vsn => term()}.
first() ->
    case get('$initial_call') of
        {Module, _, _} when Module =/= supervisor, Module =/= supervisor_bridge ->
            Code = quorate_tree_code:describe(Module),
            _ = put(?KEY, #version{module = Module, code = Code}),
            ok = quorate_tree_upgrades:note(Module, map_get(code, Code), vsn(Code)),
            #{vsn => vsn(Code)};
        _ ->
            #{}
    end.

%% @doc Called just before an entry is converted for the loaded code.
-spec restored(quorate_tree_value:entry(), module()) -> ok.
restored(Entry, Module) ->
    Code = quorate_tree_code:describe(Module),
    _ = put(?KEY, #version{module = Module, code = Code, is_converted = vsn(Entry) =/= vsn(Code)}),
    ok.

%% @doc Compares the state with the loaded code, whose `vsn' it returns too. `spoiled': older code
%% may have handled a message with that state, even if the newer code is back.
-spec status(Rule :: term(), Stamp :: integer()) -> {status() | spoiled, Vsn :: term()}.
status(Rule, Stamp) ->
    {Status, Vsn} = compare(Rule),
    case get(?KEY) of
        #version{is_spoiled = true} ->
            {spoiled, Vsn};
        #version{untouched_at = At} = Version
          when Status =:= older, At =/= Stamp, At =/= {suspended, Stamp} ->
            _ = put(?KEY, Version#version{is_spoiled = true}),
            {spoiled, Vsn};
        _ ->
            {Status, Vsn}
    end.

%% @doc Returns the description with which the state is saved. `touched': newer code may have
%% handled a message with it. A reliable stamp shows whether it has.
-spec read(module(), Rule :: term(), {Stamp :: integer(), IsReliable :: boolean()}) ->
          {status() | touched | spoiled, quorate_tree_code:description()}.
read(Module, Rule, {Stamp, IsReliable}) ->
    case get(?KEY) of
        #version{module = Module} ->
            {Status, _} = status(Rule, Stamp),
            #version{code = Code, untouched_at = At} = Version = get(?KEY),
            case Status of
                current -> _ = put(?KEY, Version#version{untouched_at = Stamp}), {current, Code};
                spoiled -> {spoiled, Code};
                _ when At =:= {suspended, Stamp}; At =:= Stamp, IsReliable -> {Status, Code};
                newer -> {touched, Code};
                older -> {spoiled, Code}
            end;
        _ ->
            {current, quorate_tree_code:describe(Module)}
    end.

%% @doc Returns whether the loaded code still has the version of the state. It costs less than
%% {@link read/3}.
-spec confirm(Stamp :: integer()) -> boolean().
confirm(Stamp) ->
    case get(?KEY) of
        #version{module = Module, code = Code, is_spoiled = false} = Version ->
            IsSame = quorate_tree_code:loaded_vsn(Module) =:= {ok, vsn(Code)},
            _ = IsSame andalso put(?KEY, Version#version{untouched_at = Stamp}),
            IsSame;
        _ ->
            false
    end.

%% @doc The user has suspended this server, and so vouches for its present state.
-spec accept(Stamp :: integer()) -> ok.
accept(Stamp) ->
    _ = put(?KEY, (get(?KEY))#version{untouched_at = {suspended, Stamp}, is_spoiled = false}),
    ok.

%% @doc Follows a `sys:change_code', and returns the state with which the server continues. The
%% script of an upgrade can't know that a restart has just converted that state.
-spec unless_repeated(quorate_tree_code:description(), {Before :: term(), After :: term()},
                      State :: term()) -> term().
unless_repeated(Code, {Before, After}, State) ->
    case get(?KEY) of
        #version{module = Module, code = Code, is_converted = true} = Version ->
            _ = put(?KEY, Version#version{is_converted = false}),
            Name = quorate_tree_host:name(quorate_tree_host:own()),
            case State of
                After ->
                    logger:notice("quorate: tree ~ts had converted the state of ~0tp at its start, "
                                  "so this sys:change_code is taken back", [Name, Module]),
                    Before;
                _ ->
                    logger:error("quorate: tree ~ts had converted the state of ~0tp at its start, "
                                 "and sys:change_code has converted it again; repair that state",
                                 [Name, Module]),
                    State
            end;
        _ ->
            State
    end.

%% Internals

vsn(Code) -> maps:get(vsn, Code, undefined).

%% A module that has been deleted, as by a code reloader, counts as unchanged.
compare(Rule) ->
    #version{module = Module, code = Code} = get(?KEY),
    case quorate_tree_code:loaded_vsn(Module) of
        none -> {current, vsn(Code)};
        {ok, Vsn} -> compare(quorate_tree_code:describe(Module, Vsn), Rule)
    end.

compare(Loaded, Rule) ->
    #version{module = Module, code = Known} = Version = get(?KEY),
    Code = case vsn(Known) =:= vsn(Loaded) of
               true -> Loaded;
               false -> after_change(quorate_tree_code_changes:take(), Known, Loaded)
           end,
    Status = status(Code, Loaded, is_tuple(Rule) orelse has_code_change(Module)),
    Next = case Status of current -> Loaded; _ -> Code end,
    IsConverted = Version#version.is_converted andalso Next =:= Known,
    IsSpoiled = Version#version.is_spoiled andalso vsn(Next) =:= vsn(Known),
    _ = put(?KEY, Version#version{code = Next, is_converted = IsConverted, is_spoiled = IsSpoiled}),
    {Status, vsn(Loaded)}.

%% In a downgrade, OTP converts the state before it loads the older code.
after_change(down, Known, Loaded) ->
    case quorate_tree_code:is_newer(vsn(Known), vsn(Loaded)) of
        true -> Loaded;
        false -> Known
    end;
after_change(none, Known, _) -> Known;
after_change(Code, _, _) -> Code.

status(Code, Loaded, Converts) ->
    case {vsn(Code), vsn(Loaded)} of
        {Same, Same} ->
            current;
        {Own, Other} ->
            case quorate_tree_code:is_newer(Own, Other) of
                true -> older;
                false when Converts -> newer;
                false -> current
            end
    end.
