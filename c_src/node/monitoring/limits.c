/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/limits.h"

#include "node/calls/requests.h"
#include "node/links/links.h"
#include "node/monitoring/internal.h"
#include "node/partitions/partitions.h"
#include "registry/locks.h"

#include <string.h>

enum { FILLING_PERCENT = 80 };

struct limits limits_measure(const struct node *node)
{
    const struct command_machine *machine = &node->machine;
    struct bytes config = buf_bytes(&machine->config.table);
    const struct peers *peers = links_peers(node);

    return (struct limits){{
        {"locks", "locks_filling", false, machine->registry.locks.count,
         LOCKS_HELD_MAX},
        {"config_values", "config_filling", false, config_items_count(config),
         CONFIG_KEYS_MAX},
        {"config_bytes", "config_filling", false, config.size, CONFIG_SIZE_MAX},
        {"policies_percent", NULL, false, enforced_percent(&machine->enforced),
         100},
        {"revocations", NULL, false, checks_count_revocations(node),
         REVOCATIONS_MAX},
        {"calls", "calls_filling", true, requests_count(node),
         node->settings->requests_max},
        {"call_bytes", "calls_filling", true, requests_size(node),
         CALLS_BYTES_MAX},
        {"lock_waits", "calls_filling", true, long_polls_count(node),
         long_polls_max(node)},
        {"connections", "connections_filling", true,
         peers_connection_count(peers), peers_accepted_max(peers)},
        {"subscribers", "subscribers_filling", true,
         partitions_count_subscribers(node), PARTITIONS_SUBSCRIBERS_MAX},
    }};
}

static void add_if_filling(const struct node *node, struct findings *findings,
                           const struct limit *limit)
{
    if (100 * limit->used >= FILLING_PERCENT * limit->max) {
        findings_add(findings,
                     limit->is_of_member ? node->self->name : bytes_of(NULL, 0),
                     "%s: %llu of %llu", limit->resource,
                     (unsigned long long)limit->used,
                     (unsigned long long)limit->max);
    }
}

void check_limits(const struct node *node, struct findings *findings)
{
    const struct limits limits = limits_measure(node);

    for (size_t i = 0; i < LIMITS_COUNT; i++) {
        const struct limit *limit = &limits.list[i];

        if (limit->check != NULL &&
            strcmp(limit->check, findings->check->name) == 0) {
            add_if_filling(node, findings, limit);
        }
    }
}

/* Its row in `quorate capacity` has a trend too (capacity.c). */
void check_names_filling(const struct node *node, struct findings *findings)
{
    const struct limit names = {.resource = "names",
                                .used = node->machine.registry.names.count,
                                .max = REGISTRY_NAMES_MAX};

    add_if_filling(node, findings, &names);
}
