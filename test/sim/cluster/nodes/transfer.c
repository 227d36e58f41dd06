/* SPDX-License-Identifier: Apache-2.0
 * erl/cluster/quorate_merge_transfer.erl, which explains the rules. Here one
 * sandbox is copied after the other, and a listing has one page. */
#include "base/ensure.h"
#include "sim/cluster/nodes/internal.h"

#include <inttypes.h>

enum { COPY_MS = 30000, RECORD_SIZE_MAX = 16 };

/* The places in {ok, Record, Epoch, Stored, Version}. */
enum { AT_RECORD = 1, AT_EPOCH, AT_STORED, AT_VERSION };

/* --- Listings ------------------------------------------------------------- */

static const char *name_of(size_t id)
{
    return id < id_count() ? id_name(id) : TWIN_ID;
}

static bool add_rows(const struct merge *merge, const char *function,
                     struct listing *listing)
{
    struct bytes rows;

    if (!call_once(merge->own, function, make_term("[#{limit => 10000}]"),
                   CALL_MS, &rows)) {
        return false;
    }
    TERM_FOREACH (row, rows) {
        size_t id = 0;

        while (!bytes_is(term_get_binary(row, "id"), name_of(id))) {
            id++;
            ensure(id <= id_count());
        }
        listing->count++;
        listing->exists[id] = true;
        listing->is_staying[id] = !term_is(term_get(row, "status"), "stopping");
        if (!term_is(term_get(row, "worker"), "undefined")) {
            listing->workers[id] = term_get(row, "worker");
        }
    }
    return true;
}

bool transfer_list(const struct merge *merge, struct listing *ret_listing)
{
    struct look look;

    *ret_listing = (struct listing){.count = 0};
    if (merge->mine.rows != ROWS_NONE && look_at(merge->own, &look) &&
        !look.has_data && look.key == 0) {
        return true;
    }
    return add_rows(merge, "quorum_manager:locks", ret_listing) &&
           add_rows(merge, "quorate:sandboxes", ret_listing);
}

/* --- Sandboxes ------------------------------------------------------------ */

static struct bytes with_worker(struct bytes record, struct bytes worker)
{
    struct bytes elements[RECORD_SIZE_MAX];
    const uint32_t count = term_count(record);

    ensure(count < RECORD_SIZE_MAX);
    for (uint32_t i = 0; i < count; i++) {
        elements[i] = term_at(record, i);
    }
    elements[count] = worker;
    return make_tuple(elements, count + (worker.size > 0));
}

static struct bytes bringing(struct bytes attempt, struct bytes taken,
                             struct bytes worker)
{
    struct term_iterator states = term_elements(term_at(taken, AT_STORED));
    const struct bytes state =
        term_next(&states) ? states.value : make_term("undefined");

    return LIST(attempt, with_worker(term_at(taken, AT_RECORD), worker),
                term_at(taken, AT_EPOCH), state);
}

bool transfer_ahead(const struct merge *merge, struct bytes attempt, size_t id,
                    const struct listing *listing, struct copied *ret_copied)
{
    struct bytes taken;

    if (!call_once(merge->own, "cluster_merger:peek",
                   make_term("[\"%s\"]", name_of(id)), CALL_MS, &taken)) {
        return !call_got("no answer") && !call_got("{error,timeout}") &&
               !call_got("{error,state_lost}");
    }
    *ret_copied = (struct copied){.record = term_at(taken, AT_RECORD),
                                  .epoch = term_at(taken, AT_EPOCH),
                                  .version = term_at(taken, AT_VERSION)};
    return call_once(merge->target, "cluster_merger:bring",
                     bringing(attempt, taken, listing->workers[id]), COPY_MS,
                     NULL);
}

bool transfer_rest(const struct merge *merge, struct bytes attempt, size_t id,
                   const struct listing *listing, const struct copied *copied)
{
    const struct bytes name = make_term("\"%s\"", name_of(id));
    struct bytes taken = bytes_of(NULL, 0);
    bool is_unchanged;

    if (copied->record.size > 0 &&
        !call_settled(merge->own, "cluster_merger:take_changed",
                      LIST(name, copied->version), COPY_MS, &taken)) {
        return false;
    }
    is_unchanged = term_is(term_at(taken, AT_STORED), "unchanged");
    if (is_unchanged &&
        bytes_equal(term_at(taken, AT_RECORD), copied->record) &&
        bytes_equal(term_at(taken, AT_EPOCH), copied->epoch)) {
        return true;
    }
    if ((taken.size == 0 || is_unchanged) &&
        !call_settled(merge->own, "cluster_merger:take", LIST(name), COPY_MS,
                      &taken)) {
        return false;
    }
    return call_settled(merge->target, "cluster_merger:bring",
                        bringing(attempt, taken, listing->workers[id]), COPY_MS,
                        NULL);
}

/* --- Tables --------------------------------------------------------------- */

/* Takes {Name, Import, Bytes}. */
static bool send_table(const struct merge *merge, struct bytes table)
{
    const struct bytes import = term_atom(term_at(table, 1));
    char function[2 * NAME_SIZE];

    (void)snprintf(function, sizeof(function), "backup_manager:%.*s",
                   (int)import.size, import.data);
    return term_binary(term_at(table, 2)).size == 0 ||
           call_settled(merge->target, function,
                        LIST(MAP(make_term("name"), term_at(table, 0),
                                 make_term("bytes"), term_at(table, 2))),
                        CALL_MS, NULL);
}

bool transfer_tables(const struct merge *merge)
{
    struct bytes tables;
    struct bytes items;

    if (!call_once(merge->own, "backup_manager:tables", make_term("[]"),
                   CALL_MS, &tables)) {
        return false;
    }
    TERM_FOREACH (table, tables) {
        if (!send_table(merge, table)) {
            return false;
        }
    }
    return call_once(merge->own, "config_sync:export",
                     make_term("[#{consistency => local}]"), CALL_MS, &items) &&
           (term_binary(items).size == 0 ||
            call_settled(merge->target, "config_sync:merge", LIST(items),
                         CALL_MS, NULL));
}

/* --- Conflict copies ------------------------------------------------------ */

static bool keep_copy(const struct merge *merge, struct bytes id,
                      struct bytes epoch, struct bytes state,
                      struct bytes about)
{
    struct bytes answer;

    while (!call_settled(merge->target, "conflict_resolver:keep_copy",
                         LIST(id, epoch, state, about), COPY_MS, &answer)) {
        if (!call_got("{error,{stale_epoch,")) {
            return call_got("{error,not_found}");
        }
        epoch = term_at(term_at(answer, 1), 1);
    }
    return true;
}

/* Takes {Id, Copy, Epoch}. */
static bool copy_conflict(const struct merge *merge, struct bytes copy)
{
    const struct bytes id = term_at(copy, 0);
    const uint64_t number = term_u64(term_at(copy, 1));
    struct bytes answer;

    if (!call_once(merge->target, "conflict_resolver:copies", LIST(id), CALL_MS,
                   &answer)) {
        return false;
    }
    TERM_FOREACH (row, answer) {
        const struct bytes about = term_get(row, "about");

        if (look_number_of(term_get(about, "guest")) == merge->mine.cluster &&
            term_get_u64(about, "copy") == number) {
            return true;
        }
    }
    if (!call_settled(merge->own, "cluster_merger:take_copy",
                      LIST(id, term_at(copy, 1)), COPY_MS, &answer)) {
        return false;
    }
    TERM_FOREACH (state, term_at(answer, 1)) {
        return keep_copy(merge, id, term_at(copy, 2), state,
                         make_term("#{guest => \"%016" PRIx64
                                   "\", copy => %" PRIu64 "}",
                                   merge->mine.cluster, number));
    }
    return true;
}

bool transfer_conflicts(const struct merge *merge)
{
    struct bytes copies;

    if (!call_once(merge->own, "cluster_merger:copies", make_term("[]"),
                   CALL_MS, &copies)) {
        return false;
    }
    TERM_FOREACH (copy, copies) {
        if (!copy_conflict(merge, copy)) {
            return false;
        }
    }
    return true;
}
