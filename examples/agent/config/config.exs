# SPDX-License-Identifier: Apache-2.0
import Config

config :quorate, limits: [model: [concurrency: 20, per_tenant: [concurrency: 4]]]
