/* SPDX-License-Identifier: Apache-2.0
 * The configuration and the revocations use the public calls of their modules,
 * which have other arguments and results than those of backup_manager. */
#include "cli/backup/tables.h"

#include "api/serials.h"
#include "etf/reader.h"
#include "etf/writer.h"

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
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes bytes;

    if (is(table, "revocations")) {
        return serials_read(answer, content) == 0;
    }
    if ((etf_read_tuple_of(&reader, 2) == 0 && !etf_take_atom(&reader, "ok")) ||
        etf_read_binary(&reader, &bytes) != 0) {
        return false;
    }
    buf_put_bytes(content, bytes);
    return true;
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
        session_put_binary(session_begin_backup(session, "table", 1, 1), "name",
                           bytes_of_string(table->name));
    }
    rv = session_call(session, &answer);
    /* A table is empty while a member of an earlier release doesn't know it. */
    if (rv != 0 || (table->since > COMMAND_VERSION_4 &&
                    (bytes_is(answer.error, "undef") ||
                     bytes_is(answer.error, "not_found")))) {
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
    int rv;

    if (is(table, "revocations")) {
        serials_put(session_begin(session, module_of(table), function, 1),
                    bytes);
    } else if (is(table, "configuration")) {
        etf_put_binary(session_begin(session, module_of(table), function, 1),
                       bytes);
    } else {
        struct buf *call = session_begin_backup(session, function, 1, 3);

        session_put_binary(call, "name", bytes_of_string(table->name));
        session_put_number(call, "run", run);
        session_put_binary(call, "bytes", bytes);
    }
    rv = session_call(session, &answer);
    return rv == 0 && answer.error.size > 0
               ? session_unexpected(session, &answer)
               : rv;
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
