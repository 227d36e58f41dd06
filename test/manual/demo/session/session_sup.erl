%% SPDX-License-Identifier: Apache-2.0
%% A user's session. The modules of this folder are plain OTP code, and know nothing of Quorate.
-module(session_sup).
-behaviour(supervisor).

-export([start_link/1, call/3]).
-export([init/1]).

start_link(User) when is_atom(User) -> supervisor:start_link({local, User}, ?MODULE, []).

call(User, Child, Request) ->
    {Child, Pid, _, _} = lists:keyfind(Child, 1, supervisor:which_children(User)),
    gen_server:call(Pid, Request).

init([]) ->
    {ok, {#{strategy => one_for_one},
          [#{id => cart, start => {session_cart, start_link, []}},
           #{id => reminder, start => {session_reminder, start_link, []}},
           #{id => visits, start => {session_visits, start_link, []}}]}}.
