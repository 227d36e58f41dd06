%% SPDX-License-Identifier: Apache-2.0
%% A member that fails. This process takes the name of quorate_local, passes all messages on to it,
%% and draws a fault for some of the writes. README.md lists the faults.
%%
%% A fault is drawn by the server's module and the number of its write, so it doesn't depend on how
%% the writes of different servers interleave.
-module(sim_member).
-behaviour(gen_server).

-export([start/0, kinds/0, heal/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([kind/0]).

-type kind() :: refused | lost | unanswered | late | behind | stale | lease.

%% A write that lands just before the member takes this many further requests about its server.
-record(late, {id :: quorate:id(), request :: tuple(), requests :: pos_integer()}).

-record(state, {member :: pid(),
                late = [] :: [#late{}], % the oldest first
                stale = [] :: [{quorate:id(), quorate:epoch()}]}).

%% Later writes of a server succeed, so that its work ends.
-define(WRITES_MAX, 30).

-spec start() -> ok.
start() ->
    {ok, _} = gen_server:start_link(?MODULE, [], []),
    ok.

-spec kinds() -> [kind()].
kinds() -> [refused, lost, unanswered, late, behind, stale, lease].

%% Lands the late writes, and ends the faults until the next seed.
-spec heal() -> ok.
heal() ->
    ok = sim_ledger:put(write_faults, {0, []}),
    gen_server:call(quorate_local, heal, infinity).

init([]) ->
    Member = whereis(quorate_local),
    true = unregister(quorate_local),
    true = register(quorate_local, self()),
    {ok, #state{member = Member}}.

handle_call(heal, _, #state{member = Member, late = Late}) ->
    lists:foreach(fun(#late{request = Request}) -> ask(Member, Request) end, Late),
    {reply, ok, #state{member = Member}};
handle_call({state_replicator, Function, [Id, Epoch | _]} = Request, From, Before)
  when Function =:= replicate_state; Function =:= write_chain ->
    #state{stale = Stale} = State = land(Id, Before),
    case lists:member({Id, Epoch}, Stale) of
        true -> replace_owner(Id, Epoch, State);
        false -> write(draw(Function, Id, From), Request, From, State)
    end;
handle_call({state_replicator, _, [Id | _]} = Request, From, State) ->
    pass(Request, From, land(Id, State));
%% A server asks for the options that its next write needs.
handle_call({quorate, change_sandbox, [Id, #{timers := true}]} = Request, From, State) ->
    case draw(change_sandbox, Id, From) of
        {refused, _} -> {reply, {error, no_space}, State};
        {unanswered, _} -> _ = ask(State#state.member, Request), {reply, {error, no_space}, State};
        none -> pass(Request, From, State)
    end;
handle_call(Request, From, State) ->
    pass(Request, From, State).

handle_cast(_, State) -> {noreply, State}.

handle_info(Message, #state{member = Member} = State) ->
    Member ! Message,
    {noreply, State}.

%% Internals

ask(Member, Request) -> gen_server:call(Member, Request, infinity).

pass(Request, From, State) -> handle_info({'$gen_call', From, Request}, State).

land(Id, #state{member = Member, late = Late} = State) ->
    Step = fun(#late{id = Other}) when Other =/= Id -> true;
              (#late{requests = 1, request = Request}) -> _ = ask(Member, Request), false;
              (#late{requests = Count} = Write) -> {true, Write#late{requests = Count - 1}}
           end,
    State#state{late = lists:filtermap(Step, Late)}.

%% Returns a fault, and a term from which its details are drawn.
draw(Function, Id, {Pid, _}) ->
    Name = sim_app:name_in(Id),
    Number = sim_ledger:count({writes, Name}),
    {Percent, Kinds} = sim_ledger:get(write_faults),
    Writer = case quorate_server_table:process(Id) of Pid -> server; _ -> restart end,
    Write = {Name, Number, Function, Writer},
    Possible = [Kind || Name =/= limiter, Kind <- Kinds, is_possible(Kind, Function)],
    case Number =< ?WRITES_MAX andalso Possible =/= [] andalso sim_ledger:happens(Write, Percent) of
        true ->
            Kind = sim_ledger:pick(Write, Possible),
            ok = sim_ledger:note({fault, Kind, Write}),
            {Kind, Write};
        false ->
            none
    end.

is_possible(Kind, change_sandbox) -> Kind =:= refused orelse Kind =:= unanswered;
is_possible(behind, Function) -> Function =:= write_chain;
is_possible(_, _) -> true.

write(none, Request, From, State) ->
    pass(Request, From, State);
write({refused, {_, _, replicate_state, server}}, _, _, State) ->
    {reply, {error, {badarg, {limit, size}}}, State};
write({refused, _}, _, _, State) ->
    {reply, {error, no_space}, State};
write({behind, _}, {_, _, [_, _, _, Base, _]}, _, State) when Base =/= none ->
    {reply, {error, {behind, none}}, State};
write({behind, _}, Request, From, State) ->
    pass(Request, From, State);
write({stale, {_, _, _, restart}}, {_, _, [Id, Epoch | _]}, _, State) ->
    replace_owner(Id, Epoch, State);
write({stale, _}, {_, _, [Id, Epoch | _]}, _, #state{stale = Stale} = State) ->
    {reply, {error, {stale_epoch, Epoch + 1}}, State#state{stale = [{Id, Epoch} | Stale]}};
write({lease, Write}, Request, _, Before) ->
    Fate = sim_ledger:pick({fate, Write}, [lost, unanswered, late]),
    {noreply, end_lease(leave(Fate, Write, Request, Before))};
write({Fate, Write}, Request, _, State) ->
    {reply, {error, reason(Write)}, leave(Fate, Write, Request, State)}.

leave(lost, _, _, State) ->
    State;
leave(unanswered, _, Request, #state{member = Member} = State) ->
    _ = ask(Member, Request),
    State;
leave(late, Write, {_, _, [Id | _]} = Request, #state{late = Late} = State) ->
    Requests = 1 + sim_ledger:draw({late, Write}, 5),
    State#state{late = Late ++ [#late{id = Id, request = Request, requests = Requests}]}.

%% A member can give each of these errors for a write that some replica has. The library repeats
%% the write after the rarer ones, and pauses before that for up to 500 ms of real time.
reason({_, _, Function, Writer} = Write) ->
    {Usual, Rare} = case {Function, Writer} of
                        {write_chain, server} -> {[timeout], [no_quorum, store_unavailable]};
                        _ -> {[no_space], [timeout]}
                    end,
    sim_ledger:pick({reason, Write}, case sim_ledger:happens({rare, Write}, 2) of
                                         true -> Rare;
                                         false -> Usual
                                     end).

%% The second write under a stale epoch gets no answer. The next owner's start kills its sender.
replace_owner(Id, Epoch, #state{member = Member} = State) ->
    Member ! {quorate, 1, handed_over, {Id, Epoch, stale_epoch}},
    {noreply, State}.

%% As in a cluster, the member knows it before the worker does. The second message spares the
%% agent its pause before the next lease.
end_lease(#state{member = Member} = State) ->
    Run = #{incarnation => quorate_agent:run()},
    Member ! {quorate, 1, detach, Run},
    quorate_agent ! {quorate, 1, lease_lost, Run},
    ok = quorate_agent:member_ready(local),
    State.
