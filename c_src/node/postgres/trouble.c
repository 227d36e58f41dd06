/* SPDX-License-Identifier: Apache-2.0
 * When any member last found the database locked, slow or unreachable. A
 * verdict on a release must not drop writes for the failures that this causes.
 *
 * Each member has its own connections, and any of them may be the next leader.
 * So a member tells all others how long ago its own trouble was, for as long as
 * that matters. The signs are weaker than those of the health checks, because
 * they have to arrive before the first call times out. */
#include "base/fields.h"
#include "node/postgres/internal.h"

enum { TELL_MS = 250, TOLD_FOR_MS = 60000 };

static bool is_troubled(struct node *node)
{
    enum postgres_status status = postgres_status(node);

    if (status == POSTGRES_NOT_CONFIGURED) {
        return postgres_count(node) > 0;
    }
    return pg_store_take_trouble(node->postgres->store) ||
           (status != POSTGRES_READY && status != POSTGRES_STARTING);
}

static void tell(struct node *node, uint64_t age_ms)
{
    struct buf message;

    buf_init(&message, sizeof(age_ms));
    buf_put_u64(&message, age_ms);
    for (uint32_t i = 0; buf_error(&message) == 0 && i < node->members.count;
         i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self) {
            links_send_member(node, member->id, "postgres_trouble",
                              buf_bytes(&message));
        }
    }
    buf_close(&message);
}

void trouble_tick(struct node *node)
{
    struct postgres *postgres = node->postgres;

    if (is_troubled(node)) {
        postgres->trouble.own_ms = node->now_ms;
        node->database_trouble_ms = node->now_ms;
    }
    if (postgres->trouble.own_ms != 0 &&
        node->now_ms < postgres->trouble.own_ms + TOLD_FOR_MS &&
        node->now_ms >= postgres->trouble.tell_ms) {
        postgres->trouble.tell_ms = node->now_ms + TELL_MS;
        tell(node, node->now_ms - postgres->trouble.own_ms);
    }
}

int trouble_receive(struct node *node, struct link *link, struct bytes message,
                    struct blob *shared)
{
    struct fields fields = fields_of(message);
    uint64_t age_ms = take_u64(&fields);

    (void)link;
    (void)shared;
    if (fields.rv == 0) {
        node->database_trouble_ms =
            u64_max(node->database_trouble_ms, u64_minus(node->now_ms, age_ms));
    }
    return 0;
}
