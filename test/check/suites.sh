#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No module of the tests names a suite other than itself, and each suite is in a folder in which
# the runner finds it. No Elixir test with servers is async.
. "$(dirname "$0")/common.sh"

mapfile -t files < <(files_in "erl hrl" test/erl test/compat/upgrade test/lib)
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
done < <(files_in erl test/erl | grep -v -E '^test/erl/([^/]+/){1,2}[^/]+$')

# Async tests run while the other files are compiled. On a busy machine that delays a call beyond
# its default timeout. The tests of the examples, which have little to compile, are async.
while read -r file; do
    if grep -q -P -z '\n  use Quorate.Case,(.*,\n|\n)*.*async: true' "$file"; then
        finding "$file: it calls servers, so it needs async: false"
    fi
done < <(files_in exs test/elixir)

conclude suites "${#files[@]} files"
