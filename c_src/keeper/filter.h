/* SPDX-License-Identifier: Apache-2.0
 * The system calls that the machine may make. Every other call becomes a
 * notification, which the keeper answers (denials.h). */
#ifndef QUORATE_KEEPER_FILTER_H
#define QUORATE_KEEPER_FILTER_H

/* Installs the filter in this process, and returns the descriptor of its
 * notifications, or -1 with errno. `hides_paths`: in a mount namespace a denied
 * read already fails at stat(), so that call is notified too. */
int filter_enter(bool hides_paths);

#endif
