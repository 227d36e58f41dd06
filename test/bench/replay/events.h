/* SPDX-License-Identifier: Apache-2.0
 * What is to happen, in the order of time; what was added first comes first. */
#ifndef QUORATE_TEST_REPLAY_EVENTS_H
#define QUORATE_TEST_REPLAY_EVENTS_H

#include <stddef.h>
#include <stdint.h>

enum event_type {
    EVENT_PLACE,     /* a request at the leader, or it looks again */
    EVENT_CLAIMED,   /* the log has the claim, or the leader was lost before */
    EVENT_START,     /* the order is at the worker */
    EVENT_REFUSED,   /* the log has the refusal */
    EVENT_END,       /* the sandbox ends at its worker */
    EVENT_ENDED,     /* the log has the end */
    EVENT_REPORT,    /* a worker sends its load */
    EVENT_REPORTED,  /* the leader has it */
    EVENT_OTHERS,    /* other programs on a worker use more or less */
    EVENT_SAMPLE,    /* the difference of load is measured */
    EVENT_NO_LEADER, /* the leader is killed */
    EVENT_LEADER,    /* there is a new one */
    EVENT_NO_WORKER, /* a worker is killed */
    EVENT_EXPIRED,   /* its lease is over */
    EVENT_WORKER,    /* it is back, and empty */
    EVENT_REBALANCE, /* the leader looks for moves */
    EVENT_MOVED,     /* a sandbox stops at its source and continues elsewhere */
};

struct event {
    uint64_t at_ms;
    uint64_t order;
    enum event_type type;
    uint32_t sandbox;
    uint32_t epoch; /* of the claim */
    uint32_t worker;
    uint32_t term;    /* of the leader that it belongs to */
    uint32_t load[3]; /* of a report: CPU, memory, sandboxes */
};

struct events {
    struct event *heap; /* owned; the first one is next */
    size_t count;
    size_t capacity;
    uint64_t order;
};

void events_add(struct events *events, struct event event);
bool events_next(struct events *events, struct event *ret_event);
void events_close(struct events *events);

#endif
