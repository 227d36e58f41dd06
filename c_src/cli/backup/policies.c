/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/policies.h"

#include "base/err.h"
#include "etf/reader.h"

int policies_save(struct member_session *session, struct buf *manifest)
{
    struct session_answer answer;
    struct etf_reader reader;
    struct bytes table;
    int rv;

    (void)session_begin(session, "backup_manager", "policies", 0);
    rv = session_call(session, &answer);
    /* A cluster with a member of an earlier release has no records. */
    if (rv != 0 || bytes_is(answer.error, "undef")) {
        return rv;
    }
    reader = etf_reader_of(answer.term);
    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_binary(&reader, &table) != 0) {
        return session_unexpected(session, &answer);
    }
    if (table.size > 0) {
        manifest_put_item(manifest, MANIFEST_POLICIES, table);
    }
    return 0;
}

int policies_read(const struct manifest *manifest, struct enforced *ret_all)
{
    struct bytes table;
    size_t position = 0;
    int rv = 0;

    enforced_init(ret_all);
    if (manifest_next(manifest, MANIFEST_POLICIES, &position, &table)) {
        buf_put_bytes(&ret_all->table, table);
        rv = buf_error(&ret_all->table);
        rv = rv != 0 ? rv : enforced_read(ret_all);
    }
    return rv == ERR_MALFORMED ? ERR_CORRUPT : rv;
}

int policies_restore(struct member_session *session,
                     const struct manifest *manifest,
                     const struct backup_job *selecting)
{
    struct enforced selected;
    struct enforced none;
    struct enforced all;
    size_t count = 0;
    int rv = policies_read(manifest, &all);

    enforced_init(&none);
    enforced_init(&selected);
    for (size_t i = 0; rv == 0 && i < all.count; i++) {
        if (selecting == NULL || backup_selects(selecting, all.records[i].id)) {
            all.records[count++] = all.records[i];
        }
    }
    if (count > 0) {
        rv = enforced_with(&none, ENFORCED_REPLACE, all.records, count,
                           &selected);
    }
    if (rv == 0 && count > 0) {
        session_put_binary(
            session_begin_backup(session, "import_policies", 1, 1), "bytes",
            buf_bytes(&selected.table));
        rv = session_call_ok(session);
    }
    enforced_close(&selected);
    enforced_close(&all);
    return rv;
}
