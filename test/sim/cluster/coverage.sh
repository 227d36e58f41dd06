#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs seeds with a simulator that counts lines, and prints the executed share of each folder.
# It fails if a line that deletes a state was not reached. `make cluster-coverage` runs it.
#   coverage.sh BUILD SEEDS
set -euo pipefail
cd "$(dirname "$0")/../../.."
build=$1
lines=$build/lines.txt
deletes='(states?_(db_)?(delete|retire|forget)[a-z_]*|state_txn_(forget|retire))[(]'

find "$build" -name '*.gcda' -delete
"$build/sim/cluster" --seeds "$2" | tail -n 1

# Each line as "file:number:count:text". The small log's objects replace those of their files.
find "$build/c_src" "$build/sim" -name '*.gcno' -print0 |
    xargs -0 gcov --stdout 2>/dev/null |
    awk -F: '$3 == "Source" { file = $4 }
        file ~ /^c_src.*\.c$/ && $1 ~ /[0-9#]/ {
            key = file ":" $2 + 0
            count[key] += $1
            text[key] = substr($0, length($1 $2) + 3)
        }
        END { for (key in count) print key ":" count[key] ":" text[key] }' | sort >"$lines"

# A folder includes the folders below it.
awk -F: '{
        folder = substr($1, length("c_src/") + 1)
        while (sub(/\/[^\/]*$/, "", folder)) { all[folder]++; run[folder] += $3 > 0 }
    }
    END { for (f in all) printf "%-28s %3d %% of %5d lines\n", f, 100 * run[f] / all[f], all[f] }' \
    "$lines" | sort

# Erasing needs a state whose entry is lost, which only the simulator of eviction produces.
if grep -E "^c_src/node/[^:]*:[0-9]+:0: .*$deletes" "$lines" | grep -v DELETION_ERASED; then
    echo "coverage: no seed has reached these deletions"
    exit 1
fi
