/* SPDX-License-Identifier: Apache-2.0
 * Turns calls into records. A backup or a merge makes a call for each sandbox,
 * which would displace everything else. So beyond a rate, such calls and
 * refused calls of one peer to one function are only counted by their results.
 * No other call is ever left out, so a flood can't hide one. */
#include "base/mem.h"
#include "etf/reader.h"
#include "io/tls.h"
#include "node/audit_log/internal.h"
#include "node/links/access.h"
#include "node/links/links.h"
#include "settings/timestamp.h"

#include <stdio.h>

enum {
    TALLY_MS = 60000,
    TALLY_RECORDED_MAX = 100,
    CALL_ID_SIZE = 17,
    TEXT_SIZE_MAX = 128 * 1024, /* arguments, before they are cut */
};

struct audit_entry {
    enum audit_series series;
    const struct api_function *function;
    struct buf caller;       /* fields PEER to FUNCTION */
    struct buf arguments;    /* not escaped yet */
    char call[CALL_ID_SIZE]; /* "": it is only counted */
    uint64_t began_ms;
    uint64_t awaited; /* `written` of its queue once `started` is on disk */
};

/* --- Texts ---------------------------------------------------------------- */

static void put_text(struct buf *line, enum audit_field field, const char *text)
{
    audit_put_field(line, field, bytes_of_string(text));
}

static void put_caller(struct buf *caller, const struct audit_call *call)
{
    const struct tls_identity *identity = peer_certificate(call->link->peer);
    const struct api_function *function = call->function;
    char address[PEERS_ADDRESS_SIZE];
    char name[AUDIT_VALUE_SIZE_MAX];

    peer_address(call->link->peer, address);
    (void)snprintf(name, sizeof(name), "%.*s:%.*s", (int)function->module.size,
                   function->module.data, (int)function->function.size,
                   function->function.data);
    audit_put_field(caller, AUDIT_PEER, call->link->inbox_peer.name);
    put_text(caller, AUDIT_ADDRESS, address);
    put_text(caller, AUDIT_ROLE, role_text(call->link->role));
    put_text(caller, AUDIT_CERTIFICATE,
             identity == NULL ? "" : identity->subject);
    put_text(caller, AUDIT_SERIAL, identity == NULL ? "" : identity->serial);
    put_text(caller, AUDIT_FUNCTION, name);
}

static void record(struct node *node, const struct audit_entry *entry,
                   const char *result, uint64_t count)
{
    struct buf line;

    buf_init(&line, AUDIT_LINE_SIZE_MAX);
    put_text(&line, AUDIT_TIME,
             timestamp_text((int64_t)sys_wall_us(), TIMESTAMP_US).text);
    put_text(&line, AUDIT_MEMBER, node->settings->name);
    put_text(&line, AUDIT_CALL, entry->call);
    buf_put_bytes(&line, buf_bytes(&entry->caller));
    for (int i = AUDIT_PEER; entry->caller.size == 0 && i <= AUDIT_FUNCTION;
         i++) {
        put_text(&line, (enum audit_field)i, "");
    }
    audit_put_field(&line, AUDIT_ARGUMENTS, buf_bytes(&entry->arguments));
    put_text(&line, AUDIT_RESULT, result);
    audit_put_count(&line, count);
    audit_add(node, entry->series, &line, count);
    buf_close(&line);
}

/* --- Tallies -------------------------------------------------------------- */

static void record_tally(struct node *node, struct audit_tally *tally)
{
    const struct audit_entry entry = {.series = tally->series,
                                      .caller = tally->caller,
                                      .arguments = tally->arguments};

    for (int i = 0; i < AUDIT_RESULTS_MAX; i++) {
        if (tally->results[i].count > 0) {
            record(node, &entry, tally->results[i].text,
                   tally->results[i].count);
            tally->results[i].count = 0;
        }
    }
}

static struct audit_tally *find_tally(const struct node *node,
                                      const struct audit_entry *entry)
{
    for (size_t i = 0; i < AUDIT_TALLIES_MAX; i++) {
        struct audit_tally *tally = &node->audit_log->tallies[i];

        if (tally->series == entry->series &&
            bytes_equal(buf_bytes(&tally->caller), buf_bytes(&entry->caller)) &&
            bytes_equal(buf_bytes(&tally->arguments),
                        buf_bytes(&entry->arguments))) {
            return tally;
        }
    }
    return NULL;
}

/* Replaces the oldest tally in the half of the table that the series has. */
static struct audit_tally *new_tally(struct node *node,
                                     const struct audit_entry *entry)
{
    struct audit_tally *oldest = &node->audit_log->tallies[entry->series];

    for (size_t i = entry->series; i < AUDIT_TALLIES_MAX; i += AUDIT_SERIES) {
        struct audit_tally *tally = &node->audit_log->tallies[i];

        oldest = tally->began_ms < oldest->began_ms ? tally : oldest;
    }
    record_tally(node, oldest);
    buf_close(&oldest->caller);
    buf_close(&oldest->arguments);
    *oldest =
        (struct audit_tally){.series = entry->series, .began_ms = node->now_ms};
    buf_init(&oldest->caller, AUDIT_LINE_SIZE_MAX);
    buf_put_bytes(&oldest->caller, buf_bytes(&entry->caller));
    buf_init(&oldest->arguments, TEXT_SIZE_MAX);
    buf_put_bytes(&oldest->arguments, buf_bytes(&entry->arguments));
    return oldest;
}

/* Returns whether a call gets records of its own. */
static bool take_turn(struct node *node, const struct audit_entry *entry)
{
    struct audit_tally *tally = find_tally(node, entry);

    tally = tally != NULL ? tally : new_tally(node, entry);
    if (node->now_ms >= tally->began_ms + TALLY_MS) {
        tally->began_ms = node->now_ms;
        tally->recorded = 0;
    }
    if (tally->recorded == TALLY_RECORDED_MAX) {
        return false;
    }
    tally->recorded++;
    return true;
}

/* Returns whether a command or a merge calls a function for each sandbox. */
static bool is_bulk(enum api_type type)
{
    static const enum api_type bulk[] = {API_BACKUP_SANDBOXES,
                                         API_BACKUP_COPIES,
                                         API_BACKUP_EXPORT,
                                         API_BACKUP_STORED,
                                         API_BACKUP_IMPORT,
                                         API_BACKUP_IMPORT_STATE,
                                         API_BACKUP_IMPORT_BYTES,
                                         API_MERGE_BRING,
                                         API_MERGE_TAKE,
                                         API_MERGE_TAKE_CHANGED,
                                         API_MERGE_PEEK,
                                         API_MERGE_TAKE_COPY,
                                         API_BACKUP_EXPORT_PAGE,
                                         API_BACKUP_IMPORT_PAGE,
                                         API_BACKUP_VERIFY_EVICTED,
                                         API_BACKUP_CHANGES,
                                         API_DISCARD_COPY};

    for (size_t i = 0; i < sizeof(bulk) / sizeof(bulk[0]); i++) {
        if (bulk[i] == type) {
            return true;
        }
    }
    return false;
}

/* Returns whether programs repeat a call with the same arguments. */
static bool is_repeated(enum api_type type)
{
    return type == API_STORE_MIGRATE || type == API_STORE_ADOPT ||
           type == API_EXECUTE;
}

/* Returns whether a call is only counted. Gives the entry its arguments, unless
 * its tally has none. */
static bool is_counted(struct node *node, struct audit_entry *entry,
                       const struct audit_call *call)
{
    enum api_type type = call->function->type;
    bool is_flood = !call->is_accepted || is_bulk(type);

    if (is_flood && !take_turn(node, entry)) {
        return true;
    }
    audit_put_arguments(&entry->arguments, call);
    return !is_flood && is_repeated(type) && !take_turn(node, entry);
}

static bool count_result(struct audit_tally *tally, const char *result)
{
    for (int i = 0; tally != NULL && i < AUDIT_RESULTS_MAX; i++) {
        if (tally->results[i].count == 0 ||
            strcmp(tally->results[i].text, result) == 0) {
            (void)snprintf(tally->results[i].text, AUDIT_RESULT_SIZE, "%s",
                           result);
            tally->results[i].count++;
            return true;
        }
    }
    return false;
}

void audit_record_tallies(struct node *node)
{
    for (size_t i = 0; i < AUDIT_TALLIES_MAX; i++) {
        record_tally(node, &node->audit_log->tallies[i]);
    }
}

void audit_record_losses(struct node *node)
{
    for (int i = 0; i < AUDIT_SERIES; i++) {
        struct audit_queue *queue = &node->audit_log->queues[i];
        uint64_t lost = queue->lost;

        if (lost > 0 &&
            queue->lines.size + AUDIT_LINE_SIZE_MAX <= queue->lines.size_max) {
            queue->lost = 0;
            record(node, &(struct audit_entry){.series = (enum audit_series)i},
                   "lost", lost);
        }
    }
}

/* --- Calls ---------------------------------------------------------------- */

static void free_entry(struct audit_entry *entry)
{
    buf_close(&entry->caller);
    buf_close(&entry->arguments);
    mem_free(entry);
}

struct audit_entry *audit_begin(struct node *node,
                                const struct audit_call *call)
{
    enum audit_series series =
        access_may_manage(call->link) ? AUDIT_CALLS : AUDIT_REFUSED;
    const struct audit_queue *queue = &node->audit_log->queues[series];
    struct audit_entry *entry = mem_alloc(sizeof(*entry));

    if (entry != NULL) {
        entry->series = series;
        entry->function = call->function;
        entry->began_ms = node->now_ms;
        buf_init(&entry->caller, AUDIT_LINE_SIZE_MAX);
        buf_init(&entry->arguments, TEXT_SIZE_MAX);
        put_caller(&entry->caller, call);
    }
    if (entry == NULL || buf_error(&entry->caller) != 0) {
        audit_note_lost(node, series, 1);
        if (entry != NULL) {
            free_entry(entry);
        }
        return NULL;
    }
    if (is_counted(node, entry, call)) {
        return entry;
    }
    (void)snprintf(entry->call, sizeof(entry->call), "%016llx",
                   (unsigned long long)rng_next(&node->rng));
    if (call->is_accepted) {
        record(node, entry, "started", 1);
        entry->awaited = queue->written + queue->lines.size;
        audit_flush(node);
    }
    return entry;
}

bool audit_may_proceed(const struct node *node, const struct audit_entry *entry,
                       uint64_t patience_ms)
{
    return entry == NULL ||
           node->audit_log->queues[entry->series].written >= entry->awaited ||
           node->now_ms >= entry->began_ms + patience_ms ||
           audit_problem(node) != NULL;
}

void audit_answered(struct node *node, struct audit_entry *entry,
                    struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    char result[AUDIT_RESULT_SIZE] = "ok";
    struct bytes name = bytes_of_string("error");
    uint32_t arity;

    if (etf_read_tuple(&reader, &arity) == 0 && arity >= 2 &&
        etf_take_atom(&reader, "error")) {
        if (etf_read_atom(&reader, &name) != 0 &&
            etf_read_tuple(&reader, &arity) == 0 && arity > 0) {
            (void)etf_read_atom(&reader, &name); /* otherwise it stays */
        }
        (void)snprintf(result, sizeof(result), "error: %.*s", (int)name.size,
                       name.data);
    } else if (entry != NULL) {
        audit_put_outcome(&entry->arguments, entry->function, answer);
    }
    audit_end(node, entry, result);
}

void audit_end(struct node *node, struct audit_entry *entry, const char *result)
{
    if (entry == NULL) {
        return;
    }
    if (entry->call[0] != '\0' ||
        !count_result(find_tally(node, entry), result)) {
        record(node, entry, result, 1);
    }
    free_entry(entry);
}
