/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_extras.h"

#include "command/apply.h"
#include "command/releases_record.h"
#include "command/snapshot_record.h"
#include "registry/alarms.h"
#include "registry/tables.h"
#include "registry/troubles.h"

enum { HEAD_SIZE = 1 + 4 }; /* bytes of a tag and a length */

/* --- The cluster ---------------------------------------------------------- */

static const struct field first_epoch_fields[] = {
    FIELD_U64_IN(command_machine, first_epoch, 1, UINT64_MAX),
    {0},
};

const struct field backups_result_fields[] = {
    FIELD_U64(backups_result, time_ms),
    FIELD_U64(backups_result, duration_ms),
    FIELD_U64(backups_result, sandboxes),
    FIELD_U64(backups_result, size),
    FIELD_TEXT(backups_result, name),
    FIELD_U64(backups_result, failed_ms),
    {0},
};

static const struct field backups_fields[] = {
    FIELD_U8_IN(backups, phase, 0, BACKUPS_RESTORING),
    FIELD_U64(backups, since),
    FIELD_U64(backups, run),
    FIELD_TEXT(backups, restored_name),
    FIELD_U64(backups, restored_ms),
    FIELD_U64(backups, first_ms),
    FIELD_LIST(backups, ancestors, ancestor_count, 0, u64_item),
    FIELD_ARRAY(backups, last, backups_result_fields),
    {0},
};

static void put_backups(const struct command_machine *machine,
                        struct buf *bytes, const void *item)
{
    (void)item;
    if (machine->backups.since != 0 || machine->backups.first_ms != 0) {
        fields_put(bytes, backups_fields, &machine->backups);
    }
}

static int take_backups(struct command_machine *machine, struct fields *fields,
                        void *item)
{
    struct backups *backups = &machine->backups;

    (void)item;
    fields_take(fields, backups_fields, backups);
    return backups->since != 0 || backups->first_ms != 0 ? 0 : ERR_MALFORMED;
}

const struct field backups_repository_fields[] = {
    FIELD_U64(backups_repository, id),
    FIELD_U64(backups_repository, place),
    FIELD_TEXT(backups_repository, name),
    FIELD_TEXT(backups_repository, location),
    {0},
};

static const struct field repositories_fields[] = {
    FIELD_LIST(command_machine, repositories.entries, repositories.count, 1,
               backups_repository_fields),
    {0},
};

static const struct field database_fields[] = {
    FIELD_U64_IN(command_machine, database.key, 1, UINT64_MAX),
    FIELD_U64(command_machine, database.owner),
    FIELD_U64(command_machine, database.former_owner),
    FIELD_U64(command_machine, database.generation),
    FIELD_U64(command_machine, database.server.system),
    FIELD_U32(command_machine, database.server.timeline),
    FIELD_BOOL(command_machine, database.server.is_synchronous),
    FIELD_U64(command_machine, database.beat),
    FIELD_BOOL(command_machine, database.is_suspect),
    FIELD_BOOL(command_machine, database.is_adopting),
    FIELD_U8_IN(command_machine, database.target, 0, STORE_POSTGRES),
    {0},
};

static const struct field missed_from_fields[] = {
    FIELD_U64_IN(command_machine, database.missed_from, 1, UINT64_MAX),
    {0},
};

static const struct field lease_rule_fields[] = {
    FIELD_U8_IN(command_machine, database.rule, 0, LEASE_RULE_RELEASED),
    FIELD_U64(command_machine, database.succeeded_ms),
    FIELD_BOOL(command_machine, database.was_released),
    {0},
};

static const struct field incomplete_fields[] = {
    FIELD_BOOL(command_machine, registry.is_incomplete),
    {0},
};

static const struct field locks_paused_fields[] = {
    FIELD_U64_IN(command_machine, locks_paused_epoch, 1, UINT64_MAX),
    {0},
};

static void put_releases(const struct command_machine *machine,
                         struct buf *bytes, const void *item)
{
    (void)item;
    releases_encode(bytes, machine->registry.releases);
}

static int take_releases(struct command_machine *machine, struct fields *fields,
                         void *item)
{
    (void)item;
    return machine->registry.releases != NULL
               ? ERR_MALFORMED
               : releases_decode(take_rest(fields),
                                 &machine->registry.releases);
}

static void put_revocations(const struct command_machine *machine,
                            struct buf *bytes, const void *item)
{
    (void)item;
    if (machine->revocations.count > 0) {
        buf_put_block(bytes, revocations_bytes(&machine->revocations));
    }
}

static int take_revocations(struct command_machine *machine,
                            struct fields *fields, void *item)
{
    struct bytes entries =
        take_block(fields, REVOCATION_SIZE, REVOCATIONS_SIZE_MAX);

    (void)item;
    return fields->rv != 0 ? ERR_MALFORMED
                           : revocations_add(&machine->revocations, entries, 0);
}

static const struct field loss_tags_fields[] = {
    FIELD_U8_IN(command_machine, loss_tags.last, 1, UINT8_MAX),
    FIELD_RAW(command_machine, loss_tags.outlived),
    {0},
};

static const struct field takeover_fields[] = {
    FIELD_U64(takeover, number),
    FIELD_U64(takeover, from),
    FIELD_U64(takeover, to),
    FIELD_U64(takeover, cancelled),
    FIELD_ARRAY(takeover, leavers, u64_item),
    {0},
};

static void put_takeover(const struct command_machine *machine,
                         struct buf *bytes, const void *item)
{
    const struct takeover *takeover = &machine->takeover;

    (void)item;
    if ((takeover->number | takeover->cancelled | takeover->leavers[0]) != 0) {
        fields_put(bytes, takeover_fields, takeover);
    }
}

static int take_takeover(struct command_machine *machine, struct fields *fields,
                         void *item)
{
    struct takeover *takeover = &machine->takeover;

    (void)item;
    fields_take(fields, takeover_fields, takeover);
    return (takeover->number == 0) == (takeover->from == 0) &&
                   (takeover->number == 0) == (takeover->to == 0)
               ? 0
               : ERR_MALFORMED;
}

/* The second column is the largest size of the value, in bytes. The encodings
 * of the two structures add at most the lengths of three names. */
#define MACHINE_EXTRAS(ROW)                                               \
    ROW(10, 8, .fields = first_epoch_fields)                              \
    ROW(20, sizeof(struct backups) + 12, .put = put_backups,              \
        .take = take_backups)                                             \
    ROW(30, sizeof(struct command_loss_tags), .fields = loss_tags_fields) \
    ROW(60, RELEASE_TABLE_SIZE_MAX, .put = put_releases,                  \
        .take = take_releases)                                            \
    ROW(70, 4 + REVOCATIONS_SIZE_MAX, .put = put_revocations,             \
        .take = take_revocations)                                         \
    ROW(80, sizeof(struct database), .fields = database_fields)           \
    ROW(100, sizeof(struct takeover), .put = put_takeover,                \
        .take = take_takeover)                                            \
    ROW(115, sizeof(struct backups_repositories),                         \
        .fields = repositories_fields)                                    \
    ROW(140, 8, .fields = missed_from_fields)                             \
    ROW(170, 10, .fields = lease_rule_fields)                             \
    ROW(171, 1, .fields = incomplete_fields)                              \
    ROW(180, 8, .fields = locks_paused_fields)

#define AS_EXTRA(tag, size_max, ...) {tag, __VA_ARGS__},
const struct extra machine_extras[] = {MACHINE_EXTRAS(AS_EXTRA){0}};

#define AS_ROOM(tag, size_max, ...) uint8_t room_##tag[HEAD_SIZE + (size_max)];
static_assert(1 + sizeof(struct {MACHINE_EXTRAS(AS_ROOM)}) <=
                  SNAPSHOT_RECORD_SIZE_MAX,
              "all extras of the cluster fit into their one record");

/* --- Workers -------------------------------------------------------------- */

static const struct field extension_fields[] = {
    FIELD_U32_IN(worker, extension_ms, 1, REGISTRY_EXTENSION_MS_MAX),
    {0},
};

/* ordered_epoch:64 loss_tag:8 */
static void put_losses(const struct command_machine *machine, struct buf *bytes,
                       const void *item)
{
    const struct worker *worker = item;

    (void)machine;
    if (worker->ordered_epoch != 0 || worker->loss_tag != 0) {
        buf_put_u64(bytes, worker->ordered_epoch);
        buf_put_u8(bytes, worker->loss_tag);
    }
}

static int take_losses(struct command_machine *machine, struct fields *value,
                       void *item)
{
    struct worker *worker = item;

    (void)machine;
    worker->ordered_epoch = take_u64(value);
    worker->loss_tag = take_u8(value);
    return 0;
}

static void put_offer(const struct command_machine *machine, struct buf *bytes,
                      const void *item)
{
    (void)machine;
    buf_put_bytes(bytes, ((const struct worker *)item)->releases);
}

static int take_offer(struct command_machine *machine, struct fields *value,
                      void *item)
{
    struct bytes offer = take_rest(value);

    (void)machine;
    return release_offer_is_valid(offer) ? registry_put_releases(item, offer)
                                         : ERR_MALFORMED;
}

static const struct field own_labels_fields[] = {
    FIELD_BOOL(worker, has_only_own_labels),
    {0},
};

const struct extra worker_extras[] = {
    {1, .fields = extension_fields},
    {30, .put = put_losses, .take = take_losses},
    {60, .put = put_offer, .take = take_offer},
    {61, .fields = own_labels_fields},
    {0},
};

/* --- Sandboxes ------------------------------------------------------------ */

/* started_tick:32 was_lost:8 */
static void put_start(const struct command_machine *machine, struct buf *bytes,
                      const void *item)
{
    const struct sandbox *sandbox = item;

    (void)machine;
    if (sandbox->item.started_tick != 0 || sandbox->was_lost) {
        buf_put_u32(bytes, sandbox->item.started_tick);
        buf_put_u8(bytes, sandbox->was_lost);
    }
}

static int take_start(struct command_machine *machine, struct fields *value,
                      void *item)
{
    struct sandbox *sandbox = item;

    (void)machine;
    sandbox->item.started_tick = take_u32(value) & TROUBLE_TICK_MAX;
    sandbox->was_lost = take_u8(value) != 0;
    return 0;
}

/* `batch` follows unless it and `trial` are 0; then `trial` unless it is 0. */
static const struct field trouble_fields[] = {
    FIELD_U8(trouble_facts, crashes),
    FIELD_U8(trouble_facts, restarts),
    FIELD_U8(trouble_facts, losses),
    FIELD_U8(trouble_facts, quick),
    FIELD_U8(trouble_facts, alone),
    FIELD_BOOL(trouble_facts, is_on_probation),
    FIELD_BOOL(trouble_facts, is_quarantined),
    FIELD_U32_IN(trouble_facts, age_ms, 0, TROUBLE_STABLE_MS),
    FIELD_U32(trouble_facts, process),
    {0},
};

static void put_trouble(const struct command_machine *machine,
                        struct buf *bytes, const void *item)
{
    const struct sandbox *sandbox = item;
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);

    if (sandbox->is_troubled) {
        fields_put(bytes, trouble_fields, &facts);
    }
    if (facts.batch != 0 || facts.trial != TRIAL_NONE) {
        buf_put_u32(bytes, facts.batch);
    }
    if (facts.trial != TRIAL_NONE) {
        buf_put_u8(bytes, facts.trial);
    }
}

static int take_trouble(struct command_machine *machine, struct fields *value,
                        void *item)
{
    struct sandbox *sandbox = item;
    struct trouble_facts facts = {0};

    fields_take(value, trouble_fields, &facts);
    facts.batch = fields_more(value) ? take_u32(value) : 0;
    facts.trial = fields_more(value) ? take_u8(value) : TRIAL_NONE;
    if (value->rv != 0 || facts.trial > TRIAL_USED ||
        facts.trial == (facts.is_quarantined ? TRIAL_RUNNING : TRIAL_DUE) ||
        (facts.is_quarantined && sandbox->status != SANDBOX_FAILED)) {
        return ERR_MALFORMED;
    }
    return registry_put_facts(&machine->registry, sandbox, facts);
}

/* loss_tag:8, and the tags of its facts if it has a record. */
static void put_tags(const struct command_machine *machine, struct buf *bytes,
                     const void *item)
{
    static const uint8_t none[TROUBLE_TAGS] = {0};
    const struct sandbox *sandbox = item;
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);

    if (sandbox->loss_tag != 0 || memcmp(facts.tags, none, sizeof(none)) != 0) {
        buf_put_u8(bytes, sandbox->loss_tag);
        buf_put(bytes, facts.tags, sandbox->is_troubled ? TROUBLE_TAGS : 0);
    }
}

static int take_tags(struct command_machine *machine, struct fields *value,
                     void *item)
{
    struct sandbox *sandbox = item;
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);

    sandbox->loss_tag = take_u8(value);
    for (size_t i = 0; sandbox->is_troubled && i < TROUBLE_TAGS; i++) {
        facts.tags[i] = take_u8(value);
    }
    return registry_put_facts(&machine->registry, sandbox, facts);
}

static void put_alarm(const struct command_machine *machine, struct buf *bytes,
                      const void *item)
{
    uint64_t at_ms = registry_alarm_ms(&machine->registry, item);

    if (at_ms != 0 && !COMMAND_IS_MUTATED(ALARM_LOST)) {
        buf_put_u64(bytes, at_ms);
    }
}

static int take_alarm(struct command_machine *machine, struct fields *value,
                      void *item)
{
    struct sandbox *sandbox = item;
    uint64_t at_ms = take_u64(value);

    return at_ms == 0 || sandbox->status != SANDBOX_SLEEPING
               ? ERR_MALFORMED
               : registry_set_alarm(&machine->registry, sandbox, at_ms);
}

/* The store that may have its entry. */
static void put_mark(const struct command_machine *machine, struct buf *bytes,
                     const void *item)
{
    const struct sandbox *sandbox = item;

    (void)machine;
    if (sandbox->is_marked) {
        buf_put_u8(bytes, sandbox->is_marked_in_database);
    }
}

static int take_mark(struct command_machine *machine, struct fields *value,
                     void *item)
{
    struct sandbox *sandbox = item;

    sandbox->is_marked = true;
    sandbox->is_marked_in_database = take_u8(value) != 0;
    return machine->registry.evicted != NULL ? 0 : ERR_MALFORMED;
}

static void put_saved(const struct command_machine *machine, struct buf *bytes,
                      const void *item)
{
    (void)machine;
    if (((const struct sandbox *)item)->has_state) {
        buf_put_u8(bytes, 1);
    }
}

static int take_saved(struct command_machine *machine, struct fields *value,
                      void *item)
{
    (void)machine;
    ((struct sandbox *)item)->has_state = true;
    return take_u8(value) == 1 ? 0 : ERR_MALFORMED;
}

static void put_deployment(const struct command_machine *machine,
                           struct buf *bytes, const void *item)
{
    const struct sandbox *sandbox = item;

    (void)machine;
    if (sandbox->deployment != 0) {
        buf_put_u64(bytes, sandbox->deployment);
    }
}

static int take_deployment(struct command_machine *machine,
                           struct fields *value, void *item)
{
    struct sandbox *sandbox = item;

    (void)machine;
    sandbox->deployment = take_u64(value);
    return sandbox->deployment != 0 && sandbox->has_app ? 0 : ERR_MALFORMED;
}

const struct extra sandbox_extras[] = {
    {30, .put = put_start, .take = take_start},
    {31, .put = put_trouble, .take = take_trouble},
    {32, .put = put_tags, .take = take_tags},
    {40, .put = put_alarm, .take = take_alarm},
    {45, .put = put_mark, .take = take_mark},
    {46, .put = put_saved, .take = take_saved},
    {60, .put = put_deployment, .take = take_deployment},
    {0},
};

/* --- Encoding ------------------------------------------------------------- */

void extras_put(const struct command_machine *machine, struct buf *bytes,
                const struct extra *table, const void *item)
{
    for (const struct extra *row = table; row->tag != 0; row++) {
        size_t start = bytes->size;

        buf_put_u8(bytes, row->tag);
        buf_put_u32(bytes, 0);
        if (row->fields == NULL) {
            row->put(machine, bytes, item);
        } else if (field_value(row->fields, item) != 0) {
            fields_put(bytes, row->fields, item);
        }
        if (buf_error(bytes) != 0) {
            return;
        }
        if (bytes->size == start + HEAD_SIZE) {
            bytes->size = start;
        } else {
            buf_patch_u32(bytes, start + 1,
                          (uint32_t)(bytes->size - start - HEAD_SIZE));
        }
    }
}

int extras_take(struct command_machine *machine, struct bytes bytes,
                const struct extra *table, void *item)
{
    struct fields fields = fields_of(bytes);
    const struct extra *row = table;
    uint8_t last = 0;

    while (cursor_left(&fields.cursor) > 0) {
        uint8_t tag = take_u8(&fields);
        struct fields value = fields_of(take_block(&fields, 1, bytes.size));
        int rv = 0;

        if (fields.rv != 0 || tag <= last) {
            return ERR_MALFORMED;
        }
        last = tag;
        while (row->tag != 0 && row->tag != tag) {
            row++;
        }
        if (row->fields != NULL) {
            fields_take(&value, row->fields, item);
        } else {
            rv = row->tag == 0 ? ERR_UNSUPPORTED
                               : row->take(machine, &value, item);
        }
        if (rv != 0 || !fields_end(&value)) {
            return rv != 0 ? rv : ERR_MALFORMED;
        }
    }
    return 0;
}
