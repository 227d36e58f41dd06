# SPDX-License-Identifier: Apache-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests make network namespaces, mount small disks and boot a systemd.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades build earlier versions.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # For the newer releases of Erlang and Elixir that the tests install from conda-forge.
      - run: apt-get install -y --no-install-recommends bzip2 curl
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
