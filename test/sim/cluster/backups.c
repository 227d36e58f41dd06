/* SPDX-License-Identifier: Apache-2.0
 * What `quorate backup` does, by the calls of c_src/node/backups/README.md.
 *
 * An ordinary backup is taken during the faults, and counts as a read of each
 * id. A final backup is restored into a new cluster. That can take less than a
 * `ttl`, and the callers keep calling all the while. */
#include "api/backup_page.h"
#include "base/ensure.h"
#include "command/backup_record.h"
#include "etf/build.h"
#include "etf/match.h"
#include "etf/term.h"
#include "registry/evicted.h"
#include "sim/cluster/oracle/oracle.h"
#include "state/chain.h"
#include "unit/node/terms.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    BYTES_MAX = 2 * 1024 * 1024,
    ITEMS_MAX = 256,
    PATIENCE_MS = 3000,
    FINAL_ATTEMPTS = 300,
    ORDINARY_ATTEMPTS = 4,
    PAGED_SIZE_MAX = 64 * 1024, /* of a state */
    TEXT_SIZE = 128,
};

static struct backup {
    bool is_final;
    bool has_failed; /* an ordinary one is then given up */
    struct item {
        struct buf record;
        struct buf state;
    } items[ITEMS_MAX];
    size_t count;
    size_t copy_count;
    uint64_t stamps;
    struct buf releases;
} backup;

/* --- Calls ---------------------------------------------------------------- */

static struct buf arguments;

/* Begins a list with one map. */
static struct term_map begin_call(void)
{
    buf_init(&arguments, BYTES_MAX);
    return term_map_begin(term_cons(&arguments));
}

/* A member that hasn't applied the stop yet refuses an export with `in_use`,
 * and one that has just started with `unreachable`. */
static bool may_pass(const struct caller *caller)
{
    return caller_is_unclear(caller) || caller_lacks_disks(caller) ||
           caller_got(caller, "{error,in_use}") ||
           caller_got(caller, "{error,unreachable}");
}

/* Returns the answer, or nothing once the backup has failed. */
static struct bytes finish_call(const char *function)
{
    struct caller *caller = operator_caller();
    /* A final one waits for the leases, which a new leader counts anew. */
    size_t attempts = backup.is_final
                          ? FINAL_ATTEMPTS + 2 * world.shape.ttl_owner_ms / 50
                          : ORDINARY_ATTEMPTS;
    bool is_removed;

    etf_put_nil(&arguments);
    for (; !backup.has_failed; world_pass(50)) {
        caller_send(caller, PATIENCE_MS, function, buf_bytes(&arguments));
        while (caller->is_waiting) {
            world_tick();
        }
        if (!may_pass(caller)) {
            break;
        }
        backup.has_failed = --attempts == 0;
    }
    buf_close(&arguments);
    if (!backup.is_final && (caller_got(caller, "{error,state_lost}") ||
                             caller_got(caller, "{error,unsupported}"))) {
        backup.has_failed = true;
    }
    /* Even a stopped cluster removes ephemeral locks that expire, and sandboxes
     * that end. The history shows if the backup lacks any other state. */
    is_removed =
        caller_got(caller, "{error,not_found}") &&
        (!backup.is_final || strcmp(function, "backup_manager:export") == 0);
    if (backup.has_failed ? backup.is_final
                          : caller_got(caller, "{error,") && !is_removed) {
        world_fail("backup", "%s answers %s", function, caller->text.data);
    }
    return backup.has_failed ? bytes_of(NULL, 0) : buf_bytes(&caller->answer);
}

/* The text is that of the map, or empty for a call without arguments. */
static struct bytes call_with(const char *function, const char *text)
{
    buf_init(&arguments, BYTES_MAX);
    if (text[0] != '\0') {
        terms_put(term_cons(&arguments), text, bytes_of(NULL, 0));
    }
    return finish_call(function);
}

static void copy_into(struct buf *buf, struct bytes bytes)
{
    buf_init(buf, BYTES_MAX);
    buf_put_bytes(buf, bytes);
}

static struct backup_record decode(struct bytes bytes)
{
    struct backup_record record;

    ensure(backup_record_decode(bytes, &record) == 0);
    return record;
}

/* --- Exporting ------------------------------------------------------------ */

static void add_item(struct bytes record, struct bytes state)
{
    ensure(backup.count < ITEMS_MAX);
    copy_into(&backup.items[backup.count].record, record);
    copy_into(&backup.items[backup.count++].state, state);
    backup.copy_count += decode(record).kind == BACKUP_COPY;
}

static void export_one(struct bytes listed)
{
    const struct backup_record record = decode(listed);
    struct term_map map = begin_call();
    struct bytes answer;

    pair_binary(&map, "id", record.id);
    pair_u64(&map, record.kind == BACKUP_COPY ? "copy" : "birth",
             record.created_epoch);
    pair_bool(&map, "seal", backup.is_final);
    answer = finish_call("backup_manager:export");
    if (term_count(answer) == 5) {
        add_item(term_binary(term_at(answer, 3)),
                 term_binary(term_at(answer, 4)));
    }
}

static void export_listed(const char *function)
{
    struct buf list;
    struct cursor cursor;
    struct bytes record;

    copy_into(&list, term_binary(term_at(call_with(function, "#{}"), 1)));
    cursor = cursor_of(buf_bytes(&list));
    while (cursor_block(&cursor, &record) == 0) {
        export_one(record);
    }
    buf_close(&list);
}

static void export_rows(struct bytes page)
{
    struct fields rows = fields_of(page);

    while (fields_more(&rows)) {
        struct backup_row row;

        ensure(backup_row_take(&rows, &row));
        backup.stamps += row.stamp;
        if (row.content == ROW_STATE) {
            add_item(row.record, row.state);
        } else {
            export_one(row.record);
        }
    }
}

static void export_pages(void)
{
    struct buf answer;
    struct bytes last = {0};
    uint64_t bucket = 0;

    buf_init(&answer, 0);
    do {
        struct term_map map = begin_call();

        pair_binary(&map, "after", last);
        pair_bool(&map, "seal", backup.is_final);
        buf_close(&answer);
        copy_into(&answer, finish_call("backup_manager:export_page"));
        last = term_binary(term_at(buf_bytes(&answer), 1));
        export_rows(term_binary(term_at(buf_bytes(&answer), 2)));
    } while (last.size > 0);
    buf_close(&answer);
    while (!backup.has_failed && bucket < EVICTED_BUCKETS) {
        struct term_map map = begin_call();

        pair_u64(&map, "bucket", bucket);
        pair_u64(&map, "digest", backup.stamps);
        bucket =
            term_u64(term_at(finish_call("backup_manager:verify_evicted"), 1));
    }
}

/* Clusters before version 5 have no pages. */
static void export_all(void)
{
    if (rng_below(&world.hosts[OPERATOR].rng, 4) == 0) {
        export_listed("backup_manager:list_sandboxes");
    } else {
        export_pages();
    }
    export_listed("backup_manager:list_copies");
    copy_into(
        &backup.releases,
        term_binary(term_at(call_with("backup_manager:releases", ""), 1)));
}

static void free_backup(void)
{
    for (size_t i = 0; i < backup.count; i++) {
        buf_close(&backup.items[i].record);
        buf_close(&backup.items[i].state);
    }
    buf_close(&backup.releases);
    backup = (struct backup){.count = 0};
}

static uint64_t number_in_backup(size_t id)
{
    struct record newest = {.number = 0};

    for (size_t i = 0; i < backup.count; i++) {
        const struct backup_record record =
            decode(buf_bytes(&backup.items[i].record));

        if (record.kind == BACKUP_SANDBOX && bytes_is(record.id, id_name(id))) {
            (void)values_read(buf_bytes(&backup.items[i].state), &newest, 1);
        }
    }
    return newest.number;
}

void backups_take_ordinary(void)
{
    struct access *reads[IDS_MAX];
    const size_t count = id_count();

    for (size_t id = 0; id < count; id++) {
        reads[id] = history_begin(ACCESS_READ, id);
    }
    export_all();
    for (size_t id = 0; id < count && !backup.has_failed; id++) {
        reads[id]->found = number_in_backup(id);
        history_end(reads[id], ACCESS_DONE);
    }
    if (!backup.has_failed) {
        tally(TALLY_OF_BACKUPS);
    }
    (void)call_with("backup_manager:note", "#{name => \"b\", sandboxes => 1}");
    (void)call_with(
        "backup_manager:note_repository",
        "#{run => 1, location => \"/b\", place => 1, name => \"b\"}");
    (void)call_with("backup_manager:status", "");
    free_backup();
}

/* --- Importing ------------------------------------------------------------ */

static void import_one(const struct item *item)
{
    struct backup_record record = decode(buf_bytes(&item->record));
    const struct bytes state = buf_bytes(&item->state);
    const bool is_term = state.size > 0 && !chain_is(state);
    struct term_map map = begin_call();
    struct buf born;

    pair_u64(&map, "run", 1);
    pair_binary(&map, "record", buf_bytes(&item->record));
    record.created_epoch =
        term_u64(term_at(finish_call("backup_manager:import"), 1));
    buf_init(&born, BYTES_MAX);
    backup_record_encode(&born, &record);
    map = begin_call();
    pair_u64(&map, "run", 1);
    pair_binary(&map, "record", buf_bytes(&born));
    if (is_term) {
        etf_put_raw(term_cons(&arguments), state);
    } else {
        pair_binary(&map, "bytes", state);
    }
    (void)finish_call(is_term ? "backup_manager:import_state"
                              : "backup_manager:import_bytes");
    buf_close(&born);
}

static void import_bytes(const char *function, struct buf *bytes)
{
    if (bytes->size > 0) {
        struct term_map map = begin_call();

        pair_u64(&map, "run", 1);
        pair_binary(&map, "bytes", buf_bytes(bytes));
        (void)finish_call(function);
        buf_clear(bytes);
    }
}

static void import_all(void)
{
    struct rng *rng = &world.hosts[OPERATOR].rng;
    struct buf page;

    import_bytes("backup_manager:import_releases", &backup.releases);
    buf_init(&page, IMPORT_PAGE_SIZE_MAX);
    for (size_t i = 0; i < backup.count; i++) {
        const struct item *item = &backup.items[i];

        if (decode(buf_bytes(&item->record)).kind == BACKUP_COPY ||
            item->state.size > PAGED_SIZE_MAX || rng_below(rng, 8) == 0) {
            import_bytes("backup_manager:import_page", &page);
            import_one(item);
        } else {
            buf_put_block(&page, buf_bytes(&item->record));
            buf_put_block(&page, buf_bytes(&item->state));
        }
    }
    import_bytes("backup_manager:import_page", &page);
    buf_close(&page);
}

static bool is_of_the_newest_version(const struct host *leader)
{
    return leader != NULL && node_is_at_floor(leader->node);
}

/* A restore needs an empty cluster, so callers come after its beginning. */
static void replace_cluster(void)
{
    char text[TEXT_SIZE];

    upgrade_finish();
    world.is_private = true;
    world.is_restoring = true;
    (void)snprintf(text, sizeof(text),
                   "#{run => 1, name => \"final\", epoch => %" PRIu64 "}",
                   oracle_end_cluster());
    members_begin();
    FOREACH_WORKER_HOST(host)
    {
        worker_crash(host, 0);
    }
    founding_init();
    while (!is_of_the_newest_version(members_leader())) {
        world_tick();
    }
    (void)call_with("backup_manager:begin_restore", text);
    world.is_private = false;
    world_pass(rng_below(&world.hosts[OPERATOR].rng, 400));
}

void backups_restore_final(void)
{
    char text[TEXT_SIZE];

    if (world.is_recovered) {
        return; /* a lost state would make the backup partial */
    }
    world.is_spared = true;
    faults_repair(NULL);
    backup.is_final = true;
    (void)call_with("backup_manager:stop_cluster", "#{run => 1}");
    export_all();
    replace_cluster();
    import_all();
    (void)snprintf(text, sizeof(text),
                   "#{run => 1, sandboxes => %zu, copies => %zu}",
                   backup.count - backup.copy_count, backup.copy_count);
    (void)call_with("backup_manager:end_restore", text);
    free_backup();
    world.is_restoring = false;
    world.is_spared = false;
    tally(TALLY_OF_RESTORES);
}
