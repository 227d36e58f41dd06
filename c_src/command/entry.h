/* SPDX-License-Identifier: Apache-2.0
 * The entry of an evicted sandbox: all that the registry knew about it. Stores
 * keep the newest item of each id, which is an entry or a tombstone:
 *
 *   kind:8 version:64 id                                   crc32c:32
 *   kind:8 version:64 alarm:64 epoch:64 set:64 replica_set:64 deployment:64
 *          flags:8 backup record                           crc32c:32 */
#ifndef QUORATE_COMMAND_ENTRY_H
#define QUORATE_COMMAND_ENTRY_H

#include "command/backup_record.h"
#include "registry/evicted.h"

enum { ENTRY_SIZE_MAX = BACKUP_RECORD_SIZE_MAX + 64 };

/* Bytes are borrowed. A tombstone has only the first four fields. */
struct entry {
    struct bytes id;
    struct bytes item; /* its encoding, if it was decoded */
    uint64_t version;  /* an epoch */
    bool is_tombstone;
    bool never_ran;
    bool has_changed;
    bool has_state;
    enum entry_store store;
    uint64_t alarm_ms; /* Unix time; 0: none */
    uint64_t epoch;
    uint64_t set; /* the id of a struct evicted_set, which has the replicas */
    uint64_t replica_set; /* the number of its replica set at the eviction */
    uint64_t deployment;
    struct backup_record record;
};

/* Its `set` is 0 if no set takes the state. */
struct entry entry_of_sandbox(const struct registry *registry,
                              const struct sandbox *sandbox, uint64_t version);

/* Append an item; as a block of a list. */
void entry_encode(struct buf *out, const struct entry *entry);
void entry_put(struct buf *items, const struct entry *entry);

/* ERR_CORRUPT. */
[[nodiscard]] int entry_decode(struct bytes item, struct entry *ret_entry);

/* Reads the next block of a list. ERR_NOT_FOUND at the end; ERR_CORRUPT. */
[[nodiscard]] int entry_next(struct cursor *items, struct entry *ret_entry);

/* Returns whether `a` replaces `b`. */
static inline bool entry_is_newer(const struct entry *a, const struct entry *b)
{
    return a->version != b->version ? a->version > b->version
                                    : a->is_tombstone && !b->is_tombstone;
}

/* Returns whether the newest item of an id stands for an evicted sandbox. */
bool entry_is_evicted(const struct registry *registry,
                      const struct entry *entry);

/* The same for an item that was the newest at `epoch`. */
bool entry_is_still_evicted(const struct registry *registry,
                            const struct entry *entry, uint64_t epoch);

/* The hash never changes. */
uint64_t entry_hash(struct bytes item);

/* Returns where the state is now; without replicas if that is unknown. */
struct replica_set entry_replica_set(const struct registry *registry,
                                     const struct entry *entry);

/* Returns a sleeping sandbox that is in no table, for code that describes
 * sandboxes. It borrows from the entry and the registry, and has no alarm. */
struct sandbox entry_sandbox(const struct registry *registry,
                             const struct entry *entry);

bool entry_is_lock(const struct entry *entry);

/* Returns whether apply_recover_loaded() has yet to change the sandbox. */
bool entry_follows_recovery(const struct registry *registry,
                            const struct entry *entry);

#endif
