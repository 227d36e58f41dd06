#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No module of the tests names a suite other than itself, and each suite is in a folder in which
# the runner finds it.
. "$(dirname "$0")/common.sh"

mapfile -t files < <(files_in "erl hrl" test/erl test/upgrade test/lib)
while read -r line; do
    finding "$line; move what they share to a helper module"
done < <(awk '
    FNR == 1 { own = FILENAME; sub(/.*\//, "", own); sub(/\.erl$/, "", own) }
    {
        gsub(/\$\\?.|"([^"\\]|\\.)*"/, "")
        sub(/%.*/, "")
        while (match($0, /[a-z][a-z0-9_]*_SUITE/)) {
            named = substr($0, RSTART, RLENGTH)
            if (named != own) print FILENAME ":" FNR ": it uses " named
            $0 = substr($0, RSTART + RLENGTH)
        }
    }' "${files[@]}" </dev/null)

while read -r file; do
    finding "$file: it is not in test/erl/SUBJECT/, so it would never be compiled"
done < <(files_in erl test/erl | grep -v -E '^test/erl/[^/]+/[^/]+$')

conclude suites "${#files[@]} files"
