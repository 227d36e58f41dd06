# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.GenReleaseTest do
  # It changes the working directory of the node.
  use ExUnit.Case, async: false

  alias Mix.Tasks.Quorate.Gen.Release, as: Generator

  @project """
  defmodule Shop.MixProject do
    use Mix.Project

    def project do
      [
        app: :shop,
        deps: deps()
      ]
    end
  end
  """

  @dockerfile """
  ARG DEBIAN_VERSION=trixie-slim
  ARG BUILDER_IMAGE="hexpm/elixir:1.18.4-erlang-27.3-debian-${DEBIAN_VERSION}"
  FROM debian:${DEBIAN_VERSION} AS runner
  FROM ${BUILDER_IMAGE} AS builder
  RUN mix deps.compile
  FROM runner
  # ENV XDG_DATA_HOME=/tmp
  USER nobody
  """

  @files ~w(mix.exs rel/env.sh.eex Dockerfile)

  setup do
    directory = Path.join(System.tmp_dir!(), "quorate-gen-release-#{System.pid()}")
    {before, shell} = {File.cwd!(), Mix.shell()}
    File.mkdir_p!(directory)
    File.cd!(directory)
    Mix.shell(Mix.Shell.Quiet)

    on_exit(fn ->
      Mix.shell(shell)
      File.cd!(before)
      File.rm_rf!(directory)
    end)

    File.write!("mix.exs", @project)
    File.write!("Dockerfile", @dockerfile)
  end

  test "a second run changes nothing" do
    Generator.run([])
    [project, _, dockerfile] = once = Enum.map(@files, &File.read!/1)
    assert project =~ "[steps: [:assemble, &Quorate.Release.add_cli/1]]],\n      deps: deps()"
    assert dockerfile =~ ~r/liblmdb-dev.*deps.compile.*\nENV XDG_DATA_HOME=.*libllhttp9.*\nUSER/s
    Generator.run([])
    assert Enum.map(@files, &File.read!/1) == once
  end

  test "the stage that compiles gets GCC 16, also if it has the packages already" do
    packages = "RUN apt-get install liblmdb-dev\n"
    text = String.replace(@dockerfile, "RUN mix", packages <> "RUN mix")
    File.write!("Dockerfile", text)
    Generator.run([])
    [_, added] = Regex.run(~r/liblmdb-dev\n(.*)RUN mix deps.compile/s, File.read!("Dockerfile"))
    assert added =~ ~r|micromamba.*cd "deps/quorate" && bash .ci/gcc.sh.*build.sh prod|s

    Mix.shell(Mix.Shell.Process)
    File.write!("Dockerfile", String.replace(text, "${BUILDER_IMAGE}", "elixir:1.18-alpine"))
    Generator.run([])
    refute File.read!("Dockerfile") =~ "micromamba"
    assert_received {:mix_shell, :error, ["* edit Dockerfile by hand. " <> advice]}
    assert advice =~ "GCC 16 or clang 22"
  end

  test "a platform gets the settings for PostgreSQL, once" do
    System.put_env(%{"DATABASE_URL" => "postgres://db", "RENDER_DISCOVERY_SERVICE" => "shop"})
    on_exit(fn -> Enum.each(~w(DATABASE_URL RENDER_DISCOVERY_SERVICE), &System.delete_env/1) end)

    settings = [postgres_url: "postgres://db", state_store: :postgres, postgres_failover: true]

    for {platform, more} <- [{"render", [peers: "shop"]}, {"gigalixir", []}, {"ecs", []}] do
      File.rm_rf!("config")
      Generator.run(["--platform", platform])
      once = File.read!("config/runtime.exs")
      Generator.run(["--platform", platform])
      assert once =~ "Choose `adopt_after`"
      assert File.read!("config/runtime.exs") == once
      assert Config.Reader.read!("config/runtime.exs", env: :dev) == []

      assert Config.Reader.read!("config/runtime.exs", env: :prod) ==
               [quorate: settings ++ more]
    end

    assert_raise Mix.Error, ~r/render, gigalixir or ecs/, fn ->
      Generator.run(["--platform", "fly"])
    end
  end

  test "a platform's image gets libpq and needs no volume, even if the task has run before" do
    for platform <- ~w(render gigalixir ecs), has_run <- [false, true] do
      File.rm_rf!("config")
      File.write!("Dockerfile", @dockerfile)
      if has_run, do: Generator.run([])
      refute File.read!("Dockerfile") =~ "libpq5"
      Generator.run(["--platform", platform])
      image = File.read!("Dockerfile")
      assert image =~ ~r/FROM runner.*libpq5.*ca-certificates.*\nUSER/s
      refute image =~ "volume"

      Mix.shell(Mix.Shell.Process)
      Generator.run([])
      Mix.shell(Mix.Shell.Quiet)
      assert File.read!("Dockerfile") == image
      assert_received {:mix_shell, :info, ["\nGive each node" <> advice]}
      refute advice =~ "quorate init"
    end
  end

  test "every image gets the libraries for backups and alerts, and an init process" do
    File.write!("Dockerfile", @dockerfile <> ~s(# ENTRYPOINT ["/tini", "--"]\nCMD ["server"]\n))
    Generator.run([])
    [_, image] = String.split(File.read!("Dockerfile"), "FROM runner")
    assert image =~ ~r/libcurl4 libzstd1 ca-certificates\n.* tini\nENTRYPOINT .*\nUSER/s
  end

  test "an entry point and an inherited command stay" do
    Mix.shell(Mix.Shell.Process)

    for line <- [~s(ENTRYPOINT ["mine"]), ~s(CMD ["mine"])] do
      File.write!("Dockerfile", String.replace(@dockerfile, "AS runner", "AS runner\n" <> line))
      Generator.run([])
      refute File.read!("Dockerfile") =~ "tini"
      assert_received {:mix_shell, :info, ["* check Dockerfile. Its ENTRYPOINT" <> _]}
    end
  end

  test "the manual's data_dir leads to the volume, and any other gets advice" do
    File.mkdir!("config")
    Mix.shell(Mix.Shell.Process)

    for dir <- ~w(/var/lib/shop /var/lib/shop/ /data/shop /mnt/shop) do
      File.write!("config/prod.exs", ~s(import Config\nconfig :quorate, data_dir: "#{dir}"\n))
      Generator.run([])
    end

    assert Regex.scan(~r/ln -s .*/, File.read!("Dockerfile")) == [["ln -s /data /var/lib/shop"]]
    assert_received {:mix_shell, :info, ["* check data_dir. " <> advice]}
    assert advice =~ "/mnt/shop"
  end

  test "a libpq5 that was added by hand counts only in the last stage" do
    for {anchor, count} <- [{"RUN mix deps.compile", 2}, {"USER nobody", 1}] do
      File.write!("Dockerfile", String.replace(@dockerfile, anchor, "RUN add libpq5\n" <> anchor))
      Generator.run(~w(--platform ecs))
      assert length(Regex.scan(~r/libpq5/, File.read!("Dockerfile"))) == count
    end
  end

  test "staging and previews get their own cluster names" do
    Generator.run(~w(--platform render))
    assert settings(QUORATE_CLUSTER: " ", IS_PULL_REQUEST: "false")[:cluster] == nil
    assert settings(QUORATE_CLUSTER: "staging\n")[:cluster] == "staging"
    preview = [QUORATE_CLUSTER: "shop", IS_PULL_REQUEST: "true", RENDER_SERVICE_NAME: "shop-pr-7"]
    assert settings(preview)[:cluster] == "preview-shop-pr-7"
  end

  test "a cluster name in the configuration stays" do
    File.mkdir!("config")
    File.write!("config/prod.exs", ~s(import Config\nconfig :quorate, cluster: "shop"\n))
    Generator.run(~w(--platform render))
    assert settings(QUORATE_CLUSTER: "other", IS_PULL_REQUEST: "true")[:cluster] == nil
  end

  test "only Quorate's own settings for production count" do
    for other <- [
          ~s(config :pusher,\n  cluster: "eu", postgres_failover: true),
          ~s(config :quorate, labels: %{cluster: "eu"}),
          ~s(_ = "config :quorate, cluster: 1"),
          ~s[if config_env() == :dev, do: config(:quorate, cluster: "dev")]
        ] do
      File.mkdir_p!("config")
      File.write!("config/runtime.exs", "import Config\n#{other}\n")
      Generator.run(~w(--platform render))
      assert settings(IS_PULL_REQUEST: "true", RENDER_SERVICE_NAME: "7")[:cluster] == "preview-7"
    end
  end

  test "settings that have or may have a name get advice instead of a second name" do
    File.mkdir!("config")
    Mix.shell(Mix.Shell.Process)

    for {own, reason} <- [
          {"config :quorate, Shop.settings()", "config/prod.exs:2"},
          {~s(config :quorate, settings: %{:postgres_cluster => "a"}), "names the cluster"},
          {~s[Config.config(:quorate, zone: "#1", cluster: "a")], "names the cluster"}
        ] do
      File.rm("config/runtime.exs")
      File.write!("config/prod.exs", "import Config\n#{own}\n")
      Generator.run(~w(--platform render))
      assert settings(QUORATE_CLUSTER: "other")[:cluster] == nil
      assert_received {:mix_shell, :error, ["* edit config/runtime.exs by hand. " <> advice]}
      assert advice =~ reason and advice =~ "IS_PULL_REQUEST"
    end
  end

  test "a stage without apt-get gets advice instead of packages" do
    Mix.shell(Mix.Shell.Process)

    for {stage, has_apt?} <- [
          {"FROM alpine:3.22\n# RUN apt-get update", false},
          {"from --platform=linux/amd64 $SMALL as base\nFROM base", false},
          {"FROM example/base\nRUN apk add git", false},
          {"FROM example/unknown", true},
          {"FROM example/base\nRUN true && \\\n  apt-get update", true}
        ] do
      text = "ARG SMALL=elixir:1.18-alpine\n" <> String.replace(@dockerfile, "FROM runner", stage)
      File.write!("Dockerfile", text)
      Generator.run(~w(--platform ecs))
      assert File.read!("Dockerfile") =~ ~r/liblmdb-dev.*\nENV XDG_DATA_HOME/s
      assert String.contains?(File.read!("Dockerfile"), "libpq5") == has_apt?

      for package <- ~w(libpq5 liblmdb0 libcurl4 tini), not has_apt? do
        assert_received {:mix_shell, :error, ["* edit Dockerfile by hand. " <> advice]}
        assert advice =~ package
      end
    end

    assert_received {:mix_shell, :info, ["* check Dockerfile. If the image example/unknown" <> _]}
  end

  test "on Render, only services that take requests can take over" do
    Generator.run(~w(--platform render))

    for {type, value} <- [web: nil, pserv: nil, worker: false, cron: false] do
      settings = settings(RENDER_SERVICE_TYPE: "#{type}")
      assert {settings[:vote], settings[:found]} == {value, value}
    end
  end

  test "the environment's name wins over the address of the host" do
    Generator.run([])
    assert node_name("echo fd00::1 10.0.0.7", nil) == "shop@10.0.0.7\n"
    assert node_name("echo fd00::1 10.0.0.7", "a@b.internal") == "a@b.internal\n"
  end

  test "a loopback address is the last choice, and comes with advice" do
    Generator.run([])
    assert node_name("[ $1 = -i ] && echo 127.0.1.1 || echo 10.0.0.7", nil) == "shop@10.0.0.7\n"

    for hostname <- ["echo 127.0.1.1 fd00::1", "return 1"] do
      assert node_name(hostname, nil) =~ ~r/set RELEASE_NODE.\nshop@127.0.0.1\n$/
    end
  end

  test "an umbrella's release is at its root, and lists its applications" do
    child = String.replace(@project, "app: :shop", ~s(build_path: "../../_build"))
    File.write!("mix.exs", child)
    assert_raise Mix.Error, ~r/at the root of the umbrella/, fn -> Generator.run([]) end
    assert {File.read!("mix.exs"), File.exists?("rel")} == {child, false}

    File.write!("mix.exs", String.replace(@project, "app: :shop", ~s(apps_path: "apps")))
    assert_raise Mix.Error, ~r/applications: .*add_cli/, fn -> Generator.run([]) end
  end

  test "a name that the file sets stays, and so do line ends" do
    File.mkdir!("rel")
    File.write!("rel/env.sh.eex", "export RELEASE_NODE=mine@host\n")
    File.write!("mix.exs", String.replace(@project, "\n", "\r\n"))
    Generator.run([])
    assert File.read!("rel/env.sh.eex") == "export RELEASE_NODE=mine@host\n"
    assert File.read!("mix.exs") =~ "add_cli/1]]],\r\n      deps: deps()\r\n"
  end

  test "the name of fly launch stays, with a warning" do
    File.mkdir!("rel")
    name = ~S(export RELEASE_NODE="${FLY_APP_NAME}-${FLY_IMAGE_REF##*-}@${FLY_PRIVATE_IP}")
    File.write!("rel/env.sh.eex", name)
    Mix.shell(Mix.Shell.Process)
    Generator.run([])
    assert_received {:mix_shell, :error, ["* edit rel/env.sh.eex by hand. " <> advice]}
    assert File.read!("rel/env.sh.eex") == name

    File.write!("rel/env.sh.eex", "# #{name}\n#{Regex.run(~r/export .*/, advice)}\n")
    Generator.run([])
    refute_received {:mix_shell, :error, _}
  end

  test "a Dockerfile of another form is named, and the other files are changed" do
    File.write!("Dockerfile", "FROM scratch\n")

    assert_raise Mix.Error, ~r/Dockerfile was not changed.*XDG_DATA_HOME/s, fn ->
      Generator.run([])
    end

    assert File.read!("Dockerfile") == "FROM scratch\n"
    assert File.read!("mix.exs") =~ "add_cli"
  end

  defp settings(given) do
    variables = for {name, value} <- [DATABASE_URL: "db"] ++ given, do: {"#{name}", value}
    System.put_env(variables)

    try do
      Config.Reader.read!("config/runtime.exs", env: :prod)[:quorate]
    after
      for {name, _} <- variables, do: System.delete_env(name)
    end
  end

  # `hostname` is the body of a shell function that stands for that command.
  defp node_name(hostname, given) do
    script = EEx.eval_file("rel/env.sh.eex", assigns: [release: %{name: :shop}])
    script = "hostname() { #{hostname}; }\n#{script}echo $RELEASE_NODE"
    options = [env: [{"RELEASE_NODE", given}], stderr_to_stdout: true]
    {output, 0} = System.cmd("sh", ["-ec", script], options)
    output
  end
end
