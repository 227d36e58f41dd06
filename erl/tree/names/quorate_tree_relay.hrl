%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_tree_relay and quorate_tree_relay_mail.

%% A message on its way to a tree.
-record(mail,
        {number = 0 :: non_neg_integer(),          % in the order of arrival
         sender :: pid() | unknown,
         action :: quorate_tree_relay_protocol:action(),
         %% Who waits for the result: a caller of OTP, quorate_tree_names, or quorate_tree_casts.
         asker = none :: {call, gen_server:from()} | {alias, reference()}
                       | {flush, pid() | reference()} | none,
         tick = 0 :: non_neg_integer()}).          % the relay's clock at its arrival

-define(HAS_CALLER(Mail), (Mail#mail.asker =/= none andalso element(1, Mail#mail.asker) =/= flush)).
