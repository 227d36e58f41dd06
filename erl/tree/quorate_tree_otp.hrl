%% SPDX-License-Identifier: Apache-2.0
%% The part of quorate_tree_otp that other modules need in patterns.

-define(CALL(From, Request), {'$gen_call', From, Request}).
-define(CAST(Request), {'$gen_cast', Request}).
-define(SYSTEM_MESSAGE(From, Request), {system, From, Request}).
%% To quorate_tree_otp:send_call/3.
-define(REPLY(Ref, Reply), {[alias | Ref], Reply}).

%% Private modules of Elixir's `Registry'.
-define(REGISTRY_SUPERVISOR, 'Elixir.Registry.Supervisor').
-define(REGISTRY_PARTITION, 'Elixir.Registry.Partition').
