# SPDX-License-Identifier: Apache-2.0
import Config

# If a lost node interrupts the task that closes a room, the table's timer starts another.
config :quorate, tree_accepts: %{Game.Table => [:interrupted_work]}

if config_env() == :test, do: config(:quorate, local_keys: true)
