# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.Files do
  @moduledoc false
  # The files that a member serves too. They are compiled in, since local mode has no member.

  @dir Path.expand("../../../../c_src/node/dashboard/www", __DIR__)
  @types %{
    ".css" => "text/css; charset=utf-8",
    ".js" => "text/javascript; charset=utf-8",
    ".svg" => "image/svg+xml"
  }

  names = File.ls!(@dir)
  for name <- names, do: @external_resource(Path.join(@dir, name))

  files =
    for name <- names, type = @types[Path.extname(name)], into: %{} do
      text = File.read!(Path.join(@dir, name))
      {name, {type, ~s("#{Base.encode16(:erlang.md5(text))}"), text}}
    end

  @files files
  @page File.read!(Path.join(@dir, "index.html"))

  @spec fetch(String.t()) :: {:ok, {type :: String.t(), etag :: String.t(), binary()}} | :error
  def fetch(name), do: Map.fetch(@files, name)

  # `data` becomes attributes of the root element, which api.js reads.
  @spec page(String.t(), String.t() | nil, keyword()) :: String.t()
  def page(base, nonce, data) do
    root = for {key, value} <- [base: base] ++ data, do: ~s( data-#{key}="#{escape(value)}")
    nonce = if nonce, do: ~s( nonce="#{escape(nonce)}"), else: ""

    String.replace(@page, ["<html", ~s( href="), ~s( src=")], fn
      "<html" -> ["<html" | root]
      attribute -> [nonce, attribute, escape(base)]
    end)
  end

  defp escape(value),
    do: String.replace(to_string(value), ["&", "\"", "<", ">"], fn <<c>> -> "&##{c};" end)
end
