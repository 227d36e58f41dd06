#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# bin/quorate of a Mix or relx release: runs the command line of Quorate against the
# embedded member of the release's node, with that node's cookie.
set -e

RELEASE_ROOT=$(cd "$(dirname "$(readlink -f "$0")")/.." && pwd -P)
RELEASE_VSN=${RELEASE_VSN:-$(cut -d ' ' -f 2 "$RELEASE_ROOT/releases/start_erl.data")}
REL_VSN_DIR=$RELEASE_ROOT/releases/$RELEASE_VSN
for rel in "$REL_VSN_DIR"/*.rel; do
    case $rel in */start_clean.rel | */no_dot_erlang.rel) ;; *) break ;; esac
done
# Installing a relup deletes the .rel file, but lists the release in RELEASES.
case $rel in
*/start_clean.rel | */no_dot_erlang.rel | */'*.rel')
    release=$(tr -d ' \n' <"$RELEASE_ROOT/releases/RELEASES" | sed 's/{release,"/\n/g' |
        awk -F '"' -v vsn="$RELEASE_VSN" '$3 == vsn')
    RELEASE_NAME=${RELEASE_NAME:-${release%%\"*}}
    ;;
*)
    release=$(tr -d ' \n' <"$rel")
    RELEASE_NAME=${RELEASE_NAME:-$(basename "$rel" .rel)}
    ;;
esac
version=$(echo "$release" | sed -n 's/.*{quorate,"\([^"]*\)".*/\1/p')
priv=$RELEASE_ROOT/lib/quorate-$version/priv
program=$priv/$(uname -m)/quorate
[ -x "$program" ] || program=$priv/quorate
if [ ! -x "$program" ]; then
    echo "quorate: this release has no program $program" >&2
    [ ! -e "$priv/program-missing" ] || cat "$priv/program-missing" >&2
    exit 69
fi

# relx writes vm.args from its template when it starts a node. So after a relup, the running node
# has the file of an earlier version.
vm_args=$REL_VSN_DIR/vm.args
# shellcheck disable=SC2012 # only ls sorts by time
[ -f "$vm_args" ] || vm_args=$(ls -t "$RELEASE_ROOT"/releases/*/vm.args 2>/dev/null | head -n 1)

# Prints the value of a flag in vm.args.
vm_flag() {
    sed -n "s/^[[:blank:]]*$1[[:blank:]]\{1,\}['\"]\{0,1\}\([^'\"[:space:]]*\).*/\1/p" \
        "${VMARGS_PATH:-${RELEASE_VM_ARGS:-$vm_args}}" 2>/dev/null | head -n 1
}

if [ -f "$REL_VSN_DIR/env.sh" ]; then
    # Mix. Like `rpc`, this command talks to a running node.
    export RELEASE_ROOT RELEASE_VSN RELEASE_NAME RELEASE_COMMAND=rpc RELEASE_PROG=quorate
    # shellcheck disable=SC1090
    . "$REL_VSN_DIR/env.sh"
    RELEASE_COOKIE=${RELEASE_COOKIE:-$(cat "$RELEASE_ROOT/releases/COOKIE" 2>/dev/null || true)}
elif [ -n "$(vm_flag -name)" ]; then
    RELEASE_DISTRIBUTION=name
fi
RELEASE_COOKIE=${RELEASE_COOKIE:-$(vm_flag -setcookie)}
RELEASE_NODE=${RELEASE_NODE:-$(vm_flag '-s\{0,1\}name')}
RELEASE_NODE=${RELEASE_NODE:-$RELEASE_NAME}
case ${RELEASE_DISTRIBUTION:-}:$RELEASE_NODE in
*@*) ;;
name:*) RELEASE_NODE=$RELEASE_NODE@$(hostname -f) ;;
esac
export RELEASE_NODE RELEASE_COOKIE
# The generated configuration reads it, and the program would take it for a misspelling.
unset QUORATE_CLUSTER
exec "$program" "$@"
