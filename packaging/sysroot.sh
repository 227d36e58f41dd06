#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Unpacks Debian's libraries for one architecture into a directory, for `make dist`.
# It installs nothing, and does not need root: apt gets lists of its own.
#   sysroot.sh amd64|arm64 DIRECTORY
set -euo pipefail

architecture=$1
root=$(realpath -m "$2")
packages=(libuv1-dev liblmdb-dev erlang-dev libssl-dev libssl3 libseccomp-dev libseccomp2
    libcurl4-openssl-dev libzstd-dev)

work=$root.new
rm -rf "$work"
mkdir -p "$work/apt/lists/partial" "$work/apt/cache"
apt=(apt-get -qq -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture"
    -o "Dir::State::Lists=$work/apt/lists" -o Dir::State::Status=/dev/null
    -o "Dir::Cache=$work/apt/cache" -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" update
(cd "$work/apt" && "${apt[@]}" download "${packages[@]}")
for package in "$work"/apt/*.deb; do
    dpkg-deb --extract "$package" "$work"
    dpkg-deb --show "$package" >>"$work/packages"
done
rm -rf "$work/apt" "$root"
mv "$work" "$root"
