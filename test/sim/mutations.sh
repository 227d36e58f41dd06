#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Builds the core with its known faults in reach, and demands that the random
# run finds each of them within SEEDS (20000) seeds, and nothing in the core as
# it is within CLEAN_SEEDS (1000). Says how many seeds each took.
#   mutations.sh [BUILD]    BUILD: where the program goes (default: a new folder)
#   ONLY="name name"        only these
#   DRY=1                   only checks that some code asks for each of them
set -euo pipefail

cd "$(dirname "$0")/../.."

# In the order of enum raft_mutation.
names=(none commit_old_term ack_last vote_twice send_early learner_counts
    forget_config install_over handover_vote forget_vote stale_read
    ack_early one_half read_unapplied read_late_join read_same_ids
    refusal_proves lost_dont_count vote_before_log)
# Of the command machine (enum command_mutation) and the replicas of states (enum
# state_mutation), of what is around them (enum owners_mutation), and of the log on
# disk (enum wal_mutation): see put_mutation() in program/sim.c.
names+=([101]=dedup_lost [102]=apply_twice [103]=expire_blind
    [104]=stale_report [105]=attach_late [106]=attach_ends
    [107]=depart_early [108]=source_works [109]=attempt_again
    [110]=epochs_stay [111]=source_gives_way
    [112]=old_home_serves [113]=home_unwritten [114]=moved_late [115]=admit_early
    [116]=home_ignored [117]=pass_early [118]=sleep_early [130]=admit_removed
    [140]=base_unchecked [141]=refusal_counts [142]=sleep_in_doubt [143]=alarm_lost
    [160]=miss_unchecked [161]=no_tombstone [162]=evict_changed [175]=early_run_lost
    [201]=lease_uncommitted [202]=lease_short [203]=deadline_late
    [204]=attach_proves [205]=attach_overtaken [206]=expire_once
    [301]=torn_tail [302]=flush_ignored [303]=unproven
    [304]=marked_removed [305]=name_unflushed [306]=direct_unflushed
    [400]=bootstrap_rule [401]=change_missed [402]=doubt_ignored)
store_names=(store reused_early unflushed unchecked repeated record_unflushed)
failed=0

if [ "${DRY:-}" = 1 ]; then
    used=$(grep -rhoE 'IS_MUTATED\([A-Z_]+\)|\w+_is_mutated' c_src test/sim)
    for name in "${names[@]:1}" "${store_names[@]:1}"; do
        if [[ $used == *"(${name^^})"* || $used == *"${name}_is_mutated"* ]]; then
            echo "mutation $name: ok, it applies"
        else
            echo "mutation $name: FAILED: no code asks for it"
            failed=1
        fi
    done
    exit "$failed"
fi

# These faults are switches in the sources of one program, so they run together or not at all.
. test/lib/mutation_choice.sh
mapfile -t mutated < <(grep -rlE 'IS_MUTATED|_is_mutated' c_src)
is_chosen raft-mutations "${mutated[@]}" 'test/sim/(program/|system/|[^/]*\.(c|h|sh)$)' \
    test/unit/store/state/ || exit 0

build=${1:-$(mktemp -d)}
mkdir -p "$build"
program=$build/raft_mutations

# The sources expect an initializer to clear all of a union, which takes the second flag.
flags=(-std=c23 -fzero-init-padding-bits=all -D_GNU_SOURCE -DRAFT_MUTATIONS -g -O2 -Ic_src -Itest)

# CC may be two words, for a compiler cache.
# shellcheck disable=SC2086
${CC:-gcc} "${flags[@]}" \
    c_src/{base,consensus,raft,registry,cluster,state,command,etf,security,dist,takeover}/*.c \
    c_src/store/{disk_calls,file,wal/wal_*}.c test/sim/*.c test/sim/{program,system}/*.c \
    -o "$program" -lei

for number in "${!names[@]}"; do
    name=${names[$number]}
    if [ -n "${ONLY:-}" ] && [[ " $ONLY " != *" $name "* ]]; then
        continue
    fi
    seeds=${SEEDS:-20000}
    [ "$number" != 0 ] || seeds=${CLEAN_SEEDS:-1000}
    rv=0
    log=$build/raft_mutation_$number.log
    # One job: the first seed that finds it is the figure.
    (MUTATION=$number "$program" 0 "$seeds" 1) >"$log" 2>&1 || rv=$?
    seed=$(sed -n 's/^seed \([0-9]*\) .*/\1/p' "$log" | head -n 1)
    how=$(sed -n 's/^seed [0-9]* \(.*\); replay.*/\1/p' "$log" | head -n 1)
    if [ "$number" = 0 ]; then
        [ "$rv" = 0 ] && verdict="ok, $seeds seeds" ||
            verdict="FAILED at seed $seed: $how"
    elif [ "$rv" = 0 ]; then
        verdict="FAILED: not found in $seeds seeds"
    else
        verdict="ok, found by $((seed + 1)) seeds: $how"
    fi
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $name: $verdict"
done

# Those of the state store are for its own test, which cuts the power again and
# again.
program=$build/state_mutations
# shellcheck disable=SC2086
${CC:-gcc} "${flags[@]}" \
    c_src/{base,state}/*.c c_src/store/{state/*,disk_calls,file,thread,unreadable}.c \
    c_src/command/entry_message.c -ffunction-sections -Wl,--gc-sections \
    test/unit/store/state/state_power_test.c -o "$program" -llmdb -lcmocka -lpthread
for number in "${!store_names[@]}"; do
    name=${store_names[$number]}
    if [ -n "${ONLY:-}" ] && [[ " $ONLY " != *" $name "* ]]; then
        continue
    fi
    rounds=2000
    [ "$number" != 0 ] || rounds=200
    log=$build/state_mutation_$number.log
    if (MUTATION=$number POWER_CUTS=$rounds "$program") >"$log" 2>&1; then
        verdict="ok, $rounds power cuts"
        [ "$number" = 0 ] || verdict="FAILED: not found by $rounds power cuts"
    else
        verdict="ok, found by $(sed -n 's/^\([0-9]*\) power cuts.*/\1/p' "$log" |
            tail -n 1) power cuts"
        [ "$number" != 0 ] || verdict="FAILED, see $log"
    fi
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $name: $verdict"
done
exit "$failed"
