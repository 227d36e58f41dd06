# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Error do
  @moduledoc """
  Raised by `Quorate.Server.call!/3`.

  `:server` is `{module, key}`, and `:reason` and `:outcome` are those of this table.

  #{Quorate.Manual.section("## Errors")}

  ## In Plug and Phoenix

      iex> error = Quorate.Error.exception(reason: :timeout, server: {Shop.Cart, 42})
      iex> error.outcome
      :unknown
      iex> error.plug_status
      503

  Plug and Phoenix answer with `:plug_status`: 404 for `:not_found`, 409 for a job whose name is
  taken, 500 for a mistake in the application, such as an exception or a deadlock, and 503 where a
  later attempt can succeed.
  """
  defexception [:reason, :outcome, :server, plug_status: 500]

  @type t :: %__MODULE__{
          reason: Quorate.Server.reason(),
          outcome: :no_effect | :unknown | :took_effect,
          server: Quorate.Server.server(),
          plug_status: 404 | 409 | 500 | 503
        }

  @impl true
  def exception(fields) do
    reason = Keyword.fetch!(fields, :reason)

    %__MODULE__{
      reason: reason,
      outcome: :quorate_server.outcome(reason),
      server: fields[:server],
      plug_status: status(reason)
    }
  end

  @impl true
  def message(%{server: {module, key}, reason: reason, outcome: outcome}) do
    "call to #{inspect(module)} #{inspect(key)} failed #{outcome(outcome)}: #{explain(reason)}"
  end

  @doc false
  @spec bad_argument(term()) :: String.t()
  def bad_argument({:no_module, module}), do: "module #{inspect(module)} is not available"
  def bad_argument(:name), do: ":name is a string or an atom without a slash"
  def bad_argument(:timeout), do: ":timeout is a positive number of milliseconds, or :infinity"
  def bad_argument(:sleep_after), do: ":sleep_after is at least 100 milliseconds, or :infinity"

  def bad_argument(:request_id),
    do:
      ":request_id is true, a string of at most 249 bytes, or a term that encodes to at most 255"

  def bad_argument(:await), do: ":await is true or false"
  def bad_argument(:idempotent), do: ":idempotent is true or false"

  def bad_argument(:keep_for),
    do: ":keep_for is a positive number of milliseconds, up to ten years, and needs a :request_id"

  def bad_argument(:history),
    do: ":history is a boolean, or has :max_age (ms) and :max_size (bytes)"

  def bad_argument({:isolation, {key, why}}), do: ":isolation, #{inspect(key)}: #{why}"
  def bad_argument({:limit, why}), do: why
  def bad_argument(:no_history), do: "no earlier states are kept; add the option history: true"
  def bad_argument(:at), do: "expected a version, a DateTime, :previous or :latest"
  def bad_argument(:project), do: "a projection needs the option project: true, and project/3"
  def bad_argument(:options), do: "options are a keyword list"

  def bad_argument(what) do
    case :quorate_server_option_help.explain(:elixir, what) do
      {:ok, text} -> text
      :none -> "invalid value for #{inspect(what)}"
    end
  end

  @permanent ~w(exception deadlock older_state unsafe_reply expired reply_lost)a ++
               ~w(badarg forbidden isolated)a

  defp status(:not_found), do: 404
  defp status({:not_saved, {:job_exists, _}}), do: 409
  defp status({:not_saved, {:limit, _}}), do: 500
  defp status({:not_saved, :lossy_dump}), do: 500
  defp status({:not_saved, {:exception, _, _, _}}), do: 500
  # A callback has called another server.
  defp status({:exception, :error, %{__struct__: __MODULE__, plug_status: 503}, _}), do: 503
  defp status(reason) when reason in @permanent when elem(reason, 0) in @permanent, do: 500
  defp status(_reason), do: 503

  defp outcome(:no_effect), do: "without effect"
  defp outcome(:unknown), do: "and may have taken effect"
  defp outcome(:took_effect), do: "after it took effect"

  defp explain({:exception, kind, reason, stack} = exception) do
    case :quorate_server_mistakes.explain(exception) do
      :none -> raised(kind, reason, stack)
      {:ok, mistake} when is_atom(reason) -> mistake <> "; " <> raised(kind, reason, stack)
      {:ok, mistake} -> mistake
    end
  end

  defp explain({:not_saved, {:limit, :outbox_count}}),
    do: "the callback returned more jobs and messages than the outbox limit of 1,000"

  defp explain({:not_saved, {:limit, :outbox_size}}),
    do: "the callback returned larger jobs and messages than the outbox limit of 16 MiB"

  defp explain({:not_saved, {:limit, :long_request_ids}}) do
    "the server keeps :max_long_request_ids ids of calls with :keep_for, or 8 MiB of their " <>
      "replies; raise that option, or use a shorter :keep_for, smaller replies or more keys. " <>
      "Unanswered calls with :await count too"
  end

  defp explain({:not_saved, {:limit, limit}}),
    do: "the new state can't be saved, since it exceeds the #{limit} limit"

  defp explain({:not_saved, {:exception, _, _, _} = exception}),
    do: "the new state can't be saved; in save/1 or dump/2 #{explain(exception)}"

  defp explain({:not_saved, {:job_exists, name}}) do
    "the job #{inspect(name)} is unfinished; give the new one another name, or if_exists: " <>
      ":replace to cancel it. If it has failed, call retry_jobs/2, fail_jobs/2 or discard_jobs/2"
  end

  defp explain({:not_saved, :lossy_dump}) do
    "the new state can't be saved under :save_as, because load/2 doesn't restore it from the " <>
      "result of dump/2; the server's log says where they differ"
  end

  defp explain({:not_saved, :code_changed}),
    do: "the new state can't be saved, because the module's :vsn changed during the call"

  defp explain({:not_saved, why}), do: "the new state can't be saved: #{inspect(why)}"

  defp explain({:unsafe_reply, why}),
    do: "the reply can't leave the isolated server: #{inspect(why)}"

  defp explain(:busy) do
    "too many waiting messages or kept request ids, a full outbox, or the cluster waits for its " <>
      "states (see `quorate health`); try again later"
  end

  defp explain(:isolated), do: "the server is isolated, so its view can't be made outside"
  defp explain(:not_found), do: "the key has no saved state"

  defp explain({:deadlock, ids}) do
    cycle = Enum.map_join(ids, " calls ", &:quorate_log.text/1)
    "deadlock: #{cycle}; make one of the calls in an :async action"
  end

  defp explain({:newer_state, saved, code}),
    do:
      "the state has version #{inspect(saved)}, the code only #{inspect(code)}; deploy newer code"

  defp explain({:older_state, saved, code}),
    do: "the state has version #{saved}, the code #{code}; define load(#{saved}, saved)"

  defp explain({:no_code, module}), do: "no worker has #{inspect(module)} with a handle_call/3"
  defp explain(:timeout), do: "no reply in time; a call with :request_id is safe to repeat"

  defp explain({:ended, why}),
    do: "the server exited with #{inspect(why)}; a call with :request_id is safe to repeat"

  defp explain(:expired), do: "the request id is older than :keep_request_ids"

  defp explain(:reply_lost) do
    "the reply for this request id no longer exists. To wait for a job, call with " <>
      "await: true, and return the action {:reply, from, result} before the last job has ended"
  end

  defp explain(:state_lost), do: "this id may be among lost sandboxes; see `quorate health`"
  defp explain(:store_unavailable), do: "PostgreSQL is not available; see `quorate store status`"

  defp explain(:no_quorum),
    do: "the cluster has no majority, or was never founded; `quorate health` says what to do"

  defp explain(:no_member),
    do: "this node can't reach a member; is the application :quorate started?"

  defp explain(:not_distributed) do
    case {:quorate_mode.obstacle(), :quorate_mode.is_release()} do
      {:none, true} ->
        "Quorate is idle on this node, because it has no name. Instead of `eval`, use " <>
          "`bin/#{System.get_env("RELEASE_NAME", "APP")} rpc`, which runs on the started node; " <>
          "that node needs RELEASE_DISTRIBUTION=name or sname"

      {:none, false} ->
        "Quorate is idle on this node; give the node a name, or set `member: :local`"

      {text, _} ->
        String.replace_prefix(to_string(text), "quorate: ", "")
    end
  end

  defp explain(reason), do: inspect(reason)

  defp raised(kind, reason, stack) do
    text = Exception.format(kind, reason, :quorate_server_mistakes.without_state(stack))
    "the server raised\n" <> String.trim_trailing(:quorate_log.utf8(text))
  end
end
