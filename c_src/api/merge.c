/* SPDX-License-Identifier: Apache-2.0 */
#include "api/merge.h"

#include "api/arguments.h"
#include "base/ascii.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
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
static int read_cluster(struct etf_reader *reader, uint64_t *ret_cluster)
{
    struct bytes text;
    uint64_t cluster = 0;

    if (etf_read_binary(reader, &text) != 0 || text.size != CLUSTER_DIGITS) {
        return ERR_BADARG;
    }
    for (size_t i = 0; i < text.size; i++) {
        int digit = ascii_hex_value(text.data[i]);

        if (digit < 0) {
            return ERR_BADARG;
        }
        cluster = cluster << 4 | (uint64_t)digit;
    }
    *ret_cluster = cluster;
    return cluster == 0 ? ERR_BADARG : 0;
}

static int read_attempt(struct etf_reader *reader, uint64_t *ret_attempt)
{
    int rv = etf_read_u64(reader, ret_attempt);

    return rv == 0 && *ret_attempt > 0 && *ret_attempt <= INT64_MAX
               ? 0
               : ERR_BADARG;
}

int merge_take(struct bytes raw, struct api_request *request,
               struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    int rv = etf_read_tuple_of(&reader, 3);

    rv = rv == 0 ? read_cluster(&reader, &request->merge.cluster) : rv;
    rv = rv == 0 ? read_attempt(&reader, &request->merge.attempt) : rv;
    rv = rv == 0 ? read_cluster(&reader, &request->merge.target) : rv;
    return rv == 0 && request->merge.cluster != request->merge.target
               ? 0
               : arguments_fail(reason, "guest");
}

int merge_take_target(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);

    return read_cluster(&reader, &request->merge.target) == 0
               ? 0
               : arguments_fail(reason, "cluster");
}

/* Reads an element as a raw term of limited size. */
static int read_term(struct etf_reader *reader, size_t size_max,
                     struct bytes *ret_raw)
{
    int rv = etf_read_raw(reader, ret_raw);

    return rv == 0 && ret_raw->size <= size_max ? 0 : ERR_BADARG;
}

static const char *chain_tag(struct bytes options)
{
    return options_need_version_5(options) ? "periodic" : "chained";
}

/* That of a chained sandbox is {chained | periodic, Priority}. So members of
 * earlier releases, which can't read its state, refuse the record. */
static int read_priority(struct etf_reader *reader, struct api_request *request,
                         uint64_t *ret_priority)
{
    if (options_are_chained(request->options)) {
        request->since = options_need_version_5(request->options)
                             ? API_PERIODIC_SINCE
                             : API_CHAIN_SINCE;
        if (etf_read_tuple_of(reader, 2) != 0 ||
            !etf_take_atom(reader, chain_tag(request->options))) {
            return ERR_BADARG;
        }
    }
    return etf_read_u64(reader, ret_priority);
}

int merge_take_record(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes resources = {0};
    struct bytes has_run = {0};
    uint64_t priority = 0;
    uint32_t arity = 0;
    int rv = etf_read_tuple(&reader, &arity);

    if (arity != RECORD_ARITY && arity != RECORD_ARITY + 1) {
        return arguments_fail(reason, "record");
    }
    rv = rv == 0 ? etf_read_binary(&reader, &request->id) : rv;
    rv = rv == 0 ? read_term(&reader, REGISTRY_SPEC_SIZE_MAX, &request->spec)
                 : rv;
    rv = rv == 0
             ? read_term(&reader, REGISTRY_OPTIONS_SIZE_MAX, &request->options)
             : rv;
    rv = rv == 0 ? etf_read_raw(&reader, &resources) : rv;
    rv = rv == 0 ? read_priority(&reader, request, &priority) : rv;
    rv = rv == 0 ? etf_read_atom(&reader, &has_run) : rv;
    if (rv == 0 && arity > RECORD_ARITY) {
        rv = etf_read_atom(&reader, &request->worker);
    }
    if (rv != 0 || request->id.size == 0 ||
        request->id.size > REGISTRY_ID_SIZE_MAX ||
        registry_id_is_reserved(request->id) || priority > API_PRIORITY_MAX) {
        return arguments_fail(reason, "record");
    }
    request->priority = (uint8_t)priority;
    request->has_run = bytes_equal(has_run, bytes_of_string("true"));
    return arguments_resources(resources, &request->resources, reason);
}

int merge_take_count(struct bytes raw, struct api_request *request,
                     struct buf *reason)
{
    uint64_t count;

    if (arguments_number(raw, 0, MERGE_SANDBOXES_MAX, &count) != 0) {
        return arguments_fail(reason, "count");
    }
    request->count = (uint32_t)count;
    return 0;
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
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_list list;
    bool has_more = true;
    size_t count = 0;
    int rv = etf_list_begin(&reader, &list);

    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        uint64_t cluster = 0;
        uint64_t attempt = 0;

        rv = list.is_string || ++count > MERGE_ADMITTED_MAX
                 ? ERR_BADARG
                 : etf_read_tuple_of(&list.element, 2);
        rv = rv == 0 ? read_cluster(&list.element, &cluster) : rv;
        rv = rv == 0 ? read_attempt(&list.element, &attempt) : rv;
        if (rv == 0 && packed != NULL) {
            buf_put_u64(packed, cluster);
            buf_put_u64(packed, attempt);
        }
    }
    return rv;
}

int merge_take_merged(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    if (read_merged(raw, NULL) != 0) {
        return arguments_fail(reason, "wards");
    }
    request->merged = raw;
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

void merge_put_record(struct buf *buf, const struct sandbox *sandbox)
{
    struct term_map map;

    etf_put_tuple(buf, 6);
    etf_put_binary(buf, sandbox->id);
    etf_put_raw(buf, sandbox->spec);
    etf_put_raw(buf, sandbox->options);
    map = term_map_begin(buf);
    pair_u64(&map, "cpu", sandbox->need.cpu);
    pair_u64(&map, "memory", sandbox->need.memory);
    if (sandbox->is_chained) {
        term_tagged(buf, chain_tag(sandbox->options));
    }
    etf_put_u64(buf, sandbox->priority);
    etf_put_bool(buf, sandbox->has_run);
}
