%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Before OTP 27: traces the servers of trees again after a debugger has cleared or taken their
%% flags. A debugger usually does that to all processes, so each round looks at only a few servers,
%% and at all of them only if it finds one without a tracer. It runs in the collector.
-module(quorate_tree_repair).

-export([new/0, add/3, run/3]).

-export_type([servers/0]).

-record(servers, {all = #{} :: #{pid() => Wrapper :: pid()},
                  unchecked = [] :: [pid()]}).

-opaque servers() :: #servers{}.

-define(SAMPLE, 200).

-spec new() -> servers().
new() -> #servers{}.

-spec add(pid(), Wrapper :: pid(), servers()) -> servers().
add(Pid, Wrapper, #servers{all = All} = Servers) -> Servers#servers{all = All#{Pid => Wrapper}}.

%% @doc Returns the servers that are traced again, or `taken' if a debugger has the whole sample.
-spec run(#{Wrapper :: pid() => IsTraced :: boolean()}, quorate_tree_trace:trace(), servers()) ->
          {[pid()] | taken, servers()}.
run(Wrappers, Trace, #servers{unchecked = [], all = All} = Servers) when map_size(All) > 0 ->
    run(Wrappers, Trace, Servers#servers{unchecked = maps:keys(All)});
run(Wrappers, Trace, #servers{unchecked = Unchecked, all = All} = Servers) ->
    {Sample, Rest} = lists:split(min(?SAMPLE, length(Unchecked)), Unchecked),
    Tracers = lists:usort([quorate_tree_trace:tracer(Pid, Trace) || Pid <- Sample]),
    case {Tracers, Tracers -- [own, other]} of
        {[other], _} -> {taken, Servers#servers{unchecked = Rest}};
        {_, []} -> {[], Servers#servers{unchecked = Rest}};
        _ -> follow_all(Wrappers, Trace, All)
    end.

%% Internals

follow_all(Wrappers, Trace, All) ->
    Found = [{Pid, quorate_tree_trace:tracer(Pid, Trace)}
             || {Pid, Wrapper} <- maps:to_list(All), maps:get(Wrapper, Wrappers, false)],
    Free = [Pid || {Pid, none} <- Found],
    _ = [quorate_tree_trace:follow(Pid, [], Trace) || Pid <- Free],
    {Free, #servers{all = maps:with([Pid || {Pid, Tracer} <- Found, Tracer =/= ended], All)}}.
