#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Makes _build/deb/quorate_VERSION_ARCHITECTURE.deb of what `make` has built, with
# Debian's own tools. They want a folder `debian` at the top of the sources, so
# the sources are linked to a place that has one.
set -euo pipefail
cd "$(dirname "$0")/.."
top=$PWD
stage=$top/_build/deb/quorate
version=$(priv/quorate version | cut -d ' ' -f 2)

rm -rf "$top/_build/deb"
mkdir -p "$stage"
for entry in .ci Makefile README.md _build c_src deploy erl packaging priv; do
    ln -s "$top/$entry" "$stage/$entry"
done
cp -r packaging/debian "$stage/debian"
cat >"$stage/debian/changelog" <<END
quorate ($version) unstable; urgency=medium

  * Built from the sources; CHANGELOG.md there says what is new.

 -- $(sed -n 's/^Maintainer: //p' packaging/debian/control)  $(date -R)
END

log=$top/_build/deb/log
cd "$stage"
# The objects that are there were made without dpkg's flags for compilers. An
# Erlang that is not Debian's satisfies no dependency, and has what it takes.
if ! env -u MAKEFLAGS -u MAKELEVEL -u MFLAGS \
    dpkg-buildpackage -b -us -uc -nc -d >"$log" 2>&1; then
    tail -n 40 "$log" >&2
    echo "deb: the package was not built; the whole log is $log" >&2
    exit 1
fi
ls "$top"/_build/deb/quorate_*.deb
