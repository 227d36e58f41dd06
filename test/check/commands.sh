#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The released cluster versions get no new command of the log, and none of their
# commands changes. commands_released.txt lists them; `commands.sh print` prints
# the present commands in that form.
here=$(cd "$(dirname "$0")" && pwd)
. "$(dirname "$0")/common.sh"

record=$here/commands_released.txt
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
${CC:-cc} -Ic_src -o "$work/commands" "$here/commands.c"
if [ "${1:-}" = print ]; then
    "$work/commands"
    exit
fi

released=$(cut -d' ' -f1 "$record" | sort -n | tail -n 1)
"$work/commands" | awk -v released="$released" '$1 <= released' >"$work/now"
while read -r version _ name _; do
    finding "c_src/command/command_table.h: $name is new or has changed, but" \
        "cluster version $version is released; add a command of version" \
        "$((released + 1))"
done < <(grep -vxFf "$record" "$work/now")
while read -r version _ name _; do
    grep -q "^[0-9]* [0-9]* $name " "$work/now" ||
        finding "c_src/command/command_table.h: $name has left the released" \
            "cluster version $version"
done <"$record"

conclude commands "$(wc -l <"$record") of the versions up to $released"
