#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The JavaScript of the dashboard, by Debian's ESLint, which reads ECMAScript 2020 without `?.`
# and `??`.
. "$(dirname "$0")/common.sh"

mapfile -t scripts < <(files_in js c_src)

# Debian's modules, also for a Node.js that is not Debian's.
if ! NODE_PATH=/usr/share/nodejs eslint --no-eslintrc --format unix \
    --config "$(dirname "${BASH_SOURCE[0]}")/eslint.json" "${scripts[@]}"; then
    finding "eslint has something to say"
fi

conclude javascript "${#scripts[@]} files"
