/* SPDX-License-Identifier: Apache-2.0
 * Attributes that C23 lacks. */
#ifndef QUORATE_BASE_ATTR_H
#define QUORATE_BASE_ATTR_H

/* printf-like arguments are checked against the format. */
#define PRINTF_LIKE(format_index, first_index) \
    __attribute__((format(printf, format_index, first_index)))

#endif
