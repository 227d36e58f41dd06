#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs Debian's Alertmanager with the arguments; without any, only fetches it.
# Where it is not installed it is taken out of the package, since installing it
# would start a server that listens on all addresses.
set -euo pipefail
program=usr/bin/prometheus-alertmanager
dir=$(cd "$(dirname "$0")/../.." && pwd)/_build/alertmanager

if [ -x "/$program" ]; then
    [ $# = 0 ] || exec "/$program" "$@"
    exit 0
fi
mkdir -p "$dir"
(
    cd "$dir"
    flock 9
    if [ ! -x "$program" ]; then
        rm -f ./*.deb
        apt-get -q download prometheus-alertmanager ||
            { apt-get -q update && apt-get -q download prometheus-alertmanager; }
        dpkg -x ./*.deb .
        rm ./*.deb
    fi
) >&2 9>"$dir/lock"
# It reads its templates from /usr/share.
[ $# = 0 ] || exec unshare --map-root-user --mount \
    sh -c 'mount --bind "$0/usr/share" /usr/share && exec "$@"' "$dir" "$dir/$program" "$@"
