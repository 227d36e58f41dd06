#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Prints the system that the variables of a cross-compilation name, such as aarch64-linux-gnu, or
# nothing if they name none.
#   target.sh          by all variables
#   target.sh host     this machine, in the same form
#   target.sh cc       what the compiler makes
set -euo pipefail

# Each word may be a part of a triple, a whole triple, or empty. The default ABI is this machine's.
describe() { # ARCHITECTURE SYSTEM ABI
    local architecture system abi
    read -r architecture system abi <<<"$(echo "$1 ${2:-linux} ${3:-}" | tr '[:upper:]' '[:lower:]')"
    case $architecture in
    *x86[_-]64* | *amd64* | x64 | *-x64) architecture=x86_64 ;;
    *aarch64* | *arm64*) architecture=aarch64 ;;
    i?86 | i?86-*) architecture=i686 ;;
    armv* | arm-*) architecture=arm ;;
    powerpc64le*) architecture=ppc64le ;;
    *) architecture=${architecture%%-*} ;;
    esac
    case $system in
    *android*) system=android ;;
    *linux*) system=linux ;;
    *darwin* | *macos*) system=darwin ;;
    *freebsd*) system=freebsd ;;
    *) system=${system##*-} ;;
    esac
    case $abi in
    *musl*) abi=musl ;;
    *gnu*) abi=gnu ;;
    *) if [[ $(ldd --version 2>&1) == *musl* ]]; then abi=musl; else abi=gnu; fi ;;
    esac
    if [ "$system" = linux ]; then echo "$architecture-linux-$abi"; else echo "$architecture-$system"; fi
}

of_triple() { # TRIPLE
    case $1 in
    *-*-*) describe "$1" "$1" "$1" ;;
    *) describe "$1" "${TARGET_OS:-}" "${TARGET_ABI:-}" ;;
    esac
}

host() {
    describe "$(uname -m)" "$(uname -s)" ""
}

compiler() {
    local triple
    # It may be two words, with ccache for instance.
    if triple=$(${CC:-cc} -dumpmachine 2>/dev/null) && [ -n "$triple" ]; then of_triple "$triple"; fi
}

# Build scripts also use this name for a distribution, such as ubuntu.
case $(echo "${TARGET_OS:-}" | tr '[:upper:]' '[:lower:]') in
*linux* | *android* | *darwin* | *macos* | *bsd* | *windows*) ;;
*) TARGET_OS= ;;
esac

prefix=${CROSSCOMPILE:-${CROSS_COMPILE:-}}
prefix=${prefix##*/}
if [ "${1:-}" = host ]; then
    host
elif [ "${1:-}" = cc ]; then
    compiler
# For make, TARGET_ARCH holds flags of the compiler.
elif [[ ${TARGET_ARCH:-} == [[:alpha:]]* ]]; then
    of_triple "$TARGET_ARCH"
elif [ -n "${REBAR_TARGET_ARCH:-}" ]; then
    of_triple "$REBAR_TARGET_ARCH"
elif [[ $prefix == *-* ]]; then
    of_triple "${prefix%-}"
elif [ -n "${TARGET_OS:-}${TARGET_ABI:-}" ]; then
    of_triple "$(uname -m)"
elif [ -n "${CC:-}" ] && [ "$(compiler)" != "$(host)" ]; then
    compiler
fi
