%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reports the violations and the output of an isolated virtual machine, and makes the exit
%% reason of its proxy.
-module(quorate_isolated_reports).

-export([note/3, reason/4]).

%% @doc Output that was dropped is a limit, and no denial.
-spec note(quorate_isolated_vm:report(), quorate:id(), quorate_policy:policy()) ->
          ok | {halt, Reason :: term()}.
note({violation, Kind, Object, Count}, Id, #{on_violation := Action}) ->
    ok = quorate_violations:report(Id, Kind, Object, Count),
    case Action =:= stop andalso Kind =/= output of
        true -> {halt, {shutdown, {quorate_halt,
                                   {violation, Kind, quorate_untrusted:text(Object, 255)}}}};
        false -> ok
    end;
note({ended, out_of_memory}, Id, #{memory := Mib} = Policy) ->
    note({violation, memory, <<(integer_to_binary(Mib))/binary, " MiB">>, 1}, Id, Policy);
note({Kind, Text}, Id, _) when Kind =:= output; Kind =:= failure ->
    Indented = string:replace(string:trim(Text, trailing), "\n", "\n  ", all),
    logger:notice("quorate: isolated sandbox ~ts prints:~n  ~ts", [quorate_log:text(Id), Indented]);
note(_, _, _) ->
    ok.

%% @doc Reports the last reports. `Known' is why the proxy has ended the machine, or `unknown'.
-spec reason(Known :: term(), [quorate_isolated_vm:report(), ...], quorate:id(),
             quorate_policy:policy()) -> term().
reason(Known, Reports, Id, Policy) ->
    case {[Reason || Each <- Reports, {halt, Reason} <- [note(Each, Id, Policy)]], Known} of
        {_, {shutdown, {quorate_halt, _}}} -> Known;
        {[Halt | _], _} -> Halt;
        {[], {child, Reason}} -> Reason;
        {[], unknown} -> {isolated_vm, element(2, lists:last(Reports))};
        {[], _} -> Known
    end.
