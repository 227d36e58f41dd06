#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Installs GCC 16 from conda-forge, since Debian 12 lacks it. The commands in DIR/commands use the
# system's headers and libraries; put that directory first in PATH.
#   gcc.sh DIR
set -euo pipefail
[ $# = 1 ] || { echo "usage: $0 DIR" >&2; exit 64; }
if ! command -v micromamba >/dev/null; then
    echo "gcc.sh: micromamba is not on the PATH; https://mamba.readthedocs.io says how to install it" >&2
    exit 69
fi
dir=$(realpath -m "$1")
cpu=$(uname -m)

micromamba create -y -q -p "$dir" -c conda-forge gcc=16 gxx=16
# With this file every program would look for its libraries in DIR, also on other machines. Only
# those in C++ or with sanitizers have to.
rm "$dir"/lib/gcc/*/*/specs
mkdir -p "$dir/commands"
for name in cc gcc c++ g++; do
    cat >"$dir/commands/$name" <<END
#!/bin/sh
case "$name \$*" in [cg]++* | *-fsanitize=*) set -- '-Wl,-rpath,$dir/lib' "\$@" ;; esac
exec '$dir/bin/$cpu-conda-linux-gnu-$name' --sysroot=/ \\
    -idirafter /usr/include/$cpu-linux-gnu -B/usr/lib/$cpu-linux-gnu "\$@"
END
    chmod +x "$dir/commands/$name"
done
ln -sf "$dir/bin/$cpu-conda-linux-gnu-gcov" "$dir/commands/gcov"
