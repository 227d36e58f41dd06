/* SPDX-License-Identifier: Apache-2.0
 * What the two clusters (merging.c) and the node of the source (merging_node.c)
 * share. */
#ifndef QUORATE_SIM_MERGING_WORLD_H
#define QUORATE_SIM_MERGING_WORLD_H

#include "base/rng.h"
#include "command/command.h"

enum { IDS = 3, SENT_MAX = 512, SOURCE = 11, TARGET = 22 };

/* What the node of the source knows. */
struct merging_node {
    uint64_t attempt;   /* 0: none under way */
    uint32_t removals;  /* attempts that have ended for a removed sandbox */
    bool is_received;   /* the target has opened this attempt */
    int ahead;          /* the next id to bring while the source works */
    uint64_t seen[IDS]; /* versions that were brought; 0: none */
    bool has_brought;   /* something, in this attempt */
    bool is_refused;    /* a copy: the target has ended this attempt */
    bool has_answer;
    int answer; /* of the target, as the result of ADMIT */
};

struct world {
    struct rng rng;
    struct command_machine source;
    struct command_machine target;
    uint64_t source_index;
    uint64_t host_index;
    uint64_t writes;        /* numbers the versions */
    uint64_t versions[IDS]; /* acknowledged by the source; 0: no sandbox */
    uint64_t epochs[IDS];   /* the greatest that the source has granted */
    uint64_t clock;         /* numbers the attempts, also across a crash */
    uint64_t runs;          /* incarnations of workers */
    bool is_calm;
    struct merging_node node;
    struct command sent[SENT_MAX]; /* what may still arrive at the target */
    size_t sent_count;
    const char *fault;
};

extern const char *const merging_ids[IDS];

bool merging_chance(struct world *w, uint64_t one_in);

/* Returns a sandbox of the source, or NULL. */
const struct sandbox *merging_sandbox(const struct world *w, int i);

/* Applies a command to the source, and returns its result. */
int merging_in_source(struct world *w, struct command command);

/* Sends a command to the target. Returns its result; ERR_TIMEOUT: nobody knows.
 */
int merging_send(struct world *w, struct command command);

/* merging_node.c: takes the next step; loses its memory. */
void merging_node_step(struct world *w);
void merging_node_forget(struct world *w);

#endif
