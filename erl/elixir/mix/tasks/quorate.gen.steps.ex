# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Tasks.Quorate.Gen.Steps do
  @shortdoc "Generates the Ecto migration for Quorate.Ecto.step/3"
  @moduledoc """
  Generates the Ecto migration for the PostgreSQL table `quorate_steps`, in which
  `Quorate.Ecto.step/3` records its commits.

      mix quorate.gen.steps

  Options:

    * `--repo`, `-r`: the repository, by default the only one in the setting `:ecto_repos`
    * `--migrations-path`: the directory, by default that of the repository
  """
  use Mix.Task
  alias Mix.Quorate.Migration

  @impl true
  def run(args) do
    {options, rest} = Migration.parse("quorate.gen.steps", args)
    if rest != [], do: Mix.raise("mix quorate.gen.steps takes only --repo and --migrations-path")
    repo = Migration.repo(options)

    unless Migration.uses?(repo, [:postgrex]),
      do: Mix.raise("Quorate.Ecto needs PostgreSQL, and #{inspect(repo)} uses another database")

    Migration.create(repo, options, "quorate_steps", migration(repo), "run mix ecto.migrate")

    Mix.shell().info("""

    Run `mix ecto.migrate`. A job can then write its rows exactly once:

        Quorate.Ecto.step(#{inspect(repo)}, :insert, fn -> #{inspect(repo)}.insert!(row).id end)
    """)
  end

  defp migration(repo) do
    """
    defmodule #{inspect(repo)}.Migrations.CreateQuorateSteps do
      use Ecto.Migration

      def change do
        create table(:quorate_steps, primary_key: false) do
          add :key, :text, primary_key: true, null: false
          add :server, :text, null: false
          add :job, :text, null: false
          # NULL after Quorate.Ecto.erase/2.
          add :result, :bytea
          add :inserted_at, :timestamptz, null: false
        end

        create index(:quorate_steps, [:server, :job])
      end
    end
    """
  end
end
