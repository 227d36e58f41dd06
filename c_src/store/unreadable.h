/* SPDX-License-Identifier: Apache-2.0
 * Survives unreadable blocks of mapped files. Such a block raises SIGBUS, which
 * ends the process. A thread can ask here to read zeros instead; checksums then
 * show the damage. LMDB has no checksums of its own pages, and may crash on a
 * damaged page. The process then ends with a message that names the file. */
#ifndef QUORATE_STORE_UNREADABLE_H
#define QUORATE_STORE_UNREADABLE_H

#include <stdint.h>

/* Installs the signal handlers of the process, before the first file is
 * mapped. */
void unreadable_begin(void);

/* Turns this on or off for the calling thread. Returns the previous value. */
bool unreadable_as_zeros(bool is_on);

/* Names the mapped file in which the calling thread has a transaction. The path
 * is borrowed until the next call; NULL: none. */
void unreadable_use_file(const char *path);

/* Logs that a file is damaged, and ends the process with 74. Any thread and
 * signal handlers may call it. */
_Noreturn void unreadable_exit(const char *path, const char *cause);

/* Counts a block that a system call could not read. */
void unreadable_note(void);

/* Returns the number of unreadable blocks since the start, of all threads. */
uint64_t unreadable_count(void);

#endif
