#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Mix and rebar3 call this to have the member's program in priv. It installs
# nothing, and ends with them.
#   QUORATE_PROGRAM=/path/to/quorate   takes that program and compiles none
#   QUORATE_PROGRAM=none               leaves priv as it is
set -euo pipefail
cd "$(dirname "$0")/.."

program=${QUORATE_PROGRAM:-}
case $program in
none)
    exit 0
    ;;
/*)
    if [ ! -x "$program" ]; then
        echo "quorate: QUORATE_PROGRAM is no program: $program" >&2
        exit 66
    fi
    # The keeper of isolated sandboxes is optional.
    for suffix in '' -keeper; do
        if [ -x "$program$suffix" ] && ! cmp -s "$program$suffix" "priv/quorate$suffix"; then
            cp "$program$suffix" priv/quorate.new
            mv priv/quorate.new "priv/quorate$suffix"
        fi
    done
    exit 0
    ;;
?*)
    echo "quorate: QUORATE_PROGRAM is to be an absolute path, or none:" \
        "$program" >&2
    exit 64
    ;;
esac

system=$(uname -s)
if [ "$system" != Linux ]; then
    echo "quorate: the member's program runs only on Linux, and is not built on" \
        "$system; under Mix and rebar3 this node uses local mode"
    exit 0
fi

# The caller may itself be run by make, or by a service that builds, and
# have variables of these names that mean something else.
unset MAKEFLAGS MAKELEVEL MFLAGS BUILD MODE SAN FOLDERS V WERROR
# Erlang's start script sets ROOTDIR for what it runs.
if [ -n "${ROOTDIR:-}" ]; then
    export ERL_ROOT=$ROOTDIR
fi

if ! command -v make >/dev/null; then
    exec packaging/needs.sh
fi
# Two commands may build at once, such as an editor's and the user's. Where no
# lock can be had, the build runs without.
exec 9<packaging/build.sh
flock 9 2>/dev/null || true
if [ ! -e priv/quorate ]; then
    echo "quorate: compiling the member's program; this takes a minute or so"
fi

# Each job gets a process group of its own, which can be ended as a whole:
# make, the compilers, and what these have started.
set -m
make -s priv/quorate keeper MODE=dependency DEPS=no </dev/null &
make=$!
watch=
# shellcheck disable=SC2086 # there may be no watch
trap 'kill -- -$make ${watch:+-$watch} 2>/dev/null || true' EXIT
# Standard input is a pipe that Mix or rebar3 holds. It ends when they do,
# interrupted or killed, of which nothing else tells us.
if [ -p /dev/stdin ]; then
    { cat >/dev/null; kill -- "-$make"; } 2>/dev/null 9<&- &
    watch=$!
fi
wait "$make"
