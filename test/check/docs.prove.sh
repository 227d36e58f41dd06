#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Proves that docs.sh can fail: it sees a copy of this repository with one
# thing changed, in the sources or in the documents, and must name it.
set -euo pipefail
cd "$(dirname "$0")/../.."

check=$PWD/test/check/docs.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# What docs.sh reads.
mkdir "$work/whole"
cp -r c_src erl test docs examples packaging deploy .ci .github ./*.md LICENSE Makefile \
    "$work/whole/"

# The same as refuses(), in a tree of its own; its answer is a line or more.
refuses_in() {
    local tree=$1 pattern=$2 file=$3 expression=$4 output
    # Links are enough: sed writes a new file.
    cp -rl "$work/whole" "$tree"
    sed -i "$expression" "$tree/$file"
    if cmp -s "$work/whole/$file" "$tree/$file"; then
        output="(the change of $file changed nothing)"
    else
        output=$(ROOT=$tree "$check" 2>&1) && output="(accepted) $output"
    fi
    if [[ $output != '('* ]] && grep -q -E -e "$pattern" <<<"$output"; then
        echo passed
    else
        echo "FAILED: $expression in $file is to give: $pattern"
        tail -n 5 <<<"$output" | sed 's/^/    /'
    fi
    rm -rf "$tree"
}

# refuses PATTERN FILE SED-EXPRESSION: a tree with this change is refused, and
# the pattern is in the output. Only the parts of docs.sh in PARTS run.
asked=0
refuses() {
    asked=$((asked + 1))
    [ "$(jobs -r | wc -l)" -lt "$(nproc)" ] || wait -n
    refuses_in "$work/tree$asked" "$@" >"$work/answer$asked" &
}

settings=docs/reference/settings.md

export PARTS=tables
refuses 'settings.md: out of date.*data_dir' \
    $settings '/^| `data_dir` | path/d'
refuses 'settings.md: out of date.*zeal' \
    c_src/settings/setting_table.h 's/VALUE(NAME, name,/VALUE(NAME, zeal,/'
refuses 'settings.md: out of date.*ttl_owner_ms' \
    $settings 's/^\(| `ttl_owner_ms`.*\)600000/\1700000/'
refuses 'settings.md: a table has no end' $settings '/^<!-- end of settings/d'
refuses 'settings.md: no command prints the table settlers' \
    $settings 's/^<!-- settings:/<!-- settlers:/'
refuses 'settings: no document has this table' $settings '/^<!-- settings:/d'

export PARTS=settings
refuses 'settings of the application: the documents do not have: capacity' \
    $settings '/^| `capacity`/d'

export PARTS=tables
refuses 'cli.md: out of date.*--target' \
    docs/reference/cli.md '/^| `--target`/d'
refuses 'cli.md: out of date.*quorate pki show' \
    docs/reference/cli.md '/^    quorate pki show/d'

export PARTS=settings
refuses 'exit codes: the documents do not have: 74' docs/reference/cli.md '/^| 74 /d'
refuses 'flags: the sources do not have: --data-dri' \
    docs/operations/standalone.md 's/--data-dir/--data-dri/'

export PARTS=events
refuses 'log events: the documents do not have: ready' \
    docs/reference/log-events.md '/^| `ready`/d'
refuses 'log events: the sources do not have: member_down.*error' \
    docs/reference/log-events.md 's/^| `member_down` | warn/| `member_down` | error/'
refuses 'log events: the documents do not have: out_of_paper' \
    c_src/node/consensus/log.c 's/"out_of_memory"/"out_of_paper"/'

export PARTS=calls
refuses 'calls: the documents do not have: quorate:status/1' \
    docs/reference/calls.md 's/`quorate:status()`†/`quorate:status()`/'
refuses 'calls: the sources do not have: quorum_manager:token/0' \
    c_src/api/function_table.h 's/"token", 0/"token", 1/'
refuses 'messages to a member: the sources do not have: hallo' \
    c_src/node/links/README.md 's/^| `raft` | binary/| `hallo` | binary/'
refuses 'messages to an agent: the documents do not have: renewed' \
    c_src/node/workers/README.md '/^| `renewed`/d'

export PARTS=errors
refuses 'errors: the documents do not have: no_capacity' \
    docs/reference/errors.md '/^| `no_capacity`/d'
refuses 'errors: the sources do not have: no_luck' \
    docs/reference/errors.md 's/^| `no_space`/| `no_luck`/'

export PARTS=servers
api=docs/guides/server-api.md
refuses 'callbacks of servers: the documents do not have: view' $api '/^| `view(/d'
refuses 'errors of servers: the documents do not have: deadlock' $api '/^| `{:deadlock,/d'

export PARTS=limits
refuses 'limits: workers is 4096' docs/reference/limits.md 's/4,096 | `REGISTRY/5,096 | `REGISTRY/'
refuses 'limits: the sources do not have: ETF_DEEP_MAX' \
    docs/reference/limits.md 's/ETF_DEPTH_MAX/ETF_DEEP_MAX/'

export PARTS=folders
refuses 'folders of c_src: the documents do not have: raft 2' \
    docs/architecture.md '/^│ [0-9]/s,raft/,raft ,'
refuses 'systems in c_src/README.md: the documents do not have: tracing' \
    c_src/README.md '/^| `tracing`/d'
refuses 'folders of c_src: the documents do not have: io 5' \
    c_src/layers.txt 's,^io  *4,io 5,'
refuses 'folders of test: the documents do not have: test/sim' \
    test/README.md 's,`test/sim/`,sim,'

export PARTS=proofs
refuses 'proofs: the sources do not have: fencing_SUITE:frozen_walker' \
    test/evidence.md 's/`fencing_SUITE:frozen_worker_is_killed`/`fencing_SUITE:frozen_walker`/'
refuses 'proofs: the sources do not have: state_SUITE:kill_nine_fifty' \
    test/erl/state/state_SUITE.erl 's/^kill_nine_fifty(/kill_ten_fifty(/'

export PARTS=paths
refuses 'architecture.md: there is no node/nose.c' \
    docs/architecture.md 's,`node/member\.c`,`node/nose.c`,'
refuses 'architecture.md: there is no module quorate_angel' \
    docs/architecture.md 's/`quorate_agent`/`quorate_angel`/'
refuses 'c_src/raft/README.md: there is no raft/reed.c' \
    c_src/raft/README.md 's,`raft/read\.c`,`raft/reed.c`,'

export PARTS=links
refuses 'pages beside the code.*the documents do not have: packaging/README.md' \
    docs/architecture.md 's,(../packaging/README.md),,'
refuses 'test/evidence.md: the link leads nowhere' test/evidence.md 's,guarantees.md,promises.md,'
refuses 'c_src/keeper/main.c: there is no keep/README.md' \
    c_src/keeper/main.c 's,keeper/README,keep/README,'
refuses 'README.md: the link leads nowhere: docs/fence.md' \
    README.md 's,(docs/fencing.md),(docs/fence.md),'
refuses 'pages in docs/README.md: the documents do not have: fencing.md' \
    docs/README.md 's,(fencing.md),,'
refuses 'README.md: there is no such heading: docs/README.md#stop' \
    README.md 's,md#start,md#stop,'
refuses 'erl/quorate.erl: there is no docs/fence.md' \
    erl/quorate.erl 's,docs/fencing.md,docs/fence.md,'

export PARTS=words
refuses 'the path "For servers" lacks start/production-checklist.md' \
    docs/README.md 's,(start/production-checklist.md),,'

export PARTS=size
refuses 'size: README.md says 100000 lines of C' README.md 's/[0-9,]* lines of C/100,000 lines of C/'
refuses 'size: README.md says 900000 of Erlang' README.md 's/[0-9,]* of Erlang and/900,000 of Erlang and/'
refuses 'size: README.md has no number' README.md 's/lines of C/lines in C/'

wait
passed=$(cat "$work"/answer* | grep -c -x passed || true)
cat "$work"/answer* | grep -v -x passed || true
echo "docs.prove: $passed passed, $((asked - passed)) failed"
[ "$passed" = "$asked" ]
