/* SPDX-License-Identifier: Apache-2.0
 * Writes log lines to standard error without waiting for its reader, since the
 * member renews leases in the thread that logs. Lines that don't fit wait in
 * memory. Once that is full too, further lines are dropped and counted. */
#ifndef QUORATE_IO_LOG_OUTPUT_H
#define QUORATE_IO_LOG_OUTPUT_H

#include <stddef.h>
#include <stdint.h>

/* The line ends with a newline, and has at most PIPE_BUF bytes. */
void log_output_put(const char *line, size_t size);

/* Writes the lines that wait, as far as they fit. If none is left, returns how
 * many were dropped since the last time; otherwise 0. */
uint64_t log_output_flush(void);

/* Returns whether lines have been waiting for several seconds. */
bool log_output_is_blocked(uint64_t *ret_dropped);

#endif
