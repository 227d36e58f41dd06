/* SPDX-License-Identifier: Apache-2.0
 * The program around the runs.
 *
 *   main.c      its arguments
 *   children.c  runs each plan in a process and a directory of its own
 *   batch.c     many seeds on all CPUs, and their failures by rule
 *   shrink.c    leaves out the faults that a failure doesn't need */
#ifndef QUORATE_TEST_SIM_CLUSTER_PROGRAM_PROGRAM_H
#define QUORATE_TEST_SIM_CLUSTER_PROGRAM_PROGRAM_H

#include "sim/cluster/outcome.h"

enum { CHILDREN_MAX = 256 };

struct batch_config {
    uint64_t first;      /* seed */
    uint64_t count;      /* of seeds */
    uint64_t seconds;    /* after which no further seed begins; 0: no limit */
    uint64_t faults_min; /* of a plan */
    uint64_t jobs;
    const char
        *until; /* a pattern: the first rule that matches ends the batch */
    char *const *pins;       /* see plan_draw() */
    const struct plan *plan; /* only its seed varies; NULL: all is drawn */
};

struct child_result {
    uint64_t seed;
    uint64_t cpu_us;
    struct outcome outcome;
};

void children_start(const struct plan *plan, enum shown shown);
size_t children_count(void);
/* Waits for any child. A signal or a sanitizer's exit becomes its failure. */
void children_await(struct child_result *ret_result);
void children_print_failure(const struct child_result *result);

/* Returns whether all seeds pass. */
bool batch_run(const struct batch_config *config);

/* `failed` is the plan's outcome. It tries at most `runs` other plans. */
void shrink(struct plan *plan, const struct outcome *failed, uint64_t runs);

#endif
