%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The module `quorate_call' in an isolated virtual machine; quorate_inside loads it under that
%% name. All calls to the members pass it, such as those of quorate_config_sync, and are forbidden.
-module(quorate_inside_call).

-export([repeatable/4, repeatable/5, once/4, timed/5, at/5, connected/2]).

-spec repeatable(module(), atom(), term(), term()) -> {error, forbidden}.
repeatable(Module, Function, _, _) -> quorate_inside:forbid(Module, Function).

-spec repeatable(module(), atom(), term(), term(), term()) -> {error, forbidden}.
repeatable(Module, Function, _, _, _) -> quorate_inside:forbid(Module, Function).

-spec once(module(), atom(), term(), term()) -> {error, forbidden}.
once(Module, Function, _, _) -> quorate_inside:forbid(Module, Function).

-spec timed(term(), module(), atom(), term(), term()) -> {error, forbidden}.
timed(_, Module, Function, _, _) -> quorate_inside:forbid(Module, Function).

-spec at(term(), module(), atom(), term(), term()) -> {error, forbidden}.
at(_, Module, Function, _, _) -> quorate_inside:forbid(Module, Function).

-spec connected(node(), term()) -> false.
connected(_, _) -> false.
