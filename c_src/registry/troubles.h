/* SPDX-License-Identifier: Apache-2.0
 * Records of the few sandboxes that crashed recently, or that are suspected of
 * taking nodes down. command/command_troubles.c has the rules. Since cluster
 * version 4. */
#ifndef QUORATE_REGISTRY_TROUBLES_H
#define QUORATE_REGISTRY_TROUBLES_H

#include "registry/registry.h"

enum {
    /* After running this long, a sandbox's crashes and lost nodes are
     * forgotten. */
    TROUBLE_STABLE_MS = 60000,
    TROUBLE_TICK_MS = 64, /* unit of sandbox->item.started_tick */
    TROUBLE_TAGS = 6,     /* losses of a sandbox that can be taken back */
};

#define TROUBLE_TICK_MAX UINT32_C(0x7fffffff)

/* The one trial after a quarantine (command/command_troubles.c). Since cluster
 * version 6. Snapshots store these numbers. */
enum trouble_trial : uint8_t {
    TRIAL_NONE,
    TRIAL_DUE,     /* it is quarantined, and waits for its trial */
    TRIAL_RUNNING, /* it has an owner, or is about to get one */
    TRIAL_FAILED,  /* its node died during the trial */
    TRIAL_USED,    /* it was released; another quarantine gets no trial */
};

/* The counters stop at 255. */
struct trouble_facts {
    uint8_t crashes;  /* ownerships in a row that ended with a failure */
    uint8_t restarts; /* restarts in a row on its worker */
    uint8_t losses;   /* nodes in a row that died with it; 0, or at least 2 */
    uint8_t quick;    /* the last of these that died right after its start */
    uint8_t alone;    /* the last of these on which it was the only suspect */
    bool is_on_probation; /* has yet to outlive the age of the last loss */
    bool is_quarantined;
    enum trouble_trial trial;
    uint32_t age_ms;  /* from its start to the last loss */
    uint32_t process; /* checksum of the process of that node; 0: unknown */
    /* The same for all suspects that lost a node in one batch; 0: none. */
    uint32_t batch;
    /* Since cluster version 5 each loss of a node has a tag, 1 to 255 in turn.
     * Those of the counted losses, the last one first; 0: unknown. */
    uint8_t tags[TROUBLE_TAGS];
};

struct trouble {
    struct trouble_facts facts;
    struct sandbox *sandbox;
    struct list link;        /* in registry->troubled, in no order */
    struct list worker_link; /* in worker->troubles, in no order, if owned */
};

/* All zero if the sandbox has no record. */
struct trouble_facts registry_facts(const struct registry *registry,
                                    const struct sandbox *sandbox);

/* Creates or changes the record, or removes it if it has no count and no trial.
 * ERR_NOMEM, only when it is created. */
[[nodiscard]] int registry_put_facts(struct registry *registry,
                                     struct sandbox *sandbox,
                                     struct trouble_facts facts);

/* Notes that a sandbox is started on its worker now. */
void registry_note_start(struct registry *registry, struct sandbox *sandbox);

/* Returns the time from the start of an owned sandbox to the last renewal of
 * its worker's lease; UINT32_MAX: unknown, or longer. */
uint32_t registry_age_ms(const struct sandbox *sandbox);

/* Returns whether the evidence against a sandbox justifies its quarantine. */
bool trouble_is_poison(const struct trouble_facts *facts);
bool trouble_is_crash_loop(const struct trouble_facts *facts);

/* Returns whether a sandbox is on trial; and whether any such sandbox has an
 * owner. */
bool registry_is_on_trial(const struct registry *registry,
                          const struct sandbox *sandbox);
bool registry_runs_trial(const struct registry *registry);

/* A takeover loses these records. So with `postgres_failover` a server counts
 * the crashes during its start in its option `unfinished_starts`, and halts if
 * they are too many (quorate_server_probation). These return that count, and
 * the crashes in the reason of such a halt; 0: none. */
uint64_t trouble_unfinished_starts(struct bytes options);
uint8_t trouble_crashes_of_halt(struct bytes reason);

/* Private to registry/. */
void troubles_fall_asleep(struct registry *registry, struct sandbox *sandbox);
void troubles_follow_owner(const struct registry *registry,
                           struct sandbox *sandbox);
void troubles_forget(struct registry *registry, struct sandbox *sandbox);
void troubles_close(struct registry *registry);

#endif
