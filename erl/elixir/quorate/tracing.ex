# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Tracing do
  @moduledoc """
  Distributed traces: records your own events, and returns them with the spans of requests and
  failovers from all nodes.

      iex> Quorate.Tracing.trace_operation("order-7", :paid, %{cents: 1250})
      :ok
      iex> {:ok, %{spans: [event], missing: []}} = Quorate.Tracing.correlate_traces("order-7")
      iex> {event.type, event.metadata}
      {:paid, %{cents: 1250}}

  Calls within a span of OpenTelemetry continue its trace, without any setup. Otherwise use
  `with_traceparent/2`, or the option `:traceparent`. [The guide](tracing.md) has the details.

  ## Spans of an ownership

  The node that measures a span is in parentheses.

    * `ownership` (leader) - the whole trace. `cause`: `created`, `woken`, `moved`, `handed_over`,
      `lease_expired`, `worker_exited`, `failed`, `retried` or `restored`. After a move away from a
      hot worker, `previous_cpu` and `previous_memory` are the load of `previous_worker`, in percent
    * `lease_expiry` (leader) - from the previous owner's last renewal until its lease ends
    * `handover` (leader) - from the decision to move until the previous owner reports its stop
    * `placement` (leader) - from having no owner until the new one is committed
    * `start` (leader) - from that commit until the process is committed as running
    * `recover_state` (the owner's member) - fences the previous owner, and reads the newest
      state; for a wake, only the part after the commit
    * `start_function` (worker) - your start function

  ## Spans of a request

    * `call`, `cast`, `delete` (caller) - a call by id or to a [server](servers.md), with its
      retries
    * `handle_call`, `init`, ... (the server's worker) - a callback of the server
    * `save` (the server's worker) - the state write. Calls that share it link to the trace with
      its details
    * `create_sandbox`, ... (caller) - a call to a member
    * `quorate:create_sandbox`, ... (member, and leader) - that call, from its arrival to its
      answer
    * `await_leader`, `forward`, `read_index`, `commit`, `await_start`, `await_stop`, `replicas`
      (member or leader) - what the call waited for
    * `replica` (member) - until the replica on `member` last answers; omitted if it answers after
      the majority

  ## Limits

    * Each member and worker records 5,000 spans of each kind per second. Further spans are
      dropped, and counted in `quorate_spans_dropped_total`.
    * Each second, 100 new or woken sandboxes and 1,000 other ownerships get a trace. So do about
      500 sandboxes of a lost worker, chosen by a hash. `quorate_ownerships_untraced_total` counts
      the rest.
    * An answer has up to 64 traces, 1,000 spans or 512 KiB of each kind from each member, and
      10,000 spans in all. Beyond that it has the newest, and `truncated: true`.

  ## Erlang's tracer

  If you trace a node, you may find a meta trace by `quorate_process_index` on the `spawn`
  functions, `group_leader/2` and `process_flag/2`. It lets Quorate stop a sandbox without
  scanning all processes, and is active from 2,000 processes, or while stops are frequent. You can
  still trace any process, and Quorate never replaces your patterns. Changing or clearing its
  patterns only slows stops down until it can set them again.
  """

  @typedoc "A span or an event; see `t::quorate_tracing.span/0`."
  @type span :: :quorate_tracing.span()
  @typedoc "The spans in order of time, the `:missing` nodes, and the clock offsets."
  @type traces :: :quorate_tracing.traces()

  @doc """
  Records an event for one of your operations, without waiting. Within a trace it becomes part of
  that trace.

  `metadata` is any term of at most 16 KiB and 32 levels. Errors: `:busy` (more than 5,000 events
  in a second), `{:badarg, :id | :type | :meta}`.
  """
  @spec trace_operation(Quorate.id(), atom() | String.t(), term()) ::
          :ok | {:error, Quorate.reason()}
  def trace_operation(operation_id, type, metadata \\ %{}) do
    with :ok <- Quorate.Options.check_id(operation_id),
         do: :quorate_tracing.trace_operation(operation_id, type, metadata)
  end

  @doc """
  Returns the events and spans of an operation id, a trace id, a `traceparent` or a sandbox id,
  with the other spans of their traces.

  Asks all members and workers, and needs no majority. The option is `:timeout`.
  """
  @spec correlate_traces(Quorate.id(), keyword()) :: {:ok, traces()} | {:error, Quorate.reason()}
  def correlate_traces(id, options \\ []) do
    with :ok <- Quorate.Options.check_id(id),
         do: :quorate_tracing.correlate_traces(id, Quorate.Options.to_map(options))
  end

  @doc """
  Returns only the events and spans of an id that this node's member holds.

      iex> Quorate.Tracing.get_local_traces("no such id")
      []
  """
  @spec get_local_traces(Quorate.id()) :: [span()] | {:error, Quorate.reason()}
  def get_local_traces(id) do
    with :ok <- Quorate.Options.check_id(id), do: :quorate_tracing.get_local_traces(id)
  end

  @doc """
  Returns the traces of the newest slow and failed requests of all nodes, sampled or not.

      iex> {:ok, %{missing: []}} = Quorate.Tracing.slow_and_failed_requests()
  """
  @spec slow_and_failed_requests(keyword()) :: {:ok, traces()} | {:error, Quorate.reason()}
  def slow_and_failed_requests(options \\ []),
    do: :quorate_tracing.slow_and_failed_requests(Quorate.Options.to_map(options))

  @doc """
  Runs a function whose calls continue the trace of a W3C `traceparent`, such as the HTTP header
  of that name. Its log lines get the metadata `:trace_id`. A malformed header or `nil` is ignored.

      iex> header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
      iex> Quorate.Tracing.with_traceparent(header, fn -> Logger.metadata()[:trace_id] end)
      "4bf92f3577b34da6a3ce929d0e0e4736"
  """
  @spec with_traceparent(String.t() | nil, (() -> result)) :: result when result: term()
  defdelegate with_traceparent(traceparent, fun), to: :quorate_tracing

  @doc """
  Returns the trace context of the calling process, to pass it to another process or service.

      iex> Quorate.Tracing.traceparent()
      nil
  """
  @spec traceparent() :: String.t() | nil
  def traceparent, do: with(:undefined <- :quorate_tracing.traceparent(), do: nil)

  @doc """
  Sends `{:quorate, :trace, span}` to a process for each new span and event of the cluster, until
  `Quorate.unsubscribe/1`. The same as `Quorate.subscribe(:traces, pid)`.

      iex> {:ok, reference} = Quorate.Tracing.subscribe()
      iex> Quorate.Tracing.trace_operation("order-8", :shipped)
      iex> receive do: ({:quorate, :trace, %{operation_id: "order-8"} = event} -> event.type)
      :shipped
      iex> Quorate.unsubscribe(reference)
      :ok
  """
  @spec subscribe(pid()) :: {:ok, reference()} | {:error, Quorate.reason()}
  def subscribe(pid \\ self()), do: :quorate.subscribe(:traces, pid)
end
