/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes and locks share one table of records, and one range of ids. Users
 * and workers see them apart, so each kind has its own order by id and its own
 * counts: a listing never has to skip a million records of the other kind. */
#ifndef QUORATE_REGISTRY_RECORDS_H
#define QUORATE_REGISTRY_RECORDS_H

#include "registry/evicted.h"

enum record_kind { RECORDS_ALL, RECORDS_SANDBOXES, RECORDS_LOCKS };

static inline bool records_include(enum record_kind kind, bool is_lock)
{
    return kind == RECORDS_ALL || is_lock == (kind == RECORDS_LOCKS);
}

/* Return the first record in memory with this id or a later id; with a later
 * id; or NULL. */
const struct sandbox *records_from(const struct registry *registry,
                                   enum record_kind kind, struct bytes id);
const struct sandbox *records_after(const struct registry *registry,
                                    enum record_kind kind, struct bytes id);

struct record_counts {
    uint64_t all;      /* with the evicted */
    uint64_t sleeping; /* idem; of locks: the unlocked */
    uint64_t evicted;
};

struct record_counts records_count(const struct registry *registry,
                                   enum record_kind kind);

uint64_t records_evicted_in(const struct registry *registry,
                            enum record_kind kind, enum entry_store store);

/* Neither walks over the records. */
uint64_t records_failed_sandboxes(const struct registry *registry);
uint64_t records_failed_locks(const struct registry *registry);

/* For the other files of this folder. They ignore a record that is awake. */
void records_count_sleeper(struct registry *registry,
                           const struct sandbox *record);
void records_uncount_sleeper(struct registry *registry,
                             const struct sandbox *record);

#endif
