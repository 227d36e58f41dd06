%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the sandboxes of this node whose timers or jobs are late, whatever the cause, for the
%% finding `work_late'. It goes by the earliest timer in each stored state, which moves on when the
%% work is saved as done.
%%
%% That time also stays in the past while a job runs or is queued under a limit, and in a plain
%% sandbox until its next checkpoint. So a server with work in its outbox counts only if it doesn't
%% answer, and a plain sandbox only if the timer's message is still in its mailbox.
-module(quorate_late_work).
-behaviour(gen_server).

-export([start_link/0, attached/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(suspect, {alarm :: pos_integer(),
                  is_asked = false :: boolean(), % and has not answered
                  is_late = false :: boolean()}).

-record(state, {window_ms = 60000 :: pos_integer(), % the member's `health_window_ms'
                timer :: reference() | undefined,
                questions = gen_server:reqids_new() :: gen_server:request_id_collection(),
                suspects = #{} :: #{quorate:id() => #suspect{}}}).

-define(LOOKS_A_WINDOW, 4).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Takes the member's message `attached'.
-spec attached(term()) -> ok.
attached(#{health_window := Ms}) when is_integer(Ms), Ms >= 1000, Ms < 1 bsl 32 ->
    ok = quorate_health_config:put_window(Ms),
    gen_server:cast(?MODULE, {window, Ms});
attached(_) ->
    ok.

-spec init([]) -> {ok, #state{}}.
init([]) -> {ok, look_later(#state{})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) -> {reply, {error, unknown}, State}.

-spec handle_cast({window, pos_integer()}, #state{}) -> {noreply, #state{}}.
handle_cast({window, Ms}, #state{window_ms = Ms} = State) -> {noreply, State};
handle_cast({window, Ms}, State) -> {noreply, look_later(State#state{window_ms = Ms})}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
handle_info({timeout, Timer, look}, #state{timer = Timer} = State) ->
    {noreply, look_later(look(State)), hibernate};
handle_info(Message, #state{questions = Questions, suspects = Suspects} = State) ->
    case gen_server:check_response(Message, Questions, true) of
        {_, Id, Others} ->
            Answered = case Suspects of
                           #{Id := Suspect} -> Suspects#{Id := Suspect#suspect{is_asked = false}};
                           #{} -> Suspects
                       end,
            {noreply, State#state{questions = Others, suspects = Answered}};
        _ ->
            {noreply, State}
    end.

%% Internals

look_later(#state{window_ms = Ms} = State) ->
    State#state{timer = erlang:start_timer(Ms div ?LOOKS_A_WINDOW, self(), look)}.

%% A sandbox that has just started with an old timer gets the time until the next look.
look(#state{window_ms = Ms, suspects = Before} = State) ->
    Now = os:system_time(millisecond),
    HasWork = maps:from_list(quorate_server_findings:list(waiting)),
    Suspects = maps:from_list(
                 [{Id, judge(Id, Alarm, Now - Alarm >= 2 * Ms, is_map_key(Id, HasWork), Before)}
                  || #{id := Id} <- quorate_node_table:list(),
                     Alarm <- [quorate_node_table:alarm(Id)],
                     is_integer(Alarm), Now - Alarm >= Ms]),
    Late = [Id || {Id, #suspect{is_late = true}} <- maps:to_list(Suspects)],
    Reported = [Id || {Id, _} <- quorate_server_findings:list(late)],
    _ = [quorate_server_findings:clear(Id, late) || Id <- Reported -- Late],
    _ = [quorate_server_findings:report(Id, late, <<"no progress">>) || Id <- Late -- Reported],
    maps:fold(fun ask/3, State#state{suspects = Suspects}, maps:with(maps:keys(HasWork), Suspects)).

judge(Id, Alarm, IsOverdue, HasWork, Before) ->
    case {Before, quorate_server_table:process(Id)} of
        {#{Id := #suspect{alarm = Alarm} = Known}, none} ->
            Known#suspect{is_late = IsOverdue andalso has_timer_message(Id)};
        {#{Id := #suspect{alarm = Alarm, is_asked = IsAsked} = Known}, _} ->
            Known#suspect{is_late = IsOverdue andalso (IsAsked orelse not HasWork)};
        _ ->
            #suspect{alarm = Alarm}
    end.

ask(Id, Suspect, #state{questions = Questions, suspects = Suspects} = State) ->
    case {Suspect, quorate_server_table:process(Id)} of
        {#suspect{is_asked = false}, Server} when is_pid(Server) ->
            Request = quorate_outbox_client:request(load, #{}),
            State#state{questions = gen_server:send_request(Server, Request, Id, Questions),
                        suspects = Suspects#{Id := Suspect#suspect{is_asked = true}}};
        _ ->
            State
    end.

has_timer_message(Id) ->
    Info = case {quorate_node_table:is_tree(Id), quorate_node_table:child(Id)} of
               {false, {ok, Child, _}} -> process_info(Child, messages);
               _ -> undefined
           end,
    case Info of
        {messages, Messages} -> lists:keymember(quorate_timer, 1, Messages);
        undefined -> false
    end.
