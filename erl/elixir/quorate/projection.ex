# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Projection do
  @moduledoc """
  The callback of a `Quorate.Server` with the option `project: true`, which adds this behaviour.

  `upsert/6` implements it with Ecto:

      @impl true
      def project(key, change, version),
        do: Quorate.Projection.upsert(Chat.Repo, "rooms", key, change, version)

  `mix quorate.gen.projection` writes the migration. Quorate doesn't depend on Ecto; only an
  application that calls `upsert/6` does. See [Projections](projections.md).
  """

  alias Quorate.Projection.Row

  @doc """
  Writes the newest view into a table of the application, at least once.
  It runs in a process of its own. Versions sort in the order of the writes.
  """
  @callback project(key :: String.t(), {:changed, term()} | :deleted, version :: String.t()) ::
              :ok

  @typedoc "The values of a row, by column."
  @type values :: map() | keyword()

  @doc """
  Writes the arguments of `c:project/3` into a table of PostgreSQL or SQLite, unless its row has
  this version or a later one. So repeated and late calls are harmless. Raises if the query fails.

  `table` is a name or an Ecto schema. With a name, each key of the view is a column. With a schema,
  the keys that are its fields are written, with their types, and the other keys are left out.
  Columns that the view lacks stay as they are. Only a schema converts a UUID from its text, which a
  `uuid` column of PostgreSQL needs.

  A deletion sets `deleted`, and keeps the other columns. To overwrite some of them, pass
  `{:deleted, values}` in place of `:deleted`.

  The table has the columns `key`, `version`, `deleted` and `test_scope`, and the primary key
  `(key, test_scope)`. `test_scope` is empty, except under `Quorate.Case`: async tests that wrote
  the same primary key would wait for each other's transactions, or deadlock.

  Options:

    * `:prefix`: the PostgreSQL schema of the table, by default the prefix of the Ecto schema
    * `:test_scope`: `false` for a table that has no such column, and is unique by `key`
    * `:timeout`, `:log`, `:telemetry_options`: as for a query of the repository
  """
  @spec upsert(
          module(),
          String.t() | module(),
          String.t(),
          {:changed, values()} | :deleted | {:deleted, values()},
          String.t(),
          keyword()
        ) :: :ok
  def upsert(repo, table, key, change, version, options \\ []) do
    options =
      Keyword.validate!(options, [:prefix, :timeout, :log, :telemetry_options, test_scope: true])

    {own, query_options} = Keyword.split(options, [:prefix, :test_scope])
    dialect = dialect(repo)
    row = Row.new({dialect, repo.__adapter__()}, table, {key, change, version}, own)
    repo.query!(statement(dialect, row), Enum.map(row.columns, &elem(&1, 1)), query_options)
    :ok
  end

  defp dialect(repo) do
    unless is_atom(repo) and Code.ensure_loaded?(repo) and function_exported?(repo, :query!, 3),
      do: raise(ArgumentError, "expected an Ecto repository for PostgreSQL or SQLite first")

    case repo.__adapter__() do
      Ecto.Adapters.Postgres -> :postgres
      Ecto.Adapters.SQLite3 -> :sqlite
      other -> raise ArgumentError, "upsert/6 needs PostgreSQL or SQLite, not #{inspect(other)}"
    end
  end

  # Versions sort by their bytes, which the collation of a PostgreSQL database need not do.
  defp statement(dialect, %{table: table, columns: columns, unique: unique}) do
    {mark, collation} = if dialect == :postgres, do: {"$", ~s( COLLATE "C")}, else: {"?", ""}
    names = Enum.map(columns, &elem(&1, 0))

    """
    INSERT INTO #{Enum.map_join(table, ".", &quoted/1)} AS saved (#{list(names, &quoted/1)})
    VALUES (#{list(1..length(names), &"#{mark}#{&1}")})
    ON CONFLICT (#{list(unique, &quoted/1)})
    DO UPDATE SET #{list(names -- unique, &"#{quoted(&1)} = excluded.#{quoted(&1)}")}
    WHERE saved."version"#{collation} < excluded."version"\
    """
  end

  defp list(items, text), do: Enum.map_join(items, ", ", text)
  defp quoted(name), do: ~s("#{String.replace(name, ~s("), ~s(""))}")
end
