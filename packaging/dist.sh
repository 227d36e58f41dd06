#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# `make dist` calls this. It writes what a release publishes to _build/dist/out: the Hex package with
# its programs, an archive for standalone members of each architecture, and checksums.
#   ARCHITECTURES="x86_64"   only these; such a package is for tests
set -euo pipefail
cd "$(dirname "$0")/.."

version=$1
dist=$PWD/_build/dist
out=$dist/out
programs=$out/quorate-$version/programs
# docs/start/installing.md promises both: the oldest C library, and what else must be installed.
glibc=2.34
shared='ld-linux.*|libc|libm|libssl|libcrypto|libseccomp'

fail() {
    echo "dist: $*" >&2
    exit 1
}

compile() { # ARCHITECTURE
    local objects=$dist/$1/plain
    packaging/dist_make.sh "$1" "$objects"/quorate{,-keeper}
    install -D -t "$programs/$1" -s --strip-program="$1-linux-gnu-strip" "$objects"/quorate{,-keeper}
}

# Only the code for LMDB's private struct has this text (c_src/store/state/lmdb_leak.c).
check_lmdb() { # PROGRAM
    local mark='workaround for ITS#9155'
    grep -q -F "$mark" c_src/store/state/lmdb_leak.c || fail "lmdb_leak.c no longer has: $mark"
    ! grep -q -F "$mark" "$1" || fail "$1 has the workaround for LMDB 0.9.24"
}

check_needs() { # PROGRAM
    local others newest
    others=$(readelf -d "$1" | sed -n 's/.*NEEDED.*\[\(.*\)\.so.*/\1/p' | grep -v -x -E "$shared") &&
        fail "$1 needs $others"
    [[ $(readelf -d "$1") != *PATH\)* ]] ||
        fail "$1 looks for libraries in a folder of this machine; take the compiler of .ci/gcc.sh"
    newest=$({ readelf -V "$1" | sed -n 's/.*Name: GLIBC_\([0-9.]*\).*/\1/p'; echo "$glibc"; } |
        sort -V | tail -n 1)
    [ "$newest" = "$glibc" ] || fail "$1 needs glibc $newest instead of $glibc; build on Debian 12"
}

licenses() { # ROOT
    local package
    echo "The programs contain Quorate (Apache-2.0), and these libraries as Debian builds them."
    for package in libuv1-dev liblmdb-dev libllhttp-dev erlang-dev; do
        printf '\n=== %s\n\n' "$(grep "^$package" "$1/packages")"
        cat "$1/usr/share/doc/$package/copyright"
    done
    printf '\n=== Apache-2.0\n\n'
    cat LICENSE
}

# As `make install` lays it out below /usr/local.
standalone() { # ARCHITECTURE
    local name=quorate-$version-linux-$1
    make -s install DEPS=no PROGRAMS="$programs/$1" DESTDIR="$out/stage" PREFIX=/usr/local \
        HELP_FROM="$programs/$(uname -m)/quorate"
    install -D -m 644 -t "$out/stage/usr/local/share/doc/quorate" "$programs/LICENSES" CHANGELOG.md
    mv "$out/stage/usr/local" "$out/$name"
    tar -C "$out" --sort=name --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"
    rm -r "${out:?}/$name" "$out/stage"
}

read -r -a architectures <<<"${ARCHITECTURES:-x86_64 aarch64}"
rm -rf "$out"
for architecture in "${architectures[@]}"; do
    compile "$architecture"
done
for program in "$programs"/*/*; do
    check_needs "$program"
    check_lmdb "$program"
done
(cd "$programs" && sha256sum -- */* >SHA256SUMS)
packaging/commit.sh >"$programs/COMMIT"
licenses "$dist/${architectures[0]}/root" >"$programs/LICENSES"

for architecture in "${architectures[@]}"; do
    standalone "$architecture"
done
escript packaging/hex_package.escript "$out/quorate-$version"
(cd "$out" && sha256sum -- *.tar *.tar.gz >SHA256SUMS)
du -h "$out"/*.tar "$out"/*.tar.gz "$out/SHA256SUMS"
