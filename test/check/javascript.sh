#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The JavaScript of the dashboard, by ESLint. npm installs it again whenever its lock file changes.
. "$(dirname "$0")/common.sh"

tools=_build/eslint
if ! cmp -s test/check/eslint/package-lock.json "$tools/installed"; then
    install -D -m 644 -t "$tools" test/check/eslint/package{,-lock}.json
    npm ci --prefix "$tools" --engine-strict --ignore-scripts --no-audit --no-fund
    cp "$tools/package-lock.json" "$tools/installed"
fi
# It imports the packages beside it.
cp test/check/eslint/eslint.config.js "$tools/"

mapfile -t scripts < <(files_in js c_src)
if ! "$tools/node_modules/.bin/eslint" --max-warnings 0 --config "$tools/eslint.config.js" \
    "${scripts[@]}"; then
    finding "eslint has something to say"
fi

conclude javascript "${#scripts[@]} files"
