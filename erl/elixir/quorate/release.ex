# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Release do
  @moduledoc """
  A step for `mix release` that adds `bin/quorate`, Quorate's command line.

      releases: [shop: [steps: [:assemble, &Quorate.Release.add_cli/1]]]

  `bin/quorate` finds the embedded member and the cookie as `bin/shop remote` finds the node:
  through `RELEASE_NODE`, `RELEASE_COOKIE`, `env.sh` and `releases/COOKIE`.

  If the release includes an ERTS, the step also removes Quorate's daemons for other architectures,
  and fails if the one that is left doesn't fit.
  """

  @script Path.expand("../../../packaging/release.sh", __DIR__)
  @external_resource @script
  @content File.read!(@script)

  @doc "Writes `bin/quorate` into an assembled release. Put it after `:assemble`, before `:tar`."
  @spec add_cli(release) :: release when release: struct()
  def add_cli(%{name: :quorate}) do
    raise ArgumentError, "bin/quorate is the start script of this release; rename the release"
  end

  def add_cli(%{path: root, overlays: overlays} = release) do
    path = Path.join(root, "bin/quorate")
    File.write!(path, @content)
    File.chmod!(path, 0o755)
    fit_to_erts(release)
    # The step :tar packs only the files that it knows of.
    %{release | overlays: Enum.uniq(["bin/quorate" | overlays])}
  end

  defp fit_to_erts(%{erts_source: erts, applications: %{quorate: properties}, path: root})
       when erts != nil do
    priv = Path.join(root, "lib/quorate-#{properties[:vsn]}/priv")

    with {:ok, target} <- :quorate_own_programs.architecture(Path.join(erts, "bin/beam.smp")),
         {:ok, names} <- File.ls(priv) do
      folders = for name <- names, File.dir?(Path.join(priv, name)), do: name
      if "#{target}" in folders, do: use_programs(priv, "#{target}")
      Enum.each(folders, &File.rm_rf!(Path.join(priv, &1)))
      if System.get_env("QUORATE_PROGRAM") != "none", do: check_fit(priv, target)
    end
  end

  defp fit_to_erts(_release), do: :ok

  defp use_programs(priv, folder) do
    File.rm(Path.join(priv, "program-missing"))

    for name <- File.ls!(Path.join(priv, folder)),
        do: File.rename!(Path.join([priv, folder, name]), Path.join(priv, name))
  end

  # The build has failed already if there is no program at all.
  defp check_fit(priv, target) do
    case :quorate_own_programs.architecture(Path.join(priv, "quorate")) do
      {:ok, other} when other != target ->
        raise "quorate: the member's program is for #{other}, and the release's ERTS for #{target}. " <>
                "See the guide \"Building the daemon\". If it needs no member, " <>
                "set QUORATE_PROGRAM=none"

      _ ->
        :ok
    end
  end
end
