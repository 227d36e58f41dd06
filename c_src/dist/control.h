/* SPDX-License-Identifier: Apache-2.0
 * Decodes and encodes the control messages in frames (erts: erl_dist_protocol,
 * "Protocol between Connected Nodes"). A frame is
 *
 *     112   131 control tuple   [131 payload]
 *
 * Both terms are validated here, once; a long frame step by step while it
 * arrives. The fields are raw terms, borrowed from the frame. Operations with a
 * trace token, or with the reason in the payload, are decoded as the plain
 * operation.
 *
 * A virtual machine may send terms beyond our limits. That must not cut the
 * link, which many processes share: the part before the excess is decoded, and
 * the rest of the frame is skipped. */
#ifndef QUORATE_DIST_CONTROL_H
#define QUORATE_DIST_CONTROL_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum control_op : uint8_t {
    CONTROL_LINK = 1,
    CONTROL_SEND = 2,
    CONTROL_EXIT = 3,
    CONTROL_UNLINK = 4,
    CONTROL_REG_SEND = 6,
    CONTROL_GROUP_LEADER = 7,
    CONTROL_EXIT2 = 8,
    CONTROL_MONITOR_P = 19,
    CONTROL_DEMONITOR_P = 20,
    CONTROL_MONITOR_P_EXIT = 21,
    CONTROL_SPAWN_REQUEST = 29,
    CONTROL_SPAWN_REPLY = 31,
    CONTROL_ALIAS_SEND = 33,
    CONTROL_UNLINK_ID = 35,
    CONTROL_UNLINK_ID_ACK = 36,
};

/* Operations with a trace token, a sender or a reason in the payload. They are
 * decoded as the plain ones above. */
enum {
    CONTROL_SEND_SENDER = 22,
    CONTROL_PAYLOAD_EXIT = 24,
    CONTROL_PAYLOAD_EXIT2 = 26,
    CONTROL_PAYLOAD_MONITOR_P_EXIT = 28,
    CONTROL_ALTACT_SIG_SEND = 37,
    /* Flags of ALTACT_SIG_SEND. The priority is ignored. */
    CONTROL_ALTACT_PRIORITY = 1,
    CONTROL_ALTACT_TOKEN = 2,
    CONTROL_ALTACT_ALIAS = 4,
    CONTROL_ALTACT_NAME = 8,
    CONTROL_ALTACT_EXIT = 16,
    CONTROL_ALTACT_ALL = 31,
};

enum {
    CONTROL_PASS_THROUGH = 112, /* first byte of every frame */
    CONTROL_SIZE_MAX =
        64 * 1024, /* of the control tuple without a reason or a token */
    CONTROL_DEPTH_MAX = 32,
    CONTROL_COUNT_MAX = 4096,
    /* Flags of SPAWN_REPLY. */
    CONTROL_SPAWN_LINKED = 1,
    CONTROL_SPAWN_MONITORED = 2,
};

/* A decoded message. Each field names the operations that set it; for others it
 * is empty. */
struct control {
    enum control_op op;
    const char *excess; /* the limit (etf/validate.h) that the payload or the
                           reason exceeds, or NULL. The payload is then only its
                           beginning, and the reason is `system_limit` */
    struct bytes from;  /* pid; MONITOR_P_EXIT: pid or name (raw atom); SEND:
                           only if the sender was told */
    struct bytes to;    /* pid; {DE,}MONITOR_P: pid or name (raw atom); not in
                           REG_SEND, SPAWN_REQUEST, ALIAS_SEND; EXIT2: empty if
                           it goes to an alias or a name */
    struct bytes reference; /* monitors, spawns; ALIAS_SEND, EXIT2: an alias */
    struct bytes leader;    /* SPAWN_REQUEST: pid of the group leader */
    struct bytes id;        /* UNLINK_ID, UNLINK_ID_ACK: an integer */
    struct bytes reason;    /* exits, MONITOR_P_EXIT */
    struct bytes result;    /* SPAWN_REPLY: pid, or atom of the error */
    struct bytes payload;   /* sends: the message; SPAWN_REQUEST: arguments */
    struct bytes name;      /* REG_SEND, EXIT2: the atom's characters */
    struct bytes module;    /* SPAWN_REQUEST: the atom's characters */
    struct bytes function;  /* SPAWN_REQUEST: the atom's characters */
    struct bytes token;     /* of seq_trace, if the sender has one */
    uint64_t arity;         /* SPAWN_REQUEST */
    bool is_monitored;      /* SPAWN_REQUEST */
    bool is_linked;         /* SPAWN_REQUEST */
    bool has_bad_option;    /* SPAWN_REQUEST: to be refused with badopt */
};

/* Decodes a frame (not a tick) from a link with these agreed flags. 0, or
 * ERR_MALFORMED, ERR_LIMIT (in the control tuple), ERR_UNSUPPORTED (not in the
 * flags) with a static text in `*ret_cause`; `*ret_control` is undefined
 * then. */
[[nodiscard]] int control_decode(struct bytes frame, uint64_t flags,
                                 struct control *ret_control,
                                 const char **ret_cause);

/* As control_decode(), for the beginning of a frame that is too long to be
 * kept. */
[[nodiscard]] int control_decode_beginning(struct bytes beginning,
                                           uint64_t flags,
                                           struct control *ret_control,
                                           const char **ret_cause);

struct control_scan; /* dist/control_scan.h */

/* As control_decode(), for a frame that a scan has validated: decodes only the
 * control tuple. */
[[nodiscard]] int control_decode_scanned(struct bytes frame,
                                         const struct control_scan *scan,
                                         struct control *ret_control,
                                         const char **ret_cause);

/* Returns whether a peer with these agreed flags understands an operation of
 * either list above. */
bool control_is_allowed(uint64_t flags, uint8_t op);

/* Encodes a frame: control_begin() appends the tuple's head and the operation,
 * the first of `arity` elements. The caller appends the other elements, maybe a
 * payload, and calls frame_end() with the result of control_begin().
 * frame_end() drops a frame that the flags don't allow, since some peers would
 * take it for the answer to something else, and others would hang up. */
size_t control_begin(struct buf *out, uint64_t flags, uint8_t op,
                     uint32_t arity);
void control_payload(struct buf *out); /* a raw term follows */

#endif
