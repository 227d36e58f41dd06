/* SPDX-License-Identifier: Apache-2.0
 * Encodes and decodes entries and tombstones (entry.h), and converts between an
 * entry and the sandbox that it stands for. */
#include "command/entry.h"

#include "base/crc32c.h"
#include "base/fields.h"
#include "registry/alarms.h"
#include "registry/options.h"
#include "registry/outbox.h"
#include "registry/releases.h"

enum { KIND_ENTRY = 1, KIND_TOMBSTONE = 2, CRC_SIZE = 4 };
enum {
    NEVER_RAN = 1,
    HAS_CHANGED = 2,
    IN_DATABASE = 4,
    HAS_STATE = 8, /* since cluster version 6 */
    ALL_FLAGS = 15,
};

static const struct field entry_fields[] = {
    FIELD_U64_IN(entry, alarm_ms, 0, ALARM_UNREAD - 1),
    FIELD_U64(entry, epoch),
    FIELD_U64(entry, set),
    FIELD_U64(entry, replica_set),
    FIELD_U64(entry, deployment),
    {0},
};

/* A finished deployment means nothing to a sleeping sandbox. */
struct entry entry_of_sandbox(const struct registry *registry,
                              const struct sandbox *sandbox, uint64_t version)
{
    const struct evicted_set *set = evicted_set_for(registry, sandbox);
    const struct deployment *deployment =
        releases_deployment(registry, sandbox->deployment);
    bool is_over =
        deployment == NULL || deployment->phase == DEPLOYMENT_FINISHED;

    return (struct entry){.id = sandbox->id,
                          .version = version,
                          .never_ran = sandbox->never_ran,
                          .has_changed = sandbox->has_changed,
                          .has_state = sandbox->has_state,
                          .store = evicted_store_of(sandbox),
                          .alarm_ms = registry_alarm_ms(registry, sandbox),
                          .epoch = sandbox->epoch,
                          .set = set == NULL ? 0 : set->id,
                          .replica_set = sandbox->replica_set,
                          .deployment = is_over ? 0 : sandbox->deployment,
                          .record =
                              backup_record_of_sandbox(registry, sandbox)};
}

void entry_encode(struct buf *out, const struct entry *entry)
{
    size_t start = out->size;

    buf_put_u8(out, entry->is_tombstone ? KIND_TOMBSTONE : KIND_ENTRY);
    buf_put_u64(out, entry->version);
    if (entry->is_tombstone) {
        buf_put_block(out, entry->id);
    } else {
        fields_put(out, entry_fields, entry);
        buf_put_u8(
            out,
            (uint8_t)((entry->never_ran ? NEVER_RAN : 0) |
                      (entry->has_changed ? HAS_CHANGED : 0) |
                      (entry->has_state ? HAS_STATE : 0) |
                      (entry->store == ENTRIES_DATABASE ? IN_DATABASE : 0)));
        backup_record_encode(out, &entry->record);
    }
    if (buf_error(out) == 0) {
        buf_put_u32(out,
                    crc32c(0, bytes_of(out->data + start, out->size - start)));
    }
}

void entry_put(struct buf *items, const struct entry *entry)
{
    size_t begin = block_begin(items);

    entry_encode(items, entry);
    block_end(items, begin);
}

static void take_entry(struct fields *fields, struct entry *entry)
{
    uint8_t flags;

    fields_take(fields, entry_fields, entry);
    flags = take_u8(fields);
    entry->never_ran = (flags & NEVER_RAN) != 0;
    entry->has_changed = (flags & HAS_CHANGED) != 0;
    entry->has_state = (flags & HAS_STATE) != 0;
    entry->store =
        (flags & IN_DATABASE) != 0 ? ENTRIES_DATABASE : ENTRIES_MEMBERS;
    fields_require(fields, flags <= ALL_FLAGS &&
                               backup_record_decode(take_rest(fields),
                                                    &entry->record) == 0 &&
                               entry->record.kind == BACKUP_SANDBOX);
    entry->id = entry->record.id;
}

int entry_decode(struct bytes item, struct entry *ret_entry)
{
    struct bytes body =
        bytes_of(item.data, item.size - size_min(item.size, CRC_SIZE));
    struct fields fields = fields_of(body);
    struct entry entry = {.item = item};
    uint8_t kind = take_u8(&fields);

    if (body.size == 0 ||
        crc32c(0, body) != big_endian_get(item.data + body.size, CRC_SIZE)) {
        return ERR_CORRUPT;
    }
    entry.version = take_u64(&fields);
    entry.is_tombstone = kind == KIND_TOMBSTONE;
    if (entry.is_tombstone) {
        entry.id = take_block(&fields, 1, REGISTRY_ID_SIZE_MAX);
    } else if (fields_require(&fields, kind == KIND_ENTRY)) {
        take_entry(&fields, &entry);
    }
    if (!fields_end(&fields)) {
        return ERR_CORRUPT;
    }
    *ret_entry = entry;
    return 0;
}

int entry_next(struct cursor *items, struct entry *ret_entry)
{
    struct bytes item;

    if (cursor_left(items) == 0) {
        return ERR_NOT_FOUND;
    }
    return cursor_block(items, &item) == 0 ? entry_decode(item, ret_entry)
                                           : ERR_CORRUPT;
}

bool entry_is_evicted(const struct registry *registry,
                      const struct entry *entry)
{
    const struct bucket *bucket;

    if (entry->is_tombstone || !evicted_may_have(registry, entry->id)) {
        return false;
    }
    bucket =
        &registry->evicted->buckets[entry->store][evicted_bucket_of(entry->id)];
    return !bucket_is_empty(bucket) && entry->version >= bucket->floor;
}

bool entry_is_still_evicted(const struct registry *registry,
                            const struct entry *entry, uint64_t epoch)
{
    return entry_is_evicted(registry, entry) &&
           evicted_is_current(registry, entry->id, epoch);
}

uint64_t entry_hash(struct bytes item)
{
    static const uint64_t seed[2] = {0, 1};

    return map_hash(seed, item);
}

struct replica_set entry_replica_set(const struct registry *registry,
                                     const struct entry *entry)
{
    const struct evicted_set *set =
        entry->set == 0 ? NULL : evicted_set(registry, entry->set);
    struct replica_set found = {.created_epoch = entry->record.created_epoch,
                                .number = entry->replica_set};

    if (set != NULL) {
        found.number =
            set->number > entry->version ? set->number : entry->replica_set;
        found.replicas = set->replicas;
        found.count = set->count;
        found.wanted = set->wanted;
    }
    return found;
}

struct sandbox entry_sandbox(const struct registry *registry,
                             const struct entry *entry)
{
    const struct replica_set set = entry_replica_set(registry, entry);
    struct sandbox sandbox = {.id = entry->id,
                              .spec = entry->record.sandbox.spec,
                              .options = entry->record.sandbox.options,
                              .replicas = set.replicas,
                              .created_epoch = set.created_epoch,
                              .epoch = entry->epoch,
                              .replica_set = set.number,
                              .deployment = entry->deployment,
                              .need = entry->record.sandbox.need,
                              .status = SANDBOX_SLEEPING,
                              .replicas_wanted = set.wanted & 0xfU,
                              .priority = entry->record.sandbox.priority,
                              .replica_count = set.count,
                              .is_pinned = entry->record.sandbox.is_pinned,
                              .has_changed = entry->has_changed,
                              .has_state = entry->has_state,
                              .has_run = entry->record.sandbox.has_run,
                              .never_ran = entry->never_ran};

    sandbox.mode = registry_mode_of(sandbox.options);
    options_note_chain(&sandbox);
    return sandbox;
}

bool entry_is_lock(const struct entry *entry)
{
    return options_are_of_lock(entry->record.sandbox.options);
}

bool entry_follows_recovery(const struct registry *registry,
                            const struct entry *entry)
{
    const struct evicted_set *set = evicted_set(registry, entry->set);

    return set != NULL && set->recovered != 0 &&
           (set->is_lost || entry_sandbox(registry, entry).has_timers ||
            options_have_outbox(entry->record.sandbox.options));
}
