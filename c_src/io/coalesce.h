/* SPDX-License-Identifier: Apache-2.0
 * Decides when the loop waits a little before it reads again, so that more
 * input has arrived by then: one wake, one read and one write serve many
 * frames. Network cards coalesce interrupts for the same reason.
 *
 * Waiting slows down a few callers that each wait for an answer, and costs many
 * callers nothing. So the loop tries it now and then, and keeps it only while
 * about as many frames arrive per second as without it.
 *
 * Links to members don't count (peer_set_paced()). Their next input depends on
 * disks and on other members, and waiting doesn't bundle it; it would only
 * delay commits. */
#ifndef QUORATE_IO_COALESCE_H
#define QUORATE_IO_COALESCE_H

#include <stddef.h>
#include <stdint.h>

enum {
    COALESCE_WAIT_NS = 100 * 1000, /* length of one wait */
    COALESCE_TURNS_MIN = 64,       /* turns measured before a trial */
    COALESCE_TURNS_MAX = 1024,     /* the same after many failed trials */
    /* Waits of a trial, and of each later measurement. */
    COALESCE_TRY_WAITS = 8,
    /* Waits until the next measurement without waiting. */
    COALESCE_KEPT_WAITS = 512,
    COALESCE_FRAMES_S_MIN = 20 * 1000 /* no trial below this rate */
};

enum coalesce_mode {
    COALESCE_OFF,    /* measures the rate without waiting */
    COALESCE_TRYING, /* waits, and compares the rates */
    COALESCE_ON      /* waits */
};

struct coalesce {
    enum coalesce_mode mode;
    uint32_t turns_wanted; /* OFF: until the next try */
    uint32_t kept;         /* ON: waits since the last measurement */
    uint32_t turns;        /* turns with input since `since_ns` */
    uint64_t frames;       /* frames in these turns */
    uint64_t since_ns;
    uint64_t rate; /* frames a second without waiting */
};

void coalesce_init(struct coalesce *coalesce, uint64_t now_ns);

/* Notes the end of a turn with this many frames of input. True: wait for
 * COALESCE_WAIT_NS before the next turn. `now_ns` is monotonic. */
bool coalesce_turn(struct coalesce *coalesce, size_t frames, uint64_t now_ns);

#endif
