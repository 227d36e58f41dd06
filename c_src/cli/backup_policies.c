/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup_policies.h"

#include "base/err.h"
#include "etf/reader.h"
#include "registry/enforced.h"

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

/* Leaves `ret_one` empty if the table lacks the id. */
static int select_one(struct bytes table, struct bytes id,
                      struct enforced *ret_one)
{
    struct enforced_record record = {.id = id};
    struct enforced none;
    struct enforced all;
    int rv;

    enforced_init(&none);
    enforced_init(&all);
    buf_put_bytes(&all.table, table);
    rv = enforced_read(&all);
    if (rv == 0 && enforced_find(&all, id, &record.policy)) {
        rv = enforced_with(&none, ENFORCED_REPLACE, &record, 1, ret_one);
    }
    enforced_close(&all);
    return rv == ERR_MALFORMED ? ERR_CORRUPT : rv;
}

int policies_restore(struct member_session *session,
                     const struct manifest *manifest, struct bytes id)
{
    struct enforced one;
    struct bytes table;
    size_t position = 0;
    int rv = 0;

    if (!manifest_next(manifest, MANIFEST_POLICIES, &position, &table)) {
        return 0;
    }
    enforced_init(&one);
    if (id.size > 0) {
        rv = select_one(table, id, &one);
        table = buf_bytes(&one.table);
    }
    if (rv == 0 && table.size > 0) {
        session_put_binary(
            session_begin_backup(session, "import_policies", 1, 1), "bytes",
            table);
        rv = session_call_ok(session);
    }
    enforced_close(&one);
    return rv;
}
