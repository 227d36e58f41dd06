/* SPDX-License-Identifier: Apache-2.0
 * The options of a server with an outbox (erl/server/outbox/README.md).
 *
 *   outbox => true             only workers of cluster version 5 get it
 *   job_options => true        only workers of cluster version 6 get it
 *   job_states => true         only workers of cluster version 7 get it
 *   job_status => {Mark, Epoch} it has `failed` or `failing` jobs, or `none`
 *   restored => {Kind, Number} its state may lack acknowledged writes
 *   timers_held => UnixMs      it holds the work of timers up to that time
 *
 * The server holds its jobs and messages whenever `restored` has changed,
 * unless its kind is `run`. */
#ifndef QUORATE_REGISTRY_OUTBOX_H
#define QUORATE_REGISTRY_OUTBOX_H

#include "base/buf.h"

#include <stdint.h>

enum outbox_restore {
    OUTBOX_BACKUP,
    OUTBOX_COPY,
    OUTBOX_RECOVERY,
    OUTBOX_DATABASE,
    OUTBOX_RUN /* `--run-work` */
};

bool options_have_outbox(struct bytes options);

/* Returns whether a server has had a job with a limit, a timeout or a backoff,
 * which earlier workers would ignore. */
bool options_have_job_options(struct bytes options);

/* Returns whether a server has had a job with states that earlier workers
 * don't know, such as `failed`. */
bool options_have_job_states(struct bytes options);

/* Returns whether a sandbox has an outbox or periodic timers, which the same
 * workers can read. */
bool options_need_version_5(struct bytes options);

/* Returns whether the stored value of a server surely has nothing that a
 * restore changes: no job, message, sender or projection. */
bool outbox_is_idle(struct bytes value);

/* Returns whether the options have a restore or a recovery that the value has
 * yet to follow, other than a copy for staging. */
bool outbox_awaits_owner(struct bytes options, struct bytes value);

/* Returns whether a sandbox is a server or a tree whose `timers_held` is before
 * a time. Even a server without timers may set one for a past time when it
 * starts, and a tree has its timers in its state. */
bool outbox_lacks_cutoff(struct bytes spec, struct bytes options,
                         uint64_t cutoff_ms);

/* What a restore adds to the options of a server. 0 leaves an option out. */
struct outbox_hold {
    enum outbox_restore kind;
    uint64_t number;    /* of `restored` */
    uint64_t cutoff_ms; /* `timers_held` */
};

static inline bool outbox_hold_is_empty(struct outbox_hold hold)
{
    return hold.number == 0 && hold.cutoff_ms == 0;
}

/* Appends a map with only these options. */
void outbox_put_hold(struct buf *changes, struct outbox_hold hold);

/* Appends the options with the hold. Errors as of options_merge(). */
[[nodiscard]] int outbox_add_hold(struct bytes options, struct outbox_hold hold,
                                  struct buf *marked);

#endif
