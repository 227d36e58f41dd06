# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Puts known faults into a copy of the sources, one at a time, and requires that
# a test fails which passes without it. The script that reads this file defines
#   prepare                 fills the copy, which is the current directory
#   has_case TEST CASE      whether the sources have that case
#   files_of TEST           prints a pattern for the paths of its sources
#   run_test TEST CASE      runs it in the copy; fails if that can't be done.
#                           $mutant is the changed file, or empty
#   has_failed TEST CASE    whether `log`, its output, says that the case failed
# ONLY="name name" tries only these. DRY=1 runs no test (test/check/mutations.sh).
. test/lib/mutation_choice.sh
top=$PWD
only=${ONLY:-}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cd "$copy" || exit
failed=0
mutant=
is_prepared=
declare -A has_passed

# Prints the verdict on one mutation.
judge() {
    if ! [ -f "$top/$1" ] || [ "$(sed "$2" "$top/$1")" = "$(<"$top/$1")" ]; then
        echo "FAILED: it changes nothing in $1"
    elif ! has_case "$3" "$4"; then
        echo "FAILED: there is no case $3:$4"
    elif [ "${DRY:-}" = 1 ]; then
        echo "ok, it applies"
    elif [ -z "${has_passed[$3:$4]:-}" ] && ! run_test "$3" "$4" >log 2>&1; then
        echo "FAILED: $4 fails without it: $(tail -n 5 log)"
    else
        has_passed[$3:$4]=1
        sed -i "$2" "$1"
        if mutant=$1 run_test "$3" "$4" >log 2>&1 || ! has_failed "$3" "$4"; then
            echo "FAILED: not found: $(tail -n 3 log)"
        else
            echo "ok, found by $3:$4"
        fi
        cp "$top/$1" "$1"
    fi
}

# name, file, what sed changes in it, test, case
try() {
    if [ -n "$only" ] && [[ " $only " != *" $1 "* ]]; then
        return
    fi
    is_chosen "$1" "$2" "$(files_of "$4")" || return 0
    if [ "${DRY:-}" != 1 ] && [ -z "$is_prepared" ]; then
        prepare
        is_prepared=1
    fi
    judge "${@:2}" >verdict
    if grep -q ^FAILED verdict; then failed=1; fi
    echo "mutation $1: $(<verdict)"
}

# The application of the copy, in _build/prod: as it was built, but with the mutant.
build_application() {
    local ebin=_build/prod/lib/quorate/ebin

    cp "$top/$ebin"/*.beam "$ebin"
    [[ $mutant != *.erl ]] || erlc -o "$ebin" "$mutant"
}

conclude() {
    exit "$failed"
}
