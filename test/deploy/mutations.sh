#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults of leaving, joining and binding that `make chaos DEPLOY=1` must find. See
# test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/lib/mutations.sh

cp -a erl test deploy packaging priv mix.exs "$copy"
mkdir "$copy/_build"
cp -a _build/prod "$copy/_build"
cd "$copy"

# An ordering, and the fault after it.
run_test() {
    # Mix compares times in whole seconds, and would miss a change that comes sooner.
    sleep 1
    find erl -name '*.erl' -newer _build/prod/lib/quorate/ebin -exec touch {} +
    MIX_ENV=prod mix compile &&
        TMPDIR=$copy SEED=2 SHIPPED=0 WAIT=60 DISCOVERY_MS=2500 ORDERINGS=$1 FAULTS=$2 \
            test/deploy/run
}

has_failed() {
    grep -E 'VIOLATION' log
}

try leaver_does_not_stay erl/cluster/quorate_member.erl \
    's/true -> tell(."stopping .*/true -> ok;/
     s/ok = tell(."stopping .*/_ = os:cmd("kill -KILL " ++ integer_to_list(os_pid(Port))),/' \
    blue_green 0
try no_wait_for_peers erl/cluster/quorate_bootstrap.erl \
    's/false when Setting =\/= default -> Setting;/false when Setting =\/= default -> 0;/' \
    rolling 0
try calls_not_bound erl/client/quorate_call.erl \
    's/next(Mode, {Cluster, Request}, quorate_node/next(Mode, {0, Request}, quorate_node/' \
    0 empty_disk
try leases_not_bound erl/agent/quorate_agent_lease.erl \
    's/cluster => quorate_lease:cluster(State#state.lease)/cluster => 0/' 0 empty_disk
conclude
