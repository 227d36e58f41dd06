# SPDX-License-Identifier: Apache-2.0
defmodule Shop.MixProject do
  use Mix.Project

  def project do
    [app: :shop, version: "0.1.0", elixir: "~> 1.14", deps: deps()]
  end

  def application, do: [extra_applications: [:logger], mod: {Shop.Mock, []}]

  defp deps, do: [{:quorate, path: System.get_env("QUORATE_PATH", "../..")}]
end
