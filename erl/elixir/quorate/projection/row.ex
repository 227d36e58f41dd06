# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Projection.Row do
  @moduledoc false
  # Turns the arguments of project/3 into the columns of a row, with values that the database's
  # driver takes. The messages name columns and no values, since those are a part of the state.
  @compile {:no_warn_undefined, [Decimal, Ecto.Type]}

  alias Quorate.Projection.Text

  @type t :: %{table: [String.t()], columns: [{String.t(), term()}], unique: [String.t()]}
  @type database :: {:postgres | :sqlite, adapter :: module()}

  @own ~w(key version deleted test_scope)
  @naive [:naive_datetime, :naive_datetime_usec]
  @seconds [:utc_datetime, :naive_datetime, :time]
  @microseconds [:utc_datetime_usec, :naive_datetime_usec, :time_usec]

  @spec own_columns() :: [String.t()]
  def own_columns, do: @own

  @spec new(database(), String.t() | module(), {term(), term(), term()}, keyword()) :: t()
  def new(database, table, {key, change, version}, options) do
    unless is_binary(key) and is_binary(version) and version =~ ~r/\A[0-9A-F]{32}\z/,
      do: raise(ArgumentError, "expected the key, the change and the version of project/3")

    {deleted, values} = parse(change)
    {prefix, name} = source(table)
    scope = if options[:test_scope], do: [{"test_scope", :quorate_server_table.scope()}], else: []
    unique = [{"key", key(database, table, key)} | scope]
    marks = [{"version", version}, {"deleted", plain(database, deleted)}]

    %{
      table: Enum.map(List.wrap(options[:prefix] || prefix) ++ [name], &to_string/1),
      columns: unique ++ marks ++ Enum.sort(columns(database, table, values)),
      unique: Enum.map(unique, &elem(&1, 0))
    }
  end

  defp parse(:deleted), do: {true, %{}}
  defp parse({:deleted, values}), do: {true, to_map(values)}
  defp parse({:changed, view}), do: {false, to_map(view)}

  defp parse(_),
    do: raise(ArgumentError, "expected {:changed, view} or :deleted, as project/3 gets it")

  defp to_map(%_{} = struct), do: Map.from_struct(struct)

  defp to_map(values) do
    unless is_map(values) or Keyword.keyword?(values) do
      raise ArgumentError,
            "a row is a map or a keyword list of columns; return one from view/1, or pass " <>
              "{:changed, %{column: value}}"
    end

    Map.new(values)
  end

  defp source(name) when is_binary(name), do: {nil, name}

  defp source(schema) do
    unless is_atom(schema) and Code.ensure_loaded?(schema) and
             function_exported?(schema, :__schema__, 2) and schema.__schema__(:source),
           do: raise(ArgumentError, "a table is a string, or an Ecto schema that has a table")

    {schema.__schema__(:prefix), schema.__schema__(:source)}
  end

  # A schema may give the key the type of the ids with which it is joined.
  defp key(_database, name, key) when is_binary(name), do: key

  defp key(database, schema, key) do
    case Ecto.Type.cast(schema.__schema__(:type, :key) || :string, key) do
      {:ok, value} -> typed(database, schema, :key, value)
      _ -> raise ArgumentError, "the key doesn't have the type of :key in #{inspect(schema)}"
    end
  end

  defp columns(database, name, values) when is_binary(name),
    do: for({column, value} <- values, do: {column(column), plain(database, value)})

  defp columns(database, schema, values) do
    for field <- schema.__schema__(:fields),
        Atom.to_string(field) not in @own,
        {:ok, value} <- [fetch(values, field)] do
      {column(schema.__schema__(:field_source, field)), typed(database, schema, field, value)}
    end
  end

  defp fetch(values, field),
    do: with(:error <- Map.fetch(values, field), do: Map.fetch(values, Atom.to_string(field)))

  defp column(name) when is_atom(name), do: column(Atom.to_string(name))
  defp column(name) when is_binary(name) and name not in @own, do: name

  defp column(name) when is_binary(name) do
    raise ArgumentError,
          "the view has the key #{name}, but upsert/6 fills that column itself; rename or drop it"
  end

  defp column(_), do: raise(ArgumentError, "the keys of a row are atoms or strings")

  defp typed({_, adapter}, schema, field, value) do
    type = schema.__schema__(:type, field) || :string

    case Ecto.Type.adapter_dump(adapter, type, fit(type, value)) do
      {:ok, dumped} ->
        dumped

      _ ->
        raise ArgumentError,
              "the value for #{inspect(field)} of #{inspect(schema)} is no #{inspect(type)}"
    end
  end

  # Ecto refuses a time with another zone or precision than its type, and JSON with invalid UTF-8.
  defp fit({:array, :string}, list), do: Text.valid(list)
  defp fit({:array, type}, list) when is_list(list), do: Enum.map(list, &fit(type, &1))

  defp fit({:map, type}, %{} = map),
    do: Text.valid(:maps.map(fn _, each -> fit(type, each) end, map))

  defp fit(:map, map), do: Text.valid(map)

  defp fit(type, %DateTime{} = time) when type in @naive,
    do: fit(type, DateTime.to_naive(utc(time)))

  defp fit(type, %{microsecond: _} = time) when type in @seconds,
    do: %{utc(time) | microsecond: {0, 0}}

  defp fit(type, %{microsecond: {count, _}} = time) when type in @microseconds,
    do: %{utc(time) | microsecond: {count, 6}}

  defp fit(_type, value), do: value

  defp utc(%DateTime{} = time),
    do: DateTime.shift_zone!(time, "Etc/UTC", Calendar.UTCOnlyTimeZoneDatabase)

  defp utc(value), do: value

  # Without a schema, values are stored as Ecto's adapters store the obvious type.
  defp plain({:sqlite, _}, true), do: 1
  defp plain({:sqlite, _}, false), do: 0
  defp plain(_, value) when value in [nil, true, false], do: value
  defp plain(_, atom) when is_atom(atom), do: Atom.to_string(atom)
  defp plain({:postgres, _} = db, list) when is_list(list), do: Enum.map(list, &plain(db, &1))
  defp plain({:postgres, _}, value), do: utc(value)

  defp plain(_, %module{} = time) when module in [Date, Time, NaiveDateTime, DateTime],
    do: module.to_iso8601(utc(time))

  defp plain(_, %{__struct__: Decimal} = decimal), do: Decimal.to_string(decimal, :normal)

  defp plain(_, json) when is_map(json) or is_list(json),
    do: Application.get_env(:ecto_sqlite3, :json_library, Jason).encode!(Text.valid(json))

  defp plain(_, value), do: value
end
