#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Installs what is missing of the packages in .ci/packages.txt.
#   deps.sh PURPOSE...|all     silent and without network if all is there
#   deps.sh --list PURPOSE...  only prints their packages
# DEPS=no in the environment installs nothing, and only says what is missing to
# compile the program. So does a system that is not Debian.
# ERL_ROOT is where the Erlang is that runs: one that is not Debian's stays the
# only one.
set -euo pipefail

here=$(dirname "$0")
is_listing=no
if [ "${1:-}" = --list ]; then
    is_listing=yes
    shift
fi
purposes=${*:-all}

case ${ERL_ROOT:-/usr/lib/erlang} in
/usr/lib/erlang) without='^$' ;;
*) without='^(erlang-.*|elixir|rebar3)$' ;;
esac

wanted=$(awk -v purposes="build $purposes" -v without="$without" '
    function expand(purpose,    words, count, i) {
        if (!(purpose in needs)) {
            print "deps: .ci/packages.txt has no purpose " purpose >"/dev/stderr"
            exit 64
        }
        count = split(needs[purpose], words)
        for (i = 1; i <= count; i++) {
            if (words[i] ~ /^@/) expand(substr(words[i], 2))
            else if (words[i] !~ without) print words[i]
        }
    }
    /^[a-z]/ {
        needs["all"] = needs["all"] " @" $1
        for (i = 2; i <= NF; i++) needs[$1] = needs[$1] " " $i
    }
    END {
        count = split(purposes, names)
        for (i = 1; i <= count; i++) expand(names[i])
    }' "$here/packages.txt" | sort -u)

packages() { echo "$wanted"; }

if [ "$is_listing" = yes ]; then
    packages
    exit 0
fi
if [ "${DEPS:-yes}" = no ] || { [ "$purposes" = build ] &&
    ! command -v dpkg-query >/dev/null; }; then
    exec "$here/../packaging/needs.sh"
fi

if ! command -v dpkg-query >/dev/null; then
    echo "deps: this is not a Debian system; install the equivalents of" \
        "$(packages | tr '\n' ' '), then set DEPS=no" >&2
    exit 69
fi

missing() {
    local installed
    # dpkg-query exits 1 if it does not know one of the packages.
    installed=$(packages | xargs dpkg-query -W \
        -f='${db:Status-Status} ${Package}\n' 2>/dev/null |
        sed -n 's/^installed //p') || true
    # These conflict with libcurl4-openssl-dev, and have the same headers.
    if dpkg-query -W -f='${db:Status-Status}\n' 'libcurl4-*-dev' 2>/dev/null |
        grep -x installed >/dev/null; then
        installed+=$'\nlibcurl4-openssl-dev'
    fi
    comm -23 <(packages) <(sort -u <<<"$installed")
}

# No package brings the compiler.
finish() {
    [ "$purposes" != build ] || exec "$here/../packaging/needs.sh"
    exit 0
}

list=$(missing | tr '\n' ' ')
[ -n "$list" ] || finish

# Two targets of one make may both come here: the second waits, looks again.
exec 9<"$0"
flock 9
list=$(missing | tr '\n' ' ')
[ -n "$list" ] || finish

if [ "$(id -u)" = 0 ]; then
    as_root=()
elif command -v sudo >/dev/null; then
    as_root=(sudo)
else
    echo "deps: these packages are missing: $list" >&2
    echo "deps: neither root nor sudo; run as root: apt-get install $list" >&2
    exit 69
fi

apt() {
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -y \
        -o DPkg::Lock::Timeout=300 -o Dpkg::Use-Pty=0 "$@" >&2
}

echo "deps: installing these Debian packages for '$purposes', with their dependencies: $list" >&2
echo "deps: with DEPS=no, make installs nothing" >&2
# The index may be old or absent; only after an update is a failure final.
apt update
read -ra names <<<"$list"
apt install --no-install-recommends "${names[@]}"

list=$(missing | tr '\n' ' ')
if [ -n "$list" ]; then
    echo "deps: still missing after the installation: $list" >&2
    exit 69
fi
finish
