# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Security do
  @moduledoc """
  Finds weaknesses in the cluster's credentials, changes cookies, and revokes certificates.

  A member offers the same functions in its module `security`, except for `set_cookies/2`. See
  [Security](security.md) and [Rotating and revoking credentials](rotation.md).
  """

  @doc """
  Lists the weaknesses of the members and workers, with the commands that fix them.

  Each finding has one of these names and severities:

    * `:no_tls` (critical) - a node has plain links only.
    * `:plain_allowed` (critical) - a member has `tls_optional`.
    * `:peers_not_verified` (critical) - an Erlang node doesn't require valid certificates.
    * `:weak_cookie` (critical) - a cookie has fewer than 24 characters, or fewer than 10 distinct
      ones, like those that Erlang generates.
    * `:cookie_differs` (critical) - the queried member would refuse a node's next connection.
    * `:authority_missing` (critical) - a node doesn't trust another node's CA.
    * `:certificate_revoked` (critical) - a node has loaded a revoked certificate.
    * `:certificate_expires` (warning) - a certificate or its CA expires within 3 weeks.
    * `:files_rejected` (warning) - changed cookie files or TLS files can't be used.
    * `:names_not_verified` (warning) - a member has `verify_name = off`.
    * `:revocation_late` (warning) - an Erlang node would reject a revoked certificate only after
      the handshake, because it lacks `-ssl_dist_optfile`, or its own `verify_fun` hasn't called
      `quorate_security:verify_certificate/3` yet. Or it can't read an open link's certificate,
      and wouldn't cut that link.
    * `:workers_manage` (warning) - a worker of a standalone member has the *manage* right.
    * `:http_without_token` (warning) - a member serves HTTP without a token.
    * `:alternate_cookie` (warning) - a [rotation](rotation.md) is not finished.
    * `:unused_authority` (warning) - a node trusts a CA that has signed no member or worker.
    * `:unchecked` (warning) - a node didn't answer, or has TLS files that only OTP can read.
    * `:stale_links` (info) - open links use credentials that would now be refused.

  ## Examples

      iex> %{verdict: :critical, findings: findings} = Quorate.Security.setup_secure_cluster()
      iex> Enum.any?(findings, &(&1.name == :no_tls))
      true
  """
  @spec setup_secure_cluster() :: :quorate_security.report() | {:error, Quorate.reason()}
  defdelegate setup_secure_cluster(), to: :quorate_security

  @doc """
  Returns what a node has proved on all its links to members.

      iex> {:ok, identity} = Quorate.Security.verify_node_identity(node())
      iex> identity.proved
      [:cookie]
  """
  @spec verify_node_identity(node() | String.t()) ::
          {:ok, :quorate_security.identity()} | {:error, Quorate.reason()}
  defdelegate verify_node_identity(node), to: :quorate_security

  @doc """
  Lists what each member and worker has loaded: cookie ids, certificate and authorities.

      iex> Enum.find(Quorate.Security.credentials(), &(&1.node == node())).tls
      :off
  """
  @spec credentials() :: [map()] | {:error, Quorate.reason()}
  defdelegate credentials(), to: :quorate_security

  @doc """
  Revokes certificates permanently, by their serial numbers, and cuts their links.

  Returns `{:error, {:would_lose_majority, members}}` if too few voters would have a valid
  certificate.

      iex> Quorate.Security.revoke("not a serial number")
      {:error, {:badarg, :serial}}
  """
  @spec revoke(:quorate_security.certificate() | [:quorate_security.certificate()]) ::
          :ok | {:error, Quorate.reason()}
  defdelegate revoke(certificates), to: :quorate_security

  @doc """
  Lists the revoked certificates.

      iex> Quorate.Security.revoked()
      []
  """
  @spec revoked() :: [:quorate_security.certificate()] | {:error, Quorate.reason()}
  defdelegate revoked(), to: :quorate_security

  @doc """
  Cuts the links whose cookie or certificate would now be refused, on all members and workers.

      iex> Quorate.Security.disconnect_stale().stale_links
      0
  """
  @spec disconnect_stale() ::
          %{stale_links: non_neg_integer(), unchecked: [node()]} | {:error, Quorate.reason()}
  defdelegate disconnect_stale(), to: :quorate_security

  @doc """
  Changes the cookie of this node and of its embedded member.

  `alternate` is the other cookie of a rotation, or `nil`.

      iex> Quorate.Security.set_cookies(Node.get_cookie(), nil)
      :ok
  """
  @spec set_cookies(atom() | String.t(), atom() | String.t()) :: :ok | {:error, Quorate.reason()}
  defdelegate set_cookies(cookie, alternate), to: :quorate_security
end
