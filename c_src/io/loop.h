/* SPDX-License-Identifier: Apache-2.0
 * The event loop: one thread and one timer. The work that a turn's input leads
 * to is collected, and done once at the end of the turn. Hides libuv from node/
 * and cli/. */
#ifndef QUORATE_IO_LOOP_H
#define QUORATE_IO_LOOP_H

#include "base/bytes.h"

#include <stdint.h>

struct loop;

typedef void loop_cb(void *arg);
typedef void loop_signal_cb(void *arg, int signum);
/* More bytes from standard input; size 0: end of file. */
typedef void loop_stdin_cb(void *arg, struct bytes bytes);

struct loop_config {
    loop_cb *turn;    /* once per turn, after its input and before the flush */
    loop_cb *flushed; /* after the flush; may be NULL */
    loop_cb *timer;   /* the deadline has come; `turn` follows; NULL: `turn` is
                         enough */
    loop_signal_cb *on_signal; /* SIGTERM, SIGINT, SIGHUP */
    loop_stdin_cb *on_stdin;   /* NULL: standard input is not read */
    void *arg;
};

[[nodiscard]] int loop_new(const struct loop_config *config,
                           struct loop **ret_loop);
void loop_free(struct loop *loop); /* NULL is allowed */

/* Runs until loop_stop(). */
[[nodiscard]] int loop_run(struct loop *loop);
void loop_stop(struct loop *loop);

/* CLOCK_BOOTTIME in milliseconds, read once per turn. */
uint64_t loop_now_ms(const struct loop *loop);

/* The same clock, read at each call. */
uint64_t loop_clock_ms(void);

/* A monotonic clock for measuring differences, read at each call. */
uint64_t loop_clock_us(void);

/* Sets the one timer, by the clock of loop_now_ms(); UINT64_MAX: none. */
void loop_set_deadline(struct loop *loop, uint64_t deadline_ms);

/* Sets how long the loop may poll for input before it blocks (io/polling.h);
 * at first 0, which is never. */
void loop_set_busy_poll(struct loop *loop, uint32_t time_us);

/* Wakes the loop from any thread: `turn` runs soon. */
void loop_wake(struct loop *loop);

/* Runs `work` in another thread, and then `done` in the loop's thread, even
 * while the loop is being freed. Both get `arg`, which must live until then. 0;
 * or ERR_NOMEM, ERR_IO, and neither is called. */
[[nodiscard]] int loop_work(struct loop *loop, loop_cb *work, loop_cb *done,
                            void *arg);

/* Watches a process by its pidfd, and calls `exited` once on the loop when it
 * exits. ERR_NOT_FOUND if the process is gone or has another start time (field
 * 22 of /proc/PID/stat); ERR_IO. Free the watch with process_watch_free() at
 * any time, also in the callback. */
struct process_watch;
[[nodiscard]] int process_watch_new(struct loop *loop, uint32_t pid,
                                    uint64_t start_time, loop_cb *exited,
                                    void *arg,
                                    struct process_watch **ret_watch);
/* Kills the process, even a stopped one; `exited` follows when it is gone. 0,
 * ERR_NOT_FOUND (already gone), ERR_FORBIDDEN, ERR_IO. */
[[nodiscard]] int process_watch_kill(const struct process_watch *watch);
void process_watch_free(struct process_watch *watch);
/* Returns whether the process is certainly gone. In doubt: false. */
bool process_is_gone(uint32_t pid, uint64_t start_time);

/* Return the boot id and the pid namespace of this process in the form of
 * node/workers/README.md; static strings, "" if unknown. */
const char *host_boot_id(void);
const char *host_pid_namespace(void);

#endif
