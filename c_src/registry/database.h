/* SPDX-License-Identifier: Apache-2.0
 * What the log knows about the PostgreSQL database that stores states
 * (node/postgres/README.md). Plain data: command/command_database.c
 * decides what may change. Since cluster version 4. */
#ifndef QUORATE_REGISTRY_DATABASE_H
#define QUORATE_REGISTRY_DATABASE_H

#include "base/numbers.h"

#include <stddef.h>
#include <stdint.h>

/* The database is the only replica of its states, under this member id. */
#define DATABASE_REPLICA UINT64_MAX

/* The beat of a log that is older than the database. No database reaches it, so
 * all statements of that log's members are refused. */
#define DATABASE_BEAT_OUTDATED ((uint64_t)INT64_MAX)

enum state_store { STORE_ANY, STORE_MEMBERS, STORE_POSTGRES };

/* Whether leases depend on the beat in the database (`postgres_failover`). */
enum lease_rule : uint8_t {
    LEASE_RULE_OFF,
    LEASE_RULE_ON,
    LEASE_RULE_RELEASED, /* no worker has a lease, and none gets a lease */
};

struct database_server {
    uint64_t system;     /* its system identifier */
    uint32_t timeline;   /* grows with each promotion */
    bool is_synchronous; /* commits wait for a standby */
};

struct database {
    /* Random, and part of the key of all rows; 0: there is no database. Ids of
     * clusters won't do, since the same first voters get the same id. */
    uint64_t key;
    /* Random. A cluster that adopts the rows replaces it, which fences the
     * former owner. */
    uint64_t owner;
    uint64_t former_owner;
    /* The epoch at which the server was accepted, or of a recovery. The
     * database refuses members that know another generation. */
    uint64_t generation;
    struct database_server server;
    uint64_t beat;   /* a count of commits that the database has reached */
    bool is_suspect; /* it may have lost commits; a person must accept that */
    bool is_adopting;
    enum state_store target; /* of the last migration */
    /* The first epoch that this log may have missed, until a recovery has
     * adopted the sandboxes from then; else 0. Since cluster version 6. */
    uint64_t missed_from;
    /* These three since cluster version 7. */
    enum lease_rule rule;
    uint64_t succeeded_ms; /* Unix time of this cluster's takeover; 0: none */
    bool was_released;     /* its predecessor had stopped gracefully */
};

/* Returns whether a sandbox may have been created in the part of the log that a
 * recovery has lost. */
static inline bool database_was_missed(const struct database *database,
                                       uint64_t created_epoch)
{
    return database->missed_from != 0 &&
           created_epoch >= database->missed_from &&
           created_epoch < database->generation;
}

static inline bool database_is_among(const uint64_t *replicas, size_t count)
{
    return u64_is_among(DATABASE_REPLICA, replicas, count);
}

#endif
