/* SPDX-License-Identifier: Apache-2.0 */
#include "journal/record.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/fields.h"

enum { TYPES = 128, CRC_SIZE = 4, SIZE_OFFSET = CRC_SIZE };

static const uint8_t magic[JOURNAL_MAGIC_SIZE] = {'Q', 'U', 'O', 'R',
                                                  'A', 'T', 'E', 'J'};

enum {
#define X(kind, name) BIT_##name,
    JOURNAL_FIELDS(X)
#undef X
        FIELD_COUNT
};

static_assert(FIELD_COUNT <= 32, "a set of fields is one number");

#define F(name) (UINT32_C(1) << BIT_##name)

struct form {
    const char *name; /* NULL: there is no such type */
    uint32_t fields;
};

static const struct form forms[TYPES] = {
    [JOURNAL_OPEN] = {"open", F(code) | F(worker) | F(run) | F(first) | F(pid) |
                                  F(start_time) | F(resolution) | F(boot) |
                                  F(space) | F(text) | F(cluster) | F(other)},
    [JOURNAL_CLOSE] = {"close", 0},
    [JOURNAL_GAP] = {"gap", F(code) | F(count) | F(since)},
    [JOURNAL_LEASE_GRANTED] = {"lease_granted", F(index) | F(worker) | F(run) |
                                                    F(lease) | F(worker_clock) |
                                                    F(until) | F(cluster)},
    [JOURNAL_LEASE_ENDED] = {"lease_ended", F(code) | F(index) | F(worker) |
                                                F(run) | F(lease) |
                                                F(worker_clock) | F(until) |
                                                F(heard) | F(cluster)},
    [JOURNAL_CLAIMED] = {"claimed", F(index) | F(id) | F(epoch) | F(prior) |
                                        F(worker) | F(run) | F(lease) |
                                        F(mode) | F(cluster)},
    [JOURNAL_STARTED] = {"started", F(index) | F(id) | F(epoch) | F(worker) |
                                        F(run) | F(cluster)},
    [JOURNAL_START_FAILED] = {"start_failed", F(code) | F(index) | F(id) |
                                                  F(epoch) | F(worker) |
                                                  F(run) | F(cluster)},
    [JOURNAL_UNPLACED] = {"unplaced",
                          F(code) | F(index) | F(id) | F(epoch) | F(cluster)},
    [JOURNAL_STOPPING] = {"stopping",
                          F(code) | F(index) | F(id) | F(epoch) | F(cluster)},
    [JOURNAL_REMOVED] = {"removed",
                         F(code) | F(index) | F(id) | F(epoch) | F(cluster)},
    [JOURNAL_RESTORED] = {"restored", F(index) | F(cluster)},
    [JOURNAL_ADMITTED] = {"admitted", F(index) | F(cluster) | F(other)},
    [JOURNAL_SUSPENDED] = {"suspended", F(index) | F(cluster) | F(other)},
    [JOURNAL_DEPARTED] = {"departed", F(index) | F(cluster) | F(other)},
    [JOURNAL_REMAINED] = {"remained", F(index) | F(cluster) | F(other)},
    [JOURNAL_IMPORTED] = {"imported", F(index) | F(id) | F(epoch) | F(cluster)},
    [JOURNAL_STOPPED] = {"stopped", F(index) | F(cluster)},
    [JOURNAL_ORDERED_START] = {"ordered_start", F(id) | F(epoch) | F(worker) |
                                                    F(run) | F(cluster)},
    [JOURNAL_ORDERED_STOP] = {"ordered_stop", F(id) | F(epoch) | F(worker) |
                                                  F(run) | F(cluster)},
    [JOURNAL_DEATH] = {"death",
                       F(code) | F(worker) | F(run) | F(lease) | F(cluster)},
    [JOURNAL_KILLED] = {"killed",
                        F(code) | F(worker) | F(run) | F(lease) | F(cluster)},
    [JOURNAL_PLACED] = {"placed", F(id) | F(prior) | F(worker) | F(lease) |
                                      F(text) | F(cluster)},
    [JOURNAL_SUCCEEDED] = {"succeeded",
                           F(index) | F(text) | F(cluster) | F(other)},
    [JOURNAL_ACCEPTED] = {"accepted", F(id) | F(epoch) | F(seq) | F(cluster)},
    [JOURNAL_PROMISED] = {"promised", F(id) | F(epoch) | F(cluster)},
    [JOURNAL_ACKNOWLEDGED] = {"acknowledged",
                              F(id) | F(epoch) | F(seq) | F(cluster)},
    [JOURNAL_FORGOTTEN] = {"forgotten", F(id) | F(epoch) | F(cluster)},
    [JOURNAL_SEALED] = {"sealed",
                        F(id) | F(epoch) | F(prior) | F(seq) | F(cluster)},
    [JOURNAL_LEASE] = {"lease", F(worker) | F(run) | F(lease) |
                                    F(worker_clock) | F(until) | F(cluster)},
    [JOURNAL_STARTING] = {"starting", F(id) | F(epoch) | F(run) | F(lease) |
                                          F(until) | F(mode) | F(cluster)},
    [JOURNAL_RUNNING] = {"running", F(id) | F(epoch)},
    [JOURNAL_ENDED] = {"ended", F(code) | F(id) | F(epoch) | F(until)},
    [JOURNAL_FENCED] = {"fenced", F(code) | F(run) | F(until) | F(count)},
    [JOURNAL_GONE] = {"gone", F(run) | F(pid) | F(start_time)},
    [JOURNAL_LIVE] = {"live", F(id) | F(epoch) | F(run) | F(lease) | F(until) |
                                  F(since) | F(mode) | F(cluster)},
};

static const char *const causes[] = {
    [JOURNAL_CAUSE_NONE] = "none",
    [JOURNAL_CAUSE_EXPIRED] = "expired",
    [JOURNAL_CAUSE_RELEASED] = "released",
    [JOURNAL_CAUSE_REPLACED] = "replaced",
    [JOURNAL_CAUSE_EXITED] = "exited",
    [JOURNAL_CAUSE_DETACHED] = "detached",
    [JOURNAL_CAUSE_FAILED] = "failed",
    [JOURNAL_CAUSE_STOPPED] = "stopped",
    [JOURNAL_CAUSE_KILLED] = "killed",
    [JOURNAL_CAUSE_HANDED_OVER] = "handed_over",
    [JOURNAL_CAUSE_FULL] = "full",
    [JOURNAL_CAUSE_TOO_FAST] = "too_fast",
    [JOURNAL_CAUSE_FENCED] = "fenced",
    [JOURNAL_CAUSE_TAKEN_OVER] = "taken_over",
};

static const char *const modes[] = {
    [JOURNAL_NO_MODE] = "none",
    [JOURNAL_STRONG] = "strong",
    [JOURNAL_AVAILABLE] = "available",
};

bool journal_has_field(enum journal_type type, unsigned field)
{
    return (size_t)type < TYPES && field < FIELD_COUNT &&
           (forms[type].fields & (UINT32_C(1) << field)) != 0;
}

const char *journal_type_name(enum journal_type type)
{
    return (size_t)type < TYPES && forms[type].name != NULL ? forms[type].name
                                                            : "unknown";
}

const char *journal_cause_name(uint8_t cause)
{
    return cause < sizeof(causes) / sizeof(causes[0]) ? causes[cause]
                                                      : "unknown";
}

const char *journal_mode_name(uint8_t mode)
{
    return mode < sizeof(modes) / sizeof(modes[0]) ? modes[mode] : "unknown";
}

/* --- Writing -------------------------------------------------------------- */

static void buf_put_text(struct buf *buf, struct bytes value)
{
    size_t size = size_min(value.size, JOURNAL_TEXT_SIZE_MAX);

    buf_put_u8(buf, (uint8_t)size);
    buf_put(buf, value.data, size);
}

static void buf_put_run(struct buf *buf, struct bytes value)
{
    static const uint8_t zeros[JOURNAL_RUN_SIZE];

    buf_put(buf, value.size == JOURNAL_RUN_SIZE ? value.data : zeros,
            JOURNAL_RUN_SIZE);
}

void journal_record_encode(struct buf *buf, const struct journal_record *record)
{
    size_t begin = buf->size;
    size_t size;
    uint32_t fields;

    ensure((size_t)record->type < TYPES);
    ensure(forms[record->type].name != NULL);
    fields = forms[record->type].fields;
    buf_put_u32(buf, 0);
    buf_put_u16(buf, 0);
    buf_put_u8(buf, (uint8_t)record->type);
    buf_put_u64(buf, record->clock);
#define X(kind, name)                        \
    if ((fields & F(name)) != 0) {           \
        buf_put_##kind(buf, (record)->name); \
    }
    JOURNAL_FIELDS(X)
#undef X
    if (buf_error(buf) != 0) {
        buf->size = begin;
        return;
    }
    size = buf->size - begin - JOURNAL_RECORD_HEAD_SIZE;
    ensure(size <= JOURNAL_FIELDS_SIZE_MAX);
    big_endian_put(buf->data + begin + SIZE_OFFSET, size, 2);
    buf_patch_u32(buf, begin,
                  crc32c(0, bytes_of(buf->data + begin + CRC_SIZE,
                                     buf->size - begin - CRC_SIZE)));
}

void journal_file_head(struct buf *buf)
{
    buf_put(buf, magic, sizeof(magic));
    buf_put_u16(buf, JOURNAL_VERSION);
}

/* --- Reading -------------------------------------------------------------- */

static struct bytes take_text(struct fields *fields)
{
    return take_bytes(fields, take_u8(fields));
}

static struct bytes take_run(struct fields *fields)
{
    return take_bytes(fields, JOURNAL_RUN_SIZE);
}

static int read_fields(struct fields fields, uint32_t present,
                       struct journal_record *record)
{
#define X(kind, name)                        \
    if ((present & F(name)) != 0) {          \
        record->name = take_##kind(&fields); \
    }
    JOURNAL_FIELDS(X)
#undef X
    return fields_end(&fields) ? 0 : ERR_MALFORMED;
}

/* Returns the fields of a record type in a file of this version, as bits. */
static uint32_t fields_in(uint8_t type, uint16_t version)
{
    uint32_t later =
        (version < 2 ? F(mode) : 0) | (version < 3 ? F(cluster) | F(other) : 0);

    return forms[type].fields & ~later;
}

int journal_record_read(uint16_t version, struct bytes bytes,
                        struct journal_record *ret_record, size_t *ret_size)
{
    struct fields head = fields_of(bytes);
    uint32_t crc = take_u32(&head);
    uint16_t size = take_u16(&head);
    uint8_t type = take_u8(&head);
    struct journal_record record = {.clock = take_u64(&head)};
    size_t whole = JOURNAL_RECORD_HEAD_SIZE + (size_t)size;
    struct bytes body;
    int rv;

    fields_require(&head, size <= JOURNAL_FIELDS_SIZE_MAX);
    body = take_bytes(&head, size);
    if (head.rv != 0) {
        return head.rv;
    }
    if (crc32c(0, bytes_of(bytes.data + CRC_SIZE, whole - CRC_SIZE)) != crc) {
        return ERR_CORRUPT;
    }
    if (type >= TYPES || forms[type].name == NULL) {
        return ERR_UNSUPPORTED;
    }
    record.type = (enum journal_type)type;
    rv = read_fields(fields_of(body), fields_in(type, version), &record);
    if (rv == 0) {
        *ret_record = record;
        *ret_size = whole;
    }
    return rv;
}

int journal_file_check(struct bytes bytes, uint16_t *ret_version)
{
    struct fields fields = fields_of(bytes);
    struct bytes start = take_bytes(&fields, sizeof(magic));
    uint16_t version;

    fields_require(&fields, bytes_equal(start, bytes_of(magic, sizeof(magic))));
    version = take_u16(&fields);
    if (fields.rv != 0) {
        return fields.rv;
    }
    if (version < JOURNAL_VERSION_MIN || version > JOURNAL_VERSION) {
        return ERR_UNSUPPORTED;
    }
    *ret_version = version;
    return 0;
}
