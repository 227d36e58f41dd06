/* SPDX-License-Identifier: Apache-2.0
 * A burst of 900 sandboxes without resources on three workers, whose CPU
 * readings are noisy. It takes a second. */
#ifndef QUORATE_TEST_REPLAY_BURSTS_H
#define QUORATE_TEST_REPLAY_BURSTS_H

#include <stdint.h>

enum burst_readings {
    BURST_JUMPING, /* each is 20 or 100 % for a second, at random */
    BURST_BOOT,    /* 100, 100 and 40 %, a second after the workers' start */
    BURST_DIP,     /* all 100 %, but the first has just fallen to 20 % */
    BURST_HOT,     /* all 20 %, but the first has been at 95 % for 10 s */
    BURST_READINGS
};

struct burst_setup {
    enum burst_readings readings;
    bool has_caller;  /* they are servers that the first worker calls */
    bool uses_latest; /* reading alone, without placement/cpu_history.h */
};

struct burst_result {
    double fullest; /* worker, over the mean */
    uint32_t first; /* sandboxes of the first worker */
};

struct burst_result burst_run(struct burst_setup setup, uint64_t seed);

#endif
