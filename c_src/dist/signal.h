/* SPDX-License-Identifier: Apache-2.0
 * Encodes the signals that a member sends, as whole frames, and its own pids
 * and references. Pids and references of peers are raw terms and are returned
 * byte for byte. The form of a signal depends on the flags agreed with the
 * peer. */
#ifndef QUORATE_DIST_SIGNAL_H
#define QUORATE_DIST_SIGNAL_H

#include "base/buf.h"
#include "base/bytes.h"
#include "dist/inbox.h"

#include <stddef.h>
#include <stdint.h>

enum {
    SIGNAL_SELF_ID = 1,            /* the process with the registered names */
    SIGNAL_PID_ID_MAX = 0xfffffff, /* 28 bits, which every peer supports */
    SIGNAL_PID_SERIAL_MAX = 0x1fff,
};

/* Reasons and other atoms as raw terms. */
#define SIGNAL_NOPROC       bytes_of("w\6noproc", 8)
#define SIGNAL_KILLED       bytes_of("w\6killed", 8)
#define SIGNAL_NOCONNECTION bytes_of("w\14noconnection", 14)
#define SIGNAL_SYSTEM_LIMIT bytes_of("w\14system_limit", 14)

/* Appends one of our pids, or that of process 1, as a raw term. */
void signal_put_pid(const struct inbox *inbox, uint32_t id, uint32_t serial,
                    struct buf *out);
void signal_put_self(const struct inbox *inbox, struct buf *out);

/* Returns whether the raw pid is a process of this member since its last start,
 * and its number. */
bool signal_is_own(const struct inbox *inbox, struct bytes pid,
                   uint32_t *ret_id, uint32_t *ret_serial);

/* Sends a message: begin, append the raw message, frame_end(). */
size_t signal_begin_send(const struct inbox *inbox,
                         const struct inbox_peer *peer, struct bytes to_pid,
                         struct buf *out);
size_t signal_begin_send_name(const struct inbox *inbox, const char *name,
                              struct buf *out);
size_t signal_begin_send_alias(const struct inbox *inbox,
                               const struct inbox_peer *peer,
                               struct bytes alias, struct buf *out);

/* The sender of a signal: a raw pid or name, or one of our processes. */
struct signal_from {
    struct bytes raw;
    uint32_t id; /* if `raw` is empty */
    uint32_t serial;
};

/* Sends the end of a link or the result of a monitor: begin, append the raw
 * reason, frame_end(). */
size_t signal_begin_exit(const struct inbox *inbox,
                         const struct inbox_peer *peer,
                         const struct signal_from *from, struct bytes to,
                         struct buf *out);
size_t signal_begin_down(const struct inbox *inbox,
                         const struct inbox_peer *peer,
                         const struct signal_from *from, struct bytes to,
                         struct bytes reference, struct buf *out);
/* Sends exit(To, Reason) in the same way. */
size_t signal_begin_exit2(const struct inbox *inbox,
                          const struct inbox_peer *peer, struct bytes to,
                          struct buf *out);

void signal_unlink_ack(const struct inbox_peer *peer, struct bytes id,
                       struct bytes from, struct bytes to, struct buf *out);

/* Accepts or refuses a spawn request. */
void signal_spawn_reply(const struct inbox *inbox,
                        const struct inbox_peer *peer, const struct call *call,
                        struct buf *out);
void signal_spawn_error(const struct inbox_peer *peer, struct bytes reference,
                        struct bytes to, const char *error, struct buf *out);

#endif
