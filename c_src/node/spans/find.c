/* SPDX-License-Identifier: Apache-2.0
 * Searches the rings. A search reads only the slots, not the terms. */
#include "etf/build.h"
#include "node/spans/internal.h"
#include "trace/collection.h"

enum { FOUND_SIZE_MAX = 512 * 1024 }; /* bytes of each ring */

struct search {
    const struct spans_query *query;
    struct trace_id trace;
    uint64_t key;
    bool matches_all; /* of the current ring */
};

struct trace_id spans_trace_of(struct bytes id)
{
    struct trace_context context = {.span = 0};

    return trace_id_read(id, &context.trace) || traceparent_read(id, &context)
               ? context.trace
               : (struct trace_id){.low = 0};
}

static bool matches(const struct search *search, const struct span_slot *slot)
{
    bool has_id = search->matches_all ||
                  (search->key != 0 && slot->key == search->key) ||
                  trace_id_equal(slot->trace, search->trace);

    if (search->query->trace_count == 0) {
        return has_id;
    }
    for (size_t i = 0; !has_id && i < search->query->trace_count; i++) {
        if (trace_id_equal(slot->trace, search->query->traces[i])) {
            return true;
        }
    }
    return false;
}

/* Appends the newest matches of a ring, the oldest of them first. False: there
 * are more. */
static bool put_matches(const struct search *search,
                        const struct span_ring *ring, struct term_list *spans)
{
    const struct span_slot *found[SPANS_FOUND_MAX];
    bool is_complete = true;
    uint32_t left = 0;
    size_t size = 0;

    for (uint64_t end = ring->end; is_complete && end > ring->first; end--) {
        const struct span_slot *slot = span_ring_at(ring, end - 1);

        if (!matches(search, slot)) {
            continue;
        }
        is_complete = left < SPANS_FOUND_MAX && size < FOUND_SIZE_MAX;
        if (is_complete) {
            found[left++] = slot;
            size += slot->size;
        }
    }
    for (; left > 0; left--) {
        etf_put_raw(term_list_add(spans), span_slot_term(found[left - 1]));
    }
    return is_complete;
}

bool spans_put_found(const struct node *node, const struct spans_query *query,
                     struct buf *term)
{
    struct search search = {.query = query,
                            .trace = spans_trace_of(query->id),
                            .key = spans_key(node, query->id)};
    struct term_list spans = term_list_begin(term);
    bool is_complete = true;

    for (int i = 0; i < SPANS_RINGS; i++) {
        search.matches_all = query->id.size == 0 && i == SPANS_PROBLEMS;
        if ((i != SPANS_EVENTS || !query->omits_events) &&
            !put_matches(&search, &node->spans->rings[i], &spans)) {
            is_complete = false;
        }
    }
    term_list_end(&spans);
    return is_complete;
}

void spans_put_sorted(const struct node *node, const struct spans_query *query,
                      struct buf *term)
{
    struct span_collection collection;
    struct buf found;

    collection_init(&collection, node->spans->seed[0]);
    buf_init(&found,
             (size_t)SPANS_RINGS * (FOUND_SIZE_MAX + SPAN_TERM_SIZE_MAX));
    (void)spans_put_found(node, query, &found);
    if (buf_error(&found) == 0 &&
        collection_add_list(&collection, buf_bytes(&found)) == 0) {
        collection_put_spans(&collection, term);
    } else {
        etf_put_nil(term);
    }
    buf_close(&found);
    collection_close(&collection);
}

void spans_put_public(const struct node *node, struct bytes id,
                      struct buf *term)
{
    spans_put_sorted(
        node, &(struct spans_query){.id = id, .omits_events = true}, term);
}
