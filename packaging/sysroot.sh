#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Unpacks Debian's libraries for one architecture into a directory, for `make dist`.
# It installs nothing, and does not need root: apt gets lists of its own.
#   sysroot.sh amd64|arm64 DIRECTORY
#   DEBIAN_MIRROR=URL   for the files of libraries.txt; by default the mirror that apt uses
set -euo pipefail

architecture=$1
root=$(realpath -m "$2")
pinned=$(dirname "$0")/libraries.txt
packages=(libuv1-dev erlang-dev libssl-dev libssl3 libseccomp-dev libseccomp2
    libcurl4-openssl-dev libzstd-dev)

work=$root.new
rm -rf "$work"
mkdir -p "$work/apt/lists/partial" "$work/apt/cache"
apt=(apt-get -qq -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture"
    -o "Dir::State::Lists=$work/apt/lists" -o Dir::State::Status=/dev/null
    -o "Dir::Cache=$work/apt/cache" -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" update
(cd "$work/apt" && "${apt[@]}" download "${packages[@]}")

# shellcheck disable=SC2016 # these are fields of apt
mirror=${DEBIAN_MIRROR:-$("${apt[@]}" indextargets --format '$(REPO_URI) $(RELEASE)' |
    awk '$2 == "bookworm" && !found++ { print $1 }')}
: "${mirror:?apt has no mirror of Debian 12; set DEBIAN_MIRROR}"
grep "^$architecture " "$pinned" | while read -r _ sum file; do
    if ! /usr/lib/apt/apt-helper -qq -o "APT::Sandbox::User=$(id -un)" download-file \
        "${mirror%/}/$file" "$work/apt/${file##*/}" "SHA256:$sum"; then
        echo "sysroot: $file is not on the mirror with its checksum. If Debian has replaced it," \
            "update $pinned, or set DEBIAN_MIRROR to a snapshot of the archive" >&2
        exit 1
    fi
done

for package in "$work"/apt/*.deb; do
    dpkg-deb --extract "$package" "$work"
    dpkg-deb --show "$package" >>"$work/packages"
done

# Debian 13's headers turn strtol() into a function of glibc 2.38, which also reads binary numbers.
for archive in "$work"/usr/lib/*/lib{lmdb,llhttp}.a; do
    triple=$(basename "$(dirname "$archive")")
    "$triple-objcopy" --redefine-sym __isoc23_strtol=strtol "$archive"
    rm "${archive%.a}.so"
done
cp "$pinned" "$work/"
rm -rf "$work/apt" "$root"
mv "$work" "$root"
