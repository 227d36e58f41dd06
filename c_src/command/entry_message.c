/* SPDX-License-Identifier: Apache-2.0 */
#include "command/entry_message.h"

#include "base/ensure.h"
#include "base/err.h"

enum { TAG_REQUEST = 130, TAG_ANSWER = 131 };

/* By their number in a message. The last stands for all other errors. */
static const int statuses[] = {0, ERR_BUSY, ERR_NO_SPACE, ERR_CORRUPT, ERR_IO};
enum { STATUS_LAST = sizeof(statuses) / sizeof(statuses[0]) - 1 };

static const struct field message_fields[] = {
    FIELD_U8_IN(entry_message, kind, 0, ENTRIES_KINDS - 1),
    FIELD_BOOL(entry_message, has_more),
    FIELD_U32_IN(entry_message, limit, 0, ENTRIES_PAGE_MAX),
    FIELD_U64(entry_message, ticket),
    FIELD_U64(entry_message, epoch),
    FIELD_U64(entry_message, number),
    FIELD_U64(entry_message, until),
    FIELD_U64(entry_message, sets),
    FIELD_U64(entry_message, instance),
    FIELD_U64(entry_message, changes),
    FIELD_U64(entry_message, digest),
    FIELD_U64(entry_message, synced),
    FIELD_U64(entry_message, horizon),
    FIELD_BYTES(entry_message, id, 0, REGISTRY_ID_SIZE_MAX),
    FIELD_BYTES(entry_message, prefix, 0, REGISTRY_ID_SIZE_MAX + 1),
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

bool entry_message_is_answer(struct bytes bytes)
{
    return bytes.size > 0 && bytes.data[0] == TAG_ANSWER;
}

bool entry_message_is(struct bytes bytes)
{
    return bytes.size > 0 &&
           (bytes.data[0] == TAG_REQUEST || bytes.data[0] == TAG_ANSWER);
}

void entry_message_encode(struct buf *out, const struct entry_message *message)
{
    uint8_t status = 0;

    while (status < STATUS_LAST && statuses[status] != message->rv) {
        status++;
    }
    buf_put_u8(out, message->is_answer ? TAG_ANSWER : TAG_REQUEST);
    buf_put_u8(out, status);
    fields_put(out, message_fields, message);
    buf_put_bytes(out, message->items);
}

int entry_message_decode(struct bytes bytes, struct entry_message *ret_message)
{
    struct fields fields = fields_of(bytes);
    struct entry_message message = {.is_answer =
                                        take_u8(&fields) == TAG_ANSWER};
    uint8_t status = take_u8(&fields);

    fields_take(&fields, message_fields, &message);
    message.items = take_rest(&fields);
    if (!fields_end(&fields) || !entry_message_is(bytes) ||
        status > STATUS_LAST ||
        (message.items.size > (size_t)2 * ENTRIES_PAGE_SIZE &&
         !(message.is_answer && entries_kind_is_for_states(message.kind)))) {
        return ERR_MALFORMED;
    }
    message.rv = statuses[status];
    *ret_message = message;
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
    const struct entry *first;
    uint32_t taken = 0;
    int rv = 0;

    ensure(count <= REPLICA_SET_SIZE_MAX);
    *ret_has_more = false;
    for (size_t i = 0; rv == 0 && i < count; i++) {
        readers[i] = (struct reader){
            .rest = cursor_of(pages[i].items),
            .entry = {.id = request->id, .alarm_ms = request->number}};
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
            *ret_has_more |= readers[i].is_over ? pages[i].has_more : is_full;
        }
    }
    return rv != 0 ? rv : buf_error(out);
}
