/* SPDX-License-Identifier: Apache-2.0
 * Turns calls into records. A backup or a merge makes a call for each sandbox,
 * which would displace everything else. So beyond a rate, the calls of one peer
 * to one function are only counted by their results. */
#include "base/mem.h"
#include "etf/reader.h"
#include "io/tls.h"
#include "node/links/access.h"
#include "node/links/links.h"
#include "node/trail/internal.h"
#include "registry/options.h"

#include "json/json.h"
#include <stdio.h>
#include <time.h>

enum {
    TALLY_MS = 60000,
    TALLY_RECORDED_MAX = 100,
    CALL_ID_SIZE = 17,
    TEXT_SIZE_MAX = 128 * 1024, /* arguments, before they are cut */
};

struct trail_entry {
    enum trail_series series;
    struct buf caller;       /* fields PEER to FUNCTION */
    struct buf arguments;    /* not escaped yet */
    char call[CALL_ID_SIZE]; /* "": it is only counted */
    uint64_t began_ms;
    uint64_t awaited; /* `written` of its queue once `started` is on disk */
};

/* --- Texts ---------------------------------------------------------------- */

static void put_value(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_reader string = reader;
    struct etf_list list;

    if (etf_list_begin(&string, &list) == 0 && list.is_string) {
        buf_put_bytes(text, list.string);
    } else if (json_put_plain(text, &reader) != 0 &&
               json_put_term(text, raw) != 0) {
        buf_printf(text, "?");
    }
}

/* Returns whether an argument only names what a call is about. All others may
 * have secrets or data of users, and so may those that are added later. */
static bool is_shown(uint8_t argument)
{
    static const uint8_t shown[] = {
        API_ARG_ID,      API_ARG_NODE,  API_ARG_NODES,   API_ARG_WORKER,
        API_ARG_LABELS,  API_ARG_PART,  API_ARG_LEVEL,   API_ARG_PERIOD,
        API_ARG_EPOCH,   API_ARG_COPY,  API_ARG_CLUSTER, API_ARG_COUNT,
        API_ARG_SERIALS, API_ARG_DEPLOY};

    return memchr(shown, argument, sizeof(shown)) != NULL;
}

static void put_argument(struct buf *text, uint8_t argument, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes module;
    struct bytes function;
    struct bytes target;

    if (is_shown(argument)) {
        put_value(text, raw);
    } else if (argument == API_ARG_MFA && etf_read_tuple_of(&reader, 3) == 0 &&
               etf_read_atom(&reader, &module) == 0 &&
               etf_read_atom(&reader, &function) == 0) {
        buf_printf(text, "%.*s:%.*s", (int)module.size, module.data,
                   (int)function.size, function.data);
    } else if (argument == API_ARG_OPTIONS &&
               (options_find(raw, "node", &target) ||
                options_find(raw, "address", &target))) {
        put_value(text, target);
    } else {
        buf_printf(text, "_");
    }
}

static void put_arguments(struct buf *text, const struct trail_call *call)
{
    struct etf_reader reader = etf_reader_of(call->args);
    struct etf_list list;
    bool has_more = call->args.size > 0 && etf_list_begin(&reader, &list) == 0;

    for (uint32_t i = 0; has_more && i < call->function->arity; i++) {
        struct bytes raw;

        if (etf_list_next(&list, &has_more) == 0 && has_more &&
            etf_read_raw(&list.element, &raw) == 0) {
            buf_printf(text, "%s", i == 0 ? "" : ", ");
            put_argument(text, call->function->arguments[i], raw);
        }
    }
}

static void put_text(struct buf *line, enum trail_field field, const char *text)
{
    trail_put_field(line, field, bytes_of_string(text));
}

static void put_caller(struct buf *caller, const struct trail_call *call)
{
    const struct tls_identity *identity = peer_certificate(call->link->peer);
    const struct api_function *function = call->function;
    char address[PEERS_ADDRESS_SIZE];
    char name[TRAIL_VALUE_SIZE_MAX];

    peer_address(call->link->peer, address);
    (void)snprintf(name, sizeof(name), "%.*s:%.*s", (int)function->module.size,
                   function->module.data, (int)function->function.size,
                   function->function.data);
    trail_put_field(caller, TRAIL_PEER, call->link->inbox_peer.name);
    put_text(caller, TRAIL_ADDRESS, address);
    put_text(caller, TRAIL_ROLE, role_text(call->link->role));
    put_text(caller, TRAIL_CERTIFICATE,
             identity == NULL ? "" : identity->subject);
    put_text(caller, TRAIL_SERIAL, identity == NULL ? "" : identity->serial);
    put_text(caller, TRAIL_FUNCTION, name);
}

static void put_time(struct buf *line)
{
    uint64_t us = sys_wall_us();
    time_t seconds = (time_t)(us / 1000000);
    char text[48] = "";
    struct tm utc;

    if (gmtime_r(&seconds, &utc) != NULL) {
        size_t size = strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", &utc);

        (void)snprintf(text + size, sizeof(text) - size, ".%06uZ",
                       (unsigned)(us % 1000000));
    }
    put_text(line, TRAIL_TIME, text);
}

static void record(struct node *node, const struct trail_entry *entry,
                   const char *result, uint64_t count)
{
    struct buf line;

    buf_init(&line, TRAIL_LINE_SIZE_MAX);
    put_time(&line);
    put_text(&line, TRAIL_MEMBER, node->settings->name);
    put_text(&line, TRAIL_CALL, entry->call);
    buf_put_bytes(&line, buf_bytes(&entry->caller));
    for (int i = TRAIL_PEER; entry->caller.size == 0 && i <= TRAIL_FUNCTION;
         i++) {
        put_text(&line, (enum trail_field)i, "");
    }
    trail_put_field(&line, TRAIL_ARGUMENTS, buf_bytes(&entry->arguments));
    put_text(&line, TRAIL_RESULT, result);
    trail_put_count(&line, count);
    trail_add(node, entry->series, &line, count);
    buf_close(&line);
}

/* --- Tallies -------------------------------------------------------------- */

static void record_tally(struct node *node, struct trail_tally *tally)
{
    const struct trail_entry entry = {.series = tally->series,
                                      .caller = tally->caller};

    for (int i = 0; i < TRAIL_RESULTS_MAX; i++) {
        if (tally->results[i].count > 0) {
            record(node, &entry, tally->results[i].text,
                   tally->results[i].count);
            tally->results[i].count = 0;
        }
    }
}

static struct trail_tally *find_tally(const struct node *node,
                                      const struct trail_entry *entry)
{
    for (size_t i = 0; i < TRAIL_TALLIES_MAX; i++) {
        struct trail_tally *tally = &node->trail->tallies[i];

        if (tally->series == entry->series &&
            bytes_equal(buf_bytes(&tally->caller), buf_bytes(&entry->caller))) {
            return tally;
        }
    }
    return NULL;
}

/* Replaces the oldest tally in the half of the table that the series has. */
static struct trail_tally *new_tally(struct node *node,
                                     const struct trail_entry *entry)
{
    struct trail_tally *oldest = &node->trail->tallies[entry->series];

    for (size_t i = entry->series; i < TRAIL_TALLIES_MAX; i += TRAIL_SERIES) {
        struct trail_tally *tally = &node->trail->tallies[i];

        oldest = tally->began_ms < oldest->began_ms ? tally : oldest;
    }
    record_tally(node, oldest);
    buf_close(&oldest->caller);
    *oldest =
        (struct trail_tally){.series = entry->series, .began_ms = node->now_ms};
    buf_init(&oldest->caller, TRAIL_LINE_SIZE_MAX);
    buf_put_bytes(&oldest->caller, buf_bytes(&entry->caller));
    return oldest;
}

/* Returns whether a call gets records of its own. */
static bool take_turn(struct node *node, const struct trail_entry *entry)
{
    struct trail_tally *tally = find_tally(node, entry);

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

static bool count_result(struct trail_tally *tally, const char *result)
{
    for (int i = 0; tally != NULL && i < TRAIL_RESULTS_MAX; i++) {
        if (tally->results[i].count == 0 ||
            strcmp(tally->results[i].text, result) == 0) {
            (void)snprintf(tally->results[i].text, TRAIL_RESULT_SIZE, "%s",
                           result);
            tally->results[i].count++;
            return true;
        }
    }
    return false;
}

void trail_record_tallies(struct node *node)
{
    for (size_t i = 0; i < TRAIL_TALLIES_MAX; i++) {
        record_tally(node, &node->trail->tallies[i]);
    }
}

void trail_record_losses(struct node *node)
{
    for (int i = 0; i < TRAIL_SERIES; i++) {
        struct trail_queue *queue = &node->trail->queues[i];
        uint64_t lost = queue->lost;

        if (lost > 0 &&
            queue->lines.size + TRAIL_LINE_SIZE_MAX <= queue->lines.size_max) {
            queue->lost = 0;
            record(node, &(struct trail_entry){.series = (enum trail_series)i},
                   "lost", lost);
        }
    }
}

/* --- Calls ---------------------------------------------------------------- */

static void free_entry(struct trail_entry *entry)
{
    buf_close(&entry->caller);
    buf_close(&entry->arguments);
    mem_free(entry);
}

struct trail_entry *trail_begin(struct node *node,
                                const struct trail_call *call)
{
    enum trail_series series =
        access_may_manage(call->link) ? TRAIL_CALLS : TRAIL_REFUSED;
    const struct trail_queue *queue = &node->trail->queues[series];
    struct trail_entry *entry = mem_alloc(sizeof(*entry));

    if (entry != NULL) {
        entry->series = series;
        entry->began_ms = node->now_ms;
        buf_init(&entry->caller, TRAIL_LINE_SIZE_MAX);
        buf_init(&entry->arguments, TEXT_SIZE_MAX);
        put_caller(&entry->caller, call);
    }
    if (entry == NULL || buf_error(&entry->caller) != 0) {
        trail_note_lost(node, series, 1);
        if (entry != NULL) {
            free_entry(entry);
        }
        return NULL;
    }
    if (!take_turn(node, entry)) {
        return entry;
    }
    (void)snprintf(entry->call, sizeof(entry->call), "%016llx",
                   (unsigned long long)rng_next(&node->rng));
    put_arguments(&entry->arguments, call);
    if (call->is_accepted) {
        record(node, entry, "started", 1);
        entry->awaited = queue->written + queue->lines.size;
        trail_flush(node);
    }
    return entry;
}

bool trail_may_proceed(const struct node *node, const struct trail_entry *entry,
                       uint64_t patience_ms)
{
    return entry == NULL ||
           node->trail->queues[entry->series].written >= entry->awaited ||
           node->now_ms >= entry->began_ms + patience_ms ||
           trail_problem(node) != NULL;
}

void trail_answered(struct node *node, struct trail_entry *entry,
                    struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    char result[TRAIL_RESULT_SIZE] = "ok";
    struct bytes name = bytes_of_string("error");
    uint32_t arity;

    if (etf_read_tuple(&reader, &arity) == 0 && arity >= 2 &&
        etf_take_atom(&reader, "error")) {
        if (etf_read_atom(&reader, &name) != 0 &&
            etf_read_tuple(&reader, &arity) == 0 && arity > 0) {
            (void)!etf_read_atom(&reader, &name); /* otherwise it stays */
        }
        (void)snprintf(result, sizeof(result), "error: %.*s", (int)name.size,
                       name.data);
    }
    trail_end(node, entry, result);
}

void trail_end(struct node *node, struct trail_entry *entry, const char *result)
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
