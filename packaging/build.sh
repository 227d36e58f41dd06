#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Mix and rebar3 call this to have the member's program in priv. It installs
# nothing, and ends with them. A package has programs; else one is compiled.
# If that is impossible, a build for production fails, and any other warns. target.sh says which
# system the program is for.
#   build.sh [ENVIRONMENT]             of Mix, or the profile of rebar3, or `release`
#   QUORATE_PROGRAM=compile            compiles it, also in a package
#   QUORATE_PROGRAM=/path/to/quorate   takes that program and compiles none
#   QUORATE_PROGRAM=none               leaves priv as it is
set -euo pipefail
cd "$(dirname "$0")/.."

environment=${1:-}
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

# While this file exists, development uses local mode, and a release tries again.
missing=priv/program-missing
known=$(cat "$missing" 2>/dev/null) || true
rm -f "$missing"
[ "$program" != none ] || exit 0
rm -rf priv/x86_64 priv/aarch64

if [[ $program == /* ]]; then
    candidate=$(mktemp -u priv/quorate.XXXXXX)
    trap 'rm -f "$candidate"' EXIT
    # The keeper of isolated sandboxes is optional.
    for suffix in '' -keeper; do
        if [ -x "$program$suffix" ] && ! cmp -s "$program$suffix" "priv/quorate$suffix"; then
            cp "$program$suffix" "$candidate"
            mv "$candidate" "priv/quorate$suffix"
        fi
    done
    exit 0
fi

is_development() {
    [[ $environment =~ ^(dev|test|default)$ ]]
}

do_without() { # REASON
    rm -f priv/quorate priv/quorate-keeper
    echo "$1" >"$missing"
    if [[ $target != *-linux-* && -d priv/x86_64 ]] && ! is_development; then
        printf '%s\n' "$1" "quorate: warning: this build can run a member only with an ERTS for \
Linux" >&2
    elif [[ $environment =~ ^(prod|release)$ ]]; then
        printf '%s\n' "$1" "quorate: a build for production needs the member's program. If its \
nodes use standalone members or local mode, set QUORATE_PROGRAM=none" >&2
        exit 69
    elif [ "$1" != "$known" ]; then
        printf '%s\n' "$1" "quorate: warning: development and tests use local mode, without a \
cluster. A release needs the program" >&2
    fi
    exit 0
}

host=$(bash packaging/target.sh host)
named=$(bash packaging/target.sh)
target=${named:-$host}

# Unless the target is named, a release may get any ERTS (quorate_own_programs).
if [ -z "$named" ] && [ -d programs ] && [ "$program" != compile ] && [[ $host != *-musl ]]; then
    bash packaging/shipped.sh others
fi
if [[ $target != *-linux-* ]]; then
    # A Linux container may have built its program in the same folder.
    if [ -z "$named" ] && is_development && [ -e priv/quorate ]; then exit 0; fi
    reason="quorate: the member's program runs only on Linux, and this build is for $target"
    [ ! -d programs ] || reason="$reason. Set TARGET_ARCH to build for Linux"
    do_without "$reason"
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
    unfit="quorate: $(bash packaging/shipped.sh "$target")"$'\n' && exit 0
fi
# A build on or for another system may have left them.
if [ "$target" != "$host" ] || ! priv/quorate version >/dev/null 2>&1; then
    rm -f priv/quorate priv/quorate-keeper
fi

can_compile() {
    if [ "$target" != "$host" ] && [ "$(bash packaging/target.sh cc)" != "$target" ]; then
        echo "quorate: the member's program cannot be compiled: set CC to a compiler for $target," \
            "or QUORATE_PROGRAM to a program for it"
        return 1
    elif command -v make >/dev/null; then
        make -s deps-build DEPS=no
    else
        bash packaging/needs.sh
    fi
}

has_this_version() {
    grep -q -F "{vsn, \"$(priv/quorate version 2>/dev/null | cut -d ' ' -f 2)\"}" erl/quorate.app.src
}

if ! lacking=$(can_compile 2>&1 </dev/null); then
    reason=$unfit$(grep -v '^make' <<<"$lacking" || echo "$lacking")
    # An earlier build has left it, such as one with QUORATE_PROGRAM.
    if [ "$program" != compile ] && has_this_version; then
        echo "quorate: the member's program can't be compiled here, so priv/quorate stays as it is"
        exit 0
    elif [ "$program" = compile ] && { [ -e priv/quorate ] || ! is_development; }; then
        echo "$reason" >&2
        exit 69
    fi
    do_without "$reason"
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
wait "$make" && exit 0
code=$?
# A cross-compiler often finds this machine's headers, and then lacks the target's libraries.
if [ "$target" != "$host" ] && [ "$program" != compile ]; then
    do_without "${unfit}quorate: ${CC:-cc} failed to compile the member's program for $target. Give \
it the target's libraries with CPPFLAGS and LDFLAGS, or set QUORATE_PROGRAM to a program for it"
fi
exit "$code"
