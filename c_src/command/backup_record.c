/* SPDX-License-Identifier: Apache-2.0 */
#include "command/backup_record.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "etf/keys.h"
#include "etf/reader.h"
#include "registry/locks.h"
#include "registry/options.h"
#include "registry/troubles.h"

enum {
    HAS_RUN = 1,
    IS_PINNED = 2,
    /* It repeats the options. Releases without locks refuse this flag, and
     * would otherwise take the record for a sandbox. */
    IS_LOCK = 4,
    KEY_HEAD_SIZE = 1 + 8 + 4,
};

static const struct field key_fields[] = {
    FIELD_U8_IN(backup_record, kind, BACKUP_SANDBOX, BACKUP_COPY),
    FIELD_U64_IN(backup_record, created_epoch, 0, INT64_MAX),
    FIELD_BYTES(backup_record, id, 1, REGISTRY_ID_SIZE_MAX),
    {0},
};

/* They follow the status and the flags. */
static const struct field sandbox_fields[] = {
    FIELD_U8_IN(backup_record, sandbox.priority, 0, REGISTRY_PRIORITY_MAX),
    FIELD_U8(backup_record, sandbox.failures),
    FIELD_U32(backup_record, sandbox.need.cpu),
    FIELD_U32(backup_record, sandbox.need.memory),
    FIELD_BYTES(backup_record, sandbox.spec, 0, REGISTRY_SPEC_SIZE_MAX),
    FIELD_BYTES(backup_record, sandbox.options, 0, REGISTRY_OPTIONS_SIZE_MAX),
    FIELD_BYTES(backup_record, sandbox.reason, 0, REGISTRY_REASON_SIZE_MAX),
    {0},
};

static const struct field copy_fields[] = {
    FIELD_U64(backup_record, copy.epoch),
    FIELD_U64(backup_record, copy.time_s),
    FIELD_U64_IN(backup_record, copy.size, 0, REGISTRY_COPY_SIZE_MAX),
    FIELD_U8_IN(backup_record, copy.lasts, 0, 1),
    FIELD_BYTES(backup_record, copy.about, 0, REGISTRY_COPY_ABOUT_SIZE_MAX),
    FIELD_BYTES(backup_record, copy.outcome, 0, REGISTRY_REASON_SIZE_MAX),
    {0},
};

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

bool backup_is_ephemeral(const struct backup_record *record)
{
    return record->kind == BACKUP_SANDBOX &&
           record->sandbox.status == BACKUP_ACTIVE &&
           lock_option_of(record->sandbox.options).is_ephemeral;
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

static uint8_t flags_of(const struct backup_record *record)
{
    return (
        uint8_t)((record->sandbox.has_run ? HAS_RUN : 0) |
                 (record->sandbox.is_pinned ? IS_PINNED : 0) |
                 (options_are_of_lock(record->sandbox.options) ? IS_LOCK : 0));
}

void backup_record_encode(struct buf *out, const struct backup_record *record)
{
    fields_put(out, key_fields, record);
    if (record->kind == BACKUP_COPY) {
        fields_put(out, copy_fields, record);
        return;
    }
    buf_put_u8(out, (uint8_t)record->sandbox.status);
    buf_put_u8(out, flags_of(record));
    fields_put(out, sandbox_fields, record);
}

static void take_sandbox(struct fields *fields, struct backup_record *record)
{
    uint8_t status = take_u8(fields);
    uint8_t flags = take_u8(fields);

    record->sandbox.status = (enum backup_status)status;
    record->sandbox.has_run = (flags & HAS_RUN) != 0;
    record->sandbox.is_pinned = (flags & IS_PINNED) != 0;
    fields_take(fields, sandbox_fields, record);
    fields_require(fields, status <= BACKUP_IMPORTING &&
                               (flags <= (HAS_RUN | IS_PINNED) ||
                                flags == flags_of(record)));
}

int backup_record_decode(struct bytes bytes, struct backup_record *ret_record)
{
    struct fields fields = fields_of(bytes);
    struct backup_record record = {0};

    fields_take(&fields, key_fields, &record);
    if (record.kind == BACKUP_COPY) {
        fields_take(&fields, copy_fields, &record);
    } else {
        take_sandbox(&fields, &record);
    }
    if (!fields_end(&fields) || registry_id_is_reserved(record.id)) {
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

static bool is_one_term(struct bytes raw)
{
    const struct etf_limits limits = etf_limits_default(raw.size);
    size_t size = 0;

    return etf_validate(raw, &limits, &size) == 0 && size == raw.size;
}

bool backup_is_term(struct bytes raw, uint64_t seed)
{
    return is_one_term(raw) && etf_keys_differ(raw, seed) == 0;
}

bool backup_is_state(struct bytes raw, uint64_t seed)
{
    return is_one_term(raw) && etf_keys_of_state_differ(raw, seed) == 0;
}
