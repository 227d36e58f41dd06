# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard do
  @moduledoc """
  A Plug that serves the [dashboard](monitoring.md#the-dashboard) from your application, without a
  port or a token.

      scope "/" do
        pipe_through [:browser, :require_admin]
        forward "/quorate", Quorate.Dashboard, auth: :pipeline
      end

  It has no login of its own, so in a release or under `MIX_ENV=prod` it answers 403 without the
  option `:auth`. Viewing it doesn't change anything or wake servers. In local mode it shows only
  the servers and their jobs.

  ## Options

    * `:auth` - `:pipeline` if the router has already checked the login. Or `{module, function}`,
      which gets the connection of each request, and returns `true` to admit it.

    * `:states` - with `true` it also shows the state of a server, its earlier states, the
      arguments of jobs, and the messages of exceptions. A state goes through `load/2` and
      `Inspect`, so hidden fields stay hidden. Where that is not possible, only its size is shown.
      The page of a tree then shows the strings and integers in ids and fields.
      The default is `false`.

    * `:actions` - with `true` the Jobs page has buttons that retry, fail or discard jobs. Everyone
      who passes your login can use them. Requests from other sites are refused, and each action is
      recorded in the [audit log](audit-log.md). The default is `false`.

    * `:csp_nonce_assign_key` - the assign with the nonce of your content security policy. The
      dashboard sends a strict policy of its own, so this is needed only if a proxy or a
      `before_send` callback enforces a policy without `'self'`.
  """

  alias Quorate.Dashboard.{Actions, API, Files}

  # Plug is no dependency of Quorate.
  @compile {:no_warn_undefined, Plug.Conn}

  @type options :: [
          auth: :pipeline | {module(), atom()} | nil,
          states: boolean(),
          actions: boolean(),
          csp_nonce_assign_key: atom()
        ]

  # As in c_src/http/site.c.
  @policy "default-src 'self'; base-uri 'none'; form-action 'none'; " <>
            "frame-ancestors 'none'; require-trusted-types-for 'script'"
  @headers [
    {"content-security-policy", @policy},
    {"cross-origin-resource-policy", "same-origin"},
    {"x-content-type-options", "nosniff"},
    {"cache-control", "no-store"}
  ]
  @text [{"content-type", "text/plain; charset=utf-8"}]
  @json [{"content-type", "application/json"}]

  @doc "Checks the options. Raises `ArgumentError` for an invalid option."
  @spec init(options()) :: options()
  def init(options) do
    options =
      Keyword.validate!(options, [:auth, states: false, actions: false, csp_nonce_assign_key: nil])

    case options[:auth] do
      auth when auth in [nil, :pipeline] -> :ok
      {module, function} when is_atom(module) and is_atom(function) -> :ok
      other -> raise ArgumentError, ":auth is :pipeline or {module, function}: #{inspect(other)}"
    end

    for {key, value} <- Keyword.take(options, [:states, :actions]), not is_boolean(value) do
      raise ArgumentError, "#{inspect(key)} must be true or false, got: #{inspect(value)}"
    end

    options
  end

  @doc "Answers a request, and halts the connection."
  @spec call(conn, options()) :: conn when conn: map()
  def call(conn, options) do
    {status, headers, body} = refusal(conn, options[:auth]) || answer(conn, options)
    respond(conn, status, headers, body)
  end

  # init/1 can't decide this, since it runs at compile time.
  defp refusal(_conn, nil) do
    if :quorate_mode.is_release() or :quorate_mode.is_mix_prod() do
      {403, @text,
       "In production, Quorate.Dashboard needs the option :auth. " <>
         "Put it behind your login, and add `auth: :pipeline`.\n"}
    end
  end

  defp refusal(_conn, :pipeline), do: nil

  defp refusal(conn, {module, function}) do
    if apply(module, function, [conn]) != true, do: {403, @text, "Forbidden.\n"}
  end

  defp answer(%{method: method} = conn, options) when method not in ["GET", "HEAD"] do
    cond do
      !options[:actions] or method != "POST" or conn.path_info != ["api"] ->
        {405, [{"allow", "GET, HEAD"} | @text], "The dashboard is read-only.\n"}

      Actions.own_page?(conn.req_headers, conn.host) ->
        {200, @json, API.act(conn.query_string, options[:states])}

      true ->
        {403, @text,
         "The request is not from the dashboard's own page. " <>
           "A proxy must forward the header Host, with its port.\n"}
    end
  end

  defp answer(%{path_info: []} = conn, options) do
    page =
      Files.page(base(conn.request_path), conn.assigns[options[:csp_nonce_assign_key]],
        mode: if(API.local?(), do: "local", else: "cluster"),
        states: options[:states],
        actions: options[:actions],
        csrf: if(options[:actions], do: Actions.csrf_token())
      )

    {200, [{"content-type", "text/html; charset=utf-8"}], page}
  end

  defp answer(%{path_info: ["api"]} = conn, options),
    do: {200, @json, API.batch(conn.query_string, options[:states])}

  defp answer(%{path_info: ["api", name]} = conn, options) do
    {status, json} = API.get("#{name}?#{conn.query_string}", options[:states])
    {status, @json, json}
  end

  defp answer(conn, _) do
    case Files.fetch(Enum.join(conn.path_info, "/")) do
      {:ok, {type, etag, text}} ->
        headers = [{"content-type", type}, {"cache-control", "private, no-cache"}, {"etag", etag}]

        if {"if-none-match", etag} in conn.req_headers,
          do: {304, headers, ""},
          else: {200, headers, text}

      :error ->
        {404, @text, "The dashboard has no such page.\n"}
    end
  end

  # Relative to the page, so that a proxy may add a prefix. A redirect to the path with a slash
  # would loop where an application removes that slash.
  defp base(path) do
    case path |> String.split("/") |> List.last() do
      "" -> "./"
      last -> "./#{last}/"
    end
  end

  # Plug.CSRFProtection refuses to send JavaScript for a GET, since scripts may contain a user's
  # data. These are constant.
  defp respond(conn, status, headers, body) do
    (@headers ++ headers)
    |> Enum.reduce(conn, fn {name, value}, conn ->
      Plug.Conn.put_resp_header(conn, name, value)
    end)
    |> Plug.Conn.put_private(:plug_skip_csrf_protection, true)
    |> Plug.Conn.send_resp(status, body)
    |> Plug.Conn.halt()
  end
end
