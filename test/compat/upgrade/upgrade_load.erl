%% SPDX-License-Identifier: Apache-2.0
%% Callers on an Erlang node with the application that write down every answer:
%%
%%   names   registers names for itself, and frees each third one again
%%   reads   asks for sandboxes (linearizable), and calls their processes
-module(upgrade_load).

-export([start/2, stop/1, longest_gap/2, count/1, strange/1, held/1, fill_log/1]).
-export([run/1, stop_here/1, fill_log_here/0]).

-export_type([load/0, answers/0]).

-type what() :: register | unregister | sandbox | call.
-type verdict() :: good | passing | strange.
%% In order; the time is that of the node.
-type answers() :: [{Ms :: integer(), what(), Subject :: term(), verdict(), Answer :: term()}].
-type load() :: {quorate_ct:peer(), pid()}.

-define(PAUSE_MS, 20).

-spec start(quorate_ct:peer(), names | {reads, [binary()]}) -> load().
start(Peer, What) ->
    {Peer, quorate_ct:call(Peer, ?MODULE, run, [What])}.

%% What it has heard; its names stay.
-spec stop(load()) -> answers().
stop({Peer, Pid}) ->
    quorate_ct:call(Peer, ?MODULE, stop_here, [Pid]).

%% The longest time in milliseconds without a good answer to such questions.
-spec longest_gap([what()], answers()) -> non_neg_integer().
longest_gap(Whats, [{First, _, _, _, _} | _] = Answers) ->
    {End, _, _, _, _} = lists:last(Answers),
    Good = [Ms || {Ms, What, _, good, _} <- Answers, lists:member(What, Whats)],
    lists:max([B - A || {A, B} <- lists:zip([First | Good], Good ++ [End])]).

-spec count(answers()) -> #{{what(), verdict()} => pos_integer()}.
count(Answers) ->
    lists:foldl(fun({_, What, _, Verdict, _}, Counts) ->
        maps:update_with({What, Verdict}, fun(N) -> N + 1 end, 1, Counts)
    end, #{}, Answers).

%% What nobody may be told because a member is being replaced.
-spec strange(answers()) -> answers().
strange(Answers) ->
    [Answer || {_, _, _, strange, _} = Answer <- Answers].

%% The names that the cluster has to know in the end.
-spec held(answers()) -> [term()].
held(Answers) ->
    Names = fun(Asked) -> [Name || {_, What, Name, good, _} <- Answers, What =:= Asked] end,
    lists:sort(Names(register) -- Names(unregister)).

%% Writes some 4 MiB of log, and leaves nothing behind.
-spec fill_log(quorate_ct:peer()) -> ok.
fill_log(Peer) ->
    quorate_ct:call(Peer, ?MODULE, fill_log_here, []).

%% On the node

-spec fill_log_here() -> ok.
fill_log_here() ->
    Meta = #{fill => binary:copy(<<"fill">>, 3000)},
    Fillers = [spawn_monitor(fun() -> _ = [fill(Meta) || _ <- lists:seq(1, 20)] end)
               || _ <- lists:seq(1, 16)],
    _ = [receive {'DOWN', Ref, process, _, Why} -> normal = Why end || {_, Ref} <- Fillers],
    ok.

%% A member has just been stopped, and the names of the last fillers may not be freed yet.
fill(Meta) ->
    Name = {fill, node(), erlang:unique_integer()},
    Answers = until_good(register, Name, fun() -> quorate:register(Name, self(), Meta) end, []),
    [] = strange(Answers).

-spec run(names | {reads, [binary()]}) -> pid().
run(names) -> spawn(fun() -> names(1, []) end);
run({reads, Ids}) -> spawn(fun() -> reads(Ids, []) end).

-spec stop_here(pid()) -> answers().
stop_here(Pid) ->
    Ref = monitor(process, Pid),
    Pid ! {stop, self(), Ref},
    receive
        {Ref, Answers} -> Answers;
        {'DOWN', Ref, process, Pid, Why} -> error({load_ended, Why})
    end.

%% Whoever has names lives on: they would be freed.
goes_on(Answers) ->
    receive
        {stop, From, Ref} ->
            From ! {Ref, lists:reverse(Answers)},
            receive never -> false end
    after ?PAUSE_MS -> true
    end.

names(N, Answers) ->
    Name = {name, node(), N},
    Freed = N rem 3 =:= 0,
    true = goes_on(Answers),
    All = until_good(register, Name, fun() -> quorate:register(Name, self(), #{n => N}) end,
                     Answers),
    names(N + 1, case Freed of
                     true -> until_good(unregister, Name,
                                        fun() -> quorate:unregister(Name, self()) end, All);
                     false -> All
                 end).

%% What is not known to be done is asked for again.
until_good(What, Subject, Ask, Answers) ->
    case ask(What, Subject, Ask) of
        {_, _, _, good, _} = Answer -> [Answer | Answers];
        Answer ->
            true = goes_on([Answer | Answers]),
            until_good(What, Subject, Ask, [Answer | Answers])
    end.

reads([Id | Others], Answers) ->
    true = goes_on(Answers),
    Found = ask(sandbox, Id, fun() -> quorate:sandbox(Id) end),
    reads(Others ++ [Id],
          case Found of
              {_, _, _, good, {ok, #{pid := Pid}}} when is_pid(Pid) ->
                  [ask(call, Id, fun() -> gen_server:call(Pid, seq, 1000) end), Found | Answers];
              _ -> [Found | Answers]
          end).

ask(What, Subject, Fun) ->
    Answer = try Fun()
             catch exit:{Reason, _} -> {exit, Reason}
             end,
    {erlang:monotonic_time(millisecond), What, Subject, verdict(What, Answer), Answer}.

verdict(register, {ok, _}) -> good;
verdict(register, {error, {already_exists, Pid}}) when Pid =:= self() -> good;
verdict(unregister, ok) -> good;
%% It was freed by the call before, whose answer was lost.
verdict(unregister, {error, not_found}) -> good;
verdict(sandbox, {ok, _}) -> good;
verdict(call, Seq) when is_integer(Seq) -> good;
%% Its node was stopped: it runs elsewhere soon.
verdict(call, {exit, _}) -> passing;
verdict(_, {error, Reason}) when Reason =:= timeout; Reason =:= no_quorum; Reason =:= busy;
                                 Reason =:= no_member -> passing;
verdict(_, _) -> strange.
