%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Brings the sandboxes and conflict copies of a cluster that goes over to the host
%% (quorate_merge). Sandboxes are brought while they work on, and this node remembers the version
%% of each state. Once they have ended, only those are brought that are new or have changed; the
%% host replaces what it has of an id.
%%
%% Errors are thrown.
-module(quorate_merge_transfer).

-export([take_stock/1, bring_ahead/3, lasting/2, bring_rest/3, count/1, bring_copies/1]).
-export([carry/2]).

-export_type([brought/0]).

%% What the host has, by id.
-opaque brought() :: #{binary() => {Record :: tuple(), quorate:epoch(), Version :: tuple()}}.

-define(CALL_MS, 5000).
-define(BRING_MS, 30000).
-define(CARRIERS, 32).
-define(PAGE, 10000).

%% @doc Adds to the plan which sandboxes there are now, and where they run. The host starts them
%% there if it can.
-spec take_stock(quorate_merge:plan()) -> quorate_merge:plan().
take_stock(Plan) ->
    Rows = rows(Plan),
    Plan#{staying => staying(Rows),
          workers => maps:from_list([{Id, Worker} || #{id := Id, worker := Worker} <- Rows,
                                                     Worker =/= undefined])}.

%% @doc Brings these sandboxes as they are now. One that can't be read now is left for later.
-spec bring_ahead(all | [binary()], quorate_merge:guest(), quorate_merge:plan()) -> brought().
bring_ahead(all, Guest, #{staying := Staying} = Plan) ->
    bring_ahead(Staying, Guest, Plan);
bring_ahead(Ids, Guest, Plan) ->
    maps:from_list(in_parallel(fun(Id) -> ahead(Id, Guest, Plan) end, Ids)).

%% @doc Returns those of the brought sandboxes that are neither removed nor about to be.
-spec lasting(brought(), quorate_merge:plan()) -> all | [binary()].
lasting(Brought, #{staying := Staying}) ->
    case maps:with(Staying, Brought) of
        Lasting when map_size(Lasting) =:= map_size(Brought) -> all;
        Lasting -> maps:keys(Lasting)
    end.

%% @doc Brings what the host lacks, once no sandbox has an owner. `removed': it has one too many.
-spec bring_rest(brought(), quorate_merge:guest(), quorate_merge:plan()) -> ok | removed.
bring_rest(Brought, Guest, Plan) ->
    Sandboxes = [{Id, maps:get(Id, Brought, new)} || #{id := Id} <- rows(Plan)],
    case length([Id || {Id, Seen} <- Sandboxes, Seen =/= new]) =:= map_size(Brought) of
        true ->
            [] = in_parallel(fun({Id, Seen}) -> rest(Id, Seen, Guest, Plan) end, Sandboxes),
            ok;
        false ->
            removed
    end.

%% @doc Returns the number of sandboxes.
-spec count(quorate_merge:plan()) -> non_neg_integer().
count(Plan) ->
    length(rows(Plan)).

%% @doc Brings the conflict copies. The host has with each one where it is from, so none comes
%% twice.
-spec bring_copies(quorate_merge:plan()) -> ok.
bring_copies(#{own := Own, host := Host, mine := #{cluster := Guest}}) ->
    lists:foreach(fun({Id, Copy, Epoch}) ->
        About = #{guest => Guest, copy => Copy},
        Theirs = quorate_merge_call:rows(Host, conflict_resolver, copies, [Id]),
        [Same || #{about := Same} <- Theirs, Same =:= About] =/= []
            orelse bring_copy({Id, Copy, Epoch}, About, Own, Host)
    end, quorate_merge_call:rows(Own, cluster_merger, copies, [])).

%% @private Its reason to end is the result.
-spec carry(fun((Item) -> list()), [Item]) -> no_return().
carry(Bring, Items) ->
    exit(try
             {carried, lists:flatmap(Bring, Items)}
         catch
             throw:Reason -> {failed, Reason}
         end).

%% Internals: sandboxes

%% The oldest first: one with a short life is gone before its turn, and so needs no new attempt.
staying(Rows) ->
    Aged = [{Epoch, Id} || #{id := Id, status := Status, epoch := Epoch} <- Rows,
                           Status =/= stopping],
    [Id || {_, Id} <- lists:sort(Aged)].

rows(#{own := Own}) ->
    rows(Own, #{limit => ?PAGE}).

rows(Own, Page) ->
    case quorate_merge_call:rows(Own, quorate, sandboxes, [Page]) of
        Rows when length(Rows) < ?PAGE -> Rows;
        Rows -> Rows ++ rows(Own, Page#{'after' => maps:get(id, lists:last(Rows))})
    end.

%% A call in doubt ends the attempt: it could arrive after the one with the last state, and
%% replace that.
ahead(Id, Guest, #{own := Own} = Plan) ->
    case quorate_call:at(Own, cluster_merger, peek, [Id], ?CALL_MS) of
        {ok, Record, Epoch, Stored, Version} ->
            ok = bring(fun quorate_merge_call:certain/4, Guest, {Record, Epoch, Stored}, Plan),
            [{Id, {Record, Epoch, Version}}];
        {error, Reason} when Reason =:= timeout; Reason =:= no_member ->
            throw(Reason); % it would be the same after the stop
        {error, _} ->
            []
    end.

rest(Id, Seen, Guest, #{own := Own} = Plan) ->
    case take(Id, Seen, Own) of
        unchanged ->
            [];
        {ok, Record, Epoch, Stored} ->
            ok = bring(fun quorate_merge_call:settled/4, Guest, {Record, Epoch, Stored}, Plan),
            []
    end.

take(Id, new, Own) ->
    ask_own(Own, take, [Id]);
take(Id, {Record, Epoch, Version}, Own) ->
    case ask_own(Own, take_changed, [Id, Version]) of
        {ok, Record, Epoch, unchanged} -> unchanged;
        {ok, _, _, unchanged} -> take(Id, new, Own); % other options, or another owner
        Changed -> Changed
    end.

bring(Call, Guest, {Record, Epoch, []}, Plan) ->
    bring(Call, Guest, {Record, Epoch, [undefined]}, Plan);
bring(Call, Guest, {Record, Epoch, [State]}, #{host := Host, workers := Workers}) ->
    Send = fun(Sent) ->
        Call(Host, {cluster_merger, bring, [Guest, Sent, Epoch, State]}, ?BRING_MS, ?BRING_MS)
    end,
    case maps:find(element(1, Record), Workers) of
        {ok, Worker} ->
            try
                Send(erlang:append_element(Record, Worker))
            catch
                throw:{badarg, record} -> Send(Record) % a host of an earlier release
            end;
        error ->
            Send(Record)
    end.

%% Several at a time, in their order, since each one waits for disks.
in_parallel(Bring, Items) ->
    Shares = maps:groups_from_list(fun({N, _}) -> N rem ?CARRIERS end, fun({_, Item}) -> Item end,
                                   lists:enumerate(Items)),
    Carriers = [spawn_monitor(?MODULE, carry, [Bring, Share]) || Share <- maps:values(Shares)],
    Results = [receive {'DOWN', Ref, process, Pid, Result} -> Result end
               || {Pid, Ref} <- Carriers],
    lists:flatmap(fun({carried, Carried}) -> Carried;
                     ({failed, Reason}) -> throw(Reason);
                     (Reason) -> throw(Reason)
                  end, Results).

%% Internals: conflict copies

bring_copy({Id, Copy, Epoch}, About, Own, Host) ->
    case ask_own(Own, take_copy, [Id, Copy]) of
        {ok, [State]} -> keep_copy([Id, Epoch, State, About], Host);
        {ok, []} -> ok % its state has not been stored
    end.

%% A sandbox that was stopped in the host needs no copies any more.
keep_copy(Copy, Host) ->
    try ask_host(Host, {conflict_resolver, keep_copy, Copy}) of
        {ok, _} -> ok
    catch
        throw:not_found -> ok
    end.

%% Internals: calls

ask_own(Own, Function, Args) ->
    quorate_merge_call:settled(Own, {cluster_merger, Function, Args}, ?CALL_MS, ?BRING_MS).

ask_host(Host, Request) ->
    quorate_merge_call:settled(Host, Request, ?BRING_MS, ?BRING_MS).
