# SPDX-License-Identifier: Apache-2.0
Code.require_file("../postgres_helper.exs", __DIR__)

# Quorate doesn't depend on Ecto. This stands in for the two functions that a schema needs.
defmodule Ecto.Type do
  @moduledoc false
  def cast(:string, key), do: {:ok, key}
  def adapter_dump(_adapter, :string, value) when is_binary(value), do: {:ok, value}
  def adapter_dump(_adapter, :upper, value), do: {:ok, String.upcase(value)}

  def adapter_dump(_, :utc_datetime, %DateTime{time_zone: "Etc/UTC", microsecond: {0, 0}} = time),
    do: {:ok, time}

  def adapter_dump(_, :naive_datetime_usec, %NaiveDateTime{microsecond: {_, 6}} = time),
    do: {:ok, time}

  def adapter_dump(_adapter, _type, _value), do: :error
end

defmodule Quorate.ProjectionTest do
  # Runs the SQL of upsert/6 in a real PostgreSQL and SQLite, on the table of the generator.
  use Quorate.Case, async: false, repeat_projections: true
  import ExUnit.CaptureIO
  import Quorate.Projection, only: [upsert: 5, upsert: 6]
  alias Mix.Tasks.Quorate.Gen.Projection, as: Generator

  defmodule Repo do
    @moduledoc "A repository whose connection is psql or sqlite3. Tasks share that of their test."

    def connect(adapter, program, arguments) do
      options = [:binary, :stderr_to_stdout, :exit_status, line: 10_000, args: arguments]
      open = fn -> Port.open({:spawn_executable, System.find_executable(program)}, options) end
      {:ok, agent} = Agent.start_link(open)
      Process.put(__MODULE__, {adapter, agent})
    end

    def __adapter__, do: elem(connection(), 0)

    def query!(sql, values, _options) do
      sql = if sql =~ ~r/\ASELECT/, do: sql, else: sql <> " RETURNING 1"
      lines = execute(__adapter__(), sql, values)
      for line <- lines, line =~ ~r/error/i, do: raise(line)
      %{num_rows: length(lines), rows: Enum.map(lines, &String.split(&1, "|"))}
    end

    defp execute(Ecto.Adapters.Postgres, sql, values) do
      types =
        run("PREPARE q AS #{sql}; SELECT unnest(parameter_types) FROM pg_prepared_statements;")

      run("EXECUTE q(#{Enum.join(Enum.zip_with(types, values, &encode/2), ", ")}); DEALLOCATE q;")
    end

    defp execute(Ecto.Adapters.SQLite3, sql, values) do
      rows = for {value, n} <- Enum.with_index(values, 1), do: "('?#{n}', #{literal(value)})"
      bind = "REPLACE INTO temp.sqlite_parameters VALUES #{Enum.join(rows, ", ")};"
      run(".parameter init\n#{bind}\n#{sql};")
    end

    # As Postgrex: a UUID is 16 bytes, and a timestamp ignores the offset.
    defp encode("uuid", <<_::16-bytes>> = bytes), do: "'#{Base.encode16(bytes)}'"
    defp encode("uuid", _), do: raise("expected a binary of 16 bytes")
    defp encode("bytea", bytes), do: "'\\x#{Base.encode16(bytes)}'"
    defp encode("timestamp" <> _, time), do: "'#{NaiveDateTime.to_string(time)}'"
    defp encode("jsonb", %{"a" => text}), do: "jsonb_build_object('a', #{encode("text", text)})"

    defp encode("text", text) when is_binary(text),
      do: "convert_from(#{encode("bytea", text)}, 'UTF8')"

    defp encode(type, list) when is_list(list),
      do: "ARRAY[#{Enum.map_join(list, ",", &encode(String.trim(type, "[]"), &1))}]::#{type}"

    defp encode(_type, value), do: literal(value)

    def run(script) do
      Agent.get(
        elem(connection(), 1),
        fn port -> Port.command(port, "#{script}\nSELECT 'done';\n") && lines(port) end,
        :infinity
      )
    end

    defp lines(port) do
      receive do
        {^port, {:data, {:eol, "done"}}} -> []
        {^port, {:data, {:eol, line}}} -> [line | lines(port)]
        {^port, {:exit_status, status}} -> ["the client has exited with #{status}"]
      end
    end

    defp connection do
      Enum.find_value([self() | Process.get(:"$callers", [])], fn pid ->
        with {_, dictionary} <- Process.info(pid, :dictionary),
             {_, connection} <- List.keyfind(dictionary, __MODULE__, 0),
             do: connection
      end)
    end

    defp literal(nil), do: "NULL"
    defp literal(text) when is_binary(text), do: "'#{String.replace(text, "'", "''")}'"
    defp literal(value) when is_number(value) or is_boolean(value), do: to_string(value)
  end

  defmodule Room do
    @moduledoc false
    use Quorate.Server, project: true
    def init(_key), do: {:ok, %{title: nil, users: 0}}
    def handle_call(:join, _from, room), do: {:reply, :ok, %{room | users: room.users + 1}}
    def project(key, change, version), do: upsert(Repo, "rooms", key, change, version)
  end

  defmodule Schema do
    @moduledoc false
    def __schema__(:source), do: "rooms"
    def __schema__(:prefix), do: nil
    def __schema__(:fields), do: [:key, :version, :name]
    def __schema__(:type, field), do: if(field == :name, do: :upper, else: :string)
    def __schema__(:field_source, :name), do: :title
  end

  defmodule Times do
    @moduledoc false
    def __schema__(:source), do: "rooms"
    def __schema__(:prefix), do: nil
    def __schema__(:fields), do: [:at, :exact]
    def __schema__(:type, field), do: %{at: :utc_datetime, exact: :naive_datetime_usec}[field]
    def __schema__(:field_source, field), do: field
  end

  defmodule MySQL do
    @moduledoc false
    def __adapter__, do: Ecto.Adapters.MyXQL
  end

  # A row with a later version is logged.
  @moduletag :capture_log
  @berlin %{
    ~U[2030-01-01 11:00:00.250Z]
    | time_zone: "Europe/Berlin",
      zone_abbr: "CET",
      utc_offset: 3600
  }

  @script Quorate.TestPostgres.script()

  setup_all do
    server = Quorate.TestPostgres.start()
    migration = generate(server.top, ~w(rooms title users:integer open:boolean))
    Map.put(server, :table, Quorate.TestPostgres.table(migration, "rooms"))
  end

  for database <- [:postgres, :sqlite] do
    test "#{database}: the newest version wins in any order", context do
      connect(unquote(database), context)

      changes = [
        {{:changed, %{title: "old", users: 1}}, version(9)},
        {:deleted, version(10)},
        {{:changed, title: "it's \"new\"; --", users: 2, open: true}, version(16)}
      ]

      for a <- changes, b <- changes -- [a], c <- changes -- [a, b] do
        key = "#{System.unique_integer()}"

        for {change, version} <- [a, b, c, a, b, c],
            do: upsert(Repo, "rooms", key, change, version)
      end

      assert Repo.run(
               "SELECT title, users, count(*) FROM rooms WHERE open AND NOT deleted GROUP BY 1, 2;"
             ) ==
               ["it's \"new\"; --|2|6"]

      upsert(Repo, "rooms", "gone", :deleted, version(2))
      upsert(Repo, "rooms", "gone", {:changed, %{title: :late}}, version(1))
      upsert(Repo, "rooms", "wiped", {:changed, %{"title" => :secret, "users" => 3}}, version(1))
      upsert(Repo, "rooms", "wiped", {:deleted, title: "nobody"}, version(2))

      assert Repo.run("SELECT key, title, users FROM rooms WHERE deleted ORDER BY 1;") == [
               "gone||",
               "wiped|nobody|"
             ]
    end

    test "#{database}: a deletion resets the columns to their defaults", context do
      connect(unquote(database), context)
      id = %{postgres: "serial UNIQUE", sqlite: "integer PRIMARY KEY"}[unquote(database)]

      [] =
        Repo.run("""
        CREATE TABLE people (id #{id}, key text UNIQUE, version text, deleted boolean, mail text,
        visits integer NOT NULL DEFAULT 0, twice integer GENERATED ALWAYS AS (2 * visits) STORED);
        """)

      write = &upsert(Repo, "people", "1", &1, version(&2), test_scope: false)
      read = fn -> Repo.run("SELECT id, mail, visits, twice FROM people;") end
      write.({:changed, mail: "a@example.com", visits: 3}, 2)
      write.(:deleted, 1)
      assert read.() == ["1|a@example.com|3|6"]
      write.(:deleted, 3)
      assert read.() == ["1||0|0"]
    end

    test "#{database}: a server's row follows it through a crash and a deletion", context do
      connect(unquote(database), context)
      join = fn -> Room.call!(1, :join, request_id: true, timeout: 60_000) end
      join.()
      ExUnit.CaptureLog.capture_log(fn -> crash!(Room, 1) end)
      join.()
      await_tasks(60_000)
      assert Repo.run("SELECT key, users FROM rooms WHERE NOT deleted;") == ["1|2"]
      :ok = Room.delete(1, 60_000)
      await_tasks(60_000)
      assert Repo.run("SELECT key FROM rooms WHERE deleted;") == ["1"]
    end

    test "#{database}: a later version is logged, and a repetition is not", context do
      connect(unquote(database), context)
      table = "rooms#{System.unique_integer([:positive])}"
      [] = Repo.run("ALTER TABLE rooms RENAME TO #{table};")

      write =
        &ExUnit.CaptureLog.capture_log(fn -> upsert(Repo, table, "1", :deleted, version(&1)) end)

      refute write.(2) <> write.(2) =~ table
      assert write.(1) =~ ~r/a row of "#{table}" was not updated.*reproject/
    end

    test "#{database}: a schema chooses and converts the columns; any name works", context do
      connect(unquote(database), context)
      upsert(Repo, Schema, "1", {:changed, %{name: "lobby", cards: [], version: 7}}, version(1))
      assert Repo.run("SELECT title, version FROM rooms;") == ["LOBBY|#{version(1)}"]

      [] =
        Repo.run(
          ~s[CREATE TABLE "a""b" (key text PRIMARY KEY, version text, deleted boolean, "order" text);]
        )

      for n <- [2, 1],
          do: upsert(Repo, ~s(a"b), "1", {:changed, order: "#{n}"}, version(n), test_scope: false)

      assert Repo.run(~s(SELECT "order" FROM "a""b";)) == ["2"]
    end
  end

  test "postgres: a time keeps its moment, and gets the precision of its field", context do
    connect(:postgres, context)
    [] = Repo.run("ALTER TABLE rooms ADD at timestamp, ADD exact timestamp;")
    upsert(Repo, "rooms", "name", {:changed, at: @berlin}, version(1))
    upsert(Repo, Times, "schema", {:changed, at: @berlin, exact: @berlin}, version(1))

    assert Repo.run("SELECT at, exact FROM rooms ORDER BY key;") ==
             ["2030-01-01 10:00:00.25|", "2030-01-01 10:00:00|2030-01-01 10:00:00.25"]
  end

  test "sqlite: a time is stored in UTC, so that its text sorts", context do
    connect(:sqlite, context)
    upsert(Repo, "rooms", "1", {:changed, title: @berlin}, version(1))
    assert Repo.run("SELECT title FROM rooms;") == ["2030-01-01T10:00:00.250Z"]
  end

  test "postgres: a table's name is enough for UUIDs", context do
    connect(:postgres, context)
    [] = Repo.run("ALTER TABLE rooms ADD owner uuid, ADD guests uuid[];")
    id = "0190f3a2-7b00-7c1d-8e2f-00000000abcd"
    upsert(Repo, "rooms", id, {:changed, title: id, owner: id, guests: [id]}, version(1))

    assert Repo.run("SELECT key, title, owner, guests FROM rooms;") == [
             "#{id}|#{id}|#{id}|{#{id}}"
           ]
  end

  test "postgres: any bytes can be text, and stay as they are in a binary column", context do
    connect(:postgres, context)
    [] = Repo.run("ALTER TABLE rooms ADD bytes bytea, ADD tags text[], ADD more jsonb;")
    [] = Repo.run("SET client_encoding = 'UTF8';")
    bad = <<?a, 0, 255>>
    view = %{title: bad, bytes: bad, tags: [bad], more: %{"a" => bad}}
    for key <- [<<0>>, <<255>>], do: upsert(Repo, "rooms", key, {:changed, view}, version(1))

    assert Repo.run("SELECT key, title, tags[1], more->>'a', bytes FROM rooms ORDER BY 1;") ==
             for(
               byte <- ~w(00 FF),
               do: "\uFFFD#{byte}|#{String.duplicate("a\uFFFD\uFFFD|", 3)}\\x6100ff"
             )
  end

  test "postgres: two tests write the same key in open transactions, and see their own row",
       context do
    Repo.connect(Ecto.Adapters.Postgres, @script, context.psql)
    [] = Repo.run("CREATE SCHEMA shared; SET search_path = shared; #{context.table}")

    write = fn users ->
      # A wait for the other transaction would never end, so any limit finds it.
      [] = Repo.run("RESET search_path; BEGIN; SET lock_timeout = '10s';")
      upsert(Repo, "rooms", "1", {:changed, users: users}, version(1), prefix: "shared")
      Repo.run("SELECT users FROM shared.rooms WHERE key = '1';")
    end

    assert write.(1) == ["1"]

    other =
      Task.async(fn ->
        clean_up = Quorate.Case.__isolate__()
        Repo.connect(Ecto.Adapters.Postgres, @script, context.psql)
        {write.(2), clean_up.()}
      end)

    assert Task.await(other, :infinity) == {["2"], :ok}
  end

  test "postgres: versions sort by their bytes, whatever the column's collation", context do
    connect(:postgres, context)
    [] = Repo.run(~s(ALTER TABLE rooms ALTER version TYPE text COLLATE "da-x-icu";))
    # In Danish, AA follows Z.
    for n <- [0xAA, 0xAB], do: upsert(Repo, "rooms", "1", {:changed, users: n}, version(n))
    assert Repo.run("SELECT users FROM rooms;") == ["#{0xAB}"]
  end

  test "mistakes name themselves, without the view", context do
    connect(:sqlite, context)

    for {message, arguments} <- [
          {~r/Ecto repository/, ["rooms", Repo, "1", :deleted, version(1)]},
          {~r/a table is a string/, [Repo, :rooms, "1", :deleted, version(1)]},
          {~r/the key, the change and the version/, [Repo, "rooms", "1", version(1), :deleted]},
          {~r/expected \{:changed, view\}/, [Repo, "rooms", "1", %{a: "secret"}, version(1)]},
          {~r/a row is a map/, [Repo, "rooms", "1", {:changed, ["secret"]}, version(1)]},
          {~r/has the key version/,
           [Repo, "rooms", "1", {:changed, version: "secret"}, version(1)]},
          {~r/unknown keys \[:prefx\]/, [Repo, "rooms", "1", :deleted, version(1), [prefx: "a"]]}
        ] do
      upsert = fn -> apply(Quorate.Projection, :upsert, arguments) end
      refute assert_raise(ArgumentError, message, upsert).message =~ "secret"
    end
  end

  test "the generator numbers its migrations apart, and explains mistakes", %{top: top} do
    assert generate(top, ~w(tagged tags:array:string)) =~ "add :tags, {:array, :text}\n    end"
    assert generate(top, ~w(bare)) =~ "defmodule Chat.Repo.Migrations.CreateBare do"

    numbers =
      for file <- File.ls!(Path.join(top, "migrations")), do: Integer.parse(file) |> elem(0)

    assert length(Enum.uniq(numbers)) == 3

    for {message, args} <- [
          {~r/expected a table/, []},
          {~r/table in lower case.*got: Chat.Room/, ~w(Chat.Room rooms)},
          {~r/unknown type in users:int;/, ~w(a users:int)},
          {~r/gets the column version anyway/, ~w(a version:integer)},
          {~r/column b is given twice/, ~w(a b b)},
          {~r/invalid option --rep;/, ~w(a --rep)},
          {~r/needs PostgreSQL or SQLite/, ["a", "-r", inspect(MySQL)]},
          {~r/exists already/, ~w(rooms)}
        ],
        do: assert_raise(Mix.Error, message, fn -> generate(top, args) end)

    assert_raise Mix.Error, ~r/name one with --repo/, fn -> Generator.run(["a"]) end
  end

  # As in Ecto's SQL sandbox, the test's transaction is never committed. A test has its own table.
  defp connect(:postgres, context) do
    Repo.connect(Ecto.Adapters.Postgres, @script, context.psql)
    schema = "test#{System.unique_integer([:positive])}"
    [] = Repo.run("BEGIN; CREATE SCHEMA #{schema}; SET search_path = #{schema}; #{context.table}")
  end

  defp connect(:sqlite, context) do
    Repo.connect(Ecto.Adapters.SQLite3, "sqlite3", ~w(-batch -init /dev/null :memory:))
    [] = Repo.run(context.table)
  end

  defp version(n), do: Base.encode16(<<1::64, n::64>>)

  defp generate(top, args) do
    directory = Path.join(top, "migrations")
    capture_io(fn -> Generator.run(~w(-r Chat.Repo --migrations-path) ++ [directory | args]) end)
    [file] = Path.wildcard(Path.join(directory, "*_create_#{hd(args)}.exs"))
    File.read!(file)
  end
end
