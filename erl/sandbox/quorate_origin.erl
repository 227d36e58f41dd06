%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the processes of a sandbox a label and the Logger metadata `sandbox'. Outside of
%% releases they also get the `$callers' and the Logger metadata of a creator on the same node, so
%% that mocks and database sandboxes treat them as part of its test. In production the metadata of
%% one request would mislabel everything that the sandbox logs later.
%%
%% No process inherits these values from its parent. So the process of the sandbox takes them
%% before it calls the start function, and passes them on by a system message afterwards.
-module(quorate_origin).

-export([as_creator/2, adopt/1, context/0, pass_on/2, own_metadata/0]).

%% The tag of a request that is answered by way of an alias.
-dialyzer({no_improper_lists, [tell/2]}).

%% @doc Runs a function that creates or wakes a sandbox, and waits until the sandbox runs.
-spec as_creator(quorate:any_id(), fun(() -> Result)) -> Result.
as_creator(AnyId, Create) ->
    case quorate_mode:is_release() of
        true -> Create();
        false -> with_creator(AnyId, Create)
    end.

with_creator(AnyId, Create) ->
    case quorate_node_table:id(AnyId) of
        {ok, Id} ->
            ok = quorate_node_table:put_creator(Id, {[self() | callers()], metadata()}),
            try Create()
            after quorate_node_table:delete_creator(Id)
            end;
        _ ->
            Create()
    end.

%% @doc Sets the values in the process of a sandbox.
-spec adopt(quorate:id()) -> ok.
adopt(Id) ->
    {Callers, Metadata} = quorate_node_table:creator(Id, {[], #{}}),
    set(Id, Callers, Metadata#{sandbox => Id}).

%% @doc Returns the values for a start function, in the form that servers use for their callers.
-spec context() -> #{caller => pid(), callers => [pid()], logger => logger:metadata()}.
context() ->
    case callers() of
        [Creator | Callers] -> #{caller => Creator, callers => Callers, logger => metadata()};
        [] -> #{}
    end.

%% @doc Passes the values on to the OTP servers of a child that has just started, without waiting.
-spec pass_on(quorate:id(), pid()) -> ok.
pass_on(Id, Child) ->
    {Callers, Metadata} = {callers(), metadata()},
    Set = fun(State) -> ok = set(Id, Callers, Metadata), State end,
    follow([Child], Set, #{self() => true}).

%% @doc Returns the logger's metadata of the calling process, without what it has from Quorate.
-spec own_metadata() -> [{atom(), term()}].
own_metadata() ->
    Own = maps:to_list(maps:without([sandbox | quorate_trace_context:log_keys()], metadata())),
    case get('$quorate_inherited') of
        undefined -> Own;
        Inherited -> Own -- maps:to_list(Inherited)
    end.

%% Internals

callers() ->
    case get('$callers') of
        Callers when is_list(Callers) -> Callers;
        _ -> []
    end.

metadata() ->
    case logger:get_process_metadata() of
        undefined -> #{};
        Metadata -> Metadata
    end.

%% What a process has set itself stays. The span of a start must not label later log lines.
set(Id, Callers, Inherited) ->
    Metadata = maps:without(quorate_trace_context:log_keys(), Inherited),
    _ = Callers =/= [] andalso put_new('$callers', Callers),
    _ = map_size(Metadata) > 1 andalso put('$quorate_inherited', Metadata),
    _ = put_new('$process_label', {quorate_sandbox, Id}),
    logger:set_process_metadata(maps:merge(Metadata, metadata())).

put_new(Key, Value) ->
    get(Key) =:= undefined andalso put(Key, Value).

follow([], _, _) ->
    ok;
follow([Pid | More], Set, Seen) when not is_pid(Pid); is_map_key(Pid, Seen); node(Pid) =/= node() ->
    follow(More, Set, Seen);
follow([Pid | More], Set, Seen) ->
    case quorate_process_kind:own_links(Pid) of
        {links, Links} ->
            _ = quorate_process_kind:is_behaviour_now(Pid) andalso tell(Pid, Set),
            follow(Links ++ More, Set, Seen#{Pid => true});
        _ ->
            follow(More, Set, Seen#{Pid => true})
    end.

%% The reference is no alias, so the answer is dropped.
tell(Pid, Set) ->
    Pid ! {system, {self(), [alias | make_ref()]}, {replace_state, Set}}.
