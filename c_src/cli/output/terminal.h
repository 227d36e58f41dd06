/* SPDX-License-Identifier: Apache-2.0
 * A page that takes all of the terminal, and keys that are read as they are
 * pressed. What the terminal was before comes back at the end, also if a signal
 * ends the program. This header is private to the folder. */
#ifndef QUORATE_CLI_OUTPUT_TERMINAL_H
#define QUORATE_CLI_OUTPUT_TERMINAL_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

/* Whether standard output is a terminal that a page can be drawn on; whether
 * keys can be read. */
bool terminal_is_there(void);
bool terminal_has_keys(void);

/* Whether it shows more than ASCII, by the locale of the environment. */
bool terminal_is_unicode(void);

void terminal_begin(void);
void terminal_end(void);

/* As it is now, but for the last column: a line that ends there is none. */
void terminal_size(size_t *ret_width, size_t *ret_height);

/* Lines of text, in place of the page before. */
void terminal_show(struct bytes page);

/* Waits for so long, or until a key is pressed; gives how many bytes came. */
size_t terminal_wait(int timeout_ms, uint8_t *ret_keys, size_t size);

#endif
