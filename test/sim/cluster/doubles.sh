#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The simulator is linked with -z muldefs, which says nothing if a function has been renamed in the
# product, so that its double no longer replaces it. This requires that the product or LMDB calls
# each function of system/ that the simulator doesn't declare as its own.
# It also requires a double for each function of io/peers.h that a member calls, and none elsewhere.
#   doubles.sh FOLDER-OF-OBJECTS
set -euo pipefail
export LC_ALL=C
here=$(dirname "$0")
lmdb=$(ldd "$1/sim/cluster" | awk '/liblmdb/ { print $3 }')

# Only a fortified build calls __open_2 and __openat_2.
doubles() {
    nm --defined-only -g "$1"/test/sim/cluster/system/*.o |
        awk '$2 == "T" && $3 !~ /^__open/ { sub(/^__wrap_/, "", $3); print $3 }' | sort -u
}
known() {
    { nm -u "$1"/libquorate_{shell,core}.a && nm -D -u "$lmdb"; } | awk '{ sub(/@.*/, ""); print $2 }'
    grep -h -o '[a-z_]*(' "$here"/system/*.h | tr -d '('
}

idle=$(comm -23 <(doubles "$1") <(known "$1" | sort -u))
if [ -n "$idle" ]; then
    echo "these doubles of test/sim/cluster/system replace nothing: ${idle//$'\n'/ }" >&2
    exit 1
fi

# The real function would take a simulated peer for its own structure.
of_peers() { grep -o -E '\bpeers?_[a-z_]+\(' "$here/../../../c_src/io/peers.h" | tr -d '(' | sort -u; }
called() { find "$1/c_src/node" -name '*.o' -exec nm -u {} + | awk '{ print $2 }' | sort -u; }

missing=$(comm -12 <(of_peers) <(called "$1") | comm -23 - <(doubles "$1"))
if [ -n "$missing" ]; then
    echo "these functions of io/peers.h need a double in test/sim/cluster/system: ${missing//$'\n'/ }" >&2
    exit 1
fi

# Any other function with a name of the product would replace it by accident.
defined() { nm --defined-only -g "$@" | awk 'NF == 3 { print $3 }' | sort -u; }
mapfile -t others < <(find "$1/test/sim/cluster" -name '*.o' ! -path '*/system/*' ! -name main.o)
own() { { defined "${others[@]}" && grep -h -o '[a-z_]*(' "$here"/system/*.h | tr -d '('; } | sort -u; }
taken=$(comm -12 <(own) <(defined "$1"/libquorate_{shell,core}.a))
if [ -n "$taken" ]; then
    echo "these functions of test/sim/cluster have names of the product: ${taken//$'\n'/ }" >&2
    exit 1
fi
