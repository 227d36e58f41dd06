%% SPDX-License-Identifier: Apache-2.0
%% @doc The credentials of the cluster: finds weaknesses, changes cookies, and revokes certificates.
%%
%% ```
%%   #{findings := Findings} = quorate_security:setup_secure_cluster(),
%%   [io:format("~s: ~s~n", [Name, Fix]) || #{name := Name, fix := Fix} <- Findings].
%% '''
%%
%% Members have the same functions in the module `security', for a plain `rpc', except for
%% {@link set_cookies/2} and {@link verify_certificate/3}. In local mode they return
%% `{error, unsupported}'. See docs/operations/security.md and docs/operations/rotation.md.
-module(quorate_security).

-export([setup_secure_cluster/0, verify_node_identity/1, credentials/0]).
-export([revoke/1, revoked/0, disconnect_stale/0, set_cookies/2, verify_certificate/3]).

-export_type([report/0, identity/0, certificate/0]).

-type report() :: #{verdict := ok | warning | critical, member := node(),
                    findings := [#{name := atom(), severity := info | warning | critical,
                                   nodes := [node()], meaning := binary(), fix := binary()}]}.
-type identity() :: #{node := node(), proved := [cookie | certificate | host | name],
                      links := [map()]}.
-type certificate() :: binary() | string()
                     | #{serial := binary() | string(), expires => non_neg_integer() | undefined}.
%% A serial number in hexadecimal digits. With `expires', the certificate's expiry in Unix time,
%% the cluster forgets the revocation 30 days after that.

%% Members wait half of it for the answers of other nodes.
-define(TIMEOUT_MS, 20000).

%% @doc Lists the weaknesses of the members and workers, with the commands that fix them. It changes
%% nothing, since a running node can't change to TLS. `Quorate.Security' describes each weakness.
-spec setup_secure_cluster() -> report() | {error, quorate:reason()}.
setup_secure_cluster() -> call(setup_secure_cluster, []).

%% @doc Returns what a node has proved on all its links to members: a `cookie' that is still
%% accepted, a valid `certificate', and that the certificate names its `host' and its whole `name'.
%% `{error, not_connected}' if no reachable member has a link to it.
%%
%% A link is `#{member, address, role, manage, cookie => current or alternate or retired,
%% certificate}'. `certificate': `undefined', or `#{status => valid or expired or unknown_authority,
%% subject, issuer, serial, sha256, authority, expires}'.
-spec verify_node_identity(node() | binary() | string()) -> quorate:result(identity()).
verify_node_identity(Node) -> call(verify_node_identity, [Node]).

%% @doc Lists what each member and worker has loaded: the ids of its cookies, its certificate, and
%% the authorities that it trusts. Needs the right to manage.
%%
%% The result is `[#{node, kind => member or worker, tls => off or optional or required or unknown,
%% cookie, alternate_cookie, serial, expires, authority, trusts, plain_links, stale_links,
%% reload_error}]'. Cookies are ids; authorities are the first 16 digits of their fingerprints;
%% `expires' is Unix time, or 0.
-spec credentials() -> [map()] | {error, quorate:reason()}.
credentials() -> call(credentials, []).

%% @doc Revokes certificates permanently. All members and workers cut their links, and refuse them.
%% `{error, {would_lose_majority, Members}}' if too few voters would have a valid certificate.
%% Needs the right to manage.
-spec revoke(certificate() | [certificate()]) -> ok | {error, quorate:reason()}.
revoke(Certificates) -> call(revoke, [Certificates]).

%% @doc Lists the revoked certificates.
-spec revoked() -> [certificate()] | {error, quorate:reason()}.
revoked() -> quorate_client:read(security, revoked, []).

%% @doc A second after this call, all members and workers cut the links whose cookie or certificate
%% they would now refuse. Calls on these links may fail. Refused like {@link revoke/1}.
%%
%% A link counts at both ends.
-spec disconnect_stale() ->
          #{stale_links := non_neg_integer(), unchecked := [node()]} | {error, quorate:reason()}.
disconnect_stale() -> call(disconnect_stale, []).

%% @doc Changes the cookie of this node and of its embedded member. `Alternate' is the other cookie
%% of a rotation, or `none'. The change lasts until the node restarts, or its `cookie_file' changes.
-spec set_cookies(atom() | binary() | string(), atom() | binary() | string()) ->
          ok | {error, quorate:reason()}.
set_cookies(Cookie, Alternate) ->
    HasOne = lists:member(Alternate, [none, nil, undefined]),
    case {lists:member(Cookie, [none, nil, undefined]) orelse quorate_cookies:parse(Cookie),
          HasOne orelse quorate_cookies:parse(Alternate)} of
        {{ok, Own}, Other} when Other =:= true; Other =:= {ok, Own} ->
            quorate_credentials:set_cookies({Own, []});
        {{ok, Own}, {ok, Other}} -> quorate_credentials:set_cookies({Own, Other});
        _ -> {error, {badarg, cookie}}
    end.

%% @doc A `verify_fun' for `ssl' that refuses revoked certificates. Quorate adds this check to the
%% distribution automatically, unless it already has a `verify_fun', which must then call this.
-spec verify_certificate(tuple(), term(), State) -> {valid | unknown, State} | {fail, term()}.
verify_certificate(Certificate, Event, State) ->
    ok = quorate_dist_tls:note_own_guard(),
    quorate_revocations:verify(Certificate, Event, State).

%% Internals

call(Function, Args) ->
    Options = #{timeout => ?TIMEOUT_MS},
    quorate_client:read(security, Function, Args ++ [Options], Options).
