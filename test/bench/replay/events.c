/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/replay/events.h"

#include "base/ensure.h"
#include "base/mem.h"

static bool is_before(const struct event *a, const struct event *b)
{
    return a->at_ms != b->at_ms ? a->at_ms < b->at_ms : a->order < b->order;
}

void events_add(struct events *events, struct event event)
{
    size_t i = events->count++;

    if (i == events->capacity) {
        events->capacity = events->capacity == 0 ? 1024 : 2 * events->capacity;
        events->heap =
            mem_realloc(events->heap, events->capacity * sizeof(*events->heap));
        ensure(events->heap != NULL);
    }
    event.order = events->order++;
    for (; i > 0 && is_before(&event, &events->heap[(i - 1) / 2]);
         i = (i - 1) / 2) {
        events->heap[i] = events->heap[(i - 1) / 2];
    }
    events->heap[i] = event;
}

bool events_next(struct events *events, struct event *ret_event)
{
    struct event last;
    size_t i = 0;

    if (events->count == 0) {
        return false;
    }
    *ret_event = events->heap[0];
    last = events->heap[--events->count];
    while (2 * i + 1 < events->count) {
        size_t next = 2 * i + 1;

        if (next + 1 < events->count &&
            is_before(&events->heap[next + 1], &events->heap[next])) {
            next++;
        }
        if (!is_before(&events->heap[next], &last)) {
            break;
        }
        events->heap[i] = events->heap[next];
        i = next;
    }
    events->heap[i] = last;
    return true;
}

void events_close(struct events *events)
{
    mem_free(events->heap);
    *events = (struct events){0};
}
