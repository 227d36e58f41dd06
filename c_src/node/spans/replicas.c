/* SPDX-License-Identifier: Apache-2.0
 * Times the replicas of traced writes, reads and seals at the coordinator, so
 * that their messages need no context. A replica that answers after the
 * majority gets no span. */
#include "node/spans/internal.h"

static struct replica_watch *find(struct spans *spans, uint64_t user)
{
    for (size_t i = 0; i < spans->watch_count; i++) {
        if (spans->watches[i].user == user) {
            return &spans->watches[i];
        }
    }
    return NULL;
}

void replicas_watch(struct node *node, uint64_t user)
{
    struct spans *spans = node->spans;

    if (spans->watch_count < WATCHES_MAX && find(spans, user) == NULL) {
        spans->watches[spans->watch_count++] =
            (struct replica_watch){.user = user, .began_us = loop_clock_us()};
    }
}

void replicas_answered(struct node *node, uint64_t user, uint64_t member)
{
    struct replica_watch *watch = find(node->spans, user);
    size_t i = 0;

    if (watch == NULL) {
        return;
    }
    while (i < watch->count && watch->members[i] != member) {
        i++;
    }
    if (i < REGISTRY_REPLICAS_MAX) {
        watch->count += i == watch->count;
        watch->members[i] = member;
        watch->answered_us[i] = loop_clock_us();
    }
}

bool replicas_elapsed(struct node *node, uint64_t user, uint64_t *ret_us)
{
    const struct replica_watch *watch = find(node->spans, user);

    if (watch != NULL) {
        *ret_us = loop_clock_us() - watch->began_us;
    }
    return watch != NULL;
}

void replicas_forget(struct node *node, uint64_t user)
{
    struct spans *spans = node->spans;
    struct replica_watch *watch = find(spans, user);

    if (watch != NULL) {
        *watch = spans->watches[--spans->watch_count];
    }
}

void replicas_record(struct node *node, uint64_t user, enum spans_ring ring,
                     const struct span *parent)
{
    const struct replica_watch *watch = find(node->spans, user);

    for (size_t i = 0; watch != NULL && i < watch->count; i++) {
        const struct member *member =
            members_by_id(&node->members, watch->members[i]);
        struct span span = span_child(parent, "replica", spans_new_id(node));

        span.duration_us = watch->answered_us[i] - watch->began_us;
        if (member != NULL && spans_admit(node, ring, 1)) {
            span_add_text(&span, "member", member->name);
            spans_add(node, ring, &span);
        }
    }
    replicas_forget(node, user);
}
