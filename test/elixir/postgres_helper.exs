# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TestPostgres do
  @moduledoc false
  import ExUnit.Callbacks
  import Quorate.Eventually

  @script Path.expand("../lib/postgres.sh", __DIR__)

  def script, do: @script

  # For `setup_all`. Returns the script's arguments for psql, and a temporary directory. The server
  # listens only on an abstract socket, so it needs no free port.
  def start do
    name = "quorate-postgres-#{System.pid()}-#{System.os_time()}"
    top = Path.join(System.tmp_dir!(), name)
    on_exit(fn -> File.rm_rf(top) end)
    data = Path.join(top, "data")
    {_, 0} = System.cmd(@script, ["create", data])
    File.write!(Path.join(data, "pg_hba.conf"), "local all all trust\n")

    serve = ["serve", data, "postgres", "-D", data, "-h", ""] ++ ~w(-F -k @#{name} -p 5432)

    # The server ends when its port is closed.
    start_supervised!(
      {Task,
       fn -> Port.open({:spawn_executable, @script}, args: serve) && Process.sleep(:infinity) end}
    )

    psql = ["client", data] ++ ~w(psql -XqAt -h @#{name} -p 5432 -U admin quorate)
    ready = fn -> System.cmd(@script, psql ++ ["-c", ""], stderr_to_stdout: true) end
    eventually(fn -> match?({_, 0}, ready.()) end, 3000)

    %{psql: psql, top: top}
  end

  # The statement that Ecto makes of the migration.
  def table(migration, table) do
    columns =
      for {:add, _, [name, type | options]} <- Macro.prewalker(Code.string_to_quoted!(migration)),
          do: {name, type, List.flatten(options)}

    definitions =
      for {name, type, options} <- columns,
          do: "#{name} #{type}#{if options[:null] == false, do: " NOT NULL"}, "

    key = for {name, _, options} <- columns, options[:primary_key], do: name
    "CREATE TABLE #{table} (#{definitions} PRIMARY KEY (#{Enum.join(key, ", ")}));"
  end
end
