%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a short program for its output.
-module(quorate_program).

-export([run/3]).

-define(OUTPUT_SIZE_MAX, (16 bsl 20)).

%% @doc Returns the exit status, and standard output together with standard error.
-spec run(file:filename_all(), [file:filename_all()], pos_integer()) ->
          {non_neg_integer() | timeout, binary()}.
run(Program, Args, Timeout) ->
    Port = open_port({spawn_executable, Program},
                     [binary, exit_status, stderr_to_stdout, in, hide, {args, Args}]),
    collect(Port, quorate_deadline:in(Timeout), <<>>).

collect(Port, Until, Output) ->
    receive
        {Port, {data, More}} when byte_size(Output) < ?OUTPUT_SIZE_MAX ->
            collect(Port, Until, <<Output/binary, More/binary>>);
        {Port, {exit_status, Status}} ->
            {Status, Output}
    after quorate_deadline:left(Until) ->
        {timeout, Output}
    end.
