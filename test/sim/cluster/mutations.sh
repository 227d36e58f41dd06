#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Breaks one rule at a time in copies of its source files, or puts a past bug back, and requires that
# the simulator reports the expected harm within SEEDS (20000) seeds. `make sim-mutations` runs it.
#   mutations.sh COMPILER LIBRARIES OBJECTS   the command's first and last words, and the simulator
#   ONLY="name name"                  only these
#   STORE_PLANS=n                     stores the plan of each that is found, shrunk in n runs
#   DRY=1                             only checks that each mutation still applies
set -euo pipefail
shopt -u patsub_replacement 2>/dev/null || true
cd "$(dirname "$0")/../../.."
. test/lib/mutation_choice.sh
compiler=${1:-}
libraries=${2:-}
objects=${3:-}
seeds=${SEEDS:-20000}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
failed=0

# file, text, its replacement; and so on. Fails unless each text occurs exactly once.
mutate() {
    local mutant source

    rm -f "$copy"/*.c
    while [ $# -gt 0 ]; do
        mutant=$copy/${1//\//_}
        [ -e "$mutant" ] || cp "c_src/$1" "$mutant"
        source=$(<"$mutant")
        [[ $source == *"$2"* && ${source#*"$2"} != *"$2"* ]] || return 1
        printf '%s\n' "${source/"$2"/"$3"}" >"$mutant"
        shift 3
    done
}

# seed. A fault of today's code would otherwise count for each mutation.
passes_without() {
    # shellcheck disable=SC2086
    [ -e "$copy/control" ] || $compiler -o "$copy/control" $objects $libraries
    # shellcheck disable=SC2086
    "$copy/control" --seed "$1" --seeds 1 $pins >/dev/null
}

# name, seed. The program ends with a comment and the plan, and with the exit code 1.
store_plan() {
    # shellcheck disable=SC2086
    { "$copy/sim" --seed "$2" --shrink "$STORE_PLANS" $pins || true; } |
        sed -n "s/^# \(.*\) also fails.*/# With the mutation $1, \1 fails./; /^# /,\$p" \
            >"$copy/plan"
    mv "$copy/plan" "test/sim/cluster/plans/$1.plan"
}

# name, a pattern for the rule that must fail, the arguments of mutate. The seeds get `pins`.
# They have no database and no nodes unless `pins` says so.
try() {
    local output verdict pins="postgres=0 has_nodes=0 $pins"

    if [ -n "${ONLY:-}" ] && [[ " $ONLY " != *" $1 "* ]]; then
        return
    fi
    is_chosen "$1" "c_src/$3" 'test/sim/cluster/.*\.[ch]$' || return 0
    # shellcheck disable=SC2086
    if ! mutate "${@:3}"; then
        verdict="FAILED: its text is missing or ambiguous"
    elif [ "${DRY:-}" = 1 ]; then
        verdict="ok, it applies"
    elif ! $compiler -w -o "$copy/sim" "$copy"/*.c $objects $libraries; then
        verdict="FAILED: it doesn't compile"
    elif output=$("$copy/sim" --seeds "$seeds" --until "$2" ${JOBS:+--jobs "$JOBS"} $pins 2>&1); then
        verdict="FAILED: not found in $seeds seeds"
    elif [[ $output =~ seed.([0-9]+).fails:.($2)[^$'\n']{0,100} ]]; then
        verdict="ok, ${BASH_REMATCH[0]}"
        if ! passes_without "${BASH_REMATCH[1]}"; then
            verdict="FAILED: also without the mutation, ${BASH_REMATCH[0]}"
        elif [ -n "${STORE_PLANS:-}" ]; then
            store_plan "$1" "${BASH_REMATCH[1]}"
        fi
    else
        verdict="FAILED: something else goes wrong: $output"
    fi
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $1: $verdict"
}

# --- Locks: the seeds have a fixed list of three members, and many holders for few ids ---

pins='is_automatic=0 members=3 ids=3 holders=8 pause_ms=200 election_ms=200 rf=0 padding=0'
pins+=' workers=0 upgrades=0 recover=0 waits=0 ephemeral=0'
overlap='broken promise'
wrong_state='lost write|write after the fence|not linearizable'

try renewing_without_the_read "$overlap" node/locks/holders.c \
    $'now_ms);\n    request_read(node, request);' 'now_ms); request_at_read(node, request);'
try renewing_across_terms "$overlap" node/locks/holders.c \
    $'!consensus_is_leader(node) ||\n        consensus_term(node) != request->renewal_term' false
try renewing_after_the_deadline "$overlap" registry/lock_deadlines.c \
    'now_ms >= deadline_of(deadlines, lock, now_ms)' false
try forwarding_an_expiry "$overlap" \
    node/locks/expiry.c 'static void propose_expiry(' '
        #include <stdlib.h>
        #include <string.h>
        static void resubmit(struct node *node, void *arg, const struct command_result *result)
        {
            if (result == NULL && !node->is_stopping) consensus_submit(node, arg);
        }
        static void *copy_of(const void *data, size_t size)
        {
            return memcpy(malloc(size), data, size);
        }
        static void propose_expiry(' \
    node/locks/expiry.c 'if (consensus_propose(node, &command, NULL, NULL)' '
        struct command *kept = copy_of(&command, sizeof(command));
        kept->id.data = copy_of(command.id.data, command.id.size);
        if (consensus_propose(node, &command, resubmit, kept)'
try no_margin_for_clocks "$overlap" registry/lock_deadlines.c 'ttl_ms * 103' 'ttl_ms * 100'
try clock_predates_a_pause "$overlap" node/locks/expiry.c 'loop_clock_ms()' 'node->now_ms'
try new_term_keeps_deadlines "$overlap" registry/lock_deadlines.c \
    'u64_max(lock->renewed_ms, deadlines->since_ms)' 'lock->renewed_ms'
try deleting_while_locked "$overlap" command/command_sandboxes.c \
    'sandbox->status == SANDBOX_LOCKED' false
try adopting_unlocked "$overlap" command/command_backups.c \
    'return apply_lock_for_nobody(apply, sandbox);' \
    'registry_sleep_imported(registry, sandbox); return 0;'
try granting_during_a_restore "$overlap|$wrong_state|restore" \
    command/command_backups.c 'type != COMMAND_LOCK &&' 'true &&' \
    node/locks/taking.c '!sandboxes_refuse_creation(node, request)' true
try standby_ignores_its_lag 'early await_unlock' node/locks/waiting.c \
    'consensus_applied_epoch(node) < api->epoch' false

try answering_before_the_seal "$wrong_state|expiry without a seal" \
    node/locks/sealing.c '.type = STATE_SEAL,' '.type = STATE_READ, .has_task = true,'
try omitting_seq "$wrong_state" node/states/replicator/states.c 'api->has_seq ? api->seq : 0' 0
try accepting_no_seq 'unexpected answer' node/states/replicator/states.c \
    'if (!request->api.has_seq)' 'if (false)'
try no_epoch_between_holders "$wrong_state" command/command_locks.c \
    'lock_option_of(sandbox->options).was_acquired' false
try repeated_call_gets_a_new_epoch "$wrong_state" node/locks/taking.c '.request = request->id,' ''
try expiry_leaves_the_seal 'expiry without a seal' node/locks/expiry.c 'expired->is_sealed' true

pins=${pins/waits=0 ephemeral=0/waits=90 ephemeral=30}
try caller_ignores_the_queue 'waiter overtaken' node/locks/taking.c \
    ' || queues_have_earlier(node, request)' ''
try waited_is_too_long "$overlap" node/locks/queues.c \
    'request->deadline.key + ROUNDING_MS' 'request->deadline.key - 100'
try wait_ends_early 'waiter refused early' node/locks/queues.c \
    'request->deadline.key + request->api.wait_ms,' 'request->deadline.key + request->api.wait_ms / 2,'

# --- Past bugs: the seeds draw everything ---

pins=
unhealed='wrong disks|incomplete|health:|stuck operator|no progress'
lost="$wrong_state|unexpected answer"

try replay_deletes_a_taken_over_state "$unhealed|$lost|gate" \
    node/states/disk/deletion.c $'if (node->is_ready) {\n        return states_delete' \
    'if (true) { return states_delete' \
    node/states/repair/catch_up.c 'own->replica_set > wanted.replica_set' false
try promise_blocks_a_repair "$unhealed" node/states/repair/catch_up.c \
    'refuses_repair(done->record, check->wanted)' false
try lag_told_before_the_log 'gate passes' node/states/repair/lags.c \
    'if (node->is_ready) {' 'if (true) {'
try removal_misses_an_ended_link 'signal|assert' node/membership/directory.c \
    'own = links_pointing_to(node, member)' 'own = links_find(node, member->name)' \
    node/membership/directory.c 'ensure(links_pointing_to(node, member) == NULL);' ''

# Each pin below only selects seeds that have the feature.
pins='is_automatic=1 on_stop=0 durable_disks=0 members=3 workers=0 stop=30 orphan=30'
try leaver_ignores_a_crashed_node 'leaver takes a state along' node/shutdown.c \
    '!member_stays(member) &&' '!member->is_up && (member->flags & MEMBER_STOPPING) == 0 &&'
try leaver_without_its_log_is_silent 'leaver takes a state along' node/shutdown.c \
    '!states_store_is_empty(node)' false
pins='is_automatic=1 on_stop=0 durable_disks=1 members=3 stop=50 remove_member=0 recover=0 restore=0'
try disks_shrink_the_cluster 'cluster with disks shrinks' node/membership/leaving.c \
    '!node->is_disk_volatile &&' 'false &&'
pins='is_automatic=0 inits=1 members=3'
try listed_members_found_themselves 'founded without init' node/merging/part.c \
    '!node_awaits_members(node));' 'true);'
pins='workers=4'
unserved="$unhealed|unsettled|lease"
# A worker that is told of the move attaches again, which would hide this bug.
try later_attach_is_lost "$unserved" node/workers/agents.c \
    'agent->attach_clock <= worker->renewed_clock' true \
    node/workers/agents.c 'send_moved(node, agent, worker->renewed_clock);' ''
pins='workers=4 members=1 holders=1 clog_workers=900 break_link=600'
try keepalive_cancels_an_attach "$unserved" node/workers/agent_input.c \
    'agent->clock = clock;' 'agent->clock = agent->attach_clock = clock;'

pins='padding=6000 power_cut=30'
try torn_journal_counts_as_damage 'refused start' store/state/state_wal.c \
    '!state_log_end_covers(journal->in_table,' 'true || !state_log_end_covers(journal->in_table,'
pins='workers=0 members=3 duration_ms=20000 holders=8 fail_writes=900'
try refused_write_is_not_repaired "$unhealed|gate" state/coordinator.c \
    $' &&\n                                 answer.status == STATE_STATUS_OK;' ';' \
    state/table.c '~operation->answered;' '~(operation->answered | operation->failed);'
pins='workers=0 members=3 duration_ms=20000 holders=8 rf=0 padding=100000 streams=1'
# As in 0.13, only a refusal is noticed, and not a write that a full link or queue has dropped.
try dropped_write_counts_as_stored "$unhealed|gate" node/states/shared/send.c \
    'node->counters.dropped_messages++;' '
        struct state_message write;
        if (state_message_decode_pieces(send->message, send->value, &write) == 0) {
            dropped[write.ticket % 64] = (struct drop){write.ticket, send->to};
        }' \
    node/states/shared/send.c 'enum { BINARY_HEAD_SIZE' \
    'struct drop { uint64_t ticket, to; } dropped[64]; enum { BINARY_HEAD_SIZE' \
    node/states/replicator/coordinator.c 'unconfirmed_add(node, done);' '
        extern struct drop { uint64_t ticket, to; } dropped[64];
        unconfirmed_add(node, done);
        if (dropped[done->ticket % 64].ticket == done->ticket) {
            unconfirmed_answered(node, dropped[done->ticket % 64].to, done->ticket);
        }'
pins='workers=3 members=4 duration_ms=20000 ids=24 sandboxes=12 rf=0 evicts=0 store_queue=4'
try pass_repeats_its_burst "$unhealed" node/states/repair/catch_up.c \
    'up->current > check->current' false
pins='workers=0 members=3 duration_ms=20000 holders=8 rf=0 store_queue=4 unconfirmed=1 slow_disks=100'
try overflow_is_forgotten "$unhealed|gate" node/states/replicator/unconfirmed.c \
    $'unconfirmed_doubt(node, peer);\n        missed->has_overflowed = true;' ''
pins=${pins/unconfirmed=1/unconfirmed=0}
try answer_does_not_wait 'gate passes' node/states/repair/lags.c \
    'first_order = unconfirmed_first_order(node);' 'first_order = UINT64_MAX;'
pins+=' evicts=1'
try evicted_id_is_forgotten "$unhealed|gate" node/states/repair/catch_up.c \
    'leave_to_rounds(node, key);' ''
pins='evicts=0 snapshot_log_size=2048 trailing_entries=1 ids=24 holders=8 pause_ms=200 workers=0 long_crash=60'
try deleted_state_stays 'wrong disks' node/states/disk/sweep.c \
    'seen.epoch <= verdict.until ? verdict.until : 0' 0
pins='evicts=1 fill_disks=10'
try entries_keep_failing health store/state/entry_db.c \
    'clock_now_ms() - db->trouble_ms >= TROUBLE_MS' false
pins='old_files=10 is_automatic=1 replace_after_ms=2000'
try outdated_member_is_left_out 'stuck operator' node/membership/dropped.c \
    'if ((node->membership->is_outdated ||' 'if (false && ('
pins='rf=1 is_automatic=1 on_stop=0 durable_disks=0 members=5 workers=0 remove_member=30 stop=30'
try removal_misses_a_move "$unhealed|$lost" node/membership/replicas.c \
    ' + count_coming(node, id)' ''

pins='backup=300 members=3 holders=8 duration_ms=10000'
try ended_writes_are_not_reported 'torn backup' node/backups/reports.c \
    'if (ended.size > 0) {' 'if (ended.size > 0 && !is_write) {'
try moment_beside_writes 'torn backup' node/backups/reports.c \
    'reporter->has_written |= is_write;' ''
try deletions_are_not_reported 'torn backup' node/backups/watch.c \
    'event->type != EVENT_MOVING &&' 'event->type != EVENT_MOVING && !changes_data(event) &&'

pins='restore=1 workers=0'
try read_misses_a_restore "$lost" node/calls/absence.c 'mode_is_restoring(&node->machine) ||' ''

pins='recover=1 is_automatic=1 voters=3 members=5'
try standby_deletes_its_old_files 'old files deleted' node/states/set_aside.c \
    '(!is_own && !folder->was_alone)' false
try leases_end_in_any_order 'different machines' command/command_leases.c \
    'bytes_compare(a->name, b->name) < 0;
}

struct worker *apply_next_leased' 'false; } struct worker *apply_next_leased'

# --- PostgreSQL ---

pins='postgres=1 db_standby=1 members=3 ids=3 holders=8 pause_ms=200 workers=0 duration_ms=10000 migrate=0'
try short_write_ignores_the_revision "$wrong_state|expiry without a seal" \
    store/postgres/pg_short_write.c ' AND s.revision = revisions[1]' ''

# --- Merges ---

pins='is_automatic=1 has_nodes=1 inits=0 members=1 ids=3 holders=3 ephemeral=0 duration_ms=10000 outgrow=900'
try merge_frees_a_held_lock "$overlap" command/command_lock_restores.c \
    'is_held = bytes_equal(option.holder, lock_stand_in(true));' 'is_held = false;'
try source_wins_a_merge 'lost write' command/command_lock_restores.c COPY_RESOLVE COPY_TAKE

# The seeds of these vary a stored plan.
aimed='--plan test/sim/cluster/plans'
pins="$aimed/target_admits_lost_states.plan"
try target_admits_lost_states 'incomplete replicas' node/merging/target.c \
    'source != NULL && is_displaced(node, source)' false
pins="$aimed/late_join_puts_files_aside.plan"
try late_join_puts_files_aside 'incomplete replicas' node/merging/source.c \
    'rv == 0 && has_joined(node, &of)' false
pins="$aimed/export_seals_the_holders_epoch.plan"
try export_seals_the_holders_epoch 'lost write' node/merging/export.c 'sandbox->epoch + 1' 0

# --- A quiet log ---

pins="$aimed/early_seal_outlasts_its_term.plan"
try early_seal_outlasts_its_term 'start is late' node/workers/early_seals.c \
    ' seal->term == consensus_term(node) &&' ''

# --- Takeovers through PostgreSQL ---

pins='postgres=2 members=3 db_standby=2 duration_ms=10000'
try two_clusters_are_first 'second key' node/postgres/lease_rule.c \
    'must_be_first = rule_is_beginning(node)' 'must_be_first = false'

# Few drawn plans have the faults that these need, so their seeds vary a stored plan.
from='--plan test/sim/cluster/plans'
pins="$from/deletion_is_answered_early.plan"
try deletion_is_answered_early 'deleted state returns' node/postgres/answers.c \
    'if (sandbox != NULL && !postgres_stores(sandbox) && sandbox->next == NULL) {' 'if (true) {'
pins="$from/lease_outlasts_the_beat.plan"
try lease_outlasts_the_beat 'two owners' takeover/lease_limit.c \
    'return lease_limit_covers(' 'return true || lease_limit_covers('
pins="$from/abandoned_merge_leaves_two_rows.plan"
try abandoned_merge_leaves_two_rows 'second key' takeover/terms.c ' && !me->is_empty' '' \
    node/postgres/watch.c '!(hold_is_new(node) && mode_is_merging(&node->machine))' true
pins="$from/superseded_member_confirms_a_setting.plan"
try superseded_member_confirms_a_setting 'lost setting' node/postgres/answers.c \
    'revision <= stored && !may_have_successor(node)' 'revision <= stored'
pins="$from/empty_cluster_is_not_fenced.plan"
try empty_cluster_is_not_fenced 'second key|incomplete voters' takeover/successor.c \
    'if (row->is_rival &&' 'if (false &&'

# --- Losses in PostgreSQL ---

pins="$from/removed_sandbox_keeps_its_row.plan"
try removed_sandbox_keeps_its_row 'deleted state returns' node/postgres/adopt_rows.c \
    '} else if (!is_adopted(node, listed)) {' '} else if (false) {'
pins="$from/write_commits_after_a_claim.plan"
try write_commits_after_a_claim "$lost|lost state|deleted state|$overlap" store/postgres/pg_schema.c \
    '" IF writes THEN PERFORM pg_advisory_xact_lock_shared(b[2]); END IF;"' ''
pins="$from/standby_lacks_an_adoption.plan"
try standby_lacks_an_adoption 'lost write' node/postgres/watch.c \
    $'lacks that adoption. */\n        switchover_see_loss(node);' '*/'
pins="$from/late_item_hides_a_sandbox.plan"
try late_item_hides_a_sandbox "$lost|lost state|deleted state" store/postgres/pg_evicted.c \
    'SELECT quorate.put_items(' 'SELECT quorate.put_evicted('
pins="$from/deleted_row_leaves_patches.plan"
try deleted_row_leaves_patches 'error of SQL|unsettled' store/postgres/pg_batch.c \
    'has_patches = may_have_patches(slot);' \
    'has_patches = slot->row.record.piece_count > 0 || slot->row.is_damaged;'
pins="$from/held_cluster_claims_absence.plan"
try held_cluster_claims_absence 'lost write' node/calls/absence.c 'parts_await_states(node)' false
pins="$from/lost_bucket_keeps_a_removed_row.plan"
try lost_bucket_keeps_a_removed_row 'deleted state returns' node/postgres/row_entries.c \
    'if (mark->removed == 0) {' 'if (true) {'

# --- Copies and restores of the database ---

pins="$from/copy_is_taken_over.plan"
try copy_is_taken_over 'foreign takeover' takeover/origin.c \
    'origin->address != me->address' false
pins="$from/laptop_takes_over.plan"
try laptop_takes_over 'foreign takeover' takeover/origin.c \
    'origin->in_release && !me->in_release' false
pins="$from/restored_work_is_not_held.plan"
try restored_work_is_not_held 'work repeats' node/postgres/work_hold.c \
    'origin_needs_marker(&probe->subject, &me)' false
pins="$from/deployment_holds_work.plan"
try deployment_holds_work 'needless hold' store/postgres/pg_origins.c \
    'SET written = xmin::text' "SET written = ''"
exit "$failed"
