# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Ecto.Table do
  @moduledoc false
  # The SQL for the table `quorate_steps`. A row has the step's idempotency `key`, the ids of its
  # `server` and `job`, and the `result` in the external term format, or NULL once it is erased.
  # A server's id may have any bytes, so all but printable ASCII are percent-encoded.

  @compile {:no_warn_undefined, Ecto.Adapter}
  @enforce_keys [:repo, :name, :level, :options]
  defstruct @enforce_keys

  @type t :: %__MODULE__{
          repo: module(),
          name: String.t(),
          level: String.t() | nil,
          options: keyword()
        }
  @type job :: {server :: binary(), id :: String.t()}

  @query_options [:timeout, :log, :telemetry_options]
  @ecto_timeout 15_000
  @page 64
  @is_old "inserted_at <= statement_timestamp() - $1::bigint * interval '1 millisecond'"

  @spec new(module(), keyword(), [atom()]) :: t()
  def new(repo, options, other_keys \\ []) do
    unless is_atom(repo) and Code.ensure_loaded?(repo) and
             function_exported?(repo, :__adapter__, 0) and
             repo.__adapter__() == Ecto.Adapters.Postgres,
           do: raise(ArgumentError, "expected an Ecto repository for PostgreSQL first")

    options = Keyword.validate!(options, [:prefix | @query_options] ++ other_keys)

    %__MODULE__{
      repo: repo,
      name: name(options[:prefix]),
      level: level(options[:isolation_level]),
      options: Keyword.take(options, @query_options)
    }
  end

  @spec transaction(t(), (() -> value)) :: {:ok, value} | {:error, term()} when value: term()
  def transaction(%{repo: repo} = table, fun) do
    pool = Map.get(Ecto.Adapter.lookup_meta(repo.get_dynamic_repo()), :opts, [])

    run = fn ->
      # In the sandbox this is only a savepoint, and settings would apply to the whole test.
      if pool[:pool] not in [Ecto.Adapters.SQL.Sandbox, DBConnection.Ownership],
        do: configure(table, table.options[:timeout] || pool[:timeout] || @ecto_timeout)

      fun.()
    end

    repo.transaction(run, table.options)
  end

  # Returns whether the key is new. Waits for an open transaction that has inserted it.
  @spec claim(t(), map()) :: boolean()
  def claim(table, %{key: key, server: server, job: job}) do
    sql =
      "INSERT INTO #{table.name} (key, server, job, inserted_at) " <>
        "VALUES ($1, $2, $3, statement_timestamp()) ON CONFLICT (key) DO NOTHING"

    query(table, sql, [key, encode(server), job]).num_rows == 1
  end

  # Never logged, since the bytes would show the fields that a schema redacts.
  @spec put_result(t(), String.t(), binary()) :: :ok | :aborted
  def put_result(table, key, bytes) do
    sql = "UPDATE #{table.name} SET result = $2 WHERE key = $1"
    %{num_rows: 1} = table.repo.query!(sql, [key, bytes], Keyword.put(table.options, :log, false))
    :ok
  catch
    :error, %{postgres: %{code: :in_failed_sql_transaction}} -> :aborted
  end

  @spec result(t(), String.t()) :: binary() | nil
  def result(table, key) do
    %{rows: rows} = query(table, "SELECT result FROM #{table.name} WHERE key = $1", [key])
    rows |> Enum.concat() |> List.first()
  end

  @spec clear_results(t(), binary()) :: non_neg_integer()
  def clear_results(table, server) do
    sql = "UPDATE #{table.name} SET result = NULL WHERE server = $1 AND result IS NOT NULL"
    query(table, sql, [encode(server)]).num_rows
  end

  @spec delete(t(), String.t()) :: 0 | 1
  def delete(table, key),
    do: query(table, "DELETE FROM #{table.name} WHERE key = $1", [key]).num_rows

  # Returns the next page of the jobs that have a step of this age.
  @spec old_jobs(t(), non_neg_integer(), job()) :: [job()]
  def old_jobs(table, age, {last_server, last_job}) do
    sql =
      "SELECT DISTINCT server, job FROM #{table.name} WHERE #{@is_old} " <>
        "AND (server, job) > ($2, $3) ORDER BY server, job LIMIT #{@page}"

    %{rows: rows} = query(table, sql, [age, encode(last_server), last_job])
    for [server, job] <- rows, do: {URI.decode(server), job}
  end

  @spec delete_old(t(), non_neg_integer(), [job()]) :: non_neg_integer()
  def delete_old(table, age, jobs) do
    {servers, ids} = Enum.unzip(jobs)

    sql =
      "DELETE FROM #{table.name} WHERE #{@is_old} " <>
        "AND (server, job) IN (SELECT * FROM unnest($2::text[], $3::text[]))"

    query(table, sql, [age, Enum.map(servers, &encode/1), ids]).num_rows
  end

  # Ecto's timeout runs on the client. A frozen client would keep its lock on the key forever.
  defp configure(table, timeout) do
    if table.level, do: query(table, "SET TRANSACTION ISOLATION LEVEL #{table.level}", [])

    if is_integer(timeout),
      do: query(table, "SET LOCAL idle_in_transaction_session_timeout = #{timeout}", [])
  end

  defp query(table, sql, values) do
    table.repo.query!(sql, values, table.options)
  catch
    :error, %{postgres: %{code: :undefined_table}} ->
      raise "#{inspect(table.repo)} has no table #{table.name}; run mix quorate.gen.steps and " <>
              "mix ecto.migrate, or pass the table's :prefix"
  end

  defp encode(server), do: URI.encode(server, &(&1 in ?\s..?~ and &1 != ?%))

  defp name(nil), do: "quorate_steps"
  defp name(prefix), do: ~s("#{String.replace(to_string(prefix), ~s("), ~s(""))}".quorate_steps)

  defp level(nil), do: nil
  defp level(:read_committed), do: "READ COMMITTED"
  defp level(:repeatable_read), do: "REPEATABLE READ"
  defp level(:serializable), do: "SERIALIZABLE"

  defp level(_) do
    raise ArgumentError, ":isolation_level is :read_committed, :repeatable_read or :serializable"
  end
end
