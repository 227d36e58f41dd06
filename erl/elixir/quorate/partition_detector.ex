# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.PartitionDetector do
  @moduledoc """
  Reports which of the expected nodes can't be reached.

  A member offers the same functions in its module `partition_detector`.
  """

  @doc """
  Returns whether expected nodes are missing, and how many.

  `:minor_partition` means fewer than half of them, `:major_partition` half or more.

      iex> Quorate.PartitionDetector.detect_partition()
      :no_partition
  """
  @spec detect_partition() ::
          :no_partition | :minor_partition | :major_partition | {:error, Quorate.reason()}
  defdelegate detect_partition(), to: :quorate

  @doc """
  Returns the details behind `detect_partition/0`; `:quorate.partition_report/0` explains each key.

      iex> Quorate.PartitionDetector.partition_report().missing
      []
  """
  @spec partition_report() :: map() | {:error, Quorate.reason()}
  defdelegate partition_report(), to: :quorate

  @doc """
  Lists the expected nodes: members, workers with a lease, and the nodes set by
  `set_expected_nodes/1`.

      iex> [_ | _] = Quorate.PartitionDetector.expected_nodes()
  """
  @spec expected_nodes() :: [node()] | {:error, Quorate.reason()}
  defdelegate expected_nodes(), to: :quorate

  @doc """
  Sets further expected nodes, besides the members and the workers with a lease.

  The list replaces the previous one.

      iex> Quorate.PartitionDetector.set_expected_nodes([:"app9@10.0.0.9"])
      :ok
      iex> Quorate.PartitionDetector.partition_report().missing
      [:"app9@10.0.0.9"]
      iex> Quorate.PartitionDetector.set_expected_nodes([])
      :ok
  """
  @spec set_expected_nodes([node()]) :: :ok | {:error, Quorate.reason()}
  defdelegate set_expected_nodes(nodes), to: :quorate
end
