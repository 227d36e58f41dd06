#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Prints the commit of these sources: eight digits, with `-dirty` if files were changed since, or
# `unknown`. A package has it in a file, since the repository around a package is the application's.
set -euo pipefail
# -P: `make deb` calls this through a link.
cd -P "$(dirname "$0")/.."

if [ -e programs/COMMIT ]; then
    cat programs/COMMIT
elif [ ! -e .git ] || ! git describe --always --abbrev=8 --dirty --exclude='*' 2>/dev/null; then
    echo unknown
fi
