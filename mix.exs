# SPDX-License-Identifier: Apache-2.0
# For Elixir projects, and for `mix test` here. rebar.config is its equal for
# Erlang projects. It fetches and installs nothing: the one build step that Mix
# does not know, the member's program, is the small task below.
defmodule Mix.Tasks.Compile.QuorateMake do
  @moduledoc false
  use Mix.Task.Compiler

  @impl true
  def run(_args), do: build(environment())

  # Mix compiles a dependency once, but reads its project for each command. If that build went
  # without the program, a release has to try again.
  def check_release do
    with true <- releases?(System.argv()) and System.get_env("QUORATE_PROGRAM") != "none",
         true <- File.exists?(Path.join(__DIR__, "priv/program-missing")),
         nil <- Process.put({__MODULE__, :has_tried}, true),
         do: build("release")
  end

  defp build(environment) do
    if match?({:win32, _}, :os.type()), do: Mix.raise("Quorate needs Unix; on Windows use WSL")
    bash = System.find_executable("bash") || Mix.raise("bash is needed to build quorate")
    options = [cd: __DIR__, into: IO.stream(), stderr_to_stdout: true]

    case System.cmd(bash, ["packaging/build.sh", environment], options) do
      {_, 0} -> {:ok, []}
      {_, code} -> Mix.raise("quorate's program was not built (exit code #{code}); why is above")
    end
  end

  # That of the application. In a dependency Mix.env/0 is :prod.
  defp environment do
    cond do
      releases?(System.argv()) -> "release"
      System.get_env("MIX_ENV", "") != "" -> System.get_env("MIX_ENV")
      true -> Path.basename(Mix.Project.build_path())
    end
  end

  defp releases?(["do" | tasks]), do: Enum.join(["+" | tasks], " ") =~ ~r/[+,] release($|[ ,])/
  defp releases?(arguments), do: List.first(arguments) == "release"

  @impl true
  def clean do
    System.cmd("make", ["-s", "clean-c", "BUILD=_build/c"])
    :ok
  end
end

defmodule Mix.Tasks.Compile.QuorateDocs do
  @moduledoc false
  # Documentation of the Erlang modules, for `h :quorate.call` and for ExDoc.
  use Mix.Task.Compiler

  @impl true
  def run(_args) do
    app = Mix.Project.app_path()
    escript = System.find_executable("escript")
    sources = ["docs/guides/server-api.md" | Path.wildcard("erl/**/*.erl")]

    if escript && Mix.Utils.stale?(sources, [Path.join(app, "doc/written")]),
      do: System.cmd(escript, ["packaging/doc_chunks.escript", app], into: IO.stream())

    {:ok, []}
  end
end

defmodule Quorate.MixProject do
  use Mix.Project

  # The version and the description live in one place, which rebar3 reads too.
  @app_src Path.join(__DIR__, "erl/quorate.app.src")
  @external_resource @app_src
  {:ok, [{:application, :quorate, properties}]} = :file.consult(@app_src)
  @properties properties

  # Mix tasks and tests run where Mix and ExUnit are; a release must not depend on them.
  @tools [
    ExUnit,
    ExUnit.AssertionError,
    ExUnit.Callbacks,
    ExUnit.OnExitHandler,
    Mix,
    Mix.Generator,
    Mix.Project,
    Mix.Task
  ]

  def project do
    Mix.Tasks.Compile.QuorateMake.check_release()

    [
      app: :quorate,
      version: to_string(@properties[:vsn]),
      description: to_string(@properties[:description]),
      elixir: "~> 1.14",
      # Else Elixir would be an application that a node of Erlang alone has to
      # have; the wrapper in erl/elixir is all that needs it.
      language: :erlang,
      compilers: [:quorate_make] ++ Mix.compilers() ++ [:quorate_docs],
      erlc_paths: ["erl"],
      erlc_include_path: "erl/include",
      erlc_options: [:debug_info] ++ if(strict?(), do: [:warnings_as_errors], else: []),
      elixirc_paths: ["erl/elixir"],
      elixirc_options: [warnings_as_errors: Mix.env() == :test, no_warn_undefined: @tools],
      test_paths: ["test/elixir"],
      deps: [],
      name: "Quorate",
      docs: &docs/0,
      package: package()
    ] ++ xref()
  end

  # Elixir 1.14 has a second check, which reads only this option. 1.20 deprecates it.
  defp xref do
    if Version.match?(System.version(), "< 1.15.0"), do: [xref: [exclude: @tools]], else: []
  end

  def application do
    Keyword.take(@properties, [:registered, :mod, :env]) ++
      [extra_applications: [elixir: :optional]]
  end

  # A later Erlang or Elixir may warn of what is no mistake today: that ends our own
  # tests, and no build of those who depend on this. `make test` sets the variable,
  # because it compiles the Erlang modules only once.
  defp strict?, do: Mix.env() == :test or System.get_env("MIX_QUORATE_WERROR") == "yes"

  # For `mix docs`. ExDoc is not a dependency; install it as an archive or an escript.
  defp docs do
    sections = sections()
    listed = sections |> Enum.flat_map(&elem(&1, 1)) |> Enum.uniq()

    [
      main: "readme",
      # ExDoc resolves a link by the file's name; of the two READMEs it takes the last.
      extras: ["README.md" | listed] ++ ["CHANGELOG.md", "docs/README.md": [filename: "manual"]],
      groups_for_extras: Enum.reject(sections, &match?({_, []}, &1)),
      # Pages name an image from their own folder, and the README from the top.
      assets:
        Path.wildcard("docs/**/images")
        |> Enum.flat_map(&[{&1, "images"}, {"./" <> &1, &1}])
        |> Map.new(),
      groups_for_modules: groups_for_modules(),
      groups_for_docs: groups_for_docs(),
      # Internal Erlang modules have no documentation chunk.
      filter_modules: fn module, _ ->
        match?({:docs_v1, _, _, _, %{"en" => _}, _, _}, Code.fetch_docs(module))
      end
    ]
  end

  # The sidebar follows the manual's table of contents, which doesn't list the internals.
  defp sections do
    for section <- "docs/README.md" |> File.read!() |> String.split(~r/^##+ /m) |> tl() do
      {section |> String.split("\n") |> hd(),
       for([_, page] <- Regex.scan(~r/\]\((\S+\.md)\)/, section), do: "docs/" <> page)}
    end
  end

  # ExDoc sorts the modules of a group by name.
  defp groups_for_modules do
    [
      Servers: [Quorate.Server],
      "For callers": [Quorate.Error, Quorate.LiveView],
      "For callbacks": [
        Quorate.Ecto,
        Quorate.Projection,
        Quorate.Server.Optional,
        Quorate.Tape,
        Quorate.Tape.Excerpt,
        Quorate.View
      ],
      "For operators": [
        Quorate.ConfigSync,
        Quorate.Dashboard,
        Quorate.Deployment,
        Quorate.History,
        Quorate.Release,
        Quorate.Security,
        Quorate.Tracing
      ],
      "For tests": [Quorate.Case, Quorate.Explore],
      Sandboxes: [
        Quorate,
        Quorate.Registry,
        Quorate.Ensure,
        Quorate.Supervisor,
        Quorate.Tree,
        Quorate.Tree.Registry
      ],
      Erlang: ~r"^:?quorate",
      "The cluster's managers": [
        Quorate.ConflictResolver,
        Quorate.ConsistencyManager,
        Quorate.HealthChecker,
        Quorate.IsolationEnforcer,
        Quorate.LoadRebalancer,
        Quorate.NodeSelector,
        Quorate.PartitionDetector,
        Quorate.QuorumManager,
        Quorate.StateCheckpointer,
        Quorate.StateReplicator
      ]
    ]
  end

  # Functions are grouped by who calls them.
  defp groups_for_docs do
    servers = [
      Calling: ~w(call call! cast delete id request_id outcome format_error)a,
      Reading: ~w(peek peek! read keys stream next subscribe subscribe! unsubscribe)a,
      "In a callback": ~w(ended_job ended_steps idempotency_key job_info kept_events now)a,
      "In a job": ~w(job state step await sleep snooze publish stopping? is_stopping)a,
      "For operators: jobs": ~w(jobs retry_jobs fail_jobs discard_jobs work held_work release_work
           discard_work reset_request_horizon limit set_limit reset_limit pause_limit
           resume_limit)a,
      "For operators: states":
        ~w(update_all versions upgrade history timeline state_at revert timers reproject)a,
      "In scripts and tests": ~w(await_work)a
    ]

    sandboxes = [
      "Calling a sandbox": ~w(create_sandbox ensure_sandbox await_sandbox change_sandbox call via
           sleep wake stop_sandbox erase_sandbox sandbox sandboxes recover_state get_state
           check_epoch execute_with_quorum)a,
      "In a sandbox": ~w(replicate_state set_timer cancel_timer receive_timers epoch sandbox_id)a,
      Names: ~w(singleton register_name unregister_name whereis_name send)a,
      "Starting Quorate": ~w(child_spec start_link)a
    ]

    groups([Quorate.Server, :quorate_server], servers) ++
      groups([Quorate], sandboxes) ++
      ["For operators": &(&1[:kind] == :function and &1[:module] == Quorate)]
  end

  defp groups(modules, groups) do
    for {title, names} <- groups,
        do: {title, &(&1[:kind] == :function and &1[:module] in modules and &1[:name] in names)}
  end

  # Of priv only the folder. The sources that `make dist` writes have programs.
  defp package do
    [
      name: "quorate",
      licenses: strings(:licenses),
      links: Map.new(@properties[:links], fn {name, url} -> {"#{name}", "#{url}"} end),
      build_tools: strings(:build_tools),
      files: strings(:include_files) ++ Path.wildcard("programs"),
      exclude_patterns: strings(:exclude_files)
    ]
  end

  defp strings(key), do: Enum.map(@properties[key], &to_string/1)
end
