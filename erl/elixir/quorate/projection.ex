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

  ## Rare cases

    * A deleted server stays in `quorate sandboxes` until its deletion is projected.
    * Keys whose last projection failed can use half of the `project_concurrency` places, and at
      least one.
    * Waiting for a place isn't a failure, doesn't count toward an attempt's one-minute limit, and
      doesn't keep the server awake. After a second `Quorate.Server.work/1` shows the projection as
      `:queued`.
    * `Quorate.Server.reproject/1` doesn't postpone `delete_after`. Under `Quorate.Case` each test
      has its own places.
  """

  alias Quorate.Projection.{Row, Text}

  @doc """
  Writes the newest view into a table of the application, at least once.
  It runs in its own process.

  It can write anywhere, if it follows the same three rules as `upsert/6`:

    * Store the version, and write only if the new version is higher, because a node that was frozen
      can write an old view after a newer view.
    * Return `:ok` even if nothing was written, because a failover repeats a version. `Repo.insert!`
      with an `on_conflict` query then raises `Ecto.StaleEntryError` on every attempt.
    * Clear and flag the row of a deleted server, and keep it, or a late write brings it back.

  The version is 32 hexadecimal digits. Its bytes sort in write order, even across a deletion or a
  restore. In PostgreSQL:

      INSERT INTO rooms (key, users, deleted, version) VALUES ($1, $2, $3, $4)
      ON CONFLICT (key) DO UPDATE SET users = $2, deleted = $3, version = $4
      WHERE rooms.version COLLATE "C" < $4
  """
  @callback project(key :: String.t(), {:changed, term()} | :deleted, version :: String.t()) ::
              :ok

  @typedoc "The values of a row, by column."
  @type values :: map() | keyword()

  @doc """
  Writes the arguments of `c:project/3` into a table of PostgreSQL or SQLite, unless its row has
  this version or a later one. So repeated and late calls are harmless. A later version is logged
  as a warning, at most once a minute for each table. Raises if a query fails.

  `table` is a name or an Ecto schema. With a name, each key of the view is a column. With a schema,
  the keys that are its fields are written, with their types, and the other keys are left out.
  Columns that the view lacks stay as they are. A `DateTime` is stored in UTC, and with a schema
  each time gets the precision of its field. NUL and invalid UTF-8 become U+FFFD where the column
  can't hold them. In a key, each byte's hexadecimal value follows, so that keys stay distinct. A
  UUID as text is stored as a UUID in a `uuid` column. Without a schema, this costs a second query
  in PostgreSQL, to get the column types.

  A deletion sets `deleted`, and resets the other columns to their defaults, except those of the
  primary key and those that the database numbers or generates. To give some of them other values,
  pass `{:deleted, values}` in place of `:deleted`. Finding the columns costs a second query.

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
    query = &repo.query!(&1, &2, query_options)

    row =
      if dialect == :postgres and Text.needs_types?(table, key, change),
        do: %{row | columns: Text.for_postgres(row.columns, column_types(query, row))},
        else: row

    reset = if match?({:changed, _}, change), do: [], else: data_columns(query, dialect, row)

    case query.(statement(dialect, row, reset), Enum.map(row.columns, &elem(&1, 1))) do
      %{num_rows: 0} -> warn_if_later(query, dialect, row, version)
      _ -> :ok
    end
  end

  defp column_types(query, row) do
    sql =
      "SELECT attname::text, format_type(atttypid, NULL) FROM pg_attribute " <>
        "WHERE attrelid = $1::text::regclass AND attnum > 0"

    for %{rows: rows} <- [query.(sql, [table(row)])], [name, type] <- rows, into: %{} do
      {name, type}
    end
  end

  defp data_columns(query, :postgres, row) do
    sql = """
    SELECT attname::text FROM pg_attribute
    WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
    AND pg_get_serial_sequence($1::text, attname::text) IS NULL AND NOT EXISTS
    (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey))\
    """

    List.flatten(query.(sql, [table(row)]).rows) -- Row.own_columns()
  end

  defp data_columns(query, :sqlite, row) do
    names = Enum.reverse(row.table)
    marks = list(1..length(names), &mark(:sqlite, &1))
    sql = "SELECT name FROM pragma_table_info(#{marks}) WHERE pk = 0"
    List.flatten(query.(sql, names).rows) -- Row.own_columns()
  end

  # An equal version is a repetition. A later version may block every write of this cluster.
  defp warn_if_later(query, dialect, row, version) do
    unique = Enum.take(row.columns, length(row.unique))
    marks = list(1..length(unique), &mark(dialect, &1))

    sql =
      ~s[SELECT "version" FROM #{table(row)} WHERE (#{list(row.unique, &quoted/1)}) = (#{marks})]

    {last, minute} = {{__MODULE__, row.table}, div(System.monotonic_time(:second), 60)}

    with false <- :persistent_term.get(last, nil) == minute,
         %{rows: [[saved]]} when saved > version <- query.(sql, Enum.map(unique, &elem(&1, 1))) do
      :persistent_term.put(last, minute)

      :logger.warning(
        "quorate: a row of #{table(row)} was not updated, because its version #{saved} is later " <>
          "than #{version}. That is normal just after a failover. If it repeats, another cluster " <>
          "or local mode has written the table: delete its rows, and call reproject/1"
      )
    end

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
  # `excluded` has the default of each column that the insertion leaves out.
  defp statement(dialect, %{columns: columns, unique: unique} = row, reset) do
    collation = if dialect == :postgres, do: ~s( COLLATE "C"), else: ""
    names = Enum.map(columns, &elem(&1, 0))
    updated = Enum.uniq((names -- unique) ++ reset)

    """
    INSERT INTO #{table(row)} AS saved (#{list(names, &quoted/1)})
    VALUES (#{list(1..length(names), &mark(dialect, &1))})
    ON CONFLICT (#{list(unique, &quoted/1)})
    DO UPDATE SET #{list(updated, &"#{quoted(&1)} = excluded.#{quoted(&1)}")}
    WHERE saved."version"#{collation} < excluded."version"\
    """
  end

  defp table(row), do: Enum.map_join(row.table, ".", &quoted/1)
  defp mark(:postgres, number), do: "$#{number}"
  defp mark(:sqlite, number), do: "?#{number}"
  defp list(items, text), do: Enum.map_join(items, ", ", text)
  defp quoted(name), do: ~s("#{String.replace(name, ~s("), ~s(""))}")
end
