#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Prints the path of the cross compiler for arm64, which micromamba installs at the first call. It
# has its own glibc 2.34. conda-forge has no newer one than GCC 15, so it needs GCC_MIN=15.
set -euo pipefail
dir=$(realpath -m "$(dirname "$0")/../_build/arm64-gcc")

mkdir -p "${dir%/*}"
exec 9>"$dir.lock"
flock 9
if [ ! -e "$dir/.complete" ]; then
    rm -rf "$dir"
    micromamba create -y -q -p "$dir" -c conda-forge 'gcc_impl_linux-aarch64>=15' \
        sysroot_linux-aarch64=2.34 >&2
    # With this file the programs would look for their libraries in that folder.
    rm "$dir"/lib/gcc/*/*/specs
    touch "$dir/.complete"
fi
echo "$dir/bin/aarch64-conda-linux-gnu-gcc"
