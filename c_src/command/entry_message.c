/* SPDX-License-Identifier: Apache-2.0
 * Encodes and decodes the messages about entries, and merges the pages that
 * several stores have returned for one request. */
#include "command/entry_message.h"

#include "base/ensure.h"
#include "base/err.h"

enum { TAG_REQUEST = 130, TAG_ANSWER = 131 };

/* By their number in a message. The last stands for all other errors. */
static const int statuses[] = {0, ERR_BUSY, ERR_NO_SPACE, ERR_CORRUPT, ERR_IO};
enum { STATUS_LAST = sizeof(statuses) / sizeof(statuses[0]) - 1 };

const struct entries_traits entries_traits[ENTRIES_KINDS] = {
    [ENTRIES_READ] = {.handler = ENTRIES_BY_ID_READER},
    [ENTRIES_SCAN] = {.handler = ENTRIES_BY_PAGE_READER},
    [ENTRIES_BUCKET] = {.handler = ENTRIES_BY_PAGE_READER},
    [ENTRIES_ALARMS] = {.handler = ENTRIES_BY_PAGE_READER},
    [ENTRIES_CHANGES] = {.handler = ENTRIES_BY_PAGE_READER},
    [ENTRIES_WRITE] = {.handler = ENTRIES_BY_WRITER},
    [ENTRIES_FETCH] = {.handler = ENTRIES_BY_STATE_STORE},
    [ENTRIES_REPORT] = {.handler = ENTRIES_BY_LOOP},
    [ENTRIES_UNCHECKED] = {.handler = ENTRIES_BY_PAGE_READER,
                           .is_local = true,
                           .counts_damage = true},
    [ENTRIES_SALVAGE] = {.handler = ENTRIES_BY_PAGE_READER,
                         .is_local = true,
                         .counts_damage = true},
    [ENTRIES_SCRUB] = {.handler = ENTRIES_BY_PAGE_READER,
                       .is_local = true,
                       .counts_damage = true},
    [ENTRIES_UNCHECK] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_CHECKED] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_MERGE] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_MEND] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_SAVE] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_WIPE] = {.handler = ENTRIES_BY_WRITER, .is_local = true},
    [ENTRIES_INVENTORY] = {.handler = ENTRIES_BY_STATE_STORE, .is_local = true},
};

/* All kinds have the same layout on the wire, and put their own fields into
 * these slots. A slot that a kind doesn't use is 0. */
struct slots {
    bool flag;
    uint64_t first;
    uint64_t second;
    uint64_t third;
    struct entry_store_view store; /* without its position */
};

struct wire {
    enum entries_kind kind;
    uint32_t limit;
    uint64_t ticket;
    uint64_t epoch;
    struct slots slots;
    struct bytes id;
    struct bytes prefix;
};

static const struct field wire_fields[] = {
    FIELD_U8_IN(wire, kind, 0, ENTRIES_KINDS - 1),
    FIELD_BOOL(wire, slots.flag),
    FIELD_U32_IN(wire, limit, 0, ENTRIES_PAGE_MAX),
    FIELD_U64(wire, ticket),
    FIELD_U64(wire, epoch),
    FIELD_U64(wire, slots.first),
    FIELD_U64(wire, slots.second),
    FIELD_U64(wire, slots.third),
    FIELD_U64(wire, slots.store.instance),
    FIELD_U64(wire, slots.store.changes),
    FIELD_U64(wire, slots.store.digest),
    FIELD_U64(wire, slots.store.synced),
    FIELD_U64(wire, slots.store.horizon),
    FIELD_BYTES(wire, id, 0, REGISTRY_ID_SIZE_MAX),
    FIELD_BYTES(wire, prefix, 0, REGISTRY_ID_SIZE_MAX + 1),
    {0},
};

static const struct field cursor_fields[] = {
    FIELD_U64(entry_cursor, member),
    FIELD_U64(entry_cursor, instance),
    FIELD_U64(entry_cursor, change),
    {0},
};

const struct field entry_progress_fields[] = {
    FIELD_U64(entry_progress, applied),
    FIELD_U64(entry_progress, synced),
    FIELD_U64(entry_progress, horizon),
    FIELD_ARRAY(entry_progress, cursors, cursor_fields),
    {0},
};

const struct field entry_fetch_fields[] = {
    FIELD_BYTES(entry_fetch, id, 1, STATE_ID_SIZE_MAX),
    FIELD_U64(entry_fetch, created_epoch),
    FIELD_U64(entry_fetch, known.replica_set),
    FIELD_U64(entry_fetch, known.version.epoch),
    FIELD_U64(entry_fetch, known.version.seq),
    FIELD_U64(entry_fetch, known.ballot),
    {0},
};

bool entry_message_is(struct bytes bytes)
{
    return bytes.size > 0 &&
           (bytes.data[0] == TAG_REQUEST || bytes.data[0] == TAG_ANSWER);
}

static struct slots slots_of_request(const struct entry_message *request)
{
    switch (request->kind) {
    case ENTRIES_READ:
        return (struct slots){.first = request->read.is_repair ? 1 : 0};
    case ENTRIES_SCAN:
        return (struct slots){.flag = request->scan.only_marked,
                              .first = request->scan.old_cursor};
    case ENTRIES_BUCKET:
        return (struct slots){.first = request->bucket.number};
    case ENTRIES_ALARMS:
        return (struct slots){.first = request->alarms.after_ms,
                              .second = request->alarms.until_ms};
    case ENTRIES_CHANGES:
        return (struct slots){.first = request->changes.after};
    case ENTRIES_WRITE:
        return (struct slots){.first = request->write.position_min};
    case ENTRIES_FETCH:
        return (struct slots){.first = request->fetch.wants_values ? 1 : 0,
                              .second = request->fetch.entry_version};
    case ENTRIES_REPORT:
        return (struct slots){.flag = request->report.has_writes,
                              .first = request->report.applied,
                              .second = request->report.compared,
                              .third = request->report.failed_sets,
                              .store.synced = request->report.synced};
    case ENTRIES_WIPE:
        return (struct slots){.first = request->wipe.horizon};
    case ENTRIES_UNCHECKED:
    case ENTRIES_SALVAGE:
    case ENTRIES_SCRUB:
    case ENTRIES_UNCHECK:
    case ENTRIES_CHECKED:
    case ENTRIES_MERGE:
    case ENTRIES_MEND:
    case ENTRIES_SAVE:
    case ENTRIES_INVENTORY:
        break;
    }
    return (struct slots){0};
}

static void take_request(const struct slots *slots,
                         struct entry_message *request)
{
    switch (request->kind) {
    case ENTRIES_READ:
        request->read.is_repair = slots->first != 0;
        break;
    case ENTRIES_SCAN:
        request->scan.old_cursor = slots->first;
        request->scan.only_marked = slots->flag;
        break;
    case ENTRIES_BUCKET:
        request->bucket.number = slots->first;
        break;
    case ENTRIES_ALARMS:
        request->alarms.after_ms = slots->first;
        request->alarms.until_ms = slots->second;
        break;
    case ENTRIES_CHANGES:
        request->changes.after = slots->first;
        break;
    case ENTRIES_WRITE:
        request->write.position_min = slots->first;
        break;
    case ENTRIES_FETCH:
        request->fetch.wants_values = slots->first != 0;
        request->fetch.entry_version = slots->second;
        break;
    case ENTRIES_REPORT:
        request->report = (struct entry_report){.has_writes = slots->flag,
                                                .applied = slots->first,
                                                .compared = slots->second,
                                                .failed_sets = slots->third,
                                                .synced = slots->store.synced};
        break;
    case ENTRIES_WIPE:
        request->wipe.horizon = slots->first;
        break;
    case ENTRIES_UNCHECKED:
    case ENTRIES_SALVAGE:
    case ENTRIES_SCRUB:
    case ENTRIES_UNCHECK:
    case ENTRIES_CHECKED:
    case ENTRIES_MERGE:
    case ENTRIES_MEND:
    case ENTRIES_SAVE:
    case ENTRIES_INVENTORY:
        break;
    }
}

static struct slots slots_of_answer(const struct entry_message *answer)
{
    return (struct slots){
        .flag = answer->kind == ENTRIES_WRITE ? answer->is_behind
                                              : answer->has_more,
        .first = answer->kind == ENTRIES_CHANGES ? answer->last_change
                                                 : answer->damaged_count,
        .second = answer->store.position,
        .store = answer->store};
}

static void take_answer(const struct slots *slots, struct entry_message *answer)
{
    answer->store = slots->store;
    answer->store.position = slots->second;
    if (answer->kind == ENTRIES_WRITE) {
        answer->is_behind = slots->flag;
    } else {
        answer->has_more = slots->flag;
    }
    if (answer->kind == ENTRIES_CHANGES) {
        answer->last_change = slots->first;
    } else {
        answer->damaged_count = slots->first;
    }
}

void entry_message_encode(struct buf *out, const struct entry_message *message)
{
    const struct wire wire = {.kind = message->kind,
                              .limit = message->limit,
                              .ticket = message->ticket,
                              .epoch = message->epoch,
                              .slots = message->is_answer
                                           ? slots_of_answer(message)
                                           : slots_of_request(message),
                              .id = message->id,
                              .prefix = message->prefix};
    uint8_t status = 0;

    while (status < STATUS_LAST && statuses[status] != message->rv) {
        status++;
    }
    buf_put_u8(out, message->is_answer ? TAG_ANSWER : TAG_REQUEST);
    buf_put_u8(out, status);
    fields_put(out, wire_fields, &wire);
    buf_put_bytes(out, message->items);
}

int entry_message_decode(struct bytes bytes, struct entry_message *ret_message)
{
    struct fields fields = fields_of(bytes);
    bool is_answer = take_u8(&fields) == TAG_ANSWER;
    uint8_t status = take_u8(&fields);
    struct wire wire = {0};
    struct bytes items;

    fields_take(&fields, wire_fields, &wire);
    items = take_rest(&fields);
    if (!fields_end(&fields) || !entry_message_is(bytes) ||
        status > STATUS_LAST ||
        (items.size > (size_t)2 * ENTRIES_PAGE_SIZE &&
         !(is_answer && entries_kind_is_for_states(wire.kind)))) {
        return ERR_MALFORMED;
    }
    *ret_message = (struct entry_message){.kind = wire.kind,
                                          .is_answer = is_answer,
                                          .rv = statuses[status],
                                          .limit = wire.limit,
                                          .ticket = wire.ticket,
                                          .epoch = wire.epoch,
                                          .id = wire.id,
                                          .prefix = wire.prefix,
                                          .items = items};
    if (is_answer) {
        take_answer(&wire.slots, ret_message);
    } else {
        take_request(&wire.slots, ret_message);
    }
    return 0;
}

/* --- Pages ---------------------------------------------------------------- */

struct reader {
    struct cursor rest;
    struct entry entry;
    bool is_over;
};

static int compare(const struct entry_message *request, const struct entry *a,
                   const struct entry *b)
{
    return request->kind == ENTRIES_ALARMS && a->alarm_ms != b->alarm_ms
               ? u64_compare(a->alarm_ms, b->alarm_ms)
               : bytes_compare(a->id, b->id);
}

static int advance(const struct entry_message *request, struct reader *reader)
{
    const struct entry last = reader->entry;
    int rv = entry_next(&reader->rest, &reader->entry);

    reader->is_over = rv != 0;
    if (rv != 0) {
        return rv == ERR_NOT_FOUND ? 0 : rv;
    }
    if (request->kind == ENTRIES_READ) {
        return last.item.size == 0 && bytes_equal(reader->entry.id, request->id)
                   ? 0
                   : ERR_CORRUPT;
    }
    return compare(request, &reader->entry, &last) > 0 ? 0 : ERR_CORRUPT;
}

static const struct entry *first_of(const struct entry_message *request,
                                    const struct reader *readers, size_t count)
{
    const struct entry *first = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct entry *entry = &readers[i].entry;
        int order = first == NULL ? -1 : compare(request, entry, first);

        if (!readers[i].is_over &&
            (order < 0 || (order == 0 && entry_is_newer(entry, first)))) {
            first = entry;
        }
    }
    return first;
}

int entry_pages_merge(const struct entry_message *request,
                      const struct entry_page *pages, size_t count,
                      struct buf *out, bool *ret_has_more)
{
    struct reader readers[REPLICA_SET_SIZE_MAX] = {0};
    uint64_t after_ms =
        request->kind == ENTRIES_ALARMS ? request->alarms.after_ms : 0;
    const struct entry *first;
    uint32_t taken = 0;
    int rv = 0;

    ensure(count <= REPLICA_SET_SIZE_MAX);
    *ret_has_more = false;
    for (size_t i = 0; rv == 0 && i < count; i++) {
        readers[i] =
            (struct reader){.rest = cursor_of(pages[i].items),
                            .entry = {.id = request->id, .alarm_ms = after_ms}};
        rv = pages[i].has_more && pages[i].items.size == 0
                 ? ERR_CORRUPT
                 : advance(request, &readers[i]);
    }
    while (rv == 0 && !*ret_has_more &&
           (first = first_of(request, readers, count)) != NULL) {
        const struct entry entry = *first;
        bool is_full;

        buf_put_block(out, entry.item);
        is_full = ++taken >= request->limit || out->size >= ENTRIES_PAGE_SIZE;
        for (size_t i = 0; rv == 0 && i < count; i++) {
            if (!readers[i].is_over &&
                compare(request, &readers[i].entry, &entry) == 0) {
                rv = advance(request, &readers[i]);
            }
            if (readers[i].is_over ? pages[i].has_more : is_full) {
                *ret_has_more = true;
            }
        }
    }
    return rv != 0 ? rv : buf_error(out);
}
