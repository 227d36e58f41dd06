#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Finds C functions that nothing in the product calls; the compiler finds only static ones. Objects
# show the calls whose names a macro has made, and sources those within a file.
#   unused.sh FOLDER-OF-OBJECTS
. "$(dirname "$0")/common.sh"

# Only tests call these, but they depend on the internals of their modules. So do the checks of
# invariants, whose names end with _check or _check_invariants.
for_tests=' blob_is_shared cursor_u16 http_server_set_timing loop_poll_count mem_fail_after
    mode_may_create placement_count_verdicts placement_decision_repeat planner_state
    raft_reachable_voters registry_failed_servers signal_begin_exit2 wal_counters '

# Declarations and definitions begin in the first column, and comments are left out.
is_called() { # NAME FOLDER
    grep -r -h -w --include='*.[ch]' "$1" "$2" | sed 's,/\*.*,,' |
        grep -v -E '^([a-z[]|#include| +\* )' | grep -w "$1" >/dev/null
}

mapfile -t objects < <(files_in c c_src | sed "s,^,$1/,; s,c$,o,")
names=$(nm "${objects[@]}" | awk '
    $2 == "T" && $3 != "main" { defined[$3] }
    $1 == "U" { needed[$2] }
    END { for (name in defined) if (!(name in needed)) print name }' | sort)
for name in $names; do
    if is_called "$name" c_src; then
        continue
    elif ! is_called "$name" test; then
        finding "nothing calls $name; delete it"
    elif [[ $for_tests != *[[:space:]]"$name"[[:space:]]* && ! $name =~ _check(_invariants)?$ ]]; then
        finding "only tests call $name; move it to them"
    fi
done

conclude unused "${#objects[@]} objects"
