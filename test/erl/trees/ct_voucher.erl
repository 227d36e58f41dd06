%% SPDX-License-Identifier: Apache-2.0
%% A tree that ends with its first call, and each way to make that a saved call.
-module(ct_voucher).

-export([issue/2, issue/3, ways/0, redeem/3]).

issue(Id, Tree) -> issue(Id, Tree, #{}).

issue(Id, Tree, Options) ->
    quorate:ensure_sandbox(Id, ct_plant:named(name(Id), 0),
                           Options#{tree => Tree, timeout => 40000}).

ways() -> [name, call, run].

redeem(name, Id, Ms) ->
    try {ok, gen_server:call(name(Id), {stop, normal}, Ms)}
    catch exit:{Reason, _} -> {error, Reason}
    end;
redeem(call, Id, Ms) ->
    quorate:call({Id, []}, {stop, normal}, #{save => true, timeout => Ms});
redeem(run, Id, Ms) ->
    Call = {gen_server, call, [name(Id), {stop, normal}]},
    quorate_tree:run(Id, Call, #{save => true, timeout => Ms}).

name(Id) -> {via, quorate_tree, Id}.
