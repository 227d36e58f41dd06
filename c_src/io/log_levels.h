/* SPDX-License-Identifier: Apache-2.0
 * The log level, in general and for single parts of the program. A part is the
 * source folder of a log line. Any thread can change levels at any time. At the
 * start the level of the settings applies. */
#ifndef QUORATE_IO_LOG_LEVELS_H
#define QUORATE_IO_LOG_LEVELS_H

#include "base/bytes.h"
#include "io/sys.h"

#include <stddef.h>

enum { LOG_LEVELS = LOG_DEBUG + 1, LOG_LEVEL_UNKNOWN = -1 };

/* Returns whether lines of this level from a source file are logged. */
bool log_levels_want(enum log_level level, const char *file);

/* Returns the general level, for all parts without a level of their own. */
enum log_level log_levels_general(void);

/* Returns the name of the i-th part, and its own level or LOG_LEVEL_UNKNOWN;
 * NULL after the last part. */
const char *log_levels_part(size_t i, int *ret_level);

/* Sets the level of a part; LOG_LEVEL_UNKNOWN restores the general level.
 * ERR_NOT_FOUND: unknown part. log_set_level() sets the general level and
 * removes those of all parts. */
[[nodiscard]] int log_levels_set_part(struct bytes part, int level);

/* "error", "warn", "info", "debug". */
const char *log_level_name(enum log_level level);
/* LOG_LEVEL_UNKNOWN: not a level. */
int log_level_of(struct bytes name);

#endif
