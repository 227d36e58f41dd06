/* SPDX-License-Identifier: Apache-2.0
 * Draws the difference of load over time as an SVG file. */
#ifndef QUORATE_TEST_REPLAY_PLOT_H
#define QUORATE_TEST_REPLAY_PLOT_H

#include <stddef.h>

struct plot_line {
    const char *name;
    const double *values; /* one a second */
    size_t count;
};

/* The lines are named at their ends, the highest first. */
void plot_write(const char *path, const struct plot_line *lines, size_t count);

#endif
