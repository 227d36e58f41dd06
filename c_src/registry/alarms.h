/* SPDX-License-Identifier: Apache-2.0
 * When sleeping sandboxes have to wake for their timers. The timers themselves
 * are stored with the state (state/chain.h), and the owner fires them. The log
 * learns the earliest time from the entry that lets the sandbox sleep, or after
 * a restore from the leader, which reads the state. */
#ifndef QUORATE_REGISTRY_ALARMS_H
#define QUORATE_REGISTRY_ALARMS_H

#include "registry/registry.h"

/* The time of an alarm that only the sandbox's state knows. */
#define ALARM_UNREAD UINT64_MAX

struct alarm {
    /* Its key is when this member, as leader, proposes to wake the sandbox. It
     * begins as `at_ms`, and is not replicated. Of an unread alarm it is when
     * to read the state, by the monotonic clock, and begins as 0. */
    struct heap_node attempt;
    uint64_t at_ms; /* Unix time; at least 1 */
    struct sandbox *sandbox;
};

void alarms_init(struct registry *registry, uint64_t seed);
void alarms_close(struct registry *registry);

/* Gives an alarm to a sleeping sandbox that has none. ERR_NOMEM. */
[[nodiscard]] int registry_set_alarm(struct registry *registry,
                                     struct sandbox *sandbox, uint64_t at_ms);

/* Removes the alarm of a sandbox, if it has one. */
void alarms_forget(struct registry *registry, struct sandbox *sandbox);

/* Returns the time of a sandbox's alarm; 0: it has none. */
uint64_t registry_alarm_ms(const struct registry *registry,
                           const struct sandbox *sandbox);

/* Returns the alarm with the earliest attempt, or NULL. */
struct alarm *registry_next_alarm(const struct registry *registry);
struct alarm *registry_next_unread_alarm(const struct registry *registry);

void registry_postpone_alarm(struct registry *registry, struct alarm *alarm,
                             uint64_t attempt_ms);

#endif
