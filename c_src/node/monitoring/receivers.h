/* SPDX-License-Identifier: Apache-2.0
 * The receivers of alerts, as the settings and their files name them. A file
 * has one URL per line, each followed by its HTTP headers, if any. URLs and
 * headers are secrets: no error text has them. Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_RECEIVERS_H
#define QUORATE_NODE_MONITORING_RECEIVERS_H

#include "base/buf.h"
#include "outbound/sender.h"
#include "settings/settings.h"

/* The numbers are bits in the message `health`. */
enum receiver_kind {
    RECEIVER_ALERTMANAGER,
    RECEIVER_WEBHOOK,
    RECEIVER_SLACK,
    RECEIVER_HEARTBEAT,
    RECEIVER_KINDS /* count */
};

enum {
    RECEIVERS_OF_KIND_MAX = 4,
    RECEIVERS_MAX = RECEIVER_KINDS * RECEIVERS_OF_KIND_MAX,
    RECEIVER_HEADERS_MAX = 4,
    RECEIVER_TIMEOUT_MS = 10000,
    RECEIVER_BODY_SIZE_MAX = 2 * 1024 * 1024,
};

/* A receiver is known by its index. Its number counts from 1 within its kind.
 */
static inline enum receiver_kind receiver_kind_of(uint32_t index)
{
    return (enum receiver_kind)(index / RECEIVERS_OF_KIND_MAX);
}

static inline uint32_t receiver_number_of(uint32_t index)
{
    return index % RECEIVERS_OF_KIND_MAX + 1;
}

const char *receiver_kind_name(enum receiver_kind kind);

/* Of each receiver: its URL and its headers, each with a 0 at its end. Empty:
 * there is none with that index. */
struct receiver_addresses {
    struct buf all[RECEIVERS_MAX];
};

/* Reads and checks all addresses. ERR_BADARG, with a sentence in `error`. The
 * result must be closed in either case. */
[[nodiscard]] int receivers_read(const struct settings *settings,
                                 struct receiver_addresses *ret_addresses,
                                 struct buf *error);
void receivers_close(struct receiver_addresses *addresses);

/* Creates a sender for an address that was read. ERR_NOMEM. */
[[nodiscard]] int receivers_connect(const struct settings *settings,
                                    const struct receiver_addresses *addresses,
                                    uint32_t index, uint32_t timeout_ms,
                                    struct sender **ret_sender);

#endif
