/* SPDX-License-Identifier: Apache-2.0
 * The configuration and the revocations use the public calls of their modules,
 * which have other arguments and results than those of backup_manager. */
#include "cli/backup/tables.h"

#include "api/serials.h"
#include "cli/output/render.h"

static bool is(const struct cluster_table *table, const char *name)
{
    return strcmp(table->name, name) == 0;
}

static const char *module_of(const struct cluster_table *table)
{
    return is(table, "revocations")     ? "security"
           : is(table, "configuration") ? "config_sync"
                                        : "backup_manager";
}

static bool read_table(const struct cluster_table *table, struct bytes answer,
                       struct buf *content)
{
    struct bytes value = render_unwrap(answer);

    if (is(table, "revocations")) {
        return serials_read(answer, content) == 0;
    }
    buf_put_bytes(content, term_binary(value));
    return term_has_type(value, ETF_BINARY);
}

static int save(struct member_session *session,
                const struct cluster_table *table, struct buf *manifest)
{
    struct session_answer answer;
    struct buf content;
    int rv;

    if (table->export_call != NULL) {
        (void)session_begin(session, module_of(table), table->export_call, 0);
    } else {
        pair_binary(session_begin_backup(session, "table", 1), "name",
                    bytes_of_string(table->name));
    }
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    buf_init(&content, table->size_max);
    rv = read_table(table, answer.term, &content)
             ? buf_error(&content)
             : session_unexpected(session, &answer);
    if (rv == 0 && content.size > 0) {
        manifest_put_item(manifest, table->manifest_item, buf_bytes(&content));
    }
    buf_close(&content);
    return rv;
}

int backup_tables_save(struct member_session *session, struct buf *manifest)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < cluster_table_count; i++) {
        rv = save(session, &cluster_tables[i], manifest);
    }
    return rv;
}

static int restore(struct member_session *session,
                   const struct cluster_table *table, struct bytes bytes,
                   uint64_t run)
{
    const char *function =
        table->import_call != NULL ? table->import_call : "import_table";
    struct session_answer answer;

    if (is(table, "revocations")) {
        serials_put(session_begin(session, module_of(table), function, 1),
                    bytes);
    } else if (is(table, "configuration")) {
        etf_put_binary(session_begin(session, module_of(table), function, 1),
                       bytes);
    } else {
        struct term_map *call = session_begin_backup(session, function, 1);

        pair_string(call, "name", table->name);
        pair_u64(call, "run", run);
        pair_binary(call, "bytes", bytes);
    }
    return session_call_allowing(session, "", &answer);
}

int backup_tables_restore(struct member_session *session,
                          const struct manifest *manifest,
                          enum table_stage stage, uint64_t run)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < cluster_table_count; i++) {
        const struct cluster_table *table = &cluster_tables[i];
        struct bytes bytes = table->stage == stage
                                 ? manifest_table(manifest, table->name)
                                 : bytes_of(NULL, 0);

        rv = bytes.size > 0 ? restore(session, table, bytes, run) : 0;
    }
    return rv;
}
