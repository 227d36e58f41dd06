#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults of leaving, joining and binding that `make chaos DEPLOY=1` must find. See
# test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/lib/mutations.sh

prepare() {
    cp -a "$top"/{Makefile,.ci,c_src,erl,test,deploy,packaging,priv} .
    mkdir -p _build/c
    cp -a "$top/_build/prod" _build
    cp -a "$top/_build/c/plain" _build/c
}

# The test is an ordering or `failover`, and the case is the fault after it; 0 means none.
has_case() {
    local name

    for name; do
        [ "$name" = 0 ] || grep -q -w "$name" "$top"/test/chaos/deploy/*.erl || return 1
    done
}

# A new pod needs time to start a sandbox before it is discovered, also on a busy machine.
run_test() {
    if [ "$1" = failover ]; then
        build_application && make DEPS=no priv/quorate &&
            TMPDIR=$copy SEED=1 NODES=2 WAIT=60 FAILOVER=chaos FAULTS=$2 \
                QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin test/chaos/deploy/run
        return
    fi
    build_application &&
        TMPDIR=$copy SEED=2 SHIPPED=0 WAIT=60 DISCOVERY_MS=8000 ORDERINGS=$1 FAULTS=$2 \
            QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin test/chaos/deploy/run
}

files_of() {
    echo test/chaos/deploy/
}

has_failed() {
    grep -q VIOLATION log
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
try leases_ignore_the_beat c_src/node/postgres/lease_rule.c \
    's/return lease_limit_allows(.*/return request.now_ms > 0;/' failover isolate
conclude
