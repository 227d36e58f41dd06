%% SPDX-License-Identifier: Apache-2.0
%% The keys of the process dictionary by which lower layers recognize a server's processes.

%% In the dictionaries of a server's process and of its tasks.
-define(IDENTITY, '$quorate_server_identity').
%% In a server's process its id. `{for, Id}' in a process for which that server's callback waits.
-define(SERVER, '$quorate_server').
