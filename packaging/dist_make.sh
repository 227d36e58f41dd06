#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs make with the compiler, the flags and the libraries of the published programs. What it makes
# is in _build/dist/ARCHITECTURE/plain.
#   dist_make.sh x86_64|aarch64 ARGUMENT...
#   DIST_CFLAGS="-O0 -fno-lto -U_FORTIFY_SOURCE"   compiles faster; such a package is for tests
set -euo pipefail
cd "$(dirname "$0")/.."

triple=$1-linux-gnu
build=$PWD/_build/dist/$1
root=$build/root
if [ "$1" = x86_64 ]; then
    debian=amd64 cc=gcc
else
    debian=arm64 cc=$(packaging/arm64_gcc.sh)
    export GCC_MIN=15
fi

# make doesn't know which objects depend on the headers of libraries.
if ! cmp -s packaging/libraries.txt "$root/libraries.txt"; then
    rm -rf "$build"
    packaging/sysroot.sh "$debian" "$root"
fi

# With a base directory, ccache writes relative paths into the dependency files, and make then
# misses changed headers.
export CCACHE_BASEDIR=

# OpenSSL stays shared: it gets the system's security fixes, and libpq and libcurl would load a
# second copy. libseccomp is on every system that has apt or systemd, and only the keeper needs it.
CPPFLAGS="-isystem $root/usr/include -isystem $root/usr/include/$triple" \
    LDFLAGS="-L$root/usr/lib/$triple" \
    exec make -s DEPS=no MODE=plain LTO=yes BUILD="$build" CC="$cc" \
    AR="$triple-ar --plugin $("$cc" -print-file-name=liblto_plugin.so)" \
    ERL_ROOT="$root/usr/lib/erlang" EXTRA_CFLAGS="-g0 -fno-fat-lto-objects ${DIST_CFLAGS:-}" \
    LLHTTP=/nonexistent LDLIBS='-l:libuv_a.a -l:liblmdb.a -lssl -lcrypto -lei -lm' "${@:2}"
