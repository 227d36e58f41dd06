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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # Some mutations are found beside an earlier version.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # GCC 16, Node.js 26 and the newer releases of Erlang and Elixir come from conda-forge.
      - run: apt-get install -y --no-install-recommends bzip2 curl
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          micromamba-version: 2.10.0-1
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/gcc.sh /opt/gcc && echo /opt/gcc/commands >>"$GITHUB_PATH"
      - run: micromamba create -y -q -p /opt/node -c conda-forge nodejs=26
      - run: ln -s /opt/node/bin/node /opt/node/bin/npm /usr/local/bin/
      - run: make check-release MUTATIONS=all ONLY=${{ matrix.kind }}
        env:
          SEED: ${{ inputs.seed }}
          QUORATE_REQUIRE_NETNS: '1'
      - if: failure()
        run: tar -czf logs.tgz _build/test-logs
      - if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs-${{ matrix.kind }}
          path: logs.tgz
