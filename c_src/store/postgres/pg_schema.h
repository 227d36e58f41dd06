/* SPDX-License-Identifier: Apache-2.0
 * The tables and functions in the schema `quorate`. */
#ifndef QUORATE_STORE_POSTGRES_PG_SCHEMA_H
#define QUORATE_STORE_POSTGRES_PG_SCHEMA_H

#include <stdint.h>

enum { PG_SCHEMA_VERSION = 1 };

/* Added to the version that quorate.server() gets. */
#define PG_TRUSTS_SERVICE (UINT64_C(1) << 32)

/* Flags of a row for quorate.write(). */
enum {
    PG_IS_IN_DOUBT = 1,
    PG_SETS_ENTRY = 2,
    PG_SETS_VALUE = 4,
    PG_DROPS_PATCHES = 8,
    PG_PATCH_SHIFT = 4, /* the number of a new patch, from 1, is above them */
};

/* SQLSTATEs. */
#define PG_READ_ONLY        "25006"
#define PG_NO_PRIVILEGE     "42501"
#define PG_NO_FUNCTION      "42883"
#define PG_LOCK_TIMEOUT     "55P03"
#define PG_OUTDATED_BINDING "QU001"
#define PG_UNSAFE_SERVER    "QU002"
#define PG_NO_SCHEMA        "QU003"

struct pg_link;

/* Creates the schema, or brings it to PG_SCHEMA_VERSION, in one transaction.
 * Errors as of pg_run(); ERR_NOT_FOUND: there is none, and it may not be
 * created. Only `postgres_failover` needs the table of terms. */
[[nodiscard]] int pg_schema_migrate(struct pg_link *link, bool may_create,
                                    bool with_terms);

#endif
