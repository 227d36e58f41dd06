/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_extras.h"

#include "command/apply.h"
#include "command/backups_extra.h"
#include "command/database_extra.h"
#include "command/releases_record.h"
#include "command/snapshot_record.h"
#include "registry/alarms.h"
#include "registry/tables.h"
#include "registry/troubles.h"

enum { HEAD_SIZE = 1 + 4 }; /* bytes of a tag and a length */

/* --- The cluster ---------------------------------------------------------- */

static void put_first_epoch(const struct command_machine *machine,
                            struct buf *bytes, const void *item)
{
    (void)item;
    if (machine->first_epoch != 0) {
        buf_put_u64(bytes, machine->first_epoch);
    }
}

static int take_first_epoch(struct command_machine *machine,
                            struct fields *fields, void *item)
{
    (void)item;
    machine->first_epoch = take_u64(fields);
    return machine->first_epoch == 0 ? ERR_MALFORMED : 0;
}

static struct bytes take_rest(struct fields *fields)
{
    struct bytes rest = bytes_of(NULL, 0);

    fields->rv =
        cursor_take(&fields->cursor, cursor_left(&fields->cursor), &rest);
    return rest;
}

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

static void put_loss_tags(const struct command_machine *machine,
                          struct buf *bytes, const void *item)
{
    const struct command_loss_tags *tags = &machine->loss_tags;

    (void)item;
    if (tags->last != 0) {
        buf_put_u8(bytes, tags->last);
        buf_put(bytes, tags->outlived, sizeof(tags->outlived));
    }
}

static int take_loss_tags(struct command_machine *machine,
                          struct fields *fields, void *item)
{
    struct command_loss_tags *tags = &machine->loss_tags;

    (void)item;
    tags->last = take_u8(fields);
    for (size_t i = 0; i < sizeof(tags->outlived); i++) {
        tags->outlived[i] = take_u8(fields);
    }
    return tags->last == 0 ? ERR_MALFORMED : 0;
}

static void put_takeover(const struct command_machine *machine,
                         struct buf *bytes, const void *item)
{
    const struct takeover *takeover = &machine->takeover;

    (void)item;
    if ((takeover->number | takeover->cancelled | takeover->leavers[0]) == 0) {
        return;
    }
    buf_put_u64(bytes, takeover->number);
    buf_put_u64(bytes, takeover->from);
    buf_put_u64(bytes, takeover->to);
    buf_put_u64(bytes, takeover->cancelled);
    for (size_t i = 0; i < TAKEOVER_LEAVERS_MAX; i++) {
        buf_put_u64(bytes, takeover->leavers[i]);
    }
}

static int take_takeover(struct command_machine *machine, struct fields *fields,
                         void *item)
{
    struct takeover *takeover = &machine->takeover;

    (void)item;
    takeover->number = take_u64(fields);
    takeover->from = take_u64(fields);
    takeover->to = take_u64(fields);
    takeover->cancelled = take_u64(fields);
    for (size_t i = 0; i < TAKEOVER_LEAVERS_MAX; i++) {
        takeover->leavers[i] = take_u64(fields);
    }
    return (takeover->number == 0) == (takeover->from == 0) &&
                   (takeover->number == 0) == (takeover->to == 0)
               ? 0
               : ERR_MALFORMED;
}

/* The last column is the largest size of the value, in bytes. The encodings of
 * the two structures add at most the lengths of three names. */
#define MACHINE_EXTRAS(ROW)                                                   \
    ROW(10, put_first_epoch, take_first_epoch, 8)                             \
    ROW(20, backups_extra_put, backups_extra_take,                            \
        sizeof(struct backups) + 12)                                          \
    ROW(30, put_loss_tags, take_loss_tags, sizeof(struct command_loss_tags))  \
    ROW(60, put_releases, take_releases, RELEASE_TABLE_SIZE_MAX)              \
    ROW(70, put_revocations, take_revocations, 4 + REVOCATIONS_SIZE_MAX)      \
    ROW(80, database_extra_put, database_extra_take, sizeof(struct database)) \
    ROW(100, put_takeover, take_takeover, sizeof(struct takeover))            \
    ROW(115, repositories_extra_put, repositories_extra_take,                 \
        sizeof(struct backups_repositories))

#define AS_EXTRA(tag, put, take, size_max) {tag, put, take},
const struct extra machine_extras[] = {MACHINE_EXTRAS(AS_EXTRA){0}};

#define AS_ROOM(tag, put, take, size_max) \
    uint8_t room_##tag[HEAD_SIZE + (size_max)];
_Static_assert(1 + sizeof(struct {MACHINE_EXTRAS(AS_ROOM)}) <=
                   SNAPSHOT_RECORD_SIZE_MAX,
               "all extras of the cluster fit into their one record");

/* --- Workers -------------------------------------------------------------- */

static void put_extension(const struct command_machine *machine,
                          struct buf *bytes, const void *item)
{
    const struct worker *worker = (const struct worker *)item;

    (void)machine;
    if (worker->extension_ms != 0) {
        buf_put_u32(bytes, worker->extension_ms);
    }
}

static int take_extension(struct command_machine *machine, struct fields *value,
                          void *item)
{
    uint32_t ms = take_u32(value);

    (void)machine;
    ((struct worker *)item)->extension_ms = ms;
    return ms > 0 && ms <= REGISTRY_EXTENSION_MS_MAX ? 0 : ERR_MALFORMED;
}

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

const struct extra worker_extras[] = {
    {1, put_extension, take_extension},
    {30, put_losses, take_losses},
    {60, put_offer, take_offer},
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

/* The fields of struct trouble_facts, in their order; `batch` unless it is 0.
 */
static void put_trouble(const struct command_machine *machine,
                        struct buf *bytes, const void *item)
{
    const struct sandbox *sandbox = item;
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);

    if (sandbox->is_troubled) {
        buf_put_u8(bytes, facts.crashes);
        buf_put_u8(bytes, facts.restarts);
        buf_put_u8(bytes, facts.losses);
        buf_put_u8(bytes, facts.quick);
        buf_put_u8(bytes, facts.alone);
        buf_put_u8(bytes, facts.is_on_probation);
        buf_put_u8(bytes, facts.is_quarantined);
        buf_put_u32(bytes, facts.age_ms);
        buf_put_u32(bytes, facts.process);
    }
    if (facts.batch != 0) {
        buf_put_u32(bytes, facts.batch);
    }
}

static int take_trouble(struct command_machine *machine, struct fields *value,
                        void *item)
{
    struct sandbox *sandbox = item;
    struct trouble_facts facts = {.crashes = take_u8(value)};

    facts.restarts = take_u8(value);
    facts.losses = take_u8(value);
    facts.quick = take_u8(value);
    facts.alone = take_u8(value);
    facts.is_on_probation = take_u8(value) != 0;
    facts.is_quarantined = take_u8(value) != 0;
    facts.age_ms = take_u32(value);
    facts.process = take_u32(value);
    facts.batch = cursor_left(&value->cursor) > 0 ? take_u32(value) : 0;
    if (facts.age_ms > TROUBLE_STABLE_MS ||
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
    {30, put_start, take_start},
    {31, put_trouble, take_trouble},
    {32, put_tags, take_tags},
    {40, put_alarm, take_alarm},
    {60, put_deployment, take_deployment},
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
        row->put(machine, bytes, item);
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
    struct fields fields = {.cursor = cursor_of(bytes)};
    const struct extra *row = table;
    uint8_t last = 0;

    while (cursor_left(&fields.cursor) > 0) {
        uint8_t tag = take_u8(&fields);
        struct fields value = {
            .cursor = cursor_of(take_block(&fields, 1, bytes.size))};
        int rv;

        if (fields.rv != 0 || tag <= last) {
            return ERR_MALFORMED;
        }
        last = tag;
        while (row->tag != 0 && row->tag != tag) {
            row++;
        }
        rv = row->tag == 0 ? ERR_UNSUPPORTED : row->take(machine, &value, item);
        if (rv != 0 || !fields_end(&value)) {
            return rv != 0 ? rv : ERR_MALFORMED;
        }
    }
    return 0;
}
