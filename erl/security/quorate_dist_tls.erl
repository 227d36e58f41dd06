%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The TLS distribution of this node. OTP has no public functions for it, so all that relies
%% on its internals is here; worker_tls_SUITE runs it on each supported release.
%%
%% OTP reads the options of `-ssl_dist_optfile' from a table, for each new connection. It would
%% reload each of the files alone and unverified, every two minutes. So the verified contents
%% replace the paths in that table, all at once.
-module(quorate_dist_tls).

-export([is_on/0, new/0, poll/1, facts/1, authorities/1, guard/0, note_own_guard/0]).
-export([peer_certificate/1, is_own_revoked/1, history/1, serial_text/1, key_files/0, connect/2]).

-export([first_expiry/1]).

-export_type([files/0]).

-define(TABLE, ssl_dist_opts).
-define(ROLES, [server, client]).
-define(PATHS, {?MODULE, paths}).
-define(OWN_GUARD, {?MODULE, own_guard}).
-define(CALL_MS, 5000).
%% Refused files are tried again: a certificate may not have been valid yet.
-define(RETRY_MS, 60000).
%% Without the table, OTP has loaded changed files after this time.
-define(OTP_RELOAD_MS, 125000).

-record(files,
        {seen :: term(),  % the contents at the last poll
         load_at = quorate_deadline:now_ms() :: integer(), % when they count, if they stay
         tried :: term(), % the contents that were last loaded, or refused
         retry_at = infinity :: integer() | infinity,
         loaded = #{} :: #{server | client => quorate_certificate:credentials()},
         history = [] :: [{Serial :: non_neg_integer(), Expiry :: integer()}],
         error :: string() | undefined}).

-opaque files() :: #files{}.

-spec is_on() -> boolean().
is_on() ->
    whereis(ssl_dist_sup) =/= undefined.

-spec new() -> files().
new() ->
    case is_on() of
        true -> ok = forbid_resumption(), load(read(), #files{});
        false -> #files{}
    end.

%% @doc Loads changed files once they have stayed the same for a poll, so that a certificate and
%% its key fit. Files that only OTP can load count when it must have done so.
-spec poll(files()) -> files().
poll(#files{seen = Seen, tried = Tried, load_at = LoadAt, retry_at = RetryAt} = Files) ->
    ok = forbid_resumption(),
    Now = quorate_deadline:now_ms(),
    case read() of
        Tried when Now < RetryAt -> Files#files{seen = Tried, load_at = Now};
        Seen when Now >= LoadAt -> load(Seen, Files);
        Seen -> Files;
        {undefined, _} = Contents -> Files#files{seen = Contents, load_at = Now + ?OTP_RELOAD_MS};
        Contents -> Files#files{seen = Contents, load_at = Now}
    end.

%% @doc Returns the facts about TLS for c_src/node/security/facts.c.
-spec facts(files()) -> map().
facts(#files{loaded = Loaded, error = Error} = Files) ->
    Own = case Loaded of
              #{server := #{chain := [Certificate | _] = Chain, signer := Signer}} ->
                  #{serial => serial_text(quorate_certificate:serial(Certificate)),
                    expires => lists:min([quorate_certificate:expiry(C) || C <- [Signer | Chain]]),
                    authority => quorate_certificate:authority(Signer),
                    trusts => [quorate_certificate:authority(C) || C <- authorities(Files)]};
              #{} ->
                  #{}
          end,
    case is_on() of
        true ->
            Own#{tls => required, reload_error => Error,
                 unverified => not lists:all(fun verifies/1, ?ROLES),
                 revokes_late => not lists:all(fun can_guard/1, ?ROLES)};
        false ->
            #{tls => off}
    end.

%% @doc Returns the certificate of this node that expires first. New links use what is loaded, and
%% a restart what is in the files, so both count.
-spec first_expiry(files()) -> {UnixSeconds :: non_neg_integer(), File :: binary()} | none.
first_expiry(#files{loaded = Loaded}) ->
    Stored = [{Expiry, File} || Role <- ?ROLES, File <- certificate_files(Role),
                                Expiry <- quorate_certificate:expiries(read_file(File))],
    InUse = [{quorate_certificate:expiry(Certificate), File}
             || {Role, #{chain := Chain, signer := Signer}} <- maps:to_list(Loaded),
                {Own, _, Authorities} <- paths(Role),
                {Certificate, File} <- [{Signer, Authorities} | [{Each, Own} || Each <- Chain]]],
    case lists:sort(Stored ++ InUse) of
        [{First, Path} | _] -> {First, quorate_log:utf8(Path)};
        [] -> none
    end.

%% @doc Returns the trusted authorities; none if they are unknown.
-spec authorities(files()) -> [binary()].
authorities(#files{loaded = Loaded}) ->
    lists:usort([Authority || #{authorities := All} <- maps:values(Loaded), Authority <- All]).

%% @doc Returns whether a certificate that this node has loaded is revoked.
-spec is_own_revoked(files()) -> boolean().
is_own_revoked(#files{loaded = Loaded}) ->
    lists:any(fun(#{chain := [Certificate | _]}) ->
                      quorate_revocations:is_revoked(quorate_certificate:serial(Certificate))
              end, maps:values(Loaded)).

%% @doc Returns the certificates that were loaded since the start, without those that had expired
%% at the last reload.
-spec history(files()) -> [{Serial :: non_neg_integer(), Expiry :: integer()}].
history(#files{history = History}) -> History.

%% @doc Writes a serial number as `quorate pki show' does.
-spec serial_text(non_neg_integer()) -> unicode:chardata().
serial_text(Serial) -> string:lowercase(binary:encode_hex(binary:encode_unsigned(Serial))).

%% @doc Returns the files with this node's private keys. A key may be in its certificate's file.
-spec key_files() -> [file:filename_all()].
key_files() ->
    Given = [maps:from_list([Pair || {_, _} = Pair <- options(Role)]) || Role <- ?ROLES],
    Pairs = Given ++ [Pair || #{certs_keys := More} <- Given, Pair <- More],
    [Key || Role <- ?ROLES, {_, Key, _} <- paths(Role)] ++ [Key || #{keyfile := Key} <- Pairs]
        ++ [File || #{certfile := File} = Pair <- Pairs, not is_map_key(keyfile, Pair)].

%% @doc Makes handshakes refuse revoked certificates.
-spec guard() -> ok.
guard() ->
    Verify = {verify_fun, {fun quorate_revocations:verify/3, []}},
    install([{Role, [Verify | Options]}
             || Role <- ?ROLES, can_guard(Role), Options <- [options(Role)],
                not lists:keymember(verify_fun, 1, Options)]).

%% @doc Notes that a `verify_fun' of the user checks for revocations.
-spec note_own_guard() -> ok.
note_own_guard() ->
    persistent_term:put(?OWN_GUARD, true). % nothing, if it is there

%% @doc Returns the certificate of the peer behind a distribution controller. May block.
-spec peer_certificate(pid() | port()) -> {ok, binary()} | none.
peer_certificate(Controller) ->
    try
        {dictionary, Dictionary} = process_info(Controller, dictionary),
        {_, [Supervisor | _]} = lists:keyfind('$ancestors', 1, Dictionary),
        {receiver, Receiver, _, _} = lists:keyfind(receiver, 1,
                                                   supervisor:which_children(Supervisor)),
        ssl_gen_statem:peer_certificate(Receiver)
    of
        {ok, Certificate} when is_binary(Certificate) -> {ok, Certificate};
        _ -> none
    catch
        _:_ -> none % The link is gone.
    end.

%% @doc Starts TLS on a socket as the distribution does, but to a node whose name is not known yet.
-spec connect(gen_tcp:socket(), timeout()) -> {ok, term()} | {error, term()}.
connect(Socket, TimeoutMs) ->
    {ok, Options} = inet:getopts(Socket, [mode, active, packet, packet_size]),
    Client = [Option || {Key, _} = Option <- options(client),
                        Key =/= server_name_indication, Key =/= erl_dist],
    ssl:connect(Socket, Client ++ [{erl_dist, true}, {server_name_indication, disable} | Options],
                TimeoutMs).

%% Internals: options

options(Role) ->
    try
        ets:lookup_element(?TABLE, Role, 2)
    catch
        error:badarg -> flags(atom_to_list(Role) ++ "_")
    end.

%% Those options of `-ssl_dist_opt' that matter here.
flags(Prefix) ->
    Words = case init:get_argument(ssl_dist_opt) of
                {ok, Lists} -> lists:append(Lists);
                error -> []
            end,
    [{Key, case Value of "verify_peer" -> verify_peer; "true" -> true; _ -> Value end}
     || Key <- [certfile, keyfile, cacertfile, password, verify, fail_if_no_peer_cert],
        [_, Value | _] <- [lists:dropwhile(fun(Word) -> Word =/= Prefix ++ atom_to_list(Key) end,
                                           Words)]].

%% Only the owner may write the table. It is a supervisor, which runs a function for `sys'.
install([]) ->
    ok;
install(Rows) ->
    Insert = fun(State) -> true = ets:insert(?TABLE, Rows), State end,
    case ets:info(?TABLE, owner) of
        Owner when is_pid(Owner) ->
            try sys:replace_state(Owner, Insert, ?CALL_MS) of
                _ -> ok
            catch
                _:_ -> ok % The distribution is stopping, or the owner gets to it later.
            end;
        _ ->
            ok
    end.

%% OTP 26 has changed the defaults.
verifies(Role) ->
    Options = options(Role),
    IsStrict = list_to_integer(erlang:system_info(otp_release)) >= 26,
    proplists:get_value(verify, Options) =:= verify_peer
        andalso (Role =:= client
                 orelse proplists:get_value(fail_if_no_peer_cert, Options, IsStrict) =:= true).

%% A `verify_fun' of the user stays.
can_guard(Role) ->
    Options = options(Role),
    ets:whereis(?TABLE) =/= undefined andalso proplists:get_value(verify, Options) =:= verify_peer
        andalso is_ours(proplists:get_value(verify_fun, Options)).

is_ours(undefined) ->
    true;
is_ours({Verify, _}) ->
    {module, Module} = erlang:fun_info(Verify, module),
    Module =:= quorate_revocations orelse Module =:= quorate_security
        orelse persistent_term:get(?OWN_GUARD, false).

%% A resumed session is not verified, so it would outlast a revocation, and its authority.
forbid_resumption() ->
    install([{Role, Changed} || ets:whereis(?TABLE) =/= undefined, Role <- ?ROLES,
                                Options <- [options(Role)],
                                Changed <- [without_resumption(Options)], Changed =/= Options]).

without_resumption(Options) ->
    case proplists:get_value(versions, Options) of
        ['tlsv1.3'] -> Options;
        _ -> lists:keystore(reuse_sessions, 1, Options, {reuse_sessions, false})
    end.

%% Internals: files

%% The table is another one after a restart of the distribution.
read() ->
    {ets:whereis(?TABLE), [{Role, {read_file(Certificate), read_file(Key), read_file(Authorities)}}
                           || Role <- ?ROLES, {Certificate, Key, Authorities} <- paths(Role)]}.

read_file(Path) ->
    case file:read_file(Path) of
        {ok, Content} -> Content;
        {error, _} -> <<>>
    end.

%% Also those that only OTP loads, such as with an encrypted key.
certificate_files(Role) ->
    Options = options(Role),
    lists:usort([File || {File, _, _} <- paths(Role)] ++ [File || {certfile, File} <- Options]
                ++ [File || {certs_keys, Pairs} <- Options, #{certfile := File} <- Pairs]).

%% The paths outlast this application, since the table has them no longer.
paths(Role) ->
    Known = persistent_term:get(?PATHS, #{}),
    case maps:from_list([Pair || {_, _} = Pair <- options(Role)]) of
        #{password := _} ->
            [];
        #{certfile := _} = Options
          when is_map_key(cert, Options); is_map_key(key, Options); is_map_key(cacerts, Options) ->
            [];
        #{certfile := Certificate, cacertfile := Authorities} = Options ->
            Paths = [{Certificate, maps:get(keyfile, Options, Certificate), Authorities}],
            ok = persistent_term:put(?PATHS, Known#{Role => Paths}), % nothing, if it is the same
            Paths;
        #{} ->
            maps:get(Role, Known, [])
    end.

load({_, ByRole} = Contents, #files{loaded = Before} = Files) ->
    Results = [{Role, check(Role, quorate_certificate:load(Pems, node()),
                            maps:get(Role, Before, #{}))}
               || {Role, Pems} <- ByRole],
    Files1 = Files#files{seen = Contents, tried = Contents, retry_at = infinity},
    case [Why || {_, {error, Why}} <- Results] of
        [] ->
            ok = install([{Role, with_credentials(Credentials, options(Role))}
                          || {Role, {ok, Credentials}} <- Results]),
            _ = map_size(Before) > 0
                andalso quorate_log_queue:log(notice, "quorate: reloaded the TLS files", []),
            Files1#files{loaded = maps:from_list([{Role, Credentials}
                                                  || {Role, {ok, Credentials}} <- Results]),
                         history = with_loaded(Results, Files#files.history), error = undefined};
        [Why | _] ->
            refuse(Why, Files1#files{retry_at = quorate_deadline:in(?RETRY_MS)})
    end.

with_loaded(Results, History) ->
    Now = os:system_time(second),
    lists:usort([{quorate_certificate:serial(Own), quorate_certificate:expiry(Own)}
                 || {_, {ok, #{chain := [Own | _]}}} <- Results]
                ++ [Entry || {_, Expiry} = Entry <- History, Expiry >= Now]).

%% Files that have never passed stay with OTP, which may understand more of them.
refuse(Why, Files) ->
    case lists:keymember(certfile, 1, options(server)) andalso Files#files.loaded =:= #{} of
        true ->
            Files;
        false ->
            Effect = case ets:whereis(?TABLE) of
                         undefined -> "OTP loads them nevertheless, so new links may fail";
                         _ -> "the earlier files stay in use until the node restarts"
                     end,
            quorate_log_queue:log(error,
                "quorate: the TLS files of this node can't be used: ~ts; ~ts",
                [Why, Effect]),
            Files#files{error = Why}
    end.

check(_, {ok, #{fits_name := false}}, #{fits_name := true}) ->
    {error, "the certificate is not for " ++ atom_to_list(node())};
check(_, {ok, #{may_work := false}}, #{may_work := true}) ->
    {error, "the certificate has the role client; issue it with `--role worker`"};
check(Role, {ok, #{chain := [Certificate | _], usages := Usages}} = Result, Before) ->
    case {quorate_revocations:is_revoked(quorate_certificate:serial(Certificate)),
          lists:member(Role, maps:get(usages, Before, []) -- Usages)} of
        {true, _} -> {error, "the certificate is revoked"};
        {_, true} -> {error, lists:concat(["the certificate lacks the key usage ", Role, "Auth"])};
        _ -> Result
    end;
check(_, Error, _) ->
    Error.

with_credentials(#{chain := Chain, key := Key, authorities := Authorities}, Options) ->
    [{cert, Chain}, {key, Key}, {cacerts, Authorities}
     | lists:foldl(fun proplists:delete/2, Options,
                   [certfile, keyfile, cacertfile, cert, key, cacerts])].
