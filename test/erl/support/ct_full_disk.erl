%% SPDX-License-Identifier: Apache-2.0
%% Makes the writes of a running member fail, and waits for the event in its log.
-module(ct_full_disk).
-include_lib("stdlib/include/assert.hrl").

-export([await_event/3, limit_log/2, limit_files/2]).

await_event(Context, Member, Event) ->
    true = quorate_ct:await(Event, fun() ->
        nomatch =/= re:run(quorate_ct:log_of(Context, Member), "event=" ++ Event)
    end).

%% The log is written beyond the limit first, which leaves room below it for
%% what the member says: that goes to a file as well.
limit_log(Member, Worker) ->
    [{ok, _} = quorate_ct:call(Worker, quorate, create_sandbox,
                               [Id, ct_counter:spec(#{padding => rand:bytes(50000)})])
     || Id <- [<<"big1">>, <<"big2">>]],
    limit_files(Member, "65536").

%% Writes beyond that size get errors as from a full disk.
limit_files(#{dir := Dir}, Size) ->
    {ok, Pid} = file:read_file(filename:join(Dir, "lock")),
    Command = "prlimit --pid " ++ string:trim(binary_to_list(Pid)) ++ " --fsize=" ++ Size ++
        ": && echo done",
    ?assertEqual("done\n", os:cmd(Command)).
