/* SPDX-License-Identifier: Apache-2.0
 * The tables that belong to the whole cluster, such as its configuration.
 * Snapshots, backups, merges and the adoption of a PostgreSQL database work
 * from the rows in cluster_tables.c. A table is passed around as bytes; an
 * empty table has none. */
#ifndef QUORATE_COMMAND_CLUSTER_TABLES_H
#define QUORATE_COMMAND_CLUSTER_TABLES_H

#include "command/command.h"

enum { CLUSTER_TABLES_MAX = 8, CLUSTER_TABLE_NAME_SIZE_MAX = 32 };

/* When the restore of a backup imports a table. */
enum table_stage {
    TABLE_BEFORE_RESTORE,
    TABLE_BEFORE_SANDBOXES,
    TABLE_AFTER_SANDBOXES,
};

struct table_import {
    struct bytes bytes; /* not trusted */
    uint64_t run;       /* of the restore or the adoption; 0: a merge */
    uint64_t time_ms;   /* Unix time */
    uint64_t seed;      /* random, for hashes */
};

struct cluster_table {
    /* Stored in PostgreSQL. It must not have 8 bytes, as the number of a
     * conflict copy has. */
    const char *name;
    uint32_t since; /* the cluster version */
    size_t size_max;
    /* Returns a number that changes with the table; 0: it was never used. */
    uint64_t (*revision)(const struct command_machine *machine);
    void (*encode)(const struct command_machine *machine, struct buf *out);
    /* Fills the empty table from a snapshot. ERR_MALFORMED, ERR_NOMEM. */
    int (*load)(struct command_machine *machine, struct bytes bytes);
    /* Makes the command that imports it. False: the bytes are invalid. */
    bool (*import)(const struct table_import *import,
                   struct command *ret_command);
    uint8_t snapshot_record; /* 0: it is in snapshot_extras.c, without `load` */
    uint8_t manifest_item;   /* its type in backup/manifest.h */
    enum table_stage stage;
    /* The functions that older programs know; NULL: `table` and `import_table`
     * of backup_manager. */
    const char *export_call;
    const char *import_call;
};

extern const struct cluster_table cluster_tables[];
extern const size_t cluster_table_count;

/* Returns the table with this name, or NULL. */
const struct cluster_table *cluster_table_find(struct bytes name);

/* Returns whether the source of a merge imports a table into the target. The
 * tables of version 4 have their own rules. */
static inline bool cluster_table_is_merged(const struct cluster_table *table)
{
    return table->since >= COMMAND_VERSION_5;
}

#endif
