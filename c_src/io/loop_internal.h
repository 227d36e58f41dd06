/* SPDX-License-Identifier: Apache-2.0
 * What the rest of io/ needs of the loop. One turn is
 *
 *   input callbacks, timers ─▶ settle hooks ─▶ turn ─▶ flush hooks ─▶ block */
#ifndef QUORATE_IO_LOOP_INTERNAL_H
#define QUORATE_IO_LOOP_INTERNAL_H

#include "base/list.h"
#include "io/loop.h"

#include <uv.h>

struct loop_hook {
    struct list link;
    loop_cb *settle; /* before `turn`: reports events */
    loop_cb *flush;  /* after `turn`: writes the collected output */
    void *arg;
};

/* The hook is borrowed until it is removed. */
void loop_add_hook(struct loop *loop, struct loop_hook *hook);
void loop_remove_hook(struct loop_hook *hook);

/* Requests another turn without blocking before it. Loop thread only. */
void loop_again(struct loop *loop);

/* Notes input of callers in this turn (io/coalesce.h). */
void loop_had_input(struct loop *loop, size_t size);
void loop_had_frames(struct loop *loop, size_t count);

/* Notes input or output of any peer: an answer, or the next call, may follow
 * within microseconds (io/polling.h). */
void loop_had_traffic(struct loop *loop);

/* Returns how often the loop has polled before it blocked. */
uint64_t loop_poll_count(const struct loop *loop);

uv_loop_t *loop_uv(struct loop *loop);

/* Reads standard input, whatever kind of file it is, until its end or until
 * freed. */
struct loop_stdin;
[[nodiscard]] int loop_stdin_new(struct loop *loop, loop_stdin_cb *cb,
                                 void *arg, struct loop_stdin **ret_stdin);
/* A close callback frees the memory. NULL is allowed. */
void loop_stdin_free(struct loop_stdin *input);

#endif
