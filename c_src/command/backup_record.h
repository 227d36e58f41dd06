/* SPDX-License-Identifier: Apache-2.0
 * The record of a sandbox or a conflict copy in a backup: everything but its
 * state. Members list records, manifests store them, and the log commands
 * IMPORT and IMPORTED carry them. node/backups/README.md has the
 * encoding, which never changes. */
#ifndef QUORATE_COMMAND_BACKUP_RECORD_H
#define QUORATE_COMMAND_BACKUP_RECORD_H

#include "base/buf.h"
#include "base/bytes.h"
#include "registry/conflict_copies.h"
#include "registry/registry.h"

#include <stdint.h>

enum {
    BACKUP_RECORD_SIZE_MAX = REGISTRY_ID_SIZE_MAX + REGISTRY_SPEC_SIZE_MAX +
                             REGISTRY_OPTIONS_SIZE_MAX +
                             REGISTRY_REASON_SIZE_MAX + 64,
};

enum backup_kind { BACKUP_SANDBOX = 1, BACKUP_COPY = 2 };

enum backup_status {
    BACKUP_ACTIVE, /* it runs, or is about to */
    BACKUP_SLEEPING,
    BACKUP_FAILED,
    BACKUP_QUARANTINED,
    BACKUP_IMPORTING, /* its state is being restored; in no backup */
};

/* Bytes are borrowed; terms are raw. */
struct backup_record {
    enum backup_kind kind;
    uint64_t created_epoch; /* of a copy: its number */
    struct bytes id;
    struct {
        struct bytes spec;
        struct bytes options;
        struct bytes reason; /* FAILED, QUARANTINED */
        struct resources need;
        enum backup_status status;
        uint8_t priority;
        uint8_t failures; /* QUARANTINED: the nodes that it took down */
        bool has_run;
        bool is_pinned;
    } sandbox;
    struct {
        uint64_t epoch;
        uint64_t time_s;
        uint64_t size;
        struct bytes about;
        struct bytes outcome;
        bool lasts; /* until it is discarded */
    } copy;
};

/* The records borrow from the registry. */
struct backup_record backup_record_of_sandbox(const struct registry *registry,
                                              const struct sandbox *sandbox);
struct backup_record backup_record_of_copy(const struct copy *copy);

void backup_record_encode(struct buf *out, const struct backup_record *record);

/* 0, ERR_MALFORMED. Checks the limits of the registry, but not the terms. */
[[nodiscard]] int backup_record_decode(struct bytes bytes,
                                       struct backup_record *ret_record);

/* Returns whether bytes are one raw term that a worker can decode. */
bool backup_is_term(struct bytes raw, uint64_t seed);
bool backup_is_state(struct bytes raw, uint64_t seed);

/* Returns the beginning of a valid record, which identifies it: kind, creation
 * epoch and id. */
struct bytes backup_record_key(struct bytes record);

/* Returns the term `importing`: the reason of the failed status that a sandbox
 * has from IMPORT to IMPORTED. */
struct bytes backup_importing_reason(void);
bool backup_is_importing(const struct sandbox *sandbox);

/* Returns whether it is the record of a held ephemeral lock. */
bool backup_is_ephemeral(const struct backup_record *record);

#endif
