/* SPDX-License-Identifier: Apache-2.0
 * The operator takes a final backup, destroys the cluster, and restores the
 * backup into a new cluster, by the calls of c_src/node/backups/README.md. That
 * can take less than a `ttl`, and the holders keep calling all the while. */
#include "base/ensure.h"
#include "command/backup_record.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "sim/cluster/oracle/oracle.h"
#include "unit/node/terms.h"

#include <inttypes.h>
#include <stdio.h>

enum { BACKUP_SIZE_MAX = 256 * 1024, PATIENCE_MS = 3000, ATTEMPTS_MAX = 200 };

/* Sends the arguments until the answer is clear, and requires success. A member
 * that hasn't applied the stop yet refuses an export with `in_use`, and one
 * that has just started with `unreachable`. */
static struct bytes manage(const char *function, struct buf *arguments)
{
    struct caller *caller = caller_of(OPERATOR);

    for (size_t i = 0; i < ATTEMPTS_MAX; i++) {
        caller_send(caller, PATIENCE_MS, function, buf_bytes(arguments));
        while (caller->is_waiting) {
            world_tick();
        }
        if (!caller_is_unclear(caller) &&
            !caller_got(caller, "{error,in_use}") &&
            !caller_got(caller, "{error,unreachable}")) {
            break;
        }
        world_pass(50);
    }
    if (!caller_got(caller, "ok") && !caller_got(caller, "{ok,")) {
        world_fail("restore", "%s answers %s", function, caller->text.data);
    }
    buf_close(arguments);
    return buf_bytes(&caller->answer);
}

/* Begins a list with one map. */
static void begin_arguments(struct buf *arguments, uint32_t pairs)
{
    buf_init(arguments, BACKUP_SIZE_MAX);
    etf_put_list(arguments, 1);
    etf_put_map(arguments, pairs);
}

static struct bytes manage_text(const char *function, const char *text)
{
    struct buf arguments;

    buf_init(&arguments, BACKUP_SIZE_MAX);
    terms_put(&arguments, text, bytes_of(NULL, 0));
    return manage(function, &arguments);
}

/* Appends the record and the state, as `import_page` takes them. */
static void export_one(struct bytes listed, struct buf *page)
{
    struct backup_record record;
    struct buf arguments;
    struct bytes exported;
    struct bytes state;

    ensure(backup_record_decode(listed, &record) == 0);
    begin_arguments(&arguments, 3);
    etf_put_atom(&arguments, "id");
    etf_put_binary(&arguments, record.id);
    etf_put_atom(&arguments, "birth");
    etf_put_u64(&arguments, record.created_epoch);
    etf_put_atom(&arguments, "seal");
    etf_put_bool(&arguments, true);
    etf_put_nil(&arguments);
    ensure(TERM_MATCH_TUPLE(manage("backup_manager:export", &arguments), AS_ANY,
                            AS_ANY, AS_ANY, AS_BINARY(&exported),
                            AS_BINARY(&state)) == 0);
    buf_put_block(page, exported);
    buf_put_block(page, state);
}

static size_t take_backup(struct buf pages[IDS_MAX])
{
    struct buf list;
    struct bytes records;
    struct cursor cursor;
    size_t count = 0;

    (void)manage_text("backup_manager:stop_cluster", "[#{run => 1}]");
    ensure(
        TERM_MATCH_TUPLE(manage_text("backup_manager:list_sandboxes", "[#{}]"),
                         AS_ANY, AS_BINARY(&records)) == 0);
    buf_init(&list, BACKUP_SIZE_MAX);
    buf_put_bytes(&list, records);
    cursor = cursor_of(buf_bytes(&list));
    while (cursor_block(&cursor, &records) == 0) {
        ensure(count < IDS_MAX);
        buf_init(&pages[count], BACKUP_SIZE_MAX);
        export_one(records, &pages[count++]);
    }
    buf_close(&list);
    return count;
}

static void import_page(struct buf *page)
{
    struct buf arguments;

    begin_arguments(&arguments, 2);
    etf_put_atom(&arguments, "run");
    etf_put_u64(&arguments, 1);
    etf_put_atom(&arguments, "bytes");
    etf_put_binary(&arguments, buf_bytes(page));
    etf_put_nil(&arguments);
    (void)manage("backup_manager:import_page", &arguments);
    buf_close(page);
}

static bool is_of_the_newest_version(const struct host *leader)
{
    return leader != NULL &&
           leader->node->machine.version == COMMAND_VERSION_MAX;
}

void restore_into_new_cluster(void)
{
    struct buf pages[IDS_MAX];
    char text[128];
    size_t count;

    world.is_spared = true;
    faults_repair(NULL);
    count = take_backup(pages);
    /* A restore needs an empty cluster, so callers come after its beginning. */
    world.is_private = true;
    world.is_restoring = true;
    (void)snprintf(text, sizeof(text),
                   "[#{run => 1, name => \"final\", epoch => %" PRIu64 "}]",
                   oracle_end_cluster());
    members_begin();
    while (!is_of_the_newest_version(members_leader())) {
        world_tick();
    }
    (void)manage_text("backup_manager:begin_restore", text);
    world.is_private = false;
    world_pass(rng_below(&world.hosts[OPERATOR].rng, 400));
    for (size_t i = 0; i < count; i++) {
        import_page(&pages[i]);
    }
    (void)snprintf(text, sizeof(text),
                   "[#{run => 1, sandboxes => %zu, copies => 0}]", count);
    (void)manage_text("backup_manager:end_restore", text);
    world.is_restoring = false;
    world.is_spared = false;
    history_end_restore();
    tally(TALLY_OF_RESTORES);
}
