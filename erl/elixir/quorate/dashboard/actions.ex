# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.Actions do
  @moduledoc false
  # Keeps other sites from using the browser of a signed-in user for an action. It doesn't rely on
  # the application's pipeline, which may lack Plug.CSRFProtection, or may allow all origins.

  @compile {:no_warn_undefined, Plug.CSRFProtection}

  # A form can't set a header, and a script of another origin only if the application's CORS policy
  # allows it. The browser then still names that origin, which no script can change.
  @spec own_page?([{String.t(), String.t()}], host :: String.t()) :: boolean()
  def own_page?(headers, host) do
    case Map.new(headers) do
      %{"x-quorate-action" => _, "sec-fetch-site" => site} -> site == "same-origin"
      # Browsers send Sec-Fetch-Site only by HTTPS and to localhost.
      %{"x-quorate-action" => _, "origin" => origin} = all -> same?(origin, all["host"] || host)
      %{} -> false
    end
  end

  defp same?(origin, host), do: String.downcase(origin) in origins(String.downcase(host))

  defp origins(host), do: ["http://" <> host, "https://" <> host]

  # A pipeline with `protect_from_forgery` refuses a POST without this token.
  @spec csrf_token() :: String.t()
  def csrf_token do
    if Code.ensure_loaded?(Plug.CSRFProtection),
      do: Plug.CSRFProtection.get_csrf_token(),
      else: ""
  end
end
