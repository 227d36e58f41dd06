/* SPDX-License-Identifier: Apache-2.0
 * Workers and sandboxes of a replay, made of the traces in data/. */
#ifndef QUORATE_TEST_REPLAY_TRACE_H
#define QUORATE_TEST_REPLAY_TRACE_H

#include <stddef.h>
#include <stdint.h>

struct shape {
    uint32_t cpu;    /* thousandths of a core */
    uint32_t memory; /* MiB */
    uint32_t slots;
};

struct arrival {
    uint64_t at_ms;
    uint64_t life_ms;
    uint32_t cpu;
    uint32_t memory;
};

struct trace {
    struct shape *workers; /* owned */
    size_t worker_count;
    struct arrival *arrivals; /* owned; in the order of time */
    size_t arrival_count;
    uint64_t warm_ms; /* what comes earlier is not counted */
    uint64_t end_ms;
    uint64_t join_ms; /* when the last worker joins; 0: it is there */
};

enum trace_name {
    TRACE_OPENB, /* 100 nodes of many sizes; sandboxes up to a whole node, which
                    live for seconds to minutes; 70 % of all CPUs */
    TRACE_LLM,   /* 50 equal workers, 48 requests a second in bursts */
    TRACE_FILL,  /* the sizes of openb, 50 a second; nothing ends until all is
                    full */
    TRACE_JOIN,  /* three workers have 10,000 equal sandboxes, and a fourth one
                    joins */
};

/* Aborts if the files can't be read. */
void trace_open(struct trace *trace, enum trace_name name, uint64_t seed,
                const char *dir);
void trace_close(struct trace *trace);

#endif
