# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Quorate.Migration do
  @moduledoc false
  # What the generators of Ecto migrations share: their options, the repository and the file.

  @adapters [
    postgrex: Ecto.Adapters.Postgres,
    ecto_sqlite3: Ecto.Adapters.SQLite3,
    myxql: Ecto.Adapters.MyXQL,
    tds: Ecto.Adapters.Tds
  ]

  @spec parse(String.t(), [String.t()]) :: {keyword(), [String.t()]}
  def parse(task, args) do
    if Mix.Project.umbrella?(),
      do: Mix.raise("mix #{task} must run inside an application of the umbrella")

    switches = [strict: [repo: :string, migrations_path: :string], aliases: [r: :repo]]

    case OptionParser.parse(args, switches) do
      {_, _, [{switch, _} | _]} ->
        Mix.raise("invalid option #{switch}; there are --repo MODULE and --migrations-path PATH")

      {options, rest, []} ->
        {options, rest}
    end
  end

  @spec repo(keyword()) :: module()
  def repo(options), do: repo(options[:repo], Application.get_env(app(), :ecto_repos, []))

  # The tasks compile nothing, so in a new project only the drivers show the database.
  @spec uses?(module(), [atom()]) :: boolean()
  def uses?(repo, drivers) do
    Code.append_path(Mix.Project.compile_path())

    if Code.ensure_loaded?(repo) and function_exported?(repo, :__adapter__, 0) do
      Enum.any?(drivers, &(@adapters[&1] == repo.__adapter__()))
    else
      found = for dep <- Mix.Project.config()[:deps], @adapters[elem(dep, 0)], do: elem(dep, 0)
      found == [] or Enum.any?(found, &(&1 in drivers))
    end
  end

  # The remedy is for a table that already has a migration.
  @spec create(module(), keyword(), String.t(), String.t(), String.t()) :: boolean()
  def create(repo, options, table, source, remedy) do
    directory = options[:migrations_path] || directory(app(), repo)

    for file <- Path.wildcard(Path.join(directory, "*_create_#{table}.exs")),
        do: Mix.raise("#{file} exists already; #{remedy}")

    file = Path.join(directory, "#{number(directory)}_create_#{table}.exs")
    Mix.Generator.create_file(file, source)
  end

  defp app, do: Mix.Project.config()[:app]

  defp repo(nil, [repo]), do: repo

  defp repo(nil, repos),
    do: Mix.raise("the setting :ecto_repos is #{inspect(repos)}; name one with --repo MyApp.Repo")

  defp repo(name, _repos) do
    unless name =~ ~r/\A[A-Z]\w*(\.[A-Z]\w*)*\z/,
      do: Mix.raise("expected a module, as in --repo MyApp.Repo; got: #{name}")

    Module.concat([name])
  end

  # Where Ecto looks for the migrations of a repository.
  defp directory(app, repo) do
    default = "priv/" <> (repo |> Module.split() |> List.last() |> Macro.underscore())
    Path.join(Application.get_env(app, repo, [])[:priv] || default, "migrations")
  end

  # Ecto refuses two migrations with the same number, as from two generators in one second.
  defp number(directory) do
    now = DateTime.utc_now() |> Calendar.strftime("%Y%m%d%H%M%S") |> String.to_integer()
    is_free = &(Path.wildcard(Path.join(directory, "#{&1}_*")) == [])
    now |> Stream.iterate(&(&1 + 1)) |> Enum.find(is_free)
  end
end
