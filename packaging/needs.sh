#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Says what is missing to compile the member's program, and which packages have
# it. It installs nothing. Exit code 69: something is missing.
# CC, CPPFLAGS and ERL_ROOT come from the Makefile, and GCC_MIN from dist_make.sh.
set -euo pipefail

cc=${CC:-cc}
other_program='QUORATE_PROGRAM=/path/to/quorate takes a program that is there already'

# What, and its packages in the systems of the first line.
table='
what          debian               fedora               alpine        brew
make          make                 make                 make          make
stdio.h       libc6-dev            glibc-devel          musl-dev      -
linux/tcp.h   linux-libc-dev       kernel-headers       linux-headers -
uv.h          libuv1-dev           libuv-devel          libuv-dev     libuv
lmdb.h        liblmdb-dev          lmdb-devel           lmdb-dev      lmdb
openssl/ssl.h libssl-dev           openssl-devel        openssl-dev   openssl@3
curl/curl.h   libcurl4-openssl-dev libcurl-devel        curl-dev      curl
zstd.h        libzstd-dev          libzstd-devel        zstd-dev      zstd
llhttp.h      node-llhttp          llhttp-devel         llhttp-dev    llhttp
ei.h          erlang-dev           erlang-erl_interface erlang-dev    erlang
'

if [ "$(uname -s)" != Linux ]; then
    echo "quorate: members run on Linux alone. QUORATE_PROGRAM=none builds the" \
        "rest, for nodes that use members elsewhere" >&2
    exit 69
fi

# The compiler may be two words, with ccache for instance.
if ! $cc -E -xc - >/dev/null 2>&1 <<END; then
#if __clang_major__ < 22 && __GNUC__ < ${GCC_MIN:-16}
#error
#endif
END
    found=$($cc --version 2>/dev/null | sed -n 1p) || true
    cat >&2 <<END
quorate: the member's program needs GCC 16 or clang 22, but $cc is ${found:-not installed}.
    Install your system's package of one of them, and name it, as in CC=gcc-16 or CC=clang-22.
    Debian 12 has clang-22. This installs GCC 16 from conda-forge, with micromamba:
        $(realpath -m "$(dirname "$0")/../.ci/gcc.sh") ~/gcc-16 && export PATH=~/gcc-16/commands:\$PATH
$other_program
END
    exit 69
fi

missing=()
command -v make >/dev/null || missing+=(make)
headers=$(awk '$1 ~ /\.h$/ { print $1 }' <<<"$table")
# shellcheck disable=SC2086 # both are lists of words
mapfile -t -O "${#missing[@]}" missing < <(for header in $headers; do
    printf '#if !__has_include(<%s>)\nmissing %s\n#endif\n' "$header" "$header"
done | $cc ${CPPFLAGS:-} -E -xc - | sed -n 's/^missing //p')
[ "${#missing[@]}" != 0 ] || exit 0

# packages COLUMN: those that have what is missing.
packages() {
    awk -v column="$1" -v missing=" ${missing[*]} " '
        index(missing, " " $1 " ") && $column != "-" { printf " %s", $column }' \
        <<<"$table"
}

cat >&2 <<END
quorate: the member's program cannot be compiled: there is no ${missing[*]}
    Debian, Ubuntu   apt-get install$(packages 2)
    Fedora           dnf install$(packages 3)
    Alpine           apk add$(packages 4)
    Homebrew         brew install$(packages 5)
END
if [[ " ${missing[*]} " == *" llhttp.h "* ]]; then
    echo "From Debian 13 on, install libllhttp-dev in place of node-llhttp" >&2
fi
if [[ " ${missing[*]} " == *" ei.h "* ]]; then
    echo "ei.h is to be in the Erlang that runs, ${ERL_ROOT:-?}" >&2
fi
echo "$other_program" >&2
exit 69
