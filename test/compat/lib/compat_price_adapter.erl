%% SPDX-License-Identifier: Apache-2.0
%% An adapter whose value has the shape of the state. Its stored checksum depends on the compiler,
%% so fixtures contain the compiled module.
-module(compat_price_adapter).
-export([save/1, restore/2]).

-spec save(map()) -> map().
save(#{amount := Amount} = State) -> State#{amount := -Amount}.

-spec restore(map(), map()) -> map().
restore(#{amount := Negated} = Value, _Fresh) -> Value#{amount := -Negated}.
