/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/enforced.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"
#include "etf/keys.h"
#include "etf/reader.h"
#include "registry/policy.h"

static_assert(POLICY_NORMAL_SIZE_MAX <= UINT16_MAX, "a size fits");

void enforced_init(struct enforced *enforced)
{
    *enforced = (struct enforced){.records = NULL};
    buf_init(&enforced->table, ENFORCED_SIZE_MAX);
}

void enforced_close(struct enforced *enforced)
{
    buf_close(&enforced->table);
    mem_free(enforced->records);
    enforced_init(enforced);
}

void enforced_replace(struct enforced *enforced, struct enforced *next)
{
    enforced_close(enforced);
    *enforced = *next;
    enforced_init(next);
}

/* --- Reading -------------------------------------------------------------- */

/* `record` has the record before, or zeros. */
static bool take_record(struct fields *fields, struct enforced_record *record)
{
    struct bytes policy;

    record->id = take_bytes(fields, take_u8(fields));
    policy = take_bytes(fields, take_u16(fields));
    record->policy = policy.size > 0 ? policy : record->policy;
    return fields_require(fields, record->policy.size > 0);
}

static int find_records(struct enforced *enforced)
{
    struct fields fields = fields_of(buf_bytes(&enforced->table));
    struct enforced_record record = {.id.size = 0};
    size_t count = 0;

    for (; fields_more(&fields); count++) {
        struct bytes before = record.id;

        if (!take_record(&fields, &record) ||
            bytes_compare(before, record.id) >= 0) {
            return ERR_MALFORMED;
        }
        enforced->listed_size += record.id.size + record.policy.size;
    }
    enforced->records = mem_alloc_array(count, sizeof(record));
    if (enforced->records == NULL) {
        return ERR_NOMEM;
    }
    fields = fields_of(buf_bytes(&enforced->table));
    while (enforced->count < count && take_record(&fields, &record)) {
        enforced->records[enforced->count++] = record;
    }
    enforced->sum = crc32c(0, buf_bytes(&enforced->table));
    return enforced->listed_size <= ENFORCED_LISTED_SIZE_MAX ? 0 : ERR_LIMIT;
}

static int check_policy(struct bytes policy)
{
    const struct etf_limits limits = etf_limits_default(policy.size);
    struct buf normal;
    size_t size = 0;
    int rv = etf_validate(policy, &limits, &size);

    if (rv != 0 || size != policy.size) {
        return rv == ERR_NOMEM ? rv : ERR_MALFORMED;
    }
    rv = policy_normalize(policy, &normal, NULL);
    if (rv == 0 && !bytes_equal(policy, buf_bytes(&normal))) {
        rv = ERR_MALFORMED;
    }
    buf_close(&normal);
    return rv == 0 ? etf_keys_differ(policy, 0) : rv;
}

int enforced_read(struct enforced *enforced)
{
    int rv = buf_error(&enforced->table);

    rv = rv == 0 && enforced->table.size > 0 ? find_records(enforced) : rv;
    for (size_t i = 0; rv == 0 && i < enforced->count; i++) {
        struct bytes policy = enforced->records[i].policy;

        if (i == 0 || policy.data != enforced->records[i - 1].policy.data) {
            rv = check_policy(policy);
        }
    }
    return rv == 0 || rv == ERR_NOMEM ? rv : ERR_MALFORMED;
}

bool enforced_find(const struct enforced *enforced, struct bytes id,
                   struct bytes *ret_policy)
{
    size_t low = 0;
    size_t high = enforced->count;

    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = bytes_compare(enforced->records[middle].id, id);

        if (order == 0) {
            *ret_policy = enforced->records[middle].policy;
            return true;
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return false;
}

uint32_t enforced_percent(const struct enforced *enforced)
{
    size_t stored = enforced->table.size * 100 / ENFORCED_SIZE_MAX;
    size_t listed = enforced->listed_size * 100 / ENFORCED_LISTED_SIZE_MAX;

    return (uint32_t)(stored > listed ? stored : listed);
}

/* --- Changing ------------------------------------------------------------- */

struct writer {
    struct buf *table;
    size_t policy_at; /* of the last record */
    size_t policy_size;
};

static void put_record(struct writer *writer, struct bytes id,
                       struct bytes policy)
{
    struct buf *table = writer->table;
    bool is_same;

    if (policy.size == 0 || buf_error(table) != 0) {
        return;
    }
    is_same = policy.size == writer->policy_size &&
              bytes_equal(policy, bytes_of(table->data + writer->policy_at,
                                           policy.size));
    buf_put_u8(table, (uint8_t)id.size);
    buf_put_bytes(table, id);
    buf_put_u16(table, is_same ? 0 : (uint16_t)policy.size);
    if (!is_same) {
        writer->policy_at = table->size;
        writer->policy_size = policy.size;
        buf_put_bytes(table, policy);
    }
}

static int put_both(struct writer *writer, const struct enforced_record *old,
                    struct bytes policy)
{
    struct buf both;
    int rv;

    buf_init(&both, POLICY_NORMAL_SIZE_MAX);
    policy_intersect(old->policy, policy, &both);
    rv = buf_error(&both);
    put_record(writer, old->id, buf_bytes(&both));
    buf_close(&both);
    return rv;
}

int enforced_with(const struct enforced *enforced, enum enforced_change change,
                  const struct enforced_record *records, size_t count,
                  struct enforced *ret_next)
{
    struct writer writer = {.table = &ret_next->table};
    size_t old = 0;
    size_t given = 0;
    int rv = 0;

    enforced_init(ret_next);
    while (rv == 0 && (old < enforced->count || given < count)) {
        int order = old == enforced->count ? 1 : -1;

        if (old < enforced->count && given < count) {
            order = bytes_compare(enforced->records[old].id, records[given].id);
        }
        if (order < 0) {
            put_record(&writer, enforced->records[old].id,
                       enforced->records[old].policy);
        } else if (order > 0 || change == ENFORCED_REPLACE) {
            put_record(&writer, records[given].id, records[given].policy);
        } else {
            rv = put_both(&writer, &enforced->records[old],
                          records[given].policy);
        }
        old += order <= 0;
        given += order >= 0;
    }
    rv = rv == 0 ? buf_error(&ret_next->table) : rv;
    rv = rv == 0 ? find_records(ret_next) : rv;
    return rv == ERR_LIMIT ? ERR_NO_SPACE : rv;
}
