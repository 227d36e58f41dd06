/* SPDX-License-Identifier: Apache-2.0
 * Survives unreadable blocks of mapped files. Such a block raises SIGBUS, which
 * ends the process. A thread can ask here to read zeros instead; checksums then
 * show the damage. */
#ifndef QUORATE_STORE_UNREADABLE_H
#define QUORATE_STORE_UNREADABLE_H

#include <stdbool.h>
#include <stdint.h>

/* Installs the signal handler of the process, before the first file is
 * mapped. */
void unreadable_begin(void);

/* Turns this on or off for the calling thread. Returns the previous value. */
bool unreadable_as_zeros(bool is_on);

/* Counts a block that a system call could not read. */
void unreadable_note(void);

/* Returns the number of unreadable blocks since the start, of all threads. */
uint64_t unreadable_count(void);

#endif
