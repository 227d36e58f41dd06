# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Release do
  @moduledoc """
  A step for `mix release` that adds `bin/quorate`, the command line of Quorate.

      releases: [shop: [steps: [:assemble, &Quorate.Release.add_cli/1]]]

  `bin/quorate` finds the embedded member and the cookie as `bin/shop remote` finds the node:
  through `RELEASE_NODE`, `RELEASE_COOKIE`, `env.sh` and `releases/COOKIE`.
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
    # The step :tar packs only the files that it knows of.
    %{release | overlays: Enum.uniq(["bin/quorate" | overlays])}
  end
end
