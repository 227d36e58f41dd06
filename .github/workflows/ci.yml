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
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests make network namespaces, mount small disks and boot a systemd.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The tests of upgrades build earlier versions.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # For GCC 16, and the newer releases of Erlang and Elixir, which come from conda-forge.
      - run: apt-get install -y --no-install-recommends bzip2 curl
      - uses: mamba-org/setup-micromamba@v2.0.5
        with:
          micromamba-version: 2.1.1-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/gcc.sh /opt/gcc && echo /opt/gcc/commands >>"$GITHUB_PATH"
      - run: .ci/run
      - if: failure()
        run: tar -czf logs.tgz _build/test-logs
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4
        with:
          name: logs
          path: logs.tgz
