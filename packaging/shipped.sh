#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Puts the package's programs for a system into priv. If none fits, it prints why, and exits
# with 1. A program fits if it has its checksum and, if it is for this machine, runs here.
#   shipped.sh TARGET    as target.sh prints it
#   shipped.sh others    those for other machines, into priv/ARCHITECTURE
set -euo pipefail
cd "$(dirname "$0")/.."

host=$(bash packaging/target.sh host)
candidate=$(mktemp -u priv/quorate.XXXXXX)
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

# macOS has only shasum.
is_intact() { # ARCHITECTURE
    local sum=(sha256sum)
    command -v sha256sum >/dev/null || sum=(shasum -a 256)
    (cd programs && grep " $1/" SHA256SUMS | "${sum[@]}" -c -) >/dev/null 2>&1
}

# By a rename, so that a running member keeps its program.
put() { # ARCHITECTURE DIRECTORY
    local name
    mkdir -p "$2"
    for name in quorate quorate-keeper; do
        cmp -s "programs/$1/$name" "$2/$name" && continue
        install "programs/$1/$name" "$candidate"
        mv "$candidate" "$2/$name"
    done
}

if [ "$1" = others ]; then
    for architecture in x86_64 aarch64; do
        if [ "$architecture-linux-gnu" != "$host" ] && is_intact "$architecture"; then
            put "$architecture" "priv/$architecture"
        fi
    done
    exit 0
fi

architecture=${1%%-*}
folder=programs/$architecture
[ -d "$folder" ] || refuse "the package has no program for the architecture $architecture"
if ! is_intact "$architecture"; then
    refuse "the package's program is damaged: $folder differs from its checksums;" \
        "fetch the package again"
fi
if [ "$1" = "$host" ]; then
    install "$folder/quorate" "$candidate"
    output=$(LC_ALL=C "$candidate" version 2>&1) ||
        refuse "the package's program $(why_it_does_not_run $? "$output")"
elif [ "$1" != "$architecture-linux-gnu" ]; then
    refuse "the package's program needs glibc, and the target is $1"
fi
put "$architecture" priv
