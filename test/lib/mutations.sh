# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Puts known faults into a copy of the sources, one at a time, and requires that
# a test fails which passes without it. The script that reads this file defines
#   run_test TEST CASE      runs it in the copy; fails if that can't be done
#   has_failed TEST CASE    whether `log`, its output, says that the case failed
# ONLY="name name" tries only these.
top=$PWD
only=${ONLY:-}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
failed=0

# name, file, what sed changes in it, test, case
try() {
    local verdict="ok, found by $4:$5"

    if [ -n "$only" ] && [[ " $only " != *" $1 "* ]]; then
        return
    fi
    if ! run_test "$4" "$5" >log 2>&1; then
        verdict="FAILED: $5 fails without it: $(tail -n 5 log)"
    elif sed -i "$3" "$2" && cmp -s "$2" "$top/$2"; then
        verdict="FAILED: it changes nothing"
    elif run_test "$4" "$5" >log 2>&1 || ! has_failed "$4" "$5"; then
        verdict="FAILED: not found"
    fi
    cp "$top/$2" "$2"
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $1: $verdict"
}

conclude() {
    exit "$failed"
}
