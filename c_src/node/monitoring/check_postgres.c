/* SPDX-License-Identifier: Apache-2.0
 * Checks of the database that stores states. */
#include "node/monitoring/internal.h"
#include "node/postgres/postgres.h"

#define CLUSTER bytes_of(NULL, 0)

enum { TAKEOVER_NOTED_MS = 24 * 3600 * 1000 };

bool checks_blame_database(const struct node *node)
{
    return postgres_limits_leases(node) &&
           (node->is_database_down || postgres_refusal(node) != NULL);
}

/* A member without a URL matters only once the cluster has states there. */
void check_postgres_unavailable(const struct node *node,
                                struct findings *findings)
{
    enum postgres_status status = postgres_status(node);

    if (status == POSTGRES_UNAVAILABLE ||
        (status == POSTGRES_NOT_CONFIGURED && postgres_count(node) > 0)) {
        findings_add(findings, node->self->name, "%s", postgres_why(node));
    }
}

void check_postgres_held(const struct node *node, struct findings *findings)
{
    if (postgres_is_held(node)) {
        findings_add(findings, CLUSTER, "%s", postgres_why(node));
    }
}

void check_postgres_suspect(const struct node *node, struct findings *findings)
{
    if (node->machine.database.is_suspect) {
        findings_add(findings, CLUSTER, "%s", postgres_why(node));
    }
}

void check_postgres_fenced(const struct node *node, struct findings *findings)
{
    if (postgres_status(node) == POSTGRES_FENCED) {
        findings_add(findings, CLUSTER, "%s", postgres_why(node));
    }
}

void check_postgres_refuses(const struct node *node, struct findings *findings)
{
    if (postgres_refusal(node) != NULL) {
        findings_add(findings, node->self->name, "%s", postgres_refusal(node));
    }
}

void check_postgres_cannot_connect(const struct node *node,
                                   struct findings *findings)
{
    const char *why = postgres_connect_error(node);

    if (why != NULL) {
        findings_add(findings, node->self->name, "%s", why);
    }
}

void check_postgres_failover_blocked(const struct node *node,
                                     struct findings *findings)
{
    const char *obstacle = postgres_failover_obstacle(node);

    if (obstacle != NULL) {
        findings_add(findings, node->self->name, "%s", obstacle);
    }
}

void check_postgres_next_takeover(const struct node *node,
                                  struct findings *findings)
{
    struct buf why;

    buf_init(&why, HEALTH_DETAIL_SIZE_MAX);
    if (postgres_blocks_new_node(node, &why)) {
        findings_add(findings, CLUSTER, "%.*s", (int)why.size,
                     (const char *)why.data);
    } else if (postgres_lacks_carryover(node)) {
        findings_add(
            findings, CLUSTER, "%s",
            "it would forget backups, pauses and lost buckets, because the "
            "role can't use the table quorate.carryover; let it own the schema "
            "and its tables, and restart the nodes");
    }
    buf_close(&why);
}

void check_postgres_states_lost(const struct node *node,
                                struct findings *findings)
{
    if (postgres_count_lost(node) > 0) {
        findings_add(findings, node->self->name, "%llu states",
                     (unsigned long long)postgres_count_lost(node));
    }
}

void check_postgres_accepted(const struct node *node, struct findings *findings)
{
    if (postgres_accepted(node) != NULL) {
        findings_add(findings, node->self->name, "%s", postgres_accepted(node));
    }
}

void check_postgres_adopting(const struct node *node, struct findings *findings)
{
    if (node->machine.registry.is_incomplete) {
        findings_add(findings, CLUSTER, "%llu of about %llu states",
                     (unsigned long long)postgres_count(node),
                     (unsigned long long)postgres_count_expected(node));
    }
}

void check_postgres_taken_over(const struct node *node,
                               struct findings *findings)
{
    uint64_t at_ms = node->machine.database.succeeded_ms;
    uint64_t age_ms = u64_max(sys_wall_ms(), at_ms) - at_ms;
    const char *released =
        postgres_has_found_crash(node)
            ? "whose last Erlang node had crashed or was killed"
            : "which had stopped gracefully";

    if (at_ms != 0 && age_ms < TAKEOVER_NOTED_MS) {
        findings_add(findings, CLUSTER,
                     "%llu s ago, from the cluster %016llx, %s",
                     (unsigned long long)age_ms / 1000,
                     (unsigned long long)node->machine.backups.ancestors[0],
                     node->machine.database.was_released
                         ? released
                         : "whose heartbeat had stopped");
    }
}
