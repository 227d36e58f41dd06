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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The tests of upgrades build earlier versions.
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
      - run: .ci/run
      - if: failure()
        run: tar -czf logs.tgz _build/test-logs
      - if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs
          path: logs.tgz
