/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/policies.h"

#include "base/err.h"

int policies_read(const struct manifest *manifest, struct enforced *ret_all)
{
    int rv;

    enforced_init(ret_all);
    buf_put_bytes(&ret_all->table,
                  manifest_table(manifest, "isolation_policies"));
    rv = enforced_read(ret_all);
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
        if (backup_selects(selecting, all.records[i].id)) {
            all.records[count++] = all.records[i];
        }
    }
    if (count > 0) {
        rv = enforced_with(&none, ENFORCED_REPLACE, all.records, count,
                           &selected);
    }
    if (rv == 0 && count > 0) {
        pair_binary(session_begin_backup(session, "import_policies", 1),
                    "bytes", buf_bytes(&selected.table));
        rv = session_call_ok(session);
    }
    enforced_close(&selected);
    enforced_close(&all);
    return rv;
}
