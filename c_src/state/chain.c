/* SPDX-License-Identifier: Apache-2.0 */
#include "state/chain.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"
#include "state/chain_content.h"

enum {
    FORMAT = 1,
    FLAG_GAP = 1,
    CAPACITY_MIN = 8, /* records */
    EXTRA_TIMERS = 1,
    EXTRA_REVERT = 2,
    EXTRA_RELEASE = 3,
    EXTRA_SAME_STATE = 5,
    EXTRA_REQUIRED = 128, /* readers must know the tags from here on */
    EXTRA_SIZE = 12, /* of the value of EXTRA_TIMERS, and of EXTRA_RELEASE */
};

static const uint8_t magic[] = {CHAIN_MARK, 'Q', 'H'};

static size_t content_size(const struct chain_record *record)
{
    return (size_t)record->state_size + record->timers_size;
}

/* --- Heads ---------------------------------------------------------------- */

/* Between the flags of a record and the sizes of its extras and its body. */
static const struct field head_fields[] = {
    FIELD_U64(chain_record, version.epoch),
    FIELD_U64(chain_record, version.seq),
    FIELD_U64(chain_record, time_ms),
    FIELD_U32(chain_record, state_size),
    FIELD_U32(chain_record, timers_size),
    {0},
};

static int read_extra(uint8_t tag, struct fields value,
                      struct chain_record *record)
{
    if (tag == EXTRA_TIMERS) {
        record->timer_count = take_u32(&value);
        record->timer_ms = take_u64(&value);
    } else if (tag == EXTRA_REVERT) {
        record->reverted_to.epoch = take_u64(&value);
        record->reverted_to.seq = take_u64(&value);
    } else if (tag == EXTRA_RELEASE) {
        record->deployment = take_u64(&value);
        record->schema = take_u32(&value);
        record->has_schema = true;
    } else if (tag == EXTRA_SAME_STATE) {
        (void)take_bytes(&value, 2 * sizeof(uint64_t)); /* a version */
        record->is_filler = take_u8(&value) == 1;
    } else if (tag >= EXTRA_REQUIRED) {
        return ERR_UNSUPPORTED;
    }
    return value.rv == 0 ? 0 : ERR_CORRUPT;
}

static int read_extras(struct chain_record *record)
{
    struct fields fields = fields_of(record->extras);
    int rv = 0;

    while (rv == 0 && fields_more(&fields)) {
        uint8_t tag = take_u8(&fields);
        struct bytes value = take_bytes(&fields, take_u8(&fields));

        rv = fields.rv != 0 ? ERR_CORRUPT
                            : read_extra(tag, fields_of(value), record);
    }
    return rv;
}

static int read_record(struct fields *fields, struct chain_record *record)
{
    uint16_t extras_size;
    uint32_t body_size;
    uint8_t kind = take_u8(fields);
    uint8_t flags = take_u8(fields);

    *record = (struct chain_record){.kind = CHAIN_WHOLE};
    fields_take(fields, head_fields, record);
    extras_size = take_u16(fields);
    body_size = take_u32(fields);
    record->extras = take_bytes(fields, extras_size);
    record->body = take_bytes(fields, body_size);
    if (fields->rv != 0) {
        return ERR_CORRUPT;
    }
    if (kind > CHAIN_FROM_NEXT || (flags & ~FLAG_GAP) != 0) {
        return ERR_UNSUPPORTED;
    }
    record->kind = (enum chain_kind)kind;
    record->follows_gap = (flags & FLAG_GAP) != 0;
    if (content_size(record) > CHAIN_SIZE_MAX ||
        (kind == CHAIN_WHOLE && body_size != content_size(record))) {
        return ERR_CORRUPT;
    }
    return read_extras(record);
}

/* Returns whether each patch leads to a whole record. */
static bool is_grounded(const struct chain *chain)
{
    for (uint32_t i = 0; i < chain->count; i++) {
        if (chain->records[i].kind == CHAIN_FROM_PREVIOUS &&
            (i == 0 || chain->records[i - 1].kind == CHAIN_FROM_NEXT)) {
            return false;
        }
    }
    return chain->count > 0 &&
           chain->records[chain->count - 1].kind != CHAIN_FROM_NEXT;
}

static int reserve_record(struct chain *chain)
{
    uint32_t capacity = chain->count == 0 ? CAPACITY_MIN : 2 * chain->count;
    struct chain_record *records;

    if (chain->count == CHAIN_RECORDS_MAX) {
        return ERR_CORRUPT;
    }
    if (chain->count < chain->capacity) {
        return 0;
    }
    records = mem_realloc(chain->records, capacity * sizeof(*records));
    if (records == NULL) {
        return ERR_NOMEM;
    }
    chain->records = records;
    chain->capacity = capacity;
    return 0;
}

int chain_read(struct bytes value, struct chain *chain)
{
    struct fields fields = fields_of(value);
    struct bytes mark = take_bytes(&fields, sizeof(magic));
    int rv = take_u8(&fields) == FORMAT ? 0 : ERR_UNSUPPORTED;

    if (fields.rv != 0 || !bytes_equal(mark, bytes_of(magic, sizeof(magic)))) {
        return ERR_CORRUPT;
    }
    chain->count = 0;
    while (rv == 0 && fields_more(&fields)) {
        rv = reserve_record(chain);
        if (rv == 0) {
            rv = read_record(&fields, &chain->records[chain->count++]);
        }
    }
    return rv == 0 && !is_grounded(chain) ? ERR_CORRUPT : rv;
}

void chain_close(struct chain *chain)
{
    mem_free(chain->records);
    *chain = (struct chain){0};
}

/* --- Finding a record ----------------------------------------------------- */

static bool has_begun(const struct chain_record *record, struct chain_at at)
{
    return at.by == CHAIN_TIME
               ? record->time_ms <= at.time_ms
               : state_version_compare(record->version, at.version) <= 0;
}

int chain_find(const struct chain *chain, struct state_version stored,
               struct chain_at at, uint32_t *ret_index, bool *ret_is_exact)
{
    uint32_t after = chain->count; /* the record that replaced it */

    for (uint32_t i = chain->count; at.by == CHAIN_VERSION && i > 0; i--) {
        if (state_version_compare(chain->records[i - 1].version, at.version) ==
            0) {
            *ret_index = i - 1;
            *ret_is_exact = true;
            return 0;
        }
    }
    if (at.by == CHAIN_PREVIOUS) {
        do {
            after--;
        } while (after > 0 && chain->records[after].is_filler &&
                 !chain->records[after].follows_gap);
    } else if (at.by != CHAIN_LATEST) {
        while (after > 0 && !has_begun(&chain->records[after - 1], at)) {
            after--;
        }
    }
    if (after == 0 || (at.by == CHAIN_VERSION &&
                       state_version_compare(at.version, stored) > 0)) {
        return ERR_NOT_FOUND;
    }
    *ret_index = after - 1;
    *ret_is_exact = after == chain->count || !chain->records[after].follows_gap;
    return 0;
}

/* --- Folding -------------------------------------------------------------- */

uint64_t chain_work(const struct chain *chain, uint32_t index)
{
    uint64_t work = content_size(&chain->records[index]);

    while (chain->records[index].kind != CHAIN_WHOLE) {
        index = chain_base_of(chain, index);
        work += content_size(&chain->records[index]);
    }
    return work;
}

static void put_format(struct buf *out)
{
    buf_put(out, magic, sizeof(magic));
    buf_put_u8(out, FORMAT);
}

static void put_head(const struct chain_record *record, size_t body_size,
                     struct buf *out)
{
    buf_put_u8(out, (uint8_t)record->kind);
    buf_put_u8(out, record->follows_gap ? FLAG_GAP : 0);
    fields_put(out, head_fields, record);
    buf_put_u16(out, (uint16_t)record->extras.size);
    buf_put_u32(out, (uint32_t)body_size);
    buf_put_bytes(out, record->extras);
}

int chain_extract(const struct chain *chain, uint32_t index, struct buf *single)
{
    struct chain_content *content = chain_content_new(chain);
    int rv = content == NULL ? ERR_NOMEM : chain_content_seek(content, index);

    if (rv == 0) {
        struct chain_record whole = chain->records[index];

        whole.kind = CHAIN_WHOLE;
        whole.follows_gap = false;
        put_format(single);
        put_head(&whole, content_size(&whole), single);
        chain_content_put(content, 0, (uint32_t)content_size(&whole), single);
        rv = buf_error(single);
    }
    chain_content_free(content);
    return rv;
}

/* --- Appending ------------------------------------------------------------ */

static void put_extra(struct buf *out, uint8_t tag)
{
    buf_put_u8(out, tag);
    buf_put_u8(out, EXTRA_SIZE);
}

void chain_put_timers(struct buf *value, const struct chain_record *newest,
                      struct bytes timers, uint64_t earliest_ms)
{
    uint32_t copy_size = newest->state_size > 0 ? 4 + 4 : 0;

    buf_put_u8(value, CHAIN_FROM_PREVIOUS);
    buf_put_u8(value, 0);
    buf_put_u64(value, newest->version.epoch);
    buf_put_u64(value, newest->version.seq + 1);
    buf_put_u64(value, newest->time_ms);
    buf_put_u32(value, newest->state_size);
    buf_put_u32(value, (uint32_t)timers.size);
    buf_put_u16(value,
                newest->has_schema ? 2 * (2 + EXTRA_SIZE) : 2 + EXTRA_SIZE);
    buf_put_u32(value, copy_size + 4 + (uint32_t)timers.size);
    put_extra(value, EXTRA_TIMERS);
    buf_put_u32(value, newest->timer_count);
    buf_put_u64(value, earliest_ms);
    if (newest->has_schema) {
        put_extra(value, EXTRA_RELEASE);
        buf_put_u64(value, newest->deployment);
        buf_put_u32(value, newest->schema);
    }
    if (copy_size > 0) {
        buf_put_u32(value, newest->state_size);
        buf_put_u32(value, 0);
    }
    buf_put_u32(value, CHAIN_OPERATION_INSERT | (uint32_t)timers.size);
    buf_put_bytes(value, timers);
}

/* --- Leaving out timers --------------------------------------------------- */

/* chain_read() has checked the extras. */
static void put_other_extras(struct bytes extras, struct buf *out)
{
    for (size_t at = 0; at < extras.size; at += 2U + extras.data[at + 1]) {
        if (extras.data[at] != EXTRA_TIMERS) {
            buf_put(out, extras.data + at, 2U + extras.data[at + 1]);
        }
    }
}

/* Appends the operations that build the state of a record, whose content is
 * known and valid. What they copied from the base's timers, they now insert. */
static void put_state_patch(const struct chain_record *record,
                            const struct chain_content *content,
                            uint32_t base_state_size, struct buf *out)
{
    struct fields patch = fields_of(record->body);

    for (uint32_t at = 0; at < record->state_size && fields_more(&patch);) {
        uint32_t word = take_u32(&patch);
        uint32_t size = (uint32_t)size_min(word & ~CHAIN_OPERATION_INSERT,
                                           record->state_size - at);
        uint32_t offset = base_state_size;

        if ((word & CHAIN_OPERATION_INSERT) != 0) {
            take_bytes(&patch, size);
        } else {
            offset = take_u32(&patch);
        }
        ensure(patch.rv == 0);
        if (offset + size <= base_state_size) {
            buf_put_u32(out, size);
            buf_put_u32(out, offset);
        } else {
            buf_put_u32(out, CHAIN_OPERATION_INSERT | size);
            chain_content_put(content, at, size, out);
        }
        at += size;
    }
}

static int put_state_body(const struct chain *chain, uint32_t index,
                          struct chain_content *content, struct buf *body)
{
    const struct chain_record *record = &chain->records[index];
    const struct chain_record *base;
    int rv;

    if (record->kind == CHAIN_WHOLE) {
        buf_put(body, record->body.data, record->state_size);
        return buf_error(body);
    }
    base = &chain->records[chain_base_of(chain, index)];
    if (record->timers_size == 0 && base->timers_size == 0) {
        buf_put_bytes(body, record->body);
        return buf_error(body);
    }
    rv = chain_content_seek(content, index);
    if (rv == 0) {
        put_state_patch(record, content, base->state_size, body);
    }
    return rv != 0 ? rv : buf_error(body);
}

int chain_without_timers(const struct chain *chain, struct buf *value)
{
    struct chain_content *content = chain_content_new(chain);
    struct buf extras;
    struct buf body;
    int rv = content == NULL ? ERR_NOMEM : 0;

    buf_init(&extras, UINT16_MAX);
    buf_init(&body, CHAIN_SINGLE_SIZE_MAX);
    put_format(value);
    for (uint32_t i = 0; rv == 0 && i < chain->count; i++) {
        struct chain_record record = chain->records[i];

        buf_clear(&extras);
        buf_clear(&body);
        put_other_extras(record.extras, &extras);
        rv = buf_error(&extras);
        rv = rv != 0 ? rv : put_state_body(chain, i, content, &body);
        record.extras = buf_bytes(&extras);
        record.timers_size = 0;
        put_head(&record, body.size, value);
        buf_put_bytes(value, buf_bytes(&body));
    }
    buf_close(&extras);
    buf_close(&body);
    chain_content_free(content);
    return rv != 0 ? rv : buf_error(value);
}
