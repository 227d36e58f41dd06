#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# An rclone that has `serve s3`, which Debian 12's lacks.
#   rclone.sh setup    installs conda-forge's with micromamba, if that is possible
#   rclone.sh find     prints the program, or fails
set -euo pipefail
cd "$(dirname "$0")/../.."
root=${QUORATE_RCLONE_ROOT:-$PWD/_build/rclone}

find_rclone() {
    local program help
    for program in "$root/bin/rclone" "$(command -v rclone || true)"; do
        if [ -x "$program" ] && help=$("$program" serve s3 --help 2>&1) &&
            [[ $help = *--auth-key* ]]; then
            echo "$program"
            return 0
        fi
    done
    return 1
}

case ${1:-} in
setup)
    if ! find_rclone && command -v micromamba >/dev/null; then
        micromamba create -y -q -p "$root" -c conda-forge rclone || rm -rf "$root"
    fi
    ;;
find)
    find_rclone || {
        echo "there is no rclone with \`serve s3\`, and micromamba has not installed one" >&2
        exit 1
    }
    ;;
*)
    echo "usage: $0 setup|find" >&2
    exit 64
    ;;
esac
