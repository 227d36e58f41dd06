%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The module `inet_udp' in an isolated virtual machine; quorate_inside loads it under that
%% name. `inet:gethostname/0' opens a UDP socket, and has a fixed name for when that fails. Many
%% libraries call it, so that attempt is no violation.
-module(quorate_inside_udp).

-export([getserv/1, translate_ip/1, open/1, open/2]).

-spec getserv(Port) -> {ok, Port}.
getserv(Port) -> {ok, Port}.

-spec translate_ip(Address) -> Address.
translate_ip(Address) -> Address.

-spec open(term()) -> {error, eacces}.
open(Port) -> open(Port, []).

%% Makes the system call, which the keeper denies and reports.
-spec open(term(), term()) -> {error, eacces}.
open(_, _) ->
    {_, Stack} = process_info(self(), current_stacktrace),
    _ = case [Name || {inet, Name, _, _} <- Stack,
                      Name =:= gethostname orelse Name =:= do_gethostname] of
            [] -> socket:open(inet, dgram, udp);
            _ -> none
        end,
    {error, eacces}.
