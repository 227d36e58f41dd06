%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Measures the memory that the virtual machine has freed, but still holds. Its allocators get
%% memory in carriers of several MiB, and one live block keeps a whole carrier. So the operating
%% system may show a node as full after all of its sandboxes have ended.
-module(quorate_freed_memory).

-export([percent/0, bytes/0]).

%% @doc Returns how much of the machine's memory that is. Waits for all schedulers. If it
%% can't be measured, returns 0 and logs one warning.
-spec percent() -> non_neg_integer().
percent() ->
    #{memory := Mib} = quorate_os:capacity(),
    100 * (bytes() bsr 20) div max(1, Mib).

-spec bytes() -> non_neg_integer().
bytes() ->
    try
        %% The first number includes pages that were never touched, and the second the memory of
        %% native code.
        max(0, min(unused(binary_alloc) + unused(eheap_alloc), resident() - erlang:memory(total)))
    catch
        %% Allocators can be disabled, and OTP may change the format of their figures.
        error:Reason ->
            ok = warn_once(Reason),
            0
    end.

%% Internals

warn_once(Reason) ->
    case persistent_term:get({?MODULE, has_warned}, false) of
        true ->
            ok;
        false ->
            ok = persistent_term:put({?MODULE, has_warned}, true),
            logger:warning("quorate: can't measure the memory that this node has freed (~0tP), so "
                           "it counts as used, and the node may refuse sandboxes although it has "
                           "room. Remove flags that disable allocators, such as +Mea min, and "
                           "check that /proc/self/status shows RssAnon; or raise `memory` in the "
                           "setting max_load", [Reason, 10])
    end.

unused(Allocator) ->
    lists:sum([current(carriers_size, Carriers) - used(Carriers)
               || {instance, _, Kinds} <- erlang:system_info({allocator_sizes, Allocator}),
                  {Kind, Carriers} <- Kinds, Kind =:= mbcs orelse Kind =:= mbcs_pool]).

used(Carriers) -> lists:sum([current(size, Blocks) || {_, Blocks} <- current(blocks, Carriers)]).

current(Key, Figures) -> element(2, lists:keyfind(Key, 1, Figures)).

resident() ->
    {match, [Kib]} = re:run(quorate_os_files:read("/proc/self/status"), "RssAnon:\\s+(\\d+)",
                            [{capture, all_but_first, binary}]),
    1024 * binary_to_integer(Kib).
