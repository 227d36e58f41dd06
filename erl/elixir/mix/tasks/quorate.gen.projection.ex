# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Tasks.Quorate.Gen.Projection do
  @shortdoc "Generates the Ecto migration for the table of a projection"
  @moduledoc """
  Generates the Ecto migration for a table that `Quorate.Projection.upsert/6` writes, in PostgreSQL
  or SQLite.

      mix quorate.gen.projection rooms title:string users:integer tags:array:string

  The columns are the keys of the server's view. Their types are `string` (the default), `text`,
  `integer`, `float`, `decimal`, `boolean`, `map`, `binary`, `uuid`, `date`, `time`, `utc_datetime`,
  `naive_datetime`, the last three also with `_usec`, and `array:TYPE`. Strings and integers get the
  widest column, since a value that doesn't fit would keep its row from ever being updated.

  Options:

    * `--repo`, `-r`: the repository, by default the only one in the setting `:ecto_repos`
    * `--migrations-path`: the directory, by default that of the repository
  """
  use Mix.Task
  alias Mix.Quorate.Migration

  @usage "mix quorate.gen.projection rooms title:string users:integer"
  @types ~w(string text integer float decimal boolean map binary uuid date time time_usec) ++
           ~w(utc_datetime utc_datetime_usec naive_datetime naive_datetime_usec)
  @widest %{"string" => "text", "integer" => "bigint"}

  @impl true
  def run(args) do
    {options, table, columns} = parse(args)
    repo = Migration.repo(options)

    unless Migration.uses?(repo, [:postgrex, :ecto_sqlite3]) do
      Mix.raise(
        "upsert/6 needs PostgreSQL or SQLite, and #{inspect(repo)} uses another database; " <>
          ~s(write the table and project/3 as in "Without Ecto" in the guide "Projections")
      )
    end

    source = migration(repo, table, columns)
    Migration.create(repo, options, table, source, "change it, or choose another table")

    Mix.shell().info("""

    Run `mix ecto.migrate`. Give your server the option `project: true`, a view/1 with these
    columns, and this callback:

        @impl true
        def project(key, change, version),
          do: Quorate.Projection.upsert(#{inspect(repo)}, "#{table}", key, change, version)
    """)
  end

  defp parse(args) do
    case Migration.parse("quorate.gen.projection", args) do
      {options, [table | columns]} ->
        {options, name(table, "table"), columns |> Enum.map(&column/1) |> distinct()}

      {_, []} ->
        Mix.raise("expected a table and its columns, as in: #{@usage}")
    end
  end

  defp name(name, what) do
    unless name =~ ~r/\A[a-z_][a-z0-9_]*\z/,
      do:
        Mix.raise("expected the name of a #{what} in lower case, as in: #{@usage}; got: #{name}")

    name
  end

  defp column(text) do
    [name | type] = String.split(text, ":")

    if name in Quorate.Projection.Row.own_columns(),
      do: Mix.raise("the table gets the column #{name} anyway; leave it out, or rename it")

    {name(name, "column"), type(type, text)}
  end

  defp type([], text), do: type(["string"], text)
  defp type(["array", type], text), do: "{:array, #{type([type], text)}}"
  defp type([type], _text) when type in @types, do: ":" <> Map.get(@widest, type, type)

  defp type(_, text),
    do: Mix.raise("unknown type in #{text}; there are #{Enum.join(@types, ", ")} and array:TYPE")

  defp distinct(columns) do
    names = Enum.map(columns, &elem(&1, 0))
    for name <- names -- Enum.uniq(names), do: Mix.raise("the column #{name} is given twice")
    columns
  end

  defp migration(repo, table, columns) do
    """
    defmodule #{inspect(repo)}.Migrations.Create#{Macro.camelize(table)} do
      use Ecto.Migration

      def change do
        create table(:#{table}, primary_key: false) do
          add :key, :text, primary_key: true, null: false
          # Empty except in tests, where it keeps async tests with the same keys from blocking.
          add :test_scope, :text, primary_key: true, null: false, default: ""
          add :version, :text, null: false
          # A deleted server keeps its row, so that a late write can't bring it back. A deletion
          # has no view, so the other columns must allow NULL, or have a default.
          add :deleted, :boolean, null: false, default: false
    #{for {name, type} <- columns, do: "      add :#{name}, #{type}\n"}\
        end
      end
    end
    """
  end
end
