%% SPDX-License-Identifier: Apache-2.0
%% Looks like a library's copy of OTP's supervisor: a gen_server with the same exports.
-module(ct_other_supervisor).

-export([start_link/1, which_children/1, restart_child/2, check_childspecs/1]).
-export([init/1, handle_call/3, handle_info/2, terminate/2]).

start_link(_Context) -> gen_server:start_link(?MODULE, [], []).

which_children(Pid) -> supervisor:which_children(Pid).
restart_child(Pid, Id) -> supervisor:restart_child(Pid, Id).
check_childspecs(Specs) -> supervisor:check_childspecs(Specs).

init([]) -> supervisor:init({self, ct_plain, 0}).
handle_call(Request, From, State) -> supervisor:handle_call(Request, From, State).
handle_info(Message, State) -> supervisor:handle_info(Message, State).
terminate(Reason, State) -> supervisor:terminate(Reason, State).
