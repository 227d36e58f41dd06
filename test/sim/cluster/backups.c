/* SPDX-License-Identifier: Apache-2.0
 * What `quorate backup create` does, by the calls of
 * c_src/node/backups/README.md. An ordinary backup is taken during the faults,
 * and counts as a read of each id. The command is sometimes slow, so that
 * pauses end before it. */
#include "sim/cluster/backups.h"

#include "api/backup_page.h"
#include "base/ensure.h"
#include "etf/match.h"
#include "registry/conflict_copies.h"
#include "registry/evicted.h"
#include "sim/cluster/oracle/oracle.h"
#include "unit/node/terms.h"

#include <inttypes.h>
#include <string.h>

enum {
    PATIENCE_MS = 3000,
    FINAL_ATTEMPTS = 300,
    ORDINARY_ATTEMPTS = 4,
    COPIES_MAX = 2,
    SLOW_MS = 700,
};

struct backup backup;

/* --- Calls ---------------------------------------------------------------- */

struct buf backup_arguments;

struct term_map backup_begin_call(void)
{
    buf_init(&backup_arguments, BACKUP_BYTES_MAX);
    return term_map_begin(term_cons(&backup_arguments));
}

/* A member that hasn't applied the stop yet refuses an export with `in_use`,
 * and one that has just started with `unreachable`. */
static bool may_pass(const struct caller *caller)
{
    return caller_is_unclear(caller) || caller_lacks_disks(caller) ||
           caller_got(caller, "{error,in_use}") ||
           caller_got(caller, "{error,unreachable}");
}

struct bytes backup_finish_call(const char *function)
{
    struct caller *caller = operator_caller();
    /* A final one waits for the leases, which a new leader counts anew. */
    size_t attempts = backup.is_patient
                          ? FINAL_ATTEMPTS + 2 * world.shape.ttl_owner_ms / 50
                          : ORDINARY_ATTEMPTS;
    bool is_removed;

    etf_put_nil(&backup_arguments);
    for (; !backup.has_failed; world_pass(50)) {
        caller_send(caller, PATIENCE_MS, function,
                    buf_bytes(&backup_arguments));
        while (caller->is_waiting) {
            world_tick();
        }
        if (!may_pass(caller)) {
            break;
        }
        backup.has_failed = --attempts == 0;
    }
    buf_close(&backup_arguments);
    if (!backup.is_patient && (caller_got(caller, "{error,state_lost}") ||
                               caller_got(caller, "{error,unsupported}"))) {
        backup.has_failed = true;
    }
    /* Even a stopped cluster removes ephemeral locks that expire, and sandboxes
     * that end. The history shows if the backup lacks any other state. */
    is_removed =
        caller_got(caller, "{error,not_found}") &&
        (!backup.is_patient || strcmp(function, "backup_manager:export") == 0);
    if (backup.has_failed ? backup.is_patient
                          : caller_got(caller, "{error,") && !is_removed) {
        world_fail("backup", "%s answers %s", function, caller->text.data);
    }
    return backup.has_failed ? bytes_of(NULL, 0) : buf_bytes(&caller->answer);
}

struct bytes backup_call_with(const char *function, const char *text)
{
    buf_init(&backup_arguments, BACKUP_BYTES_MAX);
    if (text[0] != '\0') {
        terms_put(term_cons(&backup_arguments), text, bytes_of(NULL, 0));
    }
    return backup_finish_call(function);
}

static void copy_into(struct buf *buf, struct bytes bytes)
{
    buf_init(buf, BACKUP_BYTES_MAX);
    buf_put_bytes(buf, bytes);
}

struct backup_record backup_decode(struct bytes bytes)
{
    struct backup_record record;

    ensure(backup_record_decode(bytes, &record) == 0);
    return record;
}

/* --- Exporting ------------------------------------------------------------ */

static void add_item(struct bytes record, struct bytes state)
{
    ensure(backup.count < BACKUP_ITEMS_MAX);
    copy_into(&backup.items[backup.count].record, record);
    copy_into(&backup.items[backup.count++].state, state);
    backup.copy_count += backup_decode(record).kind == BACKUP_COPY;
}

static void take_export(struct bytes answer)
{
    if (term_count(answer) == 5) {
        add_item(term_binary(term_at(answer, 3)),
                 term_binary(term_at(answer, 4)));
    }
}

static void export_one(struct bytes listed)
{
    const struct backup_record record = backup_decode(listed);
    struct term_map map = backup_begin_call();

    pair_binary(&map, "id", record.id);
    pair_u64(&map, record.kind == BACKUP_COPY ? "copy" : "birth",
             record.created_epoch);
    pair_bool(&map, "seal", backup.is_final);
    take_export(backup_finish_call("backup_manager:export"));
}

static void export_listed(const char *function)
{
    struct buf list;
    struct cursor cursor;
    struct bytes record;

    copy_into(&list,
              term_binary(term_at(backup_call_with(function, "#{}"), 1)));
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
        struct term_map map = backup_begin_call();

        pair_binary(&map, "after", last);
        pair_bool(&map, "seal", backup.is_final);
        buf_close(&answer);
        copy_into(&answer, backup_finish_call("backup_manager:export_page"));
        last = term_binary(term_at(buf_bytes(&answer), 1));
        export_rows(term_binary(term_at(buf_bytes(&answer), 2)));
    } while (last.size > 0);
    buf_close(&answer);
    while (!backup.has_failed && bucket < EVICTED_BUCKETS) {
        struct term_map map = backup_begin_call();

        pair_u64(&map, "bucket", bucket);
        pair_u64(&map, "digest", backup.stamps);
        bucket = term_u64(
            term_at(backup_finish_call("backup_manager:verify_evicted"), 1));
    }
}

/* Clusters before version 5 have no pages. */
void backup_copy(void)
{
    if (rng_below(&world.hosts[OPERATOR].rng, 4) == 0) {
        export_listed("backup_manager:list_sandboxes");
    } else {
        export_pages();
    }
    export_listed("backup_manager:list_copies");
    copy_into(&backup.releases,
              term_binary(
                  term_at(backup_call_with("backup_manager:releases", ""), 1)));
}

void backup_free(struct backup *freed)
{
    for (size_t i = 0; i < freed->count; i++) {
        buf_close(&freed->items[i].record);
        buf_close(&freed->items[i].state);
    }
    buf_close(&freed->releases);
    *freed = (struct backup){.count = 0};
}

/* --- One moment ----------------------------------------------------------- */

static void remove_item(struct bytes key)
{
    for (size_t i = 0; i < backup.count; i++) {
        struct item *item = &backup.items[i];
        const struct backup_record record =
            backup_decode(buf_bytes(&item->record));
        uint8_t copy[REGISTRY_COPY_KEY_SIZE];

        registry_copy_key(record.created_epoch, copy);
        if (bytes_equal(key, record.kind == BACKUP_COPY
                                 ? bytes_of(copy, sizeof(copy))
                                 : record.id)) {
            backup.copy_count -= record.kind == BACKUP_COPY;
            buf_close(&item->record);
            buf_close(&item->state);
            *item = backup.items[--backup.count];
            return;
        }
    }
}

static void export_again(struct bytes key)
{
    struct term_map map = backup_begin_call();

    if (registry_id_is_reserved(key)) {
        pair_u64(&map, "copy", big_endian_get(key.data + key.size - 8, 8));
    } else {
        pair_binary(&map, "id", key);
    }
    remove_item(key);
    take_export(backup_finish_call("backup_manager:export"));
}

static void be_slow(uint32_t percent)
{
    struct rng *rng = &world.hosts[OPERATOR].rng;

    if (rng_below(rng, 100) < percent) {
        world_pass(rng_below(rng, SLOW_MS));
    }
}

/* Returns whether the watch goes on. Only its own member knows it. */
static bool ask_changes(struct host *member, uint64_t run, uint64_t round)
{
    struct caller *caller = operator_caller();
    size_t attempts = ORDINARY_ATTEMPTS;

    do {
        caller->member = member;
        caller_ask(caller, PATIENCE_MS, "backup_manager:changes",
                   "[#{run => %" PRIu64 ", round => %" PRIu64 "}]", run, round);
        while (caller->is_waiting) {
            world_tick();
        }
    } while (caller_is_unclear(caller) && --attempts > 0);
    caller->member = NULL;
    backup.is_moment = caller_got(caller, "moment");
    caller_require(caller, backup.is_moment || caller_got(caller, "{ok,") ||
                               caller_got(caller, "{error,member") ||
                               caller_got(caller, "{error,interrupted}") ||
                               caller_got(caller, "{error,too_many_changes}"));
    return caller_got(caller, "{ok,");
}

static void settle(struct host *member, uint64_t run)
{
    for (uint64_t round = 1;
         !backup.has_failed && ask_changes(member, run, round); round++) {
        struct buf keys;
        struct cursor cursor;
        struct bytes key;

        copy_into(&keys, term_binary(term_at(
                             buf_bytes(&operator_caller()->answer), 1)));
        cursor = cursor_of(buf_bytes(&keys));
        while (cursor_block(&cursor, &key) == 0) {
            export_again(key);
            be_slow(3);
        }
        buf_close(&keys);
        be_slow(10);
    }
}

void backup_copy_one_moment(void)
{
    static uint64_t run;

    for (size_t i = 0;
         i < COPIES_MAX && !backup.is_moment && !backup.has_failed; i++) {
        struct host *member = members_any(&world.hosts[OPERATOR].rng);
        const bool is_watched = ask_changes(member, ++run, 0);

        backup_free(&backup);
        backup.began = history_moment();
        backup_copy();
        be_slow(70);
        if (is_watched) {
            settle(member, run);
        }
    }
    if (backup.is_moment) {
        backup_check_moment(&backup, "backup");
        tally(TALLY_OF_MOMENTS);
    }
}

uint64_t backup_number(const struct backup *of, size_t id)
{
    struct record newest = {.number = 0};

    for (size_t i = 0; i < of->count; i++) {
        const struct backup_record record =
            backup_decode(buf_bytes(&of->items[i].record));

        if (record.kind == BACKUP_SANDBOX && bytes_is(record.id, id_name(id))) {
            (void)values_read(buf_bytes(&of->items[i].state), &newest, 1);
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
    backup_copy_one_moment();
    for (size_t id = 0; id < count && !backup.has_failed; id++) {
        reads[id]->found = backup_number(&backup, id);
        history_end(reads[id], ACCESS_DONE);
    }
    if (!backup.has_failed) {
        tally(TALLY_OF_BACKUPS);
    }
    (void)backup_call_with("backup_manager:note",
                           "#{name => \"b\", sandboxes => 1}");
    (void)backup_call_with(
        "backup_manager:note_repository",
        "#{run => 1, location => \"/b\", place => 1, name => \"b\"}");
    (void)backup_call_with("backup_manager:status", "");
    backup_free(&backup);
}
