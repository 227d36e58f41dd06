/* SPDX-License-Identifier: Apache-2.0 */
#include "command/backup_record.h"

#include "base/ensure.h"
#include "base/err.h"
#include "command/snapshot_fields.h"
#include "registry/troubles.h"

enum { HAS_RUN = 1, IS_PINNED = 2, KEY_HEAD_SIZE = 1 + 8 + 4 };

struct bytes backup_importing_reason(void)
{
    static const uint8_t importing[] = {119, 9,   'i', 'm', 'p', 'o',
                                        'r', 't', 'i', 'n', 'g'};

    return bytes_of(importing, sizeof(importing));
}

/* A child that fails with this reason has counted failures. */
bool backup_is_importing(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_FAILED && sandbox->failures == 0 &&
           bytes_equal(sandbox->reason, backup_importing_reason());
}

struct backup_record backup_record_of_sandbox(const struct registry *registry,
                                              const struct sandbox *sandbox)
{
    struct backup_record record = {
        .kind = BACKUP_SANDBOX,
        .created_epoch = sandbox->created_epoch,
        .id = sandbox->id,
        .sandbox = {.spec = sandbox->spec,
                    .options = sandbox->options,
                    .need = sandbox->need,
                    .priority = sandbox->priority,
                    .has_run = sandbox->has_run,
                    .is_pinned = sandbox->is_pinned}};

    if (backup_is_importing(sandbox)) {
        record.sandbox.status = BACKUP_IMPORTING;
    } else if (sandbox->status == SANDBOX_FAILED) {
        struct trouble_facts facts = registry_facts(registry, sandbox);

        record.sandbox.status =
            facts.is_quarantined ? BACKUP_QUARANTINED : BACKUP_FAILED;
        record.sandbox.failures =
            facts.is_quarantined ? facts.losses : sandbox->failures;
        record.sandbox.reason = sandbox->reason;
    } else if (sandbox->status == SANDBOX_SLEEPING) {
        record.sandbox.status = BACKUP_SLEEPING;
    }
    return record;
}

struct backup_record backup_record_of_copy(const struct copy *copy)
{
    return (struct backup_record){
        .kind = BACKUP_COPY,
        .created_epoch = copy->number,
        .id = copy->id,
        .copy = {.epoch = copy->epoch,
                 .time_s = copy->time_s,
                 .size = copy->size,
                 .about = copy->about,
                 .outcome = copy->outcome,
                 .lasts = copy->kind != COPY_OF_DUPLICATE}};
}

void backup_record_encode(struct buf *out, const struct backup_record *record)
{
    buf_put_u8(out, (uint8_t)record->kind);
    buf_put_u64(out, record->created_epoch);
    buf_put_block(out, record->id);
    if (record->kind == BACKUP_COPY) {
        buf_put_u64(out, record->copy.epoch);
        buf_put_u64(out, record->copy.time_s);
        buf_put_u64(out, record->copy.size);
        buf_put_u8(out, record->copy.lasts);
        buf_put_block(out, record->copy.about);
        buf_put_block(out, record->copy.outcome);
        return;
    }
    buf_put_u8(out, (uint8_t)record->sandbox.status);
    buf_put_u8(out, (uint8_t)((record->sandbox.has_run ? HAS_RUN : 0) |
                              (record->sandbox.is_pinned ? IS_PINNED : 0)));
    buf_put_u8(out, record->sandbox.priority);
    buf_put_u8(out, record->sandbox.failures);
    buf_put_u32(out, record->sandbox.need.cpu);
    buf_put_u32(out, record->sandbox.need.memory);
    buf_put_block(out, record->sandbox.spec);
    buf_put_block(out, record->sandbox.options);
    buf_put_block(out, record->sandbox.reason);
}

static bool take_sandbox(struct fields *fields, struct backup_record *record)
{
    uint8_t status = take_u8(fields);
    uint8_t flags = take_u8(fields);

    record->sandbox.status = (enum backup_status)status;
    record->sandbox.has_run = (flags & HAS_RUN) != 0;
    record->sandbox.is_pinned = (flags & IS_PINNED) != 0;
    record->sandbox.priority = take_u8(fields);
    record->sandbox.failures = take_u8(fields);
    record->sandbox.need.cpu = take_u32(fields);
    record->sandbox.need.memory = take_u32(fields);
    record->sandbox.spec = take_block(fields, 0, REGISTRY_SPEC_SIZE_MAX);
    record->sandbox.options = take_block(fields, 0, REGISTRY_OPTIONS_SIZE_MAX);
    record->sandbox.reason = take_block(fields, 0, REGISTRY_REASON_SIZE_MAX);
    return status <= BACKUP_IMPORTING && flags <= (HAS_RUN | IS_PINNED) &&
           record->sandbox.priority <= REGISTRY_PRIORITY_MAX;
}

static bool take_copy(struct fields *fields, struct backup_record *record)
{
    uint8_t lasts;

    record->copy.epoch = take_u64(fields);
    record->copy.time_s = take_u64(fields);
    record->copy.size = take_u64(fields);
    lasts = take_u8(fields);
    record->copy.lasts = lasts != 0;
    record->copy.about = take_block(fields, 0, REGISTRY_COPY_ABOUT_SIZE_MAX);
    record->copy.outcome = take_block(fields, 0, REGISTRY_REASON_SIZE_MAX);
    return lasts <= 1 && record->copy.size <= REGISTRY_COPY_SIZE_MAX;
}

int backup_record_decode(struct bytes bytes, struct backup_record *ret_record)
{
    struct fields fields = {.cursor = cursor_of(bytes)};
    uint8_t kind = take_u8(&fields);
    struct backup_record record = {.kind = (enum backup_kind)kind};
    bool is_valid;

    record.created_epoch = take_u64(&fields);
    record.id = take_block(&fields, 1, REGISTRY_ID_SIZE_MAX);
    is_valid = kind == BACKUP_SANDBOX
                   ? take_sandbox(&fields, &record)
                   : kind == BACKUP_COPY && take_copy(&fields, &record);
    if (!is_valid || !fields_end(&fields) || record.created_epoch > INT64_MAX ||
        registry_id_is_reserved(record.id)) {
        return ERR_MALFORMED;
    }
    *ret_record = record;
    return 0;
}

struct bytes backup_record_key(struct bytes record)
{
    ensure(record.size > KEY_HEAD_SIZE);
    /* An id has less than 256 bytes. */
    return bytes_of(record.data,
                    (size_t)KEY_HEAD_SIZE + record.data[KEY_HEAD_SIZE - 1]);
}
