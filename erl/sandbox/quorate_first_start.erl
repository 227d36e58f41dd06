%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a first start fail as in OTP: the caller gets the reason, and nothing remains.
%%
%% The stored specification names the call that has created the sandbox. If a start without a state
%% fails while that call still waits, the sandbox ends as if its child had finished. The members
%% accept that only from the current epoch, so it can't delete a later sandbox with the same id. In
%% any doubt, it is an ordinary failed start.
-module(quorate_first_start).

-export([create/2, is_refused/3, finished/1]).
%% Other nodes call this.
-export([tell/3]).

-define(FINISHED, '$quorate_finished').

%% @doc Runs a function that creates a sandbox with the given specification. `finished': it has run,
%% but ended before the members heard of its start.
-spec create(Spec :: map(), fun((map()) -> Result)) ->
          Result | {refused, Reason :: term()} | finished.
create(Spec, Create) ->
    Alias = alias(),
    _ = put('$quorate_first_start', Alias),
    Result = try
                 Create(Spec#{quorate_creator => term_to_binary({self(), Alias})})
             after
                 _ = erase('$quorate_first_start'),
                 true = unalias(Alias)
             end,
    outcome(Alias, Result).

%% @doc After a failed start: returns whether the creator has taken the reason.
-spec is_refused(quorate_spec:child(), Context :: map(), Reason :: term()) -> boolean().
is_refused(#{quorate_creator := Creator}, #{state := undefined}, Reason) ->
    {Pid, Alias} = quorate_etf:decode(Creator),
    not depends_on_worker(Reason) andalso ask(Pid, Alias, Reason);
is_refused(_, _, _) ->
    false.

%% @doc Before the end of a child is reported. Its creator would take that for a deletion by someone
%% else, and start the child again.
-spec finished(quorate_spec:child()) -> ok.
finished(#{quorate_creator := Creator}) ->
    {_, Alias} = quorate_etf:decode(Creator),
    _ = erlang:send(Alias, {Alias, ?FINISHED}, [noconnect, nosuspend]),
    ok;
finished(_) ->
    ok.

%% @doc A creator that still waits after the message was sent will find it.
-spec tell(pid(), reference(), Reason :: term()) -> boolean().
tell(Pid, Alias, Reason) ->
    Alias ! {Alias, Reason},
    case process_info(Pid, dictionary) of
        {_, Dictionary} -> lists:member({'$quorate_first_start', Alias}, Dictionary);
        undefined -> false
    end.

%% Internals

ask(Pid, Alias, Reason) when node(Pid) =:= node() ->
    tell(Pid, Alias, Reason);
ask(Pid, Alias, Reason) ->
    quorate_name_client:ask_its_node(Pid, {?MODULE, tell, [Pid, Alias, Reason]}) =:= {ok, true}.

%% Once the sandbox is gone, the member answers `not_found', or an earlier failure. A worker that
%% has missed the answer of tell/3 keeps the sandbox, and a later attempt may succeed.
outcome(Alias, Result) ->
    receive
        {Alias, Reason} -> outcome(Alias, with_refusal(Reason, Result))
    after 0 ->
        Result
    end.

with_refusal(?FINISHED, {error, not_found}) -> finished;
with_refusal(?FINISHED, Result) -> Result;
with_refusal(Reason, {error, not_found}) -> {refused, Reason};
with_refusal(Reason, {error, {start_failed, _}}) -> {refused, Reason};
with_refusal(_, Result) -> Result.

%% Another worker may have the code, or the means to run it.
depends_on_worker({error, undef, _}) -> true;
depends_on_worker({cannot_isolate, _}) -> true;
depends_on_worker({badarg, {tree, _}}) -> true;
depends_on_worker(_) -> false.
