#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Checks files with requests of OTLP against the official schema, and prints
# their number of spans. Without arguments it only installs the schema, which is
# conda-forge's opentelemetry-proto. Exit code 2: the schema can't be had.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$here/../../_build/otlp-schema

if [ ! -e "$root/complete" ] && [ $# = 0 ] && command -v micromamba >/dev/null; then
    mkdir -p "$(dirname "$root")"
    rm -rf "$root"
    micromamba create -y -q -p "$root" -c conda-forge opentelemetry-proto >&2 &&
        touch "$root/complete"
fi
if [ ! -e "$root/complete" ]; then
    echo "the schema of OTLP is missing; it needs micromamba and conda-forge" >&2
    exit 2
fi
[ $# = 0 ] || exec "$root/bin/python" -I -B "$here/otlp_schema.py" "$@"
