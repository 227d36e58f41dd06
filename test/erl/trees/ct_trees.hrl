%% SPDX-License-Identifier: Apache-2.0
%% The callbacks of a suite whose `cases/0' run on one node in local mode, once for each release of
%% OTP. Include this file after the suite's attributes.

%% Further cases for the host's release alone. The other nodes get their modules without files.
-ifndef(HOST_CASES).
-define(HOST_CASES, []).
-endif.

suite() -> [{timetrap, {seconds, 60}}].

all() -> [{group, Release} || {Release, _, _} <- groups()].

groups() ->
    [{otp25, [], cases() ++ ?HOST_CASES}
     | [{Release, [], cases()} || Release <- [otp26, otp27, otp28, otp29]]].

init_per_suite(Config) -> [{context, quorate_ct:start(?MODULE)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_group(Group, Config) -> ct_trees:start_node(?MODULE, Group, Config).

end_per_group(_, Config) -> quorate_ct:kill_node(?config(context, Config), ?config(node, Config)).
