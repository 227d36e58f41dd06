/* SPDX-License-Identifier: Apache-2.0
 * Whether this member can use the database, by its log and by the last probe
 * of watch.c. All other files build on this one, so it calls none of them. */
#include "base/ensure.h"
#include "node/postgres/internal.h"

enum {
    DOWN_TICKS = 2 * TICKS_A_SECOND, /* calls outwait a shorter outage */
    REFUSAL_MS = 10000,
};

bool postgres_log_is_outdated(const struct node *node)
{
    return node->machine.database.beat == DATABASE_BEAT_OUTDATED;
}

bool watch_trusts_log(const struct node *node)
{
    return !consensus_is_leader(node) ||
           node->postgres->watch.compared_term == consensus_term(node);
}

bool postgres_may_know_more(const struct node *node)
{
    return node->machine.database.missed_from != 0 && !watch_is_down(node);
}

static bool awaits_proof(const struct node *node)
{
    enum postgres_status status = node->postgres->watch.status;

    return (status == POSTGRES_UNAVAILABLE || status == POSTGRES_STARTING) &&
           node->now_ms < node->postgres->switchover.quiet_ms;
}

enum postgres_status postgres_status(const struct node *node)
{
    if (node->postgres->store == NULL) {
        return POSTGRES_NOT_CONFIGURED;
    }
    if (postgres_log_is_outdated(node)) {
        return POSTGRES_FENCED;
    }
    if (node->machine.database.is_suspect) {
        return awaits_proof(node) ? POSTGRES_UNAVAILABLE : POSTGRES_SUSPECT;
    }
    return node->postgres->watch.status == POSTGRES_READY &&
                   !watch_trusts_log(node)
               ? POSTGRES_STARTING
               : node->postgres->watch.status;
}

const char *postgres_why(const struct node *node)
{
    if (node->postgres->store == NULL) {
        return "this member has no URL";
    }
    if (postgres_status(node) == POSTGRES_READY &&
        postgres_refusal(node) != NULL) {
        return postgres_refusal(node);
    }
    return postgres_log_is_outdated(node) ? WHY_LOG_IS_OUTDATED
                                          : node->postgres->watch.why;
}

bool postgres_is_available(const struct node *node)
{
    return postgres_status(node) == POSTGRES_READY &&
           node->postgres->watch.generation ==
               node->machine.database.generation;
}

bool postgres_refuses_start(const struct node *node,
                            const struct sandbox *sandbox)
{
    return postgres_stores(sandbox) && watch_is_down(node);
}

bool watch_is_in_doubt(const struct node *node)
{
    return node->postgres->watch.bad_ticks >= DOWN_TICKS || watch_is_down(node);
}

bool watch_is_down(const struct node *node)
{
    enum postgres_status status = postgres_status(node);

    return status == POSTGRES_UNAVAILABLE && !node->machine.database.is_suspect
               ? node->postgres->watch.bad_ticks >= DOWN_TICKS
               : status != POSTGRES_READY && status != POSTGRES_STARTING;
}

const char *postgres_refusal(const struct node *node)
{
    const struct watch *watch = &node->postgres->watch;

    return watch->refused_ms != 0 &&
                   node->now_ms < watch->refused_ms + REFUSAL_MS
               ? watch->refusal
               : NULL;
}

bool postgres_was_adopted(const struct node *node)
{
    return node->postgres->watch.was_adopted;
}

uint64_t postgres_count(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        count += replica_sets->sets[i].members[0] == DATABASE_REPLICA
                     ? replica_sets->sets[i].states
                     : 0;
    }
    return count;
}

bool rule_applies(const struct node *node)
{
    return node->settings->postgres_failover ||
           node->machine.database.rule != LEASE_RULE_OFF;
}

/* --- New clusters (hold.c) ------------------------------------------------ */

bool hold_is_new(const struct node *node)
{
    const struct command_machine *machine = &node->machine;

    return node->postgres->store != NULL && node->settings->postgres_hold &&
           machine->database.key == 0 &&
           registry_has_no_sandbox(&machine->registry) &&
           machine->registry.copy_count == 0 &&
           machine->sources.sandbox_count == 0 && !mode_is_restoring(machine);
}

bool postgres_may_be_held(const struct node *node)
{
    return hold_is_new(node) &&
           (node->postgres->failover == FAILOVER_STARTING ||
            node->postgres->hold.count > 0);
}

bool postgres_is_held(const struct node *node)
{
    return node->is_ready && hold_is_new(node) &&
           node->postgres->hold.count > 0;
}

bool postgres_awaits_takeover(const struct node *node)
{
    return node->settings->postgres_failover &&
           !node->settings->await_restore &&
           (postgres_is_held(node) || mode_is_adopting_first(&node->machine) ||
            (postgres_may_be_held(node) && !watch_is_down(node)));
}

/* --- The binding ---------------------------------------------------------- */

const struct pg_cluster *watch_own_row(const struct node *node)
{
    const struct pg_probe *look = &node->postgres->watch.look;

    return look->count > 0 &&
                   look->clusters[0].key == node->machine.database.key
               ? &look->clusters[0]
               : NULL;
}

bool watch_lacks_merge(const struct node *node)
{
    const struct pg_cluster *row = watch_own_row(node);

    return mode_is_merging(&node->machine) && row != NULL &&
           row->merges_into != node->machine.outgoing.cluster;
}

struct command watch_step(const struct node *node, enum database_action action)
{
    const struct database_server *server = &node->postgres->watch.look.server;

    return (struct command){.type = COMMAND_DATABASE,
                            .epoch = node->machine.database.generation,
                            .database = {.action = (uint8_t)action,
                                         .system = server->system,
                                         .timeline = server->timeline}};
}

static uint64_t known_beat(const struct node *node)
{
    const struct database *database = &node->machine.database;
    const struct watch *watch = &node->postgres->watch;

    return watch->generation == database->generation &&
                   watch->beat > database->beat
               ? watch->beat
               : database->beat;
}

struct pg_binding watch_binding(const struct node *node)
{
    const struct database *database = &node->machine.database;

    return (struct pg_binding){.key = database->key,
                               .owner = database->owner,
                               .generation = database->generation,
                               .server = database->server,
                               .beat = known_beat(node),
                               .trusts_service = postgres_trusts_service(node)};
}

void watch_submit(struct node *node, struct pg_job *job)
{
    ensure(node->postgres->store != NULL);
    job->binding = watch_binding(node);
    job->is_leaders = consensus_is_leader(node) && watch_trusts_log(node);
    job->keeps_tables = node->machine.database.rule != LEASE_RULE_OFF;
    pg_store_submit(node->postgres->store, job);
}
