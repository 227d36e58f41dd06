%% SPDX-License-Identifier: Apache-2.0
%% A sandbox that counts, with a state of some KiB, and notes in a file when it begins and ends:
%% the times in which nobody, or more than one, served.
-module(ct_owner_log).
-behaviour(gen_server).

-export([spec/2, start_link/3, add/1, count/1, gaps/1]).
-export([init/1, handle_call/3, handle_cast/2, terminate/2]).

-spec spec(file:filename(), non_neg_integer()) -> supervisor:child_spec().
spec(File, Size) ->
    #{id => tenant, start => {?MODULE, start_link, [File, Size]}, restart => permanent}.

start_link(File, Size, Context) ->
    gen_server:start_link(?MODULE, {File, Size, Context}, []).

%% On a node with the application: adds 1, by the name of the sandbox.
-spec add(binary()) -> {ok, pos_integer()} | {error, term()}.
add(Id) ->
    ask(Id, add).

-spec count(binary()) -> {ok, non_neg_integer()} | {error, term()}.
count(Id) ->
    ask(Id, count).

ask(Id, What) ->
    try
        {ok, #{status := running, pid := Pid}} = quorate:sandbox(Id),
        gen_server:call(Pid, What, 5000)
    catch
        error:{badmatch, Other} -> {error, Other};
        exit:Reason -> {error, Reason}
    end.

%% Microseconds between the end of one owner and the beginning of the next one. Less than 0:
%% there were two.
-spec gaps(file:filename()) -> [integer()].
gaps(File) ->
    {ok, Notes} = file:consult(File),
    By = maps:groups_from_list(fun({Id, _, _, _}) -> Id end,
                               fun({_, Epoch, What, At}) -> {Epoch, What, At} end, Notes),
    lists:append([gaps_of(lists:sort(Of)) || Of <- maps:values(By)]).

%% In the order of the epochs; `began' comes before `ended'.
gaps_of([{_, ended, Ended}, {_, began, Began} = Next | Others]) ->
    [Began - Ended | gaps_of([Next | Others])];
gaps_of([_ | Others]) ->
    gaps_of(Others);
gaps_of([]) ->
    [].

init({File, Size, #{id := Id, epoch := Epoch, state := Saved}}) ->
    _ = process_flag(trap_exit, true),
    Count = case Saved of
                undefined -> 0;
                {ok, {Before, _}} -> Before
            end,
    State = #{file => File, id => Id, epoch => Epoch, count => Count,
              ballast => binary:copy(<<"x">>, Size)},
    ok = note(began, State),
    {ok, State}.

handle_call(count, _, #{count := Count} = State) ->
    {reply, {ok, Count}, State};
handle_call(add, _, #{count := Count, ballast := Ballast} = State) ->
    case quorate:replicate_state({Count + 1, Ballast}) of
        {ok, _} -> {reply, {ok, Count + 1}, State#{count := Count + 1}};
        {error, Reason} -> {reply, {error, Reason}, State}
    end.

handle_cast(_, State) ->
    {noreply, State}.

terminate(_, State) ->
    note(ended, State).

note(What, #{file := File, id := Id, epoch := Epoch}) ->
    %% Erlang's own system time differs between virtual machines.
    Line = io_lib:format("~0p.~n", [{Id, Epoch, What, os:system_time(microsecond)}]),
    %% Not through the one file server of the node, for which a thousand would wait.
    {ok, Device} = file:open(File, [append, raw]),
    ok = file:write(Device, Line),
    file:close(Device).
