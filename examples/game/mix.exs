# SPDX-License-Identifier: Apache-2.0
defmodule Game.MixProject do
  use Mix.Project

  def project do
    [app: :game, version: "0.1.0", elixir: "~> 1.14", deps: deps()]
  end

  def application, do: [mod: {Game.Application, []}, extra_applications: [:logger]]

  defp deps, do: [{:quorate, path: System.get_env("QUORATE_PATH", "../..")}]
end
