# SPDX-License-Identifier: Apache-2.0
name: Long series

on:
  schedule:
    - cron: '17 2 * * 0'
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of an earlier run; without it, each series draws a new one.

permissions:
  contents: read

jobs:
  series:
    strategy:
      fail-fast: false
      matrix:
        kind: [series, simulators, mutations, models, erlang, upgrade, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: debian:12
      # The tests make network namespaces and mount small disks.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # Some mutations are found beside an earlier version.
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
      - run: make check-release MUTATIONS=all ONLY=${{ matrix.kind }}
        env:
          SEED: ${{ inputs.seed }}
          QUORATE_REQUIRE_NETNS: '1'
      - if: failure()
        run: tar -czf logs.tgz _build/test-logs
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4
        with:
          name: logs-${{ matrix.kind }}
          path: logs.tgz
