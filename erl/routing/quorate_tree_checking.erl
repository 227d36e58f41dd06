%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows the processes of a {@link quorate_tree:check/3}: its caller, and all descendants. A
%% tree under test starts several times, so what it sends to a real tree changes that tree as often.
-module(quorate_tree_checking).

-export([run/2, is_inside/0, may_reach/0, reach/1, recorder/0, findings/0]).

-record(check, {may_reach :: boolean(), reached :: ets:tid(), findings :: ets:tid()}).

%% @doc `MayReach' is the option `other_trees'.
-spec run(fun(() -> Result), MayReach :: boolean()) -> Result.
run(Fun, MayReach) ->
    [Reached, Findings] = [ets:new(?MODULE, [public, ordered_set]) || _ <- [1, 2]],
    ok = persistent_term:put(?MODULE, true),
    ok = persistent_term:put({?MODULE, self()}, #check{may_reach = MayReach, reached = Reached,
                                                       findings = Findings}),
    try
        Fun()
    after
        _ = persistent_term:erase({?MODULE, self()}),
        lists:foreach(fun ets:delete/1, [Reached, Findings])
    end.

-spec is_inside() -> boolean().
is_inside() -> own() =/= none.

%% @doc Returns false if the caller has to behave as if no other tree existed.
-spec may_reach() -> boolean().
may_reach() ->
    case own() of
        #check{may_reach = MayReach} -> MayReach;
        none -> true
    end.

%% @doc Precedes each message to a real tree.
-spec reach(quorate:target()) -> ok | {error, not_found}.
reach(AnyId) ->
    case own() of
        none -> ok;
        #check{may_reach = false} -> {error, not_found};
        #check{reached = Reached} -> log_once(quorate_owner_call:tree_id(AnyId), Reached)
    end.

%% @doc Returns a function by which any process can add or refute a finding of the caller's check.
-spec recorder() -> fun(({module(), Reason :: term(), Evidence :: map() | refuted}) -> ok).
recorder() ->
    Check = own(),
    fun(Finding) -> record(Finding, Check) end.

%% @doc Returns the first finding for each module and reason.
-spec findings() -> [{module(), Reason :: term(), Evidence :: map()}].
findings() ->
    [{Module, Reason, Evidence}
     || {{Module, Reason}, Evidence} <- ets:tab2list((own())#check.findings)].

%% Internals

record(_, none) ->
    ok;
record({Module, Reason, Evidence}, #check{findings = Findings}) ->
    try
        _ = case Evidence of
                refuted -> ets:delete(Findings, {Module, Reason});
                _ -> ets:insert_new(Findings, {{Module, Reason}, Evidence})
            end,
        ok
    catch
        error:badarg -> ok % the check has just ended
    end.

own() ->
    case persistent_term:get(?MODULE, false) of
        true -> of_process(self());
        false -> none
    end.

of_process(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case persistent_term:get({?MODULE, Pid}, none) of
        none -> of_parent(process_info(Pid, parent));
        Check -> Check
    end;
of_process(_) ->
    none.

of_parent({_, Parent}) -> of_process(Parent);
of_parent(undefined) -> none.

log_once({ok, Id}, Reached) ->
    try ets:insert_new(Reached, {Id}) of
        true ->
            logger:warning("quorate: check/3 sends a message to the real tree ~ts, which may "
                           "change it; pass other_trees: false to prevent that",
                           [quorate_log:text(Id)]);
        false ->
            ok
    catch
        error:badarg -> ok % the check has just ended
    end;
log_once({error, _}, _) ->
    ok.
