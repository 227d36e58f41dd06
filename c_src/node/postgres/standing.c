/* SPDX-License-Identifier: Apache-2.0
 * Gathers the facts from which the rules in takeover/ decide. */
#include "node/postgres/internal.h"

/* A voter or standby that is down counts until it is removed. */
static bool has_member_without_setting(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->lacks_failover && (member->is_up || member->is_expected)) {
            return true;
        }
    }
    return false;
}

struct standing standing_of(const struct node *node)
{
    const struct command_machine *machine = &node->machine;
    const struct membership *membership = consensus_membership(node);
    const struct postgres *postgres = node->postgres;

    return (struct standing){
        .settings = node->settings,
        .now_ms = node->now_ms,
        .started_ms = node->started_ms,
        .cluster = postgres->cluster,
        .in_release = node->in_release,
        .log = &machine->database,
        .stored = stored_database(node),
        .epoch = postgres_epoch(node),
        .epoch_before_term = consensus_epoch_before_term(node),
        .restored_ms = machine->backups.restored_ms,
        .states_in_database = postgres_count(node),
        .states_on_members = postgres_count_others(node),
        .is_empty = node->is_ready &&
                    registry_has_no_sandbox(&machine->registry) &&
                    machine->registry.copy_count == 0,
        .awaits_members = node_awaits_members(node),
        .is_merging = mode_is_merging(machine),
        .is_merge_target = machine->sources.sandbox_count > 0,
        .is_stopped_or_restoring = mode_is_stopped_or_restoring(machine),
        .is_ready = node->is_ready,
        .is_leaving = node->is_leaving,
        .is_releasing = postgres->failover == FAILOVER_RELEASING,
        .is_leader = consensus_is_leader(node),
        .leads = postgres_leads(node),
        .trusts_log = watch_trusts_log(node),
        .has_quorum = consensus_has_quorum(node),
        .has_voters = membership->voter_count > 0,
        .is_only_voter = membership->voter_count == 1 &&
                         membership->voters[0] == node->self->id,
        .has_member_without_setting = has_member_without_setting(node),
        .address = postgres->watch.look.address,
        .has_used_database =
            postgres->watch.was_ready || postgres->watch.beat != 0,
        .has_terms = postgres->watch.look.has_terms,
        .is_held = postgres_is_held(node),
        .predecessors = postgres->hold.count};
}
