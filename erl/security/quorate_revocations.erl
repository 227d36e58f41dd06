%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The revoked certificates that this node has learned of, from members and from other
%% workers. They outlast the application, since TLS handshakes look them up.
-module(quorate_revocations).

-export([add/1, entries/0, is_revoked/1, verify/3]).

%% As in c_src/security/revocations.h, which has the format of the entries.
-define(KEPT_S, 30 * 24 * 3600).
-define(ENTRY_SIZE, 28).

%% @doc Adds entries, and returns whether that has changed the list.
-spec add(term()) -> boolean().
add(Entries) when is_binary(Entries), byte_size(Entries) rem ?ENTRY_SIZE =:= 0 ->
    Known = known(),
    Given = maps:from_list([{Serial, Expiry} || <<Serial:160, Expiry:64>> <= Entries]),
    All = maps:merge_with(fun(_, A, B) -> max(A, B) end, Known, Given),
    Oldest = os:system_time(second) - ?KEPT_S,
    All =/= Known andalso
        persistent_term:put(?MODULE, maps:filter(fun(Serial, Expiry) ->
                                                         Expiry >= Oldest
                                                             orelse is_map_key(Serial, Given)
                                                 end, All)) =:= ok;
add(_) ->
    false.

%% @doc Returns the entries for other workers. Two workers would swap expired entries forever.
-spec entries() -> binary().
entries() ->
    Oldest = os:system_time(second) - ?KEPT_S,
    << <<Serial:160, Expiry:64>> || {Serial, Expiry} <- maps:to_list(known()), Expiry >= Oldest >>.

-spec is_revoked(Serial :: non_neg_integer()) -> boolean().
is_revoked(Serial) ->
    is_map_key(Serial, known()).

%% @doc See {@link quorate_security:verify_certificate/3}.
-spec verify(tuple(), term(), State) -> {valid | unknown, State} | {fail, term()}.
verify(_, {extension, _}, State) ->
    {unknown, State};
verify(_, valid, State) ->
    {valid, State};
verify(Certificate, valid_peer, State) ->
    case is_revoked(quorate_certificate:serial(Certificate)) of
        true -> {fail, {bad_cert, {revoked, unspecified}}};
        false -> {valid, State}
    end;
verify(_, Reason, _) ->
    {fail, Reason}.

%% Internals

known() -> persistent_term:get(?MODULE, #{}).
