%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notes for {@link quorate_tree:check/3} which work each callback of a server leaves running.
%% The snapshot at the end of the exercise would miss the work that has finished by then.
-module(quorate_tree_work_log).

-export([event/1, of_server/1]).

-include("../quorate_tree_waits.hrl").

%% The handles that were seen, and the reports.
-define(KEY, '$quorate_tree_work_log').

%% @doc Called by the hook.
-spec event(quorate_tree_otp:call_event()) -> ok.
event(Event) when Event =:= handled; element(1, Event) =:= reply ->
    case quorate_tree_waits_read:is_durable() of
        true -> look();
        false -> ok
    end;
event(_) ->
    ok.

-spec of_server(pid()) -> [#{type := quorate_tree_work:type(), name := binary(), told := atom()}].
of_server(Pid) ->
    case quorate_tree_runtime:in_dictionary(?KEY, Pid) of
        {_, Reports} -> Reports;
        undefined -> []
    end.

%% Internals

%% A test often replaces slow work by work that ends at once. Then its result is in the mailbox.
look() ->
    {#known{waits = Waits, durable = #{links := FirstLinks}} = Known, _} =
        quorate_tree_waits_read:update(),
    ok = quorate_tree_waits_read:keep(Known),
    [{_, Links}, {_, TrapsExits}] = process_info(self(), [links, trap_exit]),
    {Seen, Reports} = case get(?KEY) of undefined -> {[], []}; Earlier -> Earlier end,
    All = [{Pid, Function} || {Pid, Began, Function} <- quorate_tree_work_table:of_owner(self()),
                              Began > Known#known.hooked]
        ++ [{Port, unknown} || Port <- Links -- FirstLinks, is_port(Port)]
        ++ [{Port, unknown} || Port <- quorate_tree_runtime:tls_sockets()],
    New = [{Each, quorate_tree_work_table:is_running(Handle)} || {Handle, _} = Each <- All -- Seen],
    Mail = lists:filter(fun quorate_tree_otp:is_mail/1, quorate_tree_mailbox:messages()),
    Signaled = [To || #wait{how = monitor, to = To} <- maps:values(Waits)]
        ++ [Link || TrapsExits, Link <- Links] ++ [From || {'EXIT', From, _} <- Mail],
    Found = [(quorate_tree_work:describe(Handle, Function))#{
               told => quorate_tree_after_start:told(lists:member(Handle, Signaled))}
             || {{Handle, Function}, IsRunning} <- New, IsRunning orelse Mail =/= []],
    _ = put(?KEY, {All, lists:usort(Found ++ Reports)}),
    ok.
