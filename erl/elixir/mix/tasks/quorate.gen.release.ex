# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Tasks.Quorate.Gen.Release do
  @shortdoc "Prepares the application's release and Dockerfile for a cluster"
  @moduledoc """
  Adds what a release needs to run as a node of a cluster. In a Phoenix application, run it after
  Phoenix's own generator, and in an umbrella at its root:

      mix phx.gen.release --docker
      mix quorate.gen.release

  | file | what is added |
  |---|---|
  | `mix.exs` | the step `Quorate.Release.add_cli/1`, for the command line `bin/quorate` |
  | `rel/env.sh.eex` | a long node name with the host's address, unless the environment has a name |
  | `Dockerfile`, if there is one | the data directory `/data`, with a link from `/var/lib/APP`; the libraries for backups and alerts; `tini` as the init process, unless there is an `ENTRYPOINT`; with Quorate from git, also GCC 16 and the packages that compile and run its daemon |

  With `--platform render`, `gigalixir` or `ecs`, it also adds the settings for nodes without volumes
  to `config/runtime.exs`, and the library for PostgreSQL to the image; see the
  guide "One or two nodes with PostgreSQL". These settings read the cluster's name from
  `QUORATE_CLUSTER`, unless your configuration already names the cluster.

  The task keeps what a file already has, so you can run it again. If it can't change a file, it
  changes the others, prints what to add by hand, and fails. It warns about the node name that
  `fly launch` writes, which you have to replace. It only prints advice if it can't tell whether your
  configuration names the cluster, or whether an image has `apt-get`.
  """
  use Mix.Task

  alias Mix.Quorate.{Config, Dockerfile}

  @step "&Quorate.Release.add_cli/1"

  @compiling """
  # Quorate compiles its daemon. Before Debian 13, llhttp is in node-llhttp.
  RUN apt-get update && apt-get install -y --no-install-recommends \\
    make binutils libc6-dev ca-certificates \\
    libuv1-dev liblmdb-dev libssl-dev libcurl4-openssl-dev libzstd-dev libseccomp-dev \\
    $(grep -q bookworm /etc/os-release && echo node-llhttp || echo libllhttp-dev)

  """

  @libraries """
  RUN apt-get update && apt-get install -y --no-install-recommends libuv1 liblmdb0 \\
    $(grep -q bookworm /etc/os-release || echo libllhttp9.2)
  """

  @database_libraries """
  # Quorate needs these for PostgreSQL, and to verify its certificate.
  RUN apt-get update && apt-get install -y --no-install-recommends libpq5 ca-certificates

  """

  @init """
  # An init process passes signals on, and reaps the processes that the node leaves behind.
  RUN apt-get update && apt-get install -y --no-install-recommends tini
  ENTRYPOINT ["/usr/bin/tini", "-s", "--"]

  """

  @with_volume "# Quorate keeps its states here. Mount a volume on it.\n"
  @without_volume "# Quorate's working files. The states are in PostgreSQL, so this can be lost.\n"

  @data """
  RUN install -d -o nobody /data
  ENV XDG_DATA_HOME=/data

  """

  @fly_name """
  The node name is made of FLY_IMAGE_REF or FLY_PRIVATE_IP, which change with a deployment or a move.
  A node with a volume must keep its name, so replace that line with:

      export RELEASE_NODE="<%= @release.name %>@${FLY_MACHINE_ID}.vm.${FLY_APP_NAME}.internal"

  If the cluster already runs, read "Fly.io" in the guide "Phoenix in production" first.
  """

  @cluster ~S"""

    # Every environment except production needs its own name, or it runs production's jobs from a
    # copy of the database. Don't rename a cluster that has states: it would start empty.
    cluster = String.trim(System.get_env("QUORATE_CLUSTER", ""))
    if cluster != "", do: config(:quorate, cluster: cluster)
  """

  @render_previews ~S"""

    # A preview inherits production's variables.
    if System.get_env("IS_PULL_REQUEST") == "true" do
      config :quorate, cluster: "preview-#{System.get_env("RENDER_SERVICE_NAME")}"
    end
  """

  @render_services """

    # These services take no requests, so they must not take the states from the web service.
    if System.get_env("RENDER_SERVICE_TYPE") in ["worker", "cron"] do
      config :quorate, vote: false, found: false
    end
  """

  @platforms %{
    "render" => {~s[,\n    peers: System.get_env("RENDER_DISCOVERY_SERVICE")], ""},
    "gigalixir" =>
      {"", "\nConnect the nodes with libcluster, as Gigalixir's guide to clustering describes.\n"},
    "ecs" => {"", "    DNS_CLUSTER_QUERY       SERVICE.NAMESPACE of the service discovery\n"}
  }

  @impl true
  def run(arguments) do
    case OptionParser.parse(arguments, strict: [platform: :string]) do
      {[], [], []} ->
        generate(nil)

      {[platform: platform], [], []} when is_map_key(@platforms, platform) ->
        generate(platform)

      _ ->
        Mix.raise(
          "mix quorate.gen.release takes no arguments except --platform render, gigalixir or ecs"
        )
    end
  end

  defp generate(platform) do
    app = Mix.Project.config()[:app]

    if File.exists?("mix.exs") and has?(File.read!("mix.exs"), ~s(build_path: "../../_build")) do
      Mix.raise("Run mix quorate.gen.release at the root of the umbrella, which has the release")
    end

    problems =
      change("mix.exs", &add_step(&1, app)) ++
        change("rel/env.sh.eex", &add_name/1) ++
        if(platform, do: change("config/runtime.exs", &add_failover(&1, platform)), else: []) ++
        if File.exists?("Dockerfile"), do: change("Dockerfile", &add_to_image/1), else: []

    if problems != [], do: Mix.raise(Enum.join(problems, "\n"))

    Mix.shell().info("""

    Give each node these variables:

        RELEASE_COOKIE          one secret for all nodes and builds
    #{variables(platform, fails_over?())}\
    """)
  end

  defp variables(nil, false) do
    """
        DNS_CLUSTER_QUERY       a name with the addresses of all nodes

    When the nodes run for the first time, found their cluster on one of them. Do that by hand,
    and never in an entry point:

        bin/quorate init
    """
  end

  defp variables(platform, _) do
    {_, more} = Map.get(@platforms, platform, {"", ""})

    how =
      if Enum.any?(
           Path.wildcard("config/**/*.exs"),
           &has?(File.read!(&1), ~s("QUORATE_CLUSTER"))
         ),
         do: "QUORATE_CLUSTER",
         else: "`config :quorate, cluster: NAME`"

    """
        DATABASE_URL            the URL of PostgreSQL
    #{more}
    In staging and previews, set #{how} to a name of their own.
    Leave production's name as it is, because a renamed cluster starts empty.
    """
  end

  defp add_failover(text, platform) do
    cond do
      Config.values(Config.read(text, "config/runtime.exs"), [:postgres_failover]) != [] ->
        {:ok, text}

      text == "" ->
        {:ok, "import Config\n\n" <> failover(platform)}

      not match?({:ok, _}, Code.string_to_quoted(text)) ->
        {:error, "Fix its syntax first."}

      true ->
        {:ok, String.trim_trailing(text) <> "\n\n" <> failover(platform)}
    end
  end

  defp failover(platform) do
    """
    # Any one node that reaches the database serves all keys, and needs no volume.
    #
    # Choose `adopt_after` at least 5 s and 2 % above your database's longest failover:
    #
    #   nodes  adopt_after      an outage stops all servers after  a lost leader costs
    #   2      "15s" (default)  13 s                               16 s
    #   2      "60s"            57 s                               61 s
    #   3      "60s"            57 s                               4 s
    #
    # During a shorter outage, awake servers answer reads until they have to write. Writes wait,
    # and other keys get :store_unavailable. While a takeover is pending, calls get :no_quorum.
    if config_env() == :prod do
      config :quorate,
        postgres_url: System.fetch_env!("DATABASE_URL"),
        state_store: :postgres,
        postgres_failover: true#{elem(@platforms[platform], 0)}
    #{naming(platform)}#{if platform == "render", do: @render_services}end
    """
  end

  # A second name could rename production's cluster, which would then start empty.
  defp naming(platform) do
    lines = if platform == "render", do: @cluster <> @render_previews, else: @cluster
    unknown = for {:unknown, place} <- Config.production(), do: place

    cond do
      configured?([:cluster, :postgres_cluster]) ->
        advise_naming("Your configuration names the cluster", lines)

      unknown != [] ->
        advise_naming("The cluster may get a name in #{Enum.join(unknown, ", ")}", lines)

      true ->
        lines
    end
  end

  defp advise_naming(reason, lines) do
    Mix.shell().error(
      "* edit config/runtime.exs by hand. #{reason}. Make sure that staging and previews get " <>
        "other names than production, for example with:\n#{lines}"
    )

    ""
  end

  defp fails_over?, do: configured?([:postgres_failover])

  defp configured?(keys), do: Enum.any?(Config.values(Config.production(), keys))

  # Returns the problems. `edit` sees plain line ends, and the file keeps its own.
  defp change(path, edit) do
    saved = if File.exists?(path), do: File.read!(path), else: ""
    text = String.replace(saved, "\r\n", "\n")

    case edit.(text) do
      {:ok, ^text} ->
        Mix.shell().info([:light_black, "* unchanged ", :reset, path])
        []

      {:ok, new} ->
        File.mkdir_p!(Path.dirname(path))
        File.write!(path, if(saved == text, do: new, else: String.replace(new, "\n", "\r\n")))
        Mix.shell().info([:green, "* updating ", :reset, path])
        []

      {:warning, advice} ->
        Mix.shell().error("* edit #{path} by hand. #{advice}")
        []

      {:error, advice} ->
        ["#{path} was not changed. #{advice}"]
    end
  end

  defp add_step(text, app) do
    releases = "releases: [#{app}: [steps: [:assemble, #{@step}]]],"
    deps = ~r/\A(.*?\bdef project\b.*?[\[,](\s*))(deps: .*)\z/s

    cond do
      has?(text, @step) ->
        {:ok, text}

      Mix.Project.config()[:releases] ->
        {:error, "Add #{@step} to the :steps of your release, after :assemble."}

      has?(text, "apps_path:") ->
        {:error,
         "Add this to project/0, with the names of your release and its applications:\n\n" <>
           "    releases: [NAME: [applications: [APP: :permanent], steps: [:assemble, #{@step}]]],\n"}

      not (text =~ deps) ->
        {:error, "Add this to project/0:\n\n    #{releases}\n"}

      true ->
        [_, before, space, rest] = Regex.run(deps, text)
        {:ok, before <> releases <> space <> rest}
    end
  end

  defp add_name(text) do
    name = """
    # Quorate's nodes find each other by their addresses. A node with a volume must keep its name.
    export RELEASE_DISTRIBUTION="${RELEASE_DISTRIBUTION:-name}"
    if [ -z "${RELEASE_NODE:-}" ]; then
      addresses="$(hostname -i 2>/dev/null || true) $(hostname -I 2>/dev/null || true)"
      address=$(echo "$addresses" | tr ' ' '\\n' | grep -F . | grep -m 1 -v '^127') ||
        echo "This host has no IPv4 address. To join a cluster, set RELEASE_NODE." >&2
      export RELEASE_NODE="<%= @release.name %>@${address:-127.0.0.1}"
    fi
    """

    cond do
      text =~ ~r/^[^#\n]*RELEASE_NODE=.*FLY_(IMAGE_REF|PRIVATE_IP)/m -> {:warning, @fly_name}
      has?(text, "RELEASE_NODE=") -> {:ok, text}
      text == "" -> {:ok, "#!/bin/sh\n\n" <> name}
      true -> {:ok, String.trim_trailing(text) <> "\n\n" <> name}
    end
  end

  defp add_to_image(text) do
    note = if fails_over?(), do: @without_volume, else: @with_volume

    additions =
      [{"XDG_DATA_HOME", note <> @data, "USER nobody"}] ++
        data_links() ++
        database_packages(text) ++ own_packages() ++ backup_packages(text) ++ init_process(text)

    case Enum.flat_map_reduce(additions, String.replace(text, @with_volume, note), &insert/2) do
      {[], new} -> {:ok, new}
      {advice, _} -> {:error, Enum.join(advice, "\n")}
    end
  end

  # The manual's `data_dir` is /var/lib/APP, which `nobody` can't create, and which isn't on the
  # volume. Any other path may be on a volume of its own, and a link would lead out of that.
  defp data_links do
    configured = Enum.filter(Config.values(Config.production(), [:data_dir]), &is_binary/1)
    usual = for app <- List.wrap(Mix.Project.config()[:app]), do: "/var/lib/#{app}"
    {linked, others} = Enum.split_with(configured, &(&1 =~ ~r"\A/var/lib/[\w-]+/?\z"))

    for dir <- others, not String.starts_with?(dir <> "/", "/data/") do
      Mix.shell().info(
        "* check data_dir. In the image, #{dir} must be on a volume that `nobody` can write to. " <>
          "Without that setting, the states are in /data."
      )
    end

    for dir <- if(configured == [], do: usual, else: linked) do
      dir = String.trim_trailing(dir, "/")
      {dir, "# This `data_dir` leads to /data too.\nRUN ln -s /data #{dir}\n\n", "USER nobody"}
    end
  end

  defp database_packages(text) do
    if configured?([:postgres_url, :postgres_url_file, :postgres_failover]) and
         not has?(last_stage(text), "libpq5"),
       do: [{:missing, @database_libraries, "USER nobody"}],
       else: []
  end

  defp backup_packages(text) do
    case Enum.reject(~w(libcurl4 libzstd1 ca-certificates), &has?(last_stage(text), &1)) do
      [] ->
        []

      missing ->
        lines = """
        # Quorate needs this for backups and alerts.
        RUN apt-get update && apt-get install -y --no-install-recommends #{Enum.join(missing, " ")}

        """

        [{:missing, lines, "USER nobody"}]
    end
  end

  # A new ENTRYPOINT would replace the user's, and discard the CMD of an earlier stage.
  defp init_process(text) do
    inherits_command? = text =~ ~r/^\s*CMD\b/mi and not (last_stage(text) =~ ~r/^\s*CMD\b/mi)

    cond do
      not (inherits_command? or text =~ ~r/^\s*ENTRYPOINT\b/mi) ->
        [{:missing, @init, "USER nobody"}]

      has?(text, "tini") or has?(text, "dumb-init") ->
        []

      true ->
        Mix.shell().info(
          "* check Dockerfile. Its ENTRYPOINT should be an init process like tini."
        )

        []
    end
  end

  # Only the last stage becomes the image.
  defp last_stage(text), do: text |> String.split(~r/^FROM /mi) |> List.last()

  defp own_packages do
    if ships_programs?() do
      []
    else
      [
        {"liblmdb-dev", @compiling, "RUN mix deps.compile"},
        {".ci/gcc.sh", compiler(), "RUN mix deps.compile"},
        {"liblmdb0", @libraries, "USER nobody"}
      ]
    end
  end

  # The image `gcc:16` has a newer glibc than the application's may have. This compiler links
  # with the glibc of its stage, like the ERTS, and other dependencies don't get to see it.
  defp compiler do
    """
    # The daemon needs GCC 16, which comes from conda-forge.
    COPY --from=mambaorg/micromamba:2.10.0 /bin/micromamba /usr/local/bin/
    RUN cd "#{Path.relative_to_cwd(own_path())}" && bash .ci/gcc.sh _build/gcc && \\
      CC="$PWD/_build/gcc/commands/gcc" bash packaging/build.sh prod

    """
  end

  # Returns the advice, if any, and the new text. `sign` shows that the text has these lines.
  defp insert({sign, lines, anchor}, text) do
    case {sign != :missing and has?(text, sign), String.split(text, "\n" <> anchor)} do
      {true, _} ->
        {[], text}

      {false, [before, rest]} ->
        {[], before <> "\n" <> for_stage(lines, before, anchor) <> anchor <> rest}

      {false, _} ->
        {["Add this where Phoenix's Dockerfile has `#{anchor}`:\n\n#{lines}"], text}
    end
  end

  defp for_stage("# The daemon needs GCC" <> _ = lines, before, anchor) do
    case Dockerfile.last_stage(before) do
      {image, :no} ->
        Mix.shell().error(
          "* edit Dockerfile by hand. Before `#{anchor}`, install GCC 16 or clang 22 in the " <>
            "image #{image}, and name it in CC."
        )

        ""

      _ ->
        lines
    end
  end

  defp for_stage(lines, before, anchor) do
    case has?(lines, "apt-get") and Dockerfile.last_stage(before) do
      {image, :no} ->
        Mix.shell().error(
          "* edit Dockerfile by hand. The image #{image} lacks apt-get. Before `#{anchor}`, " <>
            "install its equivalents of these Debian packages, on Alpine with `apk add`:\n\n#{lines}"
        )

        ""

      {image, :unknown} ->
        Mix.shell().info(
          "* check Dockerfile. If the image #{image} lacks apt-get, replace the new lines " <>
            "before `#{anchor}` with its own way to install these packages."
        )

        lines

      _ ->
        lines
    end
  end

  # Outside of comments: `mix release.init` writes examples into them.
  defp has?(text, sign), do: text =~ ~r/^[^#\n]*#{Regex.escape(sign)}/m

  defp ships_programs?, do: File.dir?(Path.join(own_path(), "programs"))

  defp own_path, do: Map.get(Mix.Project.deps_paths(), :quorate, "deps/quorate")
end
