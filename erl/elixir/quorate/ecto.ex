# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Ecto do
  @moduledoc """
  Steps of a job that write to your PostgreSQL database exactly once.

      Quorate.Ecto.step(Shop.Repo, :credit, fn -> Shop.Repo.insert!(entry).id end)

  An ordinary step runs again if its node fails between your commit and the save of its result.
  `step/4` records the step in the table `quorate_steps`, in the same transaction as your rows, so
  the next run finds the result there. `mix quorate.gen.steps` writes the table's migration.

  Quorate doesn't depend on Ecto; only an application that calls this module does.

  ## Shared options

  All functions use the caller's dynamic repository, raise if a query fails, and take these options:

    * `:prefix`: the PostgreSQL schema of `quorate_steps`, by default found by the search path. It
      doesn't affect your own queries
    * `:timeout`, `:log`, `:telemetry_options`: as for a query or a transaction of the repository
  """

  alias Quorate.Ecto.Table
  alias Quorate.Server

  # Well below the size of an outbox, since the job has to save the result after the commit.
  @result_max 1024 * 1024
  @age_max :timer.hours(100 * 365 * 24)
  @ask_ms 5000
  # SQLSTATE prefixes: connections, a read-only standby, an idle transaction, deadlocks and
  # serialization, resources, and shutdowns or canceled queries.
  @transient ~w(08 25006 25P03 40 53 57)

  @doc """
  Like `Quorate.Server.step/2`, but runs the function in a transaction that commits at most once.
  The function takes no argument, or the step's idempotency key.

  | the function | its rows | the step |
  |---|---|---|
  | returns any value, even `{:error, reason}` | committed | returns that value in every run |
  | calls `Repo.rollback(reason)` | rolled back | returns `{:error, reason}` in every run |
  | rolls back with a transient database error, such as a lost connection or a deadlock | rolled back | raises that error |
  | raises, snoozes or is killed | rolled back | runs again in the next attempt |
  | returns more than 1 MiB | rolled back | raises |

  A violated constraint or a failed inner transaction aborts the step's transaction. Call
  `Repo.rollback/1` then, or the step raises. Don't rescue a step's exception to take another
  branch: if the connection broke during the commit, only the next attempt can tell the outcome.

  The transaction covers only queries of this repository in the calling process. Other effects
  may repeat, so give them their own steps, before or after this one. A step inside it raises
  `{:step_in_transaction, name}`. It also raises inside another transaction of the repository. In
  both cases a rollback would undo a saved step.

  If attempts overlap, the later attempt waits for the earlier transaction, and takes its result.
  PostgreSQL ends a transaction that is idle for `:timeout`, so a frozen node can't block the job.

  Neither the option `:forget` of `Quorate.Server.retry_jobs/2` nor the release of held work repeats
  a committed step. The job gets the recorded result, and logs a warning; see `delete_step/4`. A new
  job has new steps, even with the same name and server.

  Besides the shared options it takes `:isolation_level`, which is `:read_committed`,
  `:repeatable_read` or `:serializable`, and is ignored in Ecto's SQL sandbox. A serialization
  failure fails the attempt, like any exception.
  """
  @spec step(module(), term(), (() -> value) | (String.t() -> value), keyword()) ::
          value | {:error, term()}
        when value: term()
  def step(repo, name, fun, options \\ [])

  def step(repo, name, fun, options) when is_function(fun, 0),
    do: step(repo, name, fn _key -> fun.() end, options)

  def step(repo, name, fun, options) when is_function(fun, 1) do
    table = Table.new(repo, options, [:isolation_level])

    if repo.in_transaction?() do
      raise ArgumentError,
            "the step #{inspect(name)} is inside a transaction of #{inspect(repo)}, whose " <>
              "rollback would undo a saved step; move the transaction's queries into the step"
    end

    Server.step(name, fn key ->
      step = %{
        name: name,
        key: key,
        server: :quorate_server_run.server_id(),
        job: Server.job().id
      }

      :quorate_server_in_job.in_ecto_step(fn -> commit(table, step, fun) end)
    end)
  end

  def step(_repo, _name, _fun, _options) do
    raise ArgumentError,
          "step/3 takes a repository, a name, and a function that gets no argument or the " <>
            "idempotency key"
  end

  @doc """
  Deletes the records of steps that committed more than `:older_than` milliseconds ago, and
  returns their number. Spares all unfinished jobs, including failed, held and waiting jobs.

      Quorate.Ecto.prune(Shop.Repo, older_than: :timer.hours(90 * 24))

  Nothing is pruned automatically, because a restore or a revert can bring an ended job back, which
  would repeat its pruned steps. Choose an age beyond your oldest backup and history.

  It asks the caller's cluster for the jobs, without waking their servers, so clusters that share a
  database each need their own `:prefix`. If the cluster doesn't answer, it stops with an error.
  While the cluster waits for a restore or an adoption to finish, that error is `:busy`. If a
  server's state is lost or corrupt, it keeps that server's records, logs its id, and continues.
  """
  @spec prune(module(), keyword()) :: {:ok, non_neg_integer()} | {:error, Server.reason()}
  def prune(repo, options) do
    table = Table.new(repo, options, [:older_than])

    case options[:older_than] do
      age when age in 0..@age_max ->
        with :ok <- check_cluster(),
             do: prune(table, age, Table.old_jobs(table, age, {"", ""}), 0)

      _ ->
        raise ArgumentError,
              "prune/2 needs :older_than, in milliseconds up to 100 years; choose an age beyond " <>
                "your oldest backup"
    end
  end

  @doc """
  Clears the recorded results of a server's steps, and returns their number. The server is
  `{module, key}` or its id. Deleting a server leaves these results, so call this afterwards if
  they contain personal data.

  The steps' keys and the server's id stay until `prune/2` deletes them. So a job that a restore
  brings back raises at such a step, instead of writing its rows again.
  """
  @spec erase(module(), Server.server() | String.t(), keyword()) :: {:ok, non_neg_integer()}
  def erase(repo, server, options \\ []) do
    id = if is_binary(server), do: server, else: Server.id(server)
    {:ok, repo |> Table.new(options) |> Table.clear_results(id)}
  end

  @doc """
  Deletes the record of one step, so that the step can commit again. `Quorate.Server.jobs/2` shows
  the job's `id`.

  First undo the step's rows yourself. Afterwards, if the job has saved the step, call
  `Quorate.Server.retry_jobs/2` with `forget: [name]`.
  """
  @spec delete_step(module(), String.t(), term(), keyword()) :: :ok | {:error, :not_found}
  def delete_step(repo, job_id, name, options \\ []) when is_binary(job_id) do
    case repo |> Table.new(options) |> Table.delete(Server.idempotency_key(job_id, name)) do
      1 -> :ok
      0 -> {:error, :not_found}
    end
  end

  defp commit(table, step, fun) do
    run = fn ->
      if Table.claim(table, step), do: execute(table, step, fun), else: recorded(table, step)
    end

    case Table.transaction(table, run) do
      {:ok, value} -> value
      {:error, :rollback} -> raise aborted(step)
      {:error, reason} -> rolled_back(table, step, reason)
    end
  end

  # The rollback has freed the key. Unless its result is recorded too, an overlapping attempt
  # could commit rows of which the job knows nothing.
  defp rolled_back(table, step, reason) do
    case transient_error(reason) do
      nil -> commit(table, step, fn _key -> {:error, reason} end)
      error -> :erlang.error(error)
    end
  end

  defp transient_error(%{__struct__: DBConnection.ConnectionError} = error), do: error

  defp transient_error(%{postgres: %{pg_code: code}} = error) when is_binary(code),
    do: if(String.starts_with?(code, @transient), do: error)

  # Such as the failure of an Ecto.Multi.
  defp transient_error(reason) when is_tuple(reason),
    do: reason |> Tuple.to_list() |> Enum.find_value(&transient_error/1)

  defp transient_error(_reason), do: nil

  defp execute(table, step, fun) do
    value = fun.(step.key)

    cond do
      not table.repo.in_transaction?() ->
        raise "the step #{inspect(step.name)} has switched to another dynamic repository, " <>
                "outside its transaction; call put_dynamic_repo/1 before the step"

      # Detects an inner rollback without a query, which would close the connection.
      table.repo.transaction(fn -> :ok end) != {:ok, :ok} ->
        raise aborted(step)

      :erlang.external_size(value) > @result_max ->
        raise "the step #{inspect(step.name)} is rolled back, because its result exceeds 1 MiB; " <>
                "return the ids of its rows"

      true ->
        case Table.put_result(table, step.key, :quorate_untrusted.encode(value)) do
          :ok -> value
          :aborted -> raise aborted(step)
        end
    end
  end

  defp aborted(step) do
    "the transaction of the step #{inspect(step.name)} was aborted by its :timeout, a failed " <>
      "query or an inner rollback; to end the step with {:error, reason}, call " <>
      "Repo.rollback(reason) in its function"
  end

  defp recorded(table, step) do
    bytes =
      Table.result(table, step.key) ||
        raise "the step #{inspect(step.name)} has already committed, but its result was erased; " <>
                "discard the job, or let the step commit again with Quorate.Ecto.delete_step/3"

    :logger.warning(
      ~c"quorate: the step ~0tP of job ~ts of server ~ts has already committed, so it is not " ++
        ~c"repeated, and returns its recorded result. That is normal after a crash or a restore. " ++
        ~c"The option forget repeats it only after Quorate.Ecto.delete_step/3",
      [:quorate_redact.term(step.name), 20, step.job, :quorate_log.text(step.server)]
    )

    # As in a saved step, structs get the fields that their modules have gained.
    :quorate_server_structs.update({__MODULE__, []}, :quorate_etf.decode(bytes))
  end

  # Until its servers are back, a cluster would report all their jobs as ended.
  defp check_cluster do
    options = %{consistency: :linearizable, timeout: @ask_ms}

    case :quorate_client.repeatable(:backup_manager, :status, [options], @ask_ms) do
      %{awaits_restore: true} -> {:error, :busy}
      %{phase: :restoring} -> {:error, :busy}
      %{} -> :ok
      # Local mode has no backups.
      {:error, :unsupported} -> :ok
      {:error, _} = error -> error
    end
  end

  defp prune(_table, _age, [], count), do: {:ok, count}

  defp prune(table, age, jobs, count) do
    servers = jobs |> Enum.group_by(&elem(&1, 0)) |> Map.to_list()
    answers = :quorate_server_pages.concurrently(&ended_jobs/1, servers)

    with nil <- List.keyfind(answers, :error, 0) do
      deleted = Table.delete_old(table, age, Enum.flat_map(answers, fn {:ok, ended} -> ended end))
      prune(table, age, Table.old_jobs(table, age, List.last(jobs)), count + deleted)
    end
  end

  defp ended_jobs({server, jobs}) do
    case :quorate_server.work(server) do
      {:ok, work} ->
        {:ok, jobs -- for(%{kind: :job, id: id} <- work, do: {server, id})}

      {:error, reason} when reason in [:state_lost, :corrupt] ->
        :logger.warning(
          ~c"quorate: the steps of server ~ts are not pruned, because its jobs can't be read " ++
            ~c"(~ts); restore or delete the server",
          [:quorate_log.text(server), reason]
        )

        {:ok, []}

      {:error, _} = error ->
        error
    end
  end
end
