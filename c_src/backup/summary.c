/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/summary.h"

#include "backup/object.h"
#include "command/snapshot_fields.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define TIME_FORMAT "%Y%m%dT%H%M%SZ"

enum { TIME_SIZE = 16 };

struct backup_name backup_name_make(uint64_t time_s, uint32_t random)
{
    const time_t time = (time_t)time_s;
    struct backup_name name = {"99991231T235959Z"};
    struct tm utc;

    if (gmtime_r(&time, &utc) != NULL && utc.tm_year <= 9999 - 1900) {
        (void)strftime(name.text, sizeof(name.text), TIME_FORMAT, &utc);
    }
    (void)snprintf(name.text + TIME_SIZE, sizeof(name.text) - TIME_SIZE,
                   "-%08" PRIx32, random);
    return name;
}

bool backup_name_read(const char *text, struct backup_name *ret_name)
{
    static const char pattern[] = "ddddddddTddddddZ-xxxxxxxx";

    for (size_t i = 0; i < BACKUP_NAME_SIZE; i++) {
        bool is_digit = text[i] >= '0' && text[i] <= '9';
        bool is_hex = is_digit || (text[i] >= 'a' && text[i] <= 'f');

        if (pattern[i] == 'd'   ? !is_digit
            : pattern[i] == 'x' ? !is_hex
                                : text[i] != pattern[i]) {
            return false;
        }
    }
    memcpy(ret_name->text, text, BACKUP_NAME_SIZE);
    ret_name->text[BACKUP_NAME_SIZE] = '\0';
    return true;
}

uint64_t backup_name_time_s(const struct backup_name *name)
{
    const char *next = name->text;
    int fields[6] = {0};
    struct tm utc;
    time_t time;

    for (size_t i = 0; i < 6; i++) {
        for (int digits = i == 0 ? 4 : 2; digits > 0; digits--) {
            fields[i] = fields[i] * 10 + (*next++ - '0');
        }
        next += *next == 'T';
    }
    utc = (struct tm){.tm_year = fields[0] - 1900,
                      .tm_mon = fields[1] - 1,
                      .tm_mday = fields[2],
                      .tm_hour = fields[3],
                      .tm_min = fields[4],
                      .tm_sec = fields[5]};
    time = timegm(&utc);
    return time < 0 ? 0 : (uint64_t)time;
}

#define NUMBERS(X)  \
    X(cluster.id)   \
    X(cluster.born) \
    X(epoch)        \
    X(stop_epoch)   \
    X(began_ms)     \
    X(duration_ms)  \
    X(sandboxes)    \
    X(copies)       \
    X(unreadable)   \
    X(states_size)  \
    X(written_size) \
    X(manifest_size)

void summary_encode(struct buf *out, const struct backup_summary *summary)
{
#define PUT(field) buf_put_u64(out, summary->field);
    NUMBERS(PUT)
#undef PUT
    buf_put_block(out, digest_bytes(&summary->manifest_digest));
    buf_put_u8(out, summary->cluster.ancestor_count);
    for (uint8_t i = 0; i < summary->cluster.ancestor_count; i++) {
        buf_put_u64(out, summary->cluster.ancestors[i]);
    }
}

int summary_decode(struct bytes bytes, struct backup_summary *ret_summary)
{
    struct fields fields = {.cursor = cursor_of(bytes)};
    struct backup_summary summary = {.series = ret_summary->series,
                                     .name = ret_summary->name};
    struct bytes digest;

#define TAKE(field) summary.field = take_u64(&fields);
    NUMBERS(TAKE)
#undef TAKE
    digest = take_block(&fields, CRYPTO_DIGEST_SIZE, CRYPTO_DIGEST_SIZE);
    summary.cluster.ancestor_count = take_u8(&fields);
    if (summary.cluster.ancestor_count > BACKUPS_ANCESTORS_MAX) {
        return ERR_CORRUPT;
    }
    for (uint8_t i = 0; i < summary.cluster.ancestor_count; i++) {
        summary.cluster.ancestors[i] = take_u64(&fields);
    }
    if (!fields_end(&fields) || summary.manifest_size > OBJECT_SIZE_MAX ||
        summary.epoch > INT64_MAX) {
        return ERR_CORRUPT;
    }
    memcpy(summary.manifest_digest.bytes, digest.data, CRYPTO_DIGEST_SIZE);
    *ret_summary = summary;
    return 0;
}
