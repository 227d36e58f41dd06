# SPDX-License-Identifier: Apache-2.0
import Config

if config_env() == :test, do: config(:quorate, local_keys: true)
