%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The prefixes of this node's supervisors, which quorate_start_review compares between nodes.
%% A node with another prefix finds none of the existing children, and starts each a second time.
%% No start has to fail for that, since the existing children may sleep or run elsewhere.
-module(quorate_prefixes).

-export([put/2, all/0, changed/1]).
-export([mark_child/2, note_child/1, has_had_child/1]).

-export_type([prefixes/0]).

-type prefixes() :: #{Supervisor :: atom() => binary()}.

-spec put(Supervisor :: atom(), Prefix :: binary()) -> ok.
put(Supervisor, Prefix) -> persistent_term:put({?MODULE, Supervisor}, Prefix).

-spec all() -> prefixes().
all() ->
    maps:from_list([{Name, Prefix} || {{?MODULE, Name}, Prefix} <- persistent_term:get(),
                                      whereis(Name) =/= undefined]).

%% @doc The specification of a tree names its supervisor, which may not run on any node by now.
-spec mark_child(Supervisor :: atom(), Spec :: map()) -> map().
mark_child(Supervisor, Spec) -> Spec#{quorate_parent => atom_to_binary(Supervisor)}.

%% @doc For a sandbox that is about to start a tree.
-spec note_child(quorate_spec:child()) -> ok.
note_child(#{quorate_parent := Name}) -> persistent_term:put({?MODULE, parent, Name}, true);
note_child(_) -> ok.

%% @doc Returns whether a tree of a supervisor with a registry has run here. Other nodes call this.
-spec has_had_child(Supervisor :: atom()) -> boolean().
has_had_child(Name) -> persistent_term:get({?MODULE, parent, atom_to_binary(Name)}, false).

%% @doc Takes the prefixes of other nodes, and describes those that differ here as failed starts.
-spec changed([prefixes()]) -> [{Ids :: binary(), Reason :: binary()}].
changed(Others) ->
    lists:usort([{<<Old/binary, "*">>,
                  <<"the prefix of ", (atom_to_binary(Name))/binary, " changed to '", New/binary,
                    "', which hides its existing children">>}
                 || {Name, New} <- maps:to_list(all()), #{Name := Old} <- Others, Old =/= New]).
