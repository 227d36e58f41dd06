/* SPDX-License-Identifier: Apache-2.0
 * Random commands over a few workers, ids and names, most of them with the
 * lease or epoch of the moment, so that much of what they ask is allowed. */
#ifndef QUORATE_TEST_COMMAND_RANDOM_H
#define QUORATE_TEST_COMMAND_RANDOM_H

#include "base/rng.h"
#include "command/command.h"

enum { RANDOM_WORKERS = 5, RANDOM_IDS = 12, RANDOM_NAMES = 6 };

static const char *const random_workers[RANDOM_WORKERS] = {"a", "b", "c", "d",
                                                           "e"};
static const char *const random_ids[RANDOM_IDS] = {
    "s0", "s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8", "s9", "s10", "s11"};
static const char *const random_names[RANDOM_NAMES] = {"n0", "n1", "n2",
                                                       "n3", "n4", "n5"};
static const char *const random_pids[] = {"p1", "pid 2", "process 3"};
static const char *const random_incarnations[] = {
    "incarnation-0001", "incarnation-0002", "incarnation-0003"};
static const struct bytes random_reasons[] = {
    {(const uint8_t *)"w\6normal", 8},
    {(const uint8_t *)"w\6killed", 8},
    {(const uint8_t *)"h\2w\10shutdowna\1", 14},
    {(const uint8_t *)"", 0},
};

/* Of CHANGE; the last one is none. */
static const struct bytes random_options[] = {
    {(const uint8_t *)"t\0\0\0\0", 5},
    {(const uint8_t *)"t\0\0\0\1w\10prioritya\3", 17},
    {(const uint8_t *)"t\0\0\0\1w\11resourcesa\1", 18},
    {(const uint8_t *)"t\0\0\0\1w\2rfa\5", 11},
    {(const uint8_t *)"a\1", 2},
};

static inline struct bytes random_text(struct rng *rng,
                                       const char *const *texts, size_t count)
{
    return bytes_of_string(texts[rng_below(rng, count)]);
}

/* The true value, or now and then one beside it. */
static inline uint64_t random_near(struct rng *rng, uint64_t value)
{
    uint64_t dice = rng_below(rng, 10);

    return dice == 0 ? value + 1 : dice == 1 && value > 0 ? value - 1 : value;
}

/* In a failing phase starts fail time and again; nothing else continues. */
static inline enum command_type random_type(struct rng *rng, bool is_failing)
{
    static const enum command_type failing_types[] = {
        COMMAND_ATTACH, COMMAND_CLAIM,   COMMAND_PLACE,  COMMAND_PLACE,
        COMMAND_PLACE,  COMMAND_FAILED,  COMMAND_FAILED, COMMAND_FAILED,
        COMMAND_RETRY,  COMMAND_GIVE_UP,
    };

    /* Leases end less often than work continues. */
    static const enum command_type types[] = {
        COMMAND_ATTACH,     COMMAND_ATTACH,     COMMAND_RENEW,
        COMMAND_EXPIRE,     COMMAND_RELEASE,    COMMAND_CLAIM,
        COMMAND_CLAIM,      COMMAND_CLAIM,      COMMAND_CLAIM,
        COMMAND_CLAIM,      COMMAND_PLACE,      COMMAND_PLACE,
        COMMAND_PLACE,      COMMAND_PLACE,      COMMAND_PLACE,
        COMMAND_PLACE,      COMMAND_STARTED,    COMMAND_STARTED,
        COMMAND_STARTED,    COMMAND_STARTED,    COMMAND_STARTED,
        COMMAND_STARTED,    COMMAND_FAILED,     COMMAND_FAILED,
        COMMAND_FAILED,     COMMAND_STOP,       COMMAND_STOPPED,
        COMMAND_STOPPED,    COMMAND_REGISTER,   COMMAND_REGISTER,
        COMMAND_UNREGISTER, COMMAND_UNREGISTER, COMMAND_ATTACH_PROCESS,
        COMMAND_SERVE,      COMMAND_RETURN,     COMMAND_RETRY,
        COMMAND_GIVE_UP,    COMMAND_MOVE,       COMMAND_MOVE,
        COMMAND_MOVED,      COMMAND_MOVED,      COMMAND_RELOCATE,
        COMMAND_RELOCATE,   COMMAND_RELOCATE,   COMMAND_RELOCATE,
        COMMAND_CORDON,     COMMAND_LABEL,      COMMAND_PIN,
        COMMAND_CHANGE,     COMMAND_RETURN,     COMMAND_RETURN,
        COMMAND_PAUSE,      COMMAND_SLEEP,      COMMAND_SLEEP,
        COMMAND_SLEEP,      COMMAND_WAKE,
    };

    if (is_failing) {
        return failing_types[rng_below(rng, sizeof(failing_types) /
                                                sizeof(failing_types[0]))];
    }
    return types[rng_below(rng, sizeof(types) / sizeof(types[0]))];
}

static inline struct command_agent random_agent(struct rng *rng,
                                                const struct worker *worker)
{
    struct command_agent a = {.incarnation =
                                  random_text(rng, random_incarnations, 3)};

    a.member = 1 + rng_below(rng, 3);
    a.capacity.cpu = (uint32_t)rng_below(rng, 2) * 100;
    a.capacity.memory = (uint32_t)rng_below(rng, 2) * 100;
    a.sandboxes_max = (uint32_t)rng_below(rng, 2) * 4;
    a.term_ms = a.sandboxes_max * 1000;
    a.serves = rng_below(rng, 4) == 0 ? SERVES_NONE : SERVES_ALL;
    a.process = random_text(rng, random_pids, 3);
    a.clock = rng_below(rng, 1000);
    if (worker != NULL) {
        /* Most clocks advance. */
        a.clock = worker->renewed_clock + rng_below(rng, 100);
        a.clock -= rng_below(rng, 8) == 0 ? a.clock / 2 : 0;
        a.renewed_index = random_near(rng, worker->renewed_index);
        if (worker->lease != 0 && rng_below(rng, 3) > 0) {
            a.incarnation =
                bytes_of(worker->incarnation, REGISTRY_INCARNATION_SIZE);
        }
    }
    return a;
}

static inline struct command_standing
random_standing(struct rng *rng, const struct worker *worker)
{
    struct command_standing s = {.labels = random_text(rng, random_pids, 3)};

    s.value = (uint8_t)rng_below(rng, 3);
    s.value = rng_below(rng, 2) == 0 ? s.value : WORKER_OPEN;
    s.drain_until = rng_below(rng, 1000);
    if (worker != NULL && rng_below(rng, 2) == 0) {
        s.since = random_near(rng, worker->standing_since);
    }
    return s;
}

static inline struct command_sandbox random_sandbox(struct rng *rng,
                                                    enum command_type type)
{
    struct command_sandbox s = {.spec = random_text(rng, random_pids, 3)};

    s.options =
        type == COMMAND_CHANGE ? random_options[rng_below(rng, 5)] : s.spec;
    s.need.cpu = (uint32_t)rng_below(rng, 40);
    s.need.memory = (uint32_t)rng_below(rng, 40);
    s.priority = (uint8_t)rng_below(rng, 10);
    s.is_pinned = (uint8_t)rng_below(rng, 2);
    return s;
}

static inline void random_name(struct rng *rng, const struct registry *registry,
                               struct command *c)
{
    const struct registered_name *name;

    c->name.key = random_text(rng, random_names, RANDOM_NAMES);
    c->name.pid = c->name.meta = random_text(rng, random_pids, 3);
    name = registry_name(registry, c->name.key);
    c->epoch = name != NULL && rng_below(rng, 2) == 0
                   ? random_near(rng, name->epoch)
                   : 0;
    if (c->type == COMMAND_UNREGISTER && rng_below(rng, 3) == 0) {
        c->name.pid.size = 0;
    }
    if (rng_below(rng, 2) == 0) {
        c->lease = 0;
    }
}

static inline void random_replica_set(struct rng *rng,
                                      const struct sandbox *sandbox,
                                      struct command *c)
{
    c->replica_count = (uint8_t)(1 + rng_below(rng, 7));
    for (uint8_t i = 0; i < c->replica_count; i++) {
        c->replicas[i] = i + 1 + rng_below(rng, 2) * 7;
    }
    if (sandbox != NULL) {
        c->replica_set.created_epoch = random_near(rng, sandbox->created_epoch);
        c->replica_set.number =
            random_near(rng, sandbox->next == NULL ? 0 : sandbox->next->number);
    }
}

/* Fields that do not count for the type are set too; the machine must not look
 * at them. */
static inline struct command random_command(struct rng *rng,
                                            const struct registry *registry,
                                            bool is_failing)
{
    enum command_type t = random_type(rng, is_failing);
    struct command c = {.type = t, .replica_count = 3, .replicas = {3, 2, 1}};
    const struct worker *worker;
    const struct sandbox *sandbox;

    c.worker = random_text(rng, random_workers, RANDOM_WORKERS);
    c.id = random_text(rng, random_ids, RANDOM_IDS);
    worker = registry_worker(registry, c.worker);
    sandbox = registry_sandbox(registry, c.id);
    c.lease = worker == NULL ? 0 : random_near(rng, worker->lease);
    c.epoch = sandbox == NULL ? 0 : random_near(rng, sandbox->epoch);
    if (t == COMMAND_CORDON || t == COMMAND_LABEL) {
        c.standing = random_standing(rng, worker);
    } else if (command_is_about_worker(t)) {
        c.agent = random_agent(rng, worker);
    } else if (t == COMMAND_CLAIM || t == COMMAND_CHANGE || t == COMMAND_PIN) {
        c.sandbox = random_sandbox(rng, t);
    } else if (t == COMMAND_REGISTER || t == COMMAND_UNREGISTER) {
        random_name(rng, registry, &c);
    } else if (t == COMMAND_MOVE || t == COMMAND_MOVED) {
        random_replica_set(rng, sandbox, &c);
    } else if (t == COMMAND_PAUSE) {
        c.cluster.paused_until = rng_below(rng, 1000);
    } else {
        c.report.pid = random_text(rng, random_pids, 3);
        c.report.reason = random_reasons[rng_below(rng, 4)];
    }
    return c;
}

#endif
