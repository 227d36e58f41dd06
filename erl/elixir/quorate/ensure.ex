# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Ensure do
  @moduledoc """
  Starts a sandbox while your application boots.

      children = [
        {Quorate.Ensure, id: "scores", child: Scores, tree: true},
        {Quorate.Ensure, supervisor: Game.Rooms, child: {Game.Room, "lobby"}}
      ]

  At the first boot of a cluster there is no majority yet, so `Quorate.ensure_sandbox/3` returns
  `{:error, :no_quorum}`. This child returns at once, and repeats the call until it succeeds. Then it
  exits. Meanwhile health notes `boot_starts_failing`. Every node may have the same child.

  With `:id` it also retries a new sandbox that has failed five starts.
  """

  @doc """
  With `:id` the child calls `Quorate.ensure_sandbox/3`. With `:supervisor` it calls
  `Quorate.Supervisor.start_child/3`, so it belongs after that supervisor. Further options go to
  that call.

      iex> Quorate.Ensure.child_spec(id: "scores")
      ** (ArgumentError) Quorate.Ensure needs :child, and either :id or :supervisor
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(arguments) do
    {what, options} = Map.split(Map.new(arguments), [:id, :supervisor, :child])

    case what do
      %{id: id, child: child} when map_size(what) == 2 ->
        :quorate_ensure.child_spec(id, {Quorate, :ensure_sandbox, [id, child, options]})

      %{supervisor: supervisor, child: child} when map_size(what) == 2 ->
        :quorate_ensure.child_spec(
          {supervisor, child},
          {Quorate.Supervisor, :start_child, [supervisor, child, options]}
        )

      _ ->
        raise ArgumentError, "Quorate.Ensure needs :child, and either :id or :supervisor"
    end
  end
end
