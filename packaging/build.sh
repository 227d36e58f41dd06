#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Mix and rebar3 call this to have the member's program in priv. It installs
# nothing, and ends with them. A package has programs; else one is compiled.
#   build.sh [ENVIRONMENT]             of Mix, or the profile of rebar3
#   QUORATE_PROGRAM=compile            compiles it, also in a package
#   QUORATE_PROGRAM=/path/to/quorate   takes that program and compiles none
#   QUORATE_PROGRAM=none               leaves priv as it is
set -euo pipefail
cd "$(dirname "$0")/.."

program=${QUORATE_PROGRAM:-}
case $program in
'' | compile | none) ;;
/*)
    if [ ! -x "$program" ]; then
        echo "quorate: QUORATE_PROGRAM is no program: $program" >&2
        exit 66
    fi
    ;;
*)
    echo "quorate: QUORATE_PROGRAM is to be an absolute path, compile or none:" \
        "$program" >&2
    exit 64
    ;;
esac

# While this file exists, development uses local mode, and a release fails with its text.
missing=priv/program-missing
known=$(cat "$missing" 2>/dev/null) || true
rm -f "$missing"

case $program in
none)
    exit 0
    ;;
/*)
    # The keeper of isolated sandboxes is optional.
    for suffix in '' -keeper; do
        if [ -x "$program$suffix" ] && ! cmp -s "$program$suffix" "priv/quorate$suffix"; then
            cp "$program$suffix" priv/quorate.new
            mv priv/quorate.new "priv/quorate$suffix"
        fi
    done
    exit 0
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

unfit=
if [ -d programs ] && [ "$program" != compile ]; then
    # Through bash, since the file system may be mounted with noexec.
    unfit="quorate: $(bash packaging/shipped.sh)"$'\n' && exit 0
    # A build on another system may have left them.
    priv/quorate version >/dev/null 2>&1 || rm -f priv/quorate priv/quorate-keeper
fi

can_compile() {
    if command -v make >/dev/null; then
        make -s deps-build DEPS=no
    else
        bash packaging/needs.sh
    fi
}

has_this_version() {
    grep -q -F "{vsn, \"$(priv/quorate version 2>/dev/null | cut -d ' ' -f 2)\"}" erl/quorate.app.src
}

# rebar3 builds a release in any profile, and doesn't tell its hooks the command.
is_rebar3_release() {
    local pid=$PPID words
    while [ "$pid" -gt 1 ] && words=$(tr '\0' ' ' <"/proc/$pid/cmdline"); do
        [[ ! $words =~ rebar3\ (.*[\ ,])?(release|tar)[\ ,] ]] || return 0
        pid=$(sed -n 's/^PPid:\t//p' "/proc/$pid/status")
    done 2>/dev/null
    return 1
}

if ! lacking=$(can_compile 2>&1 </dev/null); then
    reason=$unfit$(grep -v '^make' <<<"$lacking" || echo "$lacking")
    # An earlier build has left it, such as one with QUORATE_PROGRAM.
    if [ "$program" != compile ] && has_this_version; then
        echo "quorate: the member's program can't be compiled here, so priv/quorate stays as it is"
        exit 0
    elif [ -e priv/quorate ]; then
        echo "$reason" >&2
        exit 69
    fi
    echo "$reason" >"$missing"
    if [[ ${1:-} =~ ^(dev|test|default)$ ]] && ! is_rebar3_release; then
        [ "$reason" = "$known" ] || printf '%s\n' "$reason" "quorate: warning: development and \
tests use local mode, without a cluster. A release needs the program" >&2
        exit 0
    fi
    echo "$reason" >&2
    exit 69
fi
# Two commands may build at once, such as an editor's and the user's. Where no
# lock can be had, the build runs without.
exec 9<packaging/build.sh
flock 9 2>/dev/null || true
if [ ! -e priv/quorate ]; then
    echo "${unfit}quorate: compiling the member's program; this takes a minute or so"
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
