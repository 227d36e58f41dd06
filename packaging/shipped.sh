#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Puts the package's program for this machine into priv. If none fits, it prints why, and exits
# with 1. A program fits if it has its checksum and runs here.
set -euo pipefail
cd "$(dirname "$0")/.."

architecture=$(uname -m)
folder=programs/$architecture
candidate=priv/quorate.$$.new
trap 'rm -f "$candidate"' EXIT

refuse() {
    echo "$*"
    exit 1
}

why_it_does_not_run() { # EXIT-CODE OUTPUT
    if ! getconf GNU_LIBC_VERSION >/dev/null 2>&1; then
        echo "needs glibc, and this system has another C library, such as musl"
    elif [[ $2 == *GLIBC_* ]]; then
        echo "needs glibc 2.34 or later, and this system has $(getconf GNU_LIBC_VERSION)"
    elif [[ $2 == *libssl.so* || $2 == *libcrypto.so* ]]; then
        echo "needs OpenSSL 3 (libssl3 on Debian)"
    elif [[ $2 == *'Permission denied'* ]]; then
        echo "may not be executed in $PWD/priv; is that file system mounted with noexec?"
    elif [[ $2 == *'format error'* ]]; then
        echo "is for another architecture than this system's"
    else
        echo "does not run here (exit code $1): $2"
    fi
}

# By a rename, so that a running member keeps its program.
put() { # NAME
    cmp -s "$folder/$1" "priv/$1" && return
    install "$folder/$1" "$candidate"
    mv "$candidate" "priv/$1"
}

[ -d "$folder" ] || refuse "the package has no program for the architecture $architecture"
if ! (cd programs && grep " $architecture/" SHA256SUMS | sha256sum -c) >/dev/null 2>&1; then
    refuse "the package's program is damaged: $folder differs from its checksums;" \
        "fetch the package again"
fi
install "$folder/quorate" "$candidate"
output=$(LC_ALL=C "$candidate" version 2>&1) ||
    refuse "the package's program $(why_it_does_not_run $? "$output")"
put quorate
put quorate-keeper
