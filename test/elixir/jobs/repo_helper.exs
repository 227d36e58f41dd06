# SPDX-License-Identifier: Apache-2.0
# Quorate doesn't depend on Ecto. These modules stand in for it, with the results, errors and
# process dictionary of ecto_sql 3.13.
defmodule Ecto.Adapter do
  @moduledoc false
  def lookup_meta(_repo), do: %{opts: [timeout: 15_000]}
end

defmodule Quorate.TestRepo do
  @moduledoc "A repository in which each process has psql as its connection to a real PostgreSQL."
  @transaction {Ecto.Adapters.SQL, __MODULE__}
  @codes %{"25P02" => :in_failed_sql_transaction, "42P01" => :undefined_table}

  def start(psql), do: :persistent_term.put(__MODULE__, psql)
  def __adapter__, do: Ecto.Adapters.Postgres
  def get_dynamic_repo, do: __MODULE__
  def in_transaction?, do: Process.get(@transaction) != nil
  def rollback(reason), do: throw({@transaction, reason})

  def transaction(fun, _options \\ []),
    do: if(in_transaction?(), do: inner(fun), else: outer(fun))

  defp inner(fun) do
    value = fun.()
    if Process.get(@transaction)[:failed], do: {:error, :rollback}, else: {:ok, value}
  catch
    {@transaction, reason} ->
      Process.put(@transaction, %{conn_mode: :transaction, failed: true})
      {:error, reason}
  end

  defp outer(fun) do
    query!("BEGIN")
    Process.put(@transaction, %{conn_mode: :transaction})
    value = fun.()
    query!("COMMIT")
    {:ok, value}
  catch
    {@transaction, reason} -> query!("ROLLBACK") && {:error, reason}
    kind, reason -> query!("ROLLBACK") && :erlang.raise(kind, reason, __STACKTRACE__)
  after
    Process.delete(@transaction)
  end

  def query!(sql, values \\ [], _options \\ []) do
    bind = fn _, number -> literal(Enum.at(values, String.to_integer(number) - 1)) end
    port = Process.get(__MODULE__) || connect()

    Port.command(port, [
      Regex.replace(~r/\$(\d)/, sql, bind),
      ";\n\\echo = :SQLSTATE :ROW_COUNT\n"
    ])

    read(port, [])
  end

  defp connect do
    [program | arguments] = :persistent_term.get(__MODULE__)
    options = [:binary, :stderr_to_stdout, line: 10_000, args: arguments]
    port = Port.open({:spawn_executable, program}, options)
    Process.put(__MODULE__, port)
    port
  end

  defp read(port, rows) do
    receive do
      {^port, {:data, {:eol, "= 00000 " <> count}}} ->
        %{num_rows: String.to_integer(count), rows: Enum.reverse(rows)}

      {^port, {:data, {:eol, <<"= ", code::5-bytes, _::bytes>>}}} ->
        :erlang.error(%{postgres: %{code: @codes[code] || code}})

      {^port, {:data, {:eol, line}}} ->
        read(port, [line |> String.split("|") |> Enum.map(&value/1) | rows])
    end
  end

  defp value(""), do: nil
  defp value("\\x" <> hex), do: Base.decode16!(hex, case: :lower)
  defp value(text), do: text

  defp literal(<<131, _::bytes>> = term), do: "'\\x#{Base.encode16(term)}'"
  defp literal(list) when is_list(list), do: "ARRAY[#{Enum.map_join(list, ",", &literal/1)}]"
  defp literal(value), do: "'#{String.replace("#{value}", "'", "''")}'"
end
