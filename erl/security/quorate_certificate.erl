%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads certificates, and verifies this node's TLS files as a peer would. Only nodes with TLS
%% call `public_key', so the application doesn't depend on it, nor on its records.
-module(quorate_certificate).

-export([serial/1, expiry/1, expiries/1, authority/1, signers/2, load/2]).

-export_type([credentials/0]).

-type der() :: binary().
-type credentials() :: #{chain := [der(), ...], key := {atom(), der()}, authorities := [der()],
                         signer := der(), fits_name := boolean(), may_work := boolean(),
                         usages := [server | client]}.

-define(ALTERNATIVE_NAMES, {2, 5, 29, 17}).
-define(EXTENDED_USAGE, {2, 5, 29, 37}).
-define(USAGES, [{server, {1, 3, 6, 1, 5, 5, 7, 3, 1}}, {client, {1, 3, 6, 1, 5, 5, 7, 3, 2}}]).
-define(KEY_TYPES, ['PrivateKeyInfo', 'ECPrivateKey', 'RSAPrivateKey']).

%% @doc Returns the serial number, as members compare it.
-spec serial(der() | tuple()) -> non_neg_integer().
serial(Certificate) ->
    abs(element(3, signed_part(Certificate))) band (1 bsl 160 - 1).

%% @doc Returns Unix time, in seconds.
-spec expiry(der()) -> non_neg_integer().
expiry(Certificate) ->
    {'Validity', _, Until} = element(6, signed_part(Certificate)),
    Digits = case Until of
                 {utcTime, [Decade | _] = Text} when Decade < $5 -> "20" ++ Text;
                 {utcTime, Text} -> "19" ++ Text;
                 {generalTime, Text} -> Text
             end,
    {ok, [Year, Month, Day, Hour, Minute, Second], _} = io_lib:fread("~4d~2d~2d~2d~2d~2d", Digits),
    max(0, calendar:datetime_to_gregorian_seconds({{Year, Month, Day}, {Hour, Minute, Second}})
           - calendar:datetime_to_gregorian_seconds({{1970, 1, 1}, {0, 0, 0}})).

%% @doc Returns that of the first certificate in a file, which is the node's, if there is one.
-spec expiries(Pem :: binary()) -> [non_neg_integer()].
expiries(Pem) ->
    try [expiry(Own) || Own <- lists:sublist(certificates(Pem), 1)]
    catch error:_ -> [] % load/2 reports a damaged file
    end.

%% @doc Returns the first 16 digits of an authority's fingerprint.
-spec authority(der()) -> binary().
authority(Certificate) ->
    string:lowercase(binary:encode_hex(binary:part(crypto:hash(sha256, Certificate), 0, 8))).

%% @doc Returns the authorities under which a chain is valid now. Its first element is the node's.
-spec signers([der(), ...], [der()]) -> [der()].
signers(Chain, Authorities) ->
    [Authority || Authority <- Authorities, is_valid(Chain, Authority, Authorities)].

%% @doc Verifies the contents of a node's certificate, key and CA files.
-spec load({binary(), binary(), binary()}, node()) -> {ok, credentials()} | {error, string()}.
load({CertificatePem, KeyPem, AuthoritiesPem}, Node) ->
    try
        Keys = [{Type, Der} || {Type, Der, not_encrypted} <- public_key:pem_decode(KeyPem),
                               lists:member(Type, ?KEY_TYPES)],
        verify(certificates(CertificatePem), Keys, certificates(AuthoritiesPem), Node)
    catch
        error:_ -> {error, "a file is damaged"}
    end.

%% Internals

signed_part(Der) when is_binary(Der) -> signed_part(public_key:pkix_decode_cert(Der, otp));
signed_part(Certificate) -> element(2, Certificate).

certificates(Pem) ->
    [Der || {'Certificate', Der, not_encrypted} <- public_key:pem_decode(Pem)].

is_valid([Own | Others], Authority, Authorities) ->
    Path = lists:reverse([Own | Others -- Authorities]),
    try
        element(1, public_key:pkix_path_validation(Authority, Path, [])) =:= ok
    catch
        error:_ -> false
    end.

verify([], _, _, _) ->
    {error, "the certificate file has no certificate in PEM form"};
verify(_, [], _, _) ->
    {error, "the key file has no unencrypted key in PEM form"};
verify([Own | _] = Chain, [Key | _], Authorities, Node) ->
    case signers(Chain, Authorities) of
        [] ->
            {error, "the certificate is not valid now, or no authority in the CA file has signed "
                    "it"};
        [Signer | _] ->
            case is_key_of(Key, Own) of
                true -> {ok, #{chain => Chain, key => Key, authorities => Authorities,
                               signer => Signer, fits_name => fits_name(Own, Node),
                               may_work => may_work(Own), usages => usages(Own)}};
                false -> {error, "the key does not belong to the certificate"}
            end
    end.

is_key_of({Type, Der}, Certificate) ->
    {_, {_, Algorithm, Parameters}, Public} = element(8, signed_part(Certificate)),
    {Digest, Key} = case {Public, Parameters} of
                        {{'ECPoint', _}, {namedCurve, _}} when element(3, Algorithm) =/= 101 ->
                            {sha256, {Public, Parameters}};
                        {{'ECPoint', _}, _} -> {none, {Public, {namedCurve, Algorithm}}}; % EdDSA
                        _ -> {sha256, Public}
                    end,
    try
        Private = public_key:pem_entry_decode({Type, Der, not_encrypted}),
        public_key:verify(<<"quorate">>, Digest, public_key:sign(<<"quorate">>, Digest, Private),
                          Key)
    catch
        error:_ -> false
    end.

%% Erlang nodes check the host. Members check the whole name, if the certificate has one.
fits_name(Certificate, Node) ->
    Name = atom_to_list(Node),
    [_, Host] = string:split(Name, "@"),
    Names = [Address || {rfc822Name, Address} <- extension(?ALTERNATIVE_NAMES, Certificate)],
    Hosts = case inet:parse_strict_address(Host) of
                {ok, Ip} -> [{dns_id, Host}, {ip, Ip}];
                {error, _} -> [{dns_id, Host}]
            end,
    (Names =:= [] orelse lists:member(Name, Names))
        andalso public_key:pkix_verify_hostname(Certificate, Hosts).

%% As tls_names_role() of the members: the lowest role counts, and no role sets no limit.
may_work(Certificate) ->
    Names = extension(?ALTERNATIVE_NAMES, Certificate),
    [] =:= [Role || {uniformResourceIdentifier, "urn:quorate:role:" ++ Role} <- Names,
                    Role =/= "worker", Role =/= "member"].

usages(Certificate) ->
    Allowed = extension(?EXTENDED_USAGE, Certificate),
    [Usage || {Usage, Id} <- ?USAGES, Allowed =:= [] orelse lists:member(Id, Allowed)].

%% Returns the elements of an extension that is a list.
extension(Id, Certificate) ->
    Extensions = element(11, signed_part(Certificate)),
    [Element || is_list(Extensions), {'Extension', Found, _, [_ | _] = All} <- Extensions,
                Found =:= Id, Element <- All].
