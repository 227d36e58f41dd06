%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The prefixes of this node's supervisors, which quorate_start_review compares between nodes.
%% A node with another prefix finds none of the existing children, and starts each a second time.
%% No start has to fail for that, since the existing children may sleep or run elsewhere.
-module(quorate_prefixes).

-export([put/2, all/0, changed/1]).

-export_type([prefixes/0]).

-type prefixes() :: #{Supervisor :: atom() => binary()}.

-spec put(Supervisor :: atom(), Prefix :: binary()) -> ok.
put(Supervisor, Prefix) -> persistent_term:put({?MODULE, Supervisor}, Prefix).

-spec all() -> prefixes().
all() ->
    maps:from_list([{Name, Prefix} || {{?MODULE, Name}, Prefix} <- persistent_term:get(),
                                      whereis(Name) =/= undefined]).

%% @doc Takes the prefixes of other nodes, and describes those that differ here as failed starts.
-spec changed([prefixes()]) -> [{Ids :: binary(), Reason :: binary()}].
changed(Others) ->
    lists:usort([{<<Old/binary, "*">>,
                  <<"the prefix of ", (atom_to_binary(Name))/binary, " changed to '", New/binary,
                    "', which hides its existing children">>}
                 || {Name, New} <- maps:to_list(all()), #{Name := Old} <- Others, Old =/= New]).
