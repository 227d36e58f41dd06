%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The revoked certificates that this node has learned of, from members and from other
%% workers. They outlast the application, since TLS handshakes look them up.
%%
%% Only a member's list has passed the checks of the right and of the majority. So what another
%% worker says counts for a limited time, and is not passed on.
-module(quorate_revocations).

-export([add/1, add_unconfirmed/2, entries/0, is_empty/0, is_revoked/1, verify/3]).

%% As in c_src/security/revocations.h, which has the format of the entries.
-define(KEPT_S, 30 * 24 * 3600).
-define(ENTRY_SIZE, 28).
-define(ENTRIES_MAX, 1024).

-define(UNCONFIRMED, {?MODULE, unconfirmed}). % #{Serial => until when, in monotonic ms}

%% @doc Adds the entries of a member, and returns whether that has changed the list.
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

%% @doc Adds the entries of another worker for so long, and returns whether any of them is new.
-spec add_unconfirmed(term(), Ms :: non_neg_integer()) -> boolean().
add_unconfirmed(Entries, Ms) when is_binary(Entries), byte_size(Entries) rem ?ENTRY_SIZE =:= 0 ->
    Now = quorate_deadline:now_ms(),
    New = [{Serial, Now + Ms} || <<Serial:160, _:64>> <= Entries, not is_revoked(Serial)],
    Kept = [Entry || {_, Until} = Entry <- maps:to_list(unconfirmed()), Until > Now],
    All = lists:sublist(New ++ Kept, ?ENTRIES_MAX),
    New =/= [] andalso persistent_term:put(?UNCONFIRMED, maps:from_list(All)) =:= ok;
add_unconfirmed(_, _) ->
    false.

%% @doc Returns the entries for other workers.
-spec entries() -> binary().
entries() ->
    Oldest = os:system_time(second) - ?KEPT_S,
    << <<Serial:160, Expiry:64>> || {Serial, Expiry} <- maps:to_list(known()), Expiry >= Oldest >>.

-spec is_empty() -> boolean().
is_empty() ->
    map_size(known()) + map_size(unconfirmed()) =:= 0.

-spec is_revoked(Serial :: non_neg_integer()) -> boolean().
is_revoked(Serial) ->
    Now = quorate_deadline:now_ms(),
    is_map_key(Serial, known()) orelse maps:get(Serial, unconfirmed(), Now) > Now.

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

unconfirmed() -> persistent_term:get(?UNCONFIRMED, #{}).
