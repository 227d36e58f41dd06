/* SPDX-License-Identifier: Apache-2.0 */
#include "api/merge.h"

#include "api/arguments.h"
#include "base/ascii.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "registry/locks.h"
#include "registry/merges.h"
#include "registry/options.h"
#include "registry/outbox.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    CLUSTER_DIGITS = 16,
    RECORD_ARITY = 6, /* without the worker */
};

/* Reads the number of a cluster. ERR_BADARG: it is none. */
static int read_cluster(struct bytes raw, void *number)
{
    struct bytes text = term_binary(raw);
    uint64_t cluster = 0;

    if (text.size != CLUSTER_DIGITS) {
        return ERR_BADARG;
    }
    for (size_t i = 0; i < text.size; i++) {
        int digit = ascii_hex_value(text.data[i]);

        if (digit < 0) {
            return ERR_BADARG;
        }
        cluster = cluster << 4 | (uint64_t)digit;
    }
    *(uint64_t *)number = cluster;
    return cluster == 0 ? ERR_BADARG : 0;
}

int merge_take(struct bytes raw, struct api_request *request,
               struct buf *reason)
{
    int rv =
        TERM_MATCH_TUPLE(raw, AS_CALL(read_cluster, &request->merge.cluster),
                         AS_U64_IN(&request->merge.attempt, 1, INT64_MAX),
                         AS_CALL(read_cluster, &request->merge.target));

    return rv == 0 && request->merge.cluster != request->merge.target
               ? 0
               : arguments_fail(reason, "guest");
}

int merge_take_target(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    return read_cluster(raw, &request->merge.target) == 0
               ? 0
               : arguments_fail(reason, "cluster");
}

static const char *chain_tag(struct bytes options)
{
    if (options_have_job_states(options)) {
        return "job_states";
    }
    if (options_have_job_options(options)) {
        return "job_options";
    }
    return options_need_version_5(options) ? "periodic" : "chained";
}

/* That of a chained sandbox is {Tag, Priority}, with the tag of chain_tag(),
 * and that of a lock {lock, Priority}. */
static int read_priority(struct bytes raw, void *arg)
{
    struct api_request *request = arg;

    if (options_are_chained(request->options)) {
        raw = term_untag(raw, chain_tag(request->options));
    } else if (options_are_of_lock(request->options)) {
        raw = term_untag(raw, "lock");
    }
    return TERM_MATCH(raw, AS_U8_IN(&request->priority, 0, API_PRIORITY_MAX));
}

int merge_take_record(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    struct bytes resources;
    struct bytes has_run;
    struct term_pattern record =
        AS_TUPLE(AS_BINARY_IN(&request->id, 1, REGISTRY_ID_SIZE_MAX),
                 AS_RAW_IN(&request->spec, 0, REGISTRY_SPEC_SIZE_MAX),
                 AS_RAW_IN(&request->options, 0, REGISTRY_OPTIONS_SIZE_MAX),
                 AS_RAW(&resources), AS_CALL(read_priority, request),
                 AS_ATOM(&has_run), AS_ATOM(&request->worker));

    if (term_count(raw) == RECORD_ARITY) {
        record.max = RECORD_ARITY;
    }
    if (term_match(raw, &record) != 0 || registry_id_is_reserved(request->id)) {
        return arguments_fail(reason, "record");
    }
    request->merge.has_run = bytes_is(has_run, "true");
    return arguments_resources(resources, &request->resources, reason);
}

int merge_take_seen(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    int rv =
        TERM_MATCH_TUPLE(raw, AS_U64(&request->epoch), AS_U64(&request->seq));

    return rv == 0 ? 0 : arguments_fail(reason, "version");
}

/* Reads the list, and appends what it has to `packed`, which may be NULL. */
static int read_merged(struct bytes raw, struct buf *packed)
{
    struct term_iterator list = term_elements(raw);
    uint64_t cluster;
    uint64_t attempt;

    while (term_next(&list)) {
        if (list.index == MERGE_ADMITTED_MAX ||
            TERM_MATCH_TUPLE(list.value, AS_CALL(read_cluster, &cluster),
                             AS_U64_IN(&attempt, 1, INT64_MAX)) != 0) {
            return ERR_BADARG;
        }
        if (packed != NULL) {
            buf_put_u64(packed, cluster);
            buf_put_u64(packed, attempt);
        }
    }
    return list.error;
}

int merge_take_merged(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    if (read_merged(raw, NULL) != 0) {
        return arguments_fail(reason, "wards");
    }
    request->merge.merged = raw;
    return 0;
}

void merge_pack_merged(struct bytes raw, struct buf *ret_packed)
{
    int rv = read_merged(raw, ret_packed);

    ensure(rv == 0);
}

void merge_put_cluster(struct buf *buf, uint64_t cluster)
{
    char text[CLUSTER_DIGITS + 1];

    (void)snprintf(text, sizeof(text), "%016" PRIx64, cluster);
    etf_put_binary(buf, bytes_of_string(text));
}

/* The `holder` tells the target whether the lock is held. */
static void put_lock_options(struct buf *buf, const struct sandbox *sandbox)
{
    struct lock_option option = lock_option_of(sandbox->options);
    struct buf options;
    int rv;

    option.holder = lock_stand_in(lock_is_held(sandbox));
    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    rv = lock_put_options(sandbox->options, &option, 0, &options);
    if (rv == 0) {
        etf_put_raw(buf, buf_bytes(&options));
    } else if (buf_error(buf) == 0) {
        buf->error = rv;
    }
    buf_close(&options);
}

void merge_put_record(struct buf *buf, const struct sandbox *sandbox,
                      bool has_state)
{
    struct term_map map;

    etf_put_tuple(buf, 6);
    etf_put_binary(buf, sandbox->id);
    etf_put_raw(buf, sandbox->spec);
    if (sandbox->is_lock) {
        put_lock_options(buf, sandbox);
    } else {
        etf_put_raw(buf, sandbox->options);
    }
    map = term_map_begin(buf);
    pair_u64(&map, "cpu", sandbox->need.cpu);
    pair_u64(&map, "memory", sandbox->need.memory);
    if (sandbox->is_chained) {
        term_tagged(buf, chain_tag(sandbox->options));
    } else if (sandbox->is_lock) {
        term_tagged(buf, "lock");
    }
    etf_put_u64(buf, sandbox->priority);
    /* A lock's state may be `undefined`, which otherwise stands for none. */
    etf_put_bool(buf, sandbox->is_lock ? has_state : sandbox->has_run);
}
