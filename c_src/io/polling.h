/* SPDX-License-Identifier: Apache-2.0
 * Decides when the loop polls for input before it blocks. A CPU that has
 * halted takes longer to wake than a call takes, above all in a virtual
 * machine, and a read wakes three of them. The kernel's `haltpoll` and the
 * Erlang virtual machine poll for the same reason.
 *
 * Polling in vain only burns CPU time. So the loop polls as long as
 * nearly all polls find input in time, and otherwise tries it ever more
 * rarely. That ends it with few calls, with slow networks, and on a machine
 * whose CPUs have other work. */
#ifndef QUORATE_IO_POLLING_H
#define QUORATE_IO_POLLING_H

#include <stdint.h>

enum {
    POLLING_MISS_COST = 6,   /* so many hits make up for one miss */
    POLLING_CREDIT_MAX = 48, /* hits that are remembered */
    POLLING_PAUSE_MIN = 4,   /* turns without polling after a miss on credit */
    POLLING_PAUSE_MAX = 256, /* the same after many of them */
};

/* All zero at the start. */
struct polling {
    uint32_t credit;
    uint32_t pause;      /* turns; the length of the last one */
    uint32_t turns_left; /* of that pause */
};

/* Notes the end of a turn after which input may follow. True: poll for it, and
 * tell polling_note() the outcome. */
bool polling_turn(struct polling *polling);

/* `is_hit`: input came while the time for polling lasted. */
void polling_note(struct polling *polling, bool is_hit);

#endif
