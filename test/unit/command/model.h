/* SPDX-License-Identifier: Apache-2.0
 * The command machine once more, as plainly as can be: small arrays, sums made
 * afresh, no memory. It is the rules of command.h written down a second time,
 * for the machine to be compared with. */
#ifndef QUORATE_TEST_COMMAND_MODEL_H
#define QUORATE_TEST_COMMAND_MODEL_H

#include "command/command.h"
#include "lib/test.h"
#include "random.h"

#define MODEL_HALT "h\2w\14quorate_haltw\1x"

struct model_worker {
    bool is_known;
    enum worker_serves serves;
    enum worker_standing standing;
    uint64_t standing_since;
    char incarnation; /* last character */
    uint64_t lease;
    uint64_t renewed_index;
    uint64_t renewed_clock;
    uint32_t extension_ms;
    struct resources capacity;
    uint32_t sandboxes_max;
};

struct model_sandbox {
    bool exists;
    enum sandbox_status status;
    int worker; /* -1: none */
    bool is_pinned;
    bool is_moving;
    bool falls_asleep;
    int target; /* -1: none */
    uint64_t created_epoch;
    uint64_t epoch;
    uint64_t replica_set;
    uint64_t next; /* replica set; 0: none */
    unsigned failures;
    bool has_run; /* told since version 2 */
    bool never_ran;
    struct resources need;
    struct bytes pid;
    struct bytes reason;
};

struct model_name {
    bool exists;
    int worker;
    uint64_t epoch;
    struct bytes pid;
};

struct model {
    uint64_t index;
    bool is_burnt; /* a grant of this entry has ended */
    bool is_2;     /* version 2, or a later one */
    bool is_3;
    bool is_4;
    uint64_t raised_index;
    struct model_worker workers[RANDOM_WORKERS];
    struct model_sandbox sandboxes[RANDOM_IDS];
    struct model_name names[RANDOM_NAMES];
};

static inline int model_find(struct bytes key, const char *const *keys,
                             int count)
{
    for (int i = 0; i < count; i++) {
        if (bytes_is(key, keys[i])) {
            return i;
        }
    }
    fail();
    return -1;
}

static inline int model_forget(struct model *m, struct model_sandbox *s)
{
    m->is_burnt = m->is_burnt || s->epoch == m->index || s->next == m->index;
    *s = (struct model_sandbox){.worker = -1};
    return 0;
}

static inline void model_unplace(struct model_sandbox *s)
{
    s->status = SANDBOX_UNPLACED;
    s->worker = -1;
    s->is_moving = false;
    s->falls_asleep = false;
    s->pid.size = 0;
}

static inline void model_end_lease(struct model *m, int w)
{
    m->is_burnt = m->is_burnt || m->workers[w].lease == m->index;
    m->workers[w].lease = 0;
    for (int i = 0; i < RANDOM_IDS; i++) {
        struct model_sandbox *s = &m->sandboxes[i];

        if (s->exists && s->worker == w) {
            if (s->status == SANDBOX_STOPPING) {
                (void)model_forget(m, s);
            } else {
                model_unplace(s);
            }
        }
        if (s->is_moving && s->target == w) {
            s->target = -1;
        }
    }
    for (int i = 0; i < RANDOM_NAMES; i++) {
        if (m->names[i].exists && m->names[i].worker == w) {
            m->is_burnt = m->is_burnt || m->names[i].epoch == m->index;
            m->names[i].exists = false;
        }
    }
}

static inline int model_attach(struct model *m, const struct command *c, int w)
{
    struct model_worker *worker = &m->workers[w];
    char incarnation = (char)c->agent.incarnation.data[15];

    if (m->is_2 && worker->lease != 0 && worker->incarnation != incarnation) {
        if (c->type == COMMAND_ATTACH || c->lease != worker->lease) {
            return ERR_IN_USE;
        }
    } else if (worker->is_known && worker->lease != 0 &&
               c->agent.clock < worker->renewed_clock) {
        return ERR_STALE_EPOCH;
    }
    if (worker->is_known && worker->incarnation == incarnation) {
        if (worker->lease == 0) {
            return ERR_CLOSED;
        }
    } else {
        if (m->is_burnt || worker->lease == m->index) {
            return ERR_BUSY;
        }
        if (worker->lease != 0) {
            model_end_lease(m, w);
        }
        worker->is_known = true;
        worker->incarnation = incarnation;
        worker->lease = m->index;
        worker->extension_ms = 0;
    }
    worker->renewed_index = m->index;
    worker->renewed_clock = c->agent.clock;
    worker->capacity = c->agent.capacity;
    worker->sandboxes_max = c->agent.sandboxes_max;
    worker->serves =
        c->type == COMMAND_ATTACH_PROCESS ? c->agent.serves : SERVES_ALL;
    return 0;
}

static inline bool model_fits(const struct model *m, int w,
                              struct resources need)
{
    const struct model_worker *worker = &m->workers[w];
    uint32_t count = 1;

    for (int i = 0; i < RANDOM_IDS; i++) {
        if (m->sandboxes[i].exists &&
            (m->sandboxes[i].worker == w ||
             (m->sandboxes[i].is_moving && m->sandboxes[i].target == w))) {
            need.cpu += m->sandboxes[i].need.cpu;
            need.memory += m->sandboxes[i].need.memory;
            count++;
        }
    }
    return (worker->capacity.cpu == 0 || need.cpu <= worker->capacity.cpu) &&
           (worker->capacity.memory == 0 ||
            need.memory <= worker->capacity.memory) &&
           (worker->sandboxes_max == 0 || count <= worker->sandboxes_max);
}

static inline int model_claim(struct model *m, const struct command *c, int w,
                              struct model_sandbox *s)
{
    if (s->exists) {
        return ERR_EXISTS;
    }
    if (c->lease == 0 || m->workers[w].lease != c->lease) {
        return ERR_CLOSED;
    }
    if (m->is_burnt) {
        return ERR_BUSY;
    }
    if (m->workers[w].serves == SERVES_NONE ||
        m->workers[w].standing != WORKER_OPEN) {
        return ERR_CLOSED;
    }
    if (!model_fits(m, w, c->sandbox.need)) {
        return ERR_NO_CAPACITY;
    }
    *s = (struct model_sandbox){.exists = true,
                                .worker = w,
                                .created_epoch = m->index,
                                .epoch = m->index,
                                .need = c->sandbox.need};
    return 0;
}

static inline int model_place(const struct model *m, const struct command *c,
                              int w, struct model_sandbox *s)
{
    if (!s->exists) {
        return ERR_NOT_FOUND;
    }
    if (s->status != SANDBOX_UNPLACED || s->epoch != c->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (s->epoch >= m->index) {
        return ERR_BUSY;
    }
    if (c->lease == 0 || m->workers[w].lease != c->lease ||
        m->workers[w].serves == SERVES_NONE ||
        m->workers[w].standing != WORKER_OPEN) {
        return ERR_CLOSED;
    }
    if (!model_fits(m, w, s->need)) {
        return ERR_NO_CAPACITY;
    }
    s->status = SANDBOX_STARTING;
    s->worker = w;
    s->epoch = m->index;
    return 0;
}

/* A move: whatever ends the ownership begins that of the target. */
static inline int model_pass_on(const struct model *m, struct model_sandbox *s)
{
    int target = s->target;

    model_unplace(s);
    if (target >= 0 && m->workers[target].serves != SERVES_NONE &&
        s->epoch < m->index) {
        s->status = SANDBOX_STARTING;
        s->worker = target;
        s->epoch = m->index;
    }
    return 0;
}

static inline int model_relocate(const struct model *m, const struct command *c,
                                 int w, struct model_sandbox *s)
{
    if (!s->exists || s->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    if (s->epoch != c->epoch || s->worker < 0) {
        return ERR_STALE_EPOCH;
    }
    if (c->lease == 0 || m->workers[w].lease != c->lease) {
        return ERR_CLOSED;
    }
    if (w == s->worker) {
        s->is_moving = s->falls_asleep = false;
        return 0;
    }
    if (s->is_moving) {
        return s->target == w ? 0 : ERR_IN_USE;
    }
    if (m->workers[w].serves == SERVES_NONE ||
        m->workers[w].standing == WORKER_DRAINING) {
        return ERR_CLOSED;
    }
    if (!model_fits(m, w, s->need)) {
        return ERR_NO_CAPACITY;
    }
    s->is_moving = true;
    s->target = w;
    return 0;
}

/* Whether a worker has capacity for what is there, or has to give less than
 * before. */
static inline bool model_holds(const struct model *m, int w,
                               const struct resources *before,
                               const struct resources *after)
{
    struct resources sum = {0};

    for (int i = 0; i < RANDOM_IDS; i++) {
        const struct model_sandbox *s = &m->sandboxes[i];

        if (s->exists && (s->worker == w || (s->is_moving && s->target == w))) {
            sum.cpu += s->need.cpu;
            sum.memory += s->need.memory;
        }
    }
    return (after->cpu <= before->cpu || m->workers[w].capacity.cpu == 0 ||
            sum.cpu <= m->workers[w].capacity.cpu) &&
           (after->memory <= before->memory ||
            m->workers[w].capacity.memory == 0 ||
            sum.memory <= m->workers[w].capacity.memory);
}

static inline int model_retry(struct model_sandbox *s)
{
    if (!s->exists) {
        return ERR_NOT_FOUND;
    }
    if (s->status == SANDBOX_SLEEPING) {
        s->status = SANDBOX_UNPLACED;
    } else if (s->status == SANDBOX_FAILED ||
               (s->status == SANDBOX_UNPLACED && s->failures > 0)) {
        s->status = SANDBOX_UNPLACED;
        s->failures = 0;
        s->reason.size = 0;
    }
    return 0;
}

/* Of the options only the room that it needs counts here. Since version 4 a
 * specification is a retry. */
static inline int model_change(const struct model *m, const struct command *c,
                               struct model_sandbox *s)
{
    const struct resources before = s->need;

    if (!s->exists || s->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    if (bytes_equal(c->sandbox.options, random_options[4])) {
        return ERR_BADARG;
    }
    if (bytes_equal(c->sandbox.options, random_options[2])) {
        s->need = c->sandbox.need;
    }
    if ((s->worker >= 0 && !model_holds(m, s->worker, &before, &s->need)) ||
        (s->is_moving && s->target >= 0 &&
         !model_holds(m, s->target, &before, &s->need))) {
        s->need = before;
        return ERR_NO_CAPACITY;
    }
    return m->is_4 && c->sandbox.spec.size > 0 && s->status != SANDBOX_SLEEPING
               ? model_retry(s)
               : 0;
}

static inline int model_cordon(struct model *m, const struct command *c, int w)
{
    struct model_worker *worker = &m->workers[w];

    if (!worker->is_known) {
        return ERR_NOT_FOUND;
    }
    if (c->standing.since != 0 && c->standing.since != worker->standing_since) {
        return ERR_STALE_EPOCH;
    }
    worker->standing = c->standing.value;
    worker->standing_since = m->index;
    for (int i = 0; i < RANDOM_IDS && c->standing.value == WORKER_DRAINING;
         i++) {
        if (m->sandboxes[i].is_moving && m->sandboxes[i].target == w) {
            m->sandboxes[i].target = -1;
        }
    }
    return 0;
}

static inline int model_report(struct model *m, const struct command *c,
                               struct model_sandbox *s)
{
    bool is_normal = c->type == COMMAND_STOPPED && c->report.reason.size > 0 &&
                     c->report.reason.data[2] != 'k';
    bool is_halt = m->is_4 && c->type == COMMAND_FAILED &&
                   bytes_is(c->report.reason, MODEL_HALT);

    if (!s->exists) {
        return ERR_NOT_FOUND;
    }
    if (s->epoch != c->epoch || s->worker < 0) {
        return ERR_STALE_EPOCH;
    }
    if (c->type == COMMAND_STARTED) {
        if (s->status != SANDBOX_STOPPING) {
            s->has_run |= m->is_2 && (s->status != SANDBOX_RUNNING ||
                                      !bytes_equal(s->pid, c->report.pid));
            s->status = SANDBOX_RUNNING;
            s->failures = 0;
            s->pid = c->report.pid;
            s->reason.size = 0;
        }
        return 0;
    }
    if (s->status == SANDBOX_STOPPING ||
        (is_normal && c->type != COMMAND_RETURN)) {
        return model_forget(m, s);
    }
    if (c->type == COMMAND_RETURN && s->falls_asleep &&
        c->report.reason.size > 0 && c->report.reason.data[2] != 'k') {
        model_unplace(s);
        s->status = SANDBOX_SLEEPING;
        return 0;
    }
    if (s->is_moving && !is_halt) {
        return model_pass_on(m, s);
    }
    s->never_ran |= m->is_2 && s->status == SANDBOX_STARTING &&
                    s->epoch == s->created_epoch;
    model_unplace(s);
    s->reason = c->report.reason;
    if (c->type == COMMAND_RETURN) {
        return 0;
    }
    s->failures += s->failures < 255;
    if (s->failures >= 5 &&
        !(m->is_2 && (s->has_run || (s->created_epoch <= m->raised_index &&
                                     !s->never_ran)))) {
        s->status = SANDBOX_FAILED;
    }
    s->status = is_halt ? SANDBOX_FAILED : s->status;
    return 0;
}

static inline int model_stop(struct model *m, struct model_sandbox *s)
{
    if (!s->exists) {
        return ERR_NOT_FOUND;
    }
    if (s->worker < 0) {
        return model_forget(m, s);
    }
    s->status = SANDBOX_STOPPING;
    s->is_moving = s->falls_asleep = false;
    s->pid.size = 0;
    return 0;
}

static inline int model_register(struct model *m, const struct command *c,
                                 int w, struct model_name *n)
{
    uint64_t lease = m->workers[w].lease;

    if (lease == 0 || (c->lease != 0 && c->lease != lease)) {
        return ERR_CLOSED;
    }
    if (n->exists) {
        return bytes_equal(n->pid, c->name.pid) ? 0 : ERR_EXISTS;
    }
    if (m->is_burnt) {
        return ERR_BUSY;
    }
    *n = (struct model_name){
        .exists = true, .worker = w, .epoch = m->index, .pid = c->name.pid};
    return 0;
}

static inline int model_unregister(struct model *m, const struct command *c,
                                   struct model_name *n)
{
    if (!n->exists ||
        (c->name.pid.size > 0 && !bytes_equal(n->pid, c->name.pid))) {
        return ERR_NOT_FOUND;
    }
    if (c->epoch != 0 && c->epoch != n->epoch) {
        return ERR_STALE_EPOCH;
    }
    m->is_burnt = m->is_burnt || n->epoch == m->index;
    n->exists = false;
    return 0;
}

static inline int model_lease(struct model *m, const struct command *c, int w)
{
    struct model_worker *worker = &m->workers[w];

    if (c->lease == 0 || worker->lease != c->lease) {
        return ERR_CLOSED;
    }
    if (c->type == COMMAND_EXTEND && c->agent.clock >= worker->renewed_clock) {
        worker->extension_ms = c->agent.extension_ms;
    }
    if (c->type == COMMAND_RENEW || c->type == COMMAND_EXTEND) {
        worker->renewed_index = m->index;
        if (c->agent.clock > worker->renewed_clock) {
            worker->renewed_clock = c->agent.clock;
        }
        return 0;
    }
    if (c->type == COMMAND_EXPIRE &&
        worker->renewed_index != c->agent.renewed_index) {
        return ERR_STALE_EPOCH;
    }
    model_end_lease(m, w);
    return 0;
}

static inline int model_sleep(const struct command *c, struct model_sandbox *s)
{
    if (!s->exists || s->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    if (s->epoch != c->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (s->status == SANDBOX_SLEEPING || s->falls_asleep) {
        return 0;
    }
    if (s->status != SANDBOX_RUNNING || s->is_moving || s->is_pinned) {
        return ERR_BUSY;
    }
    s->is_moving = s->falls_asleep = true;
    s->target = -1;
    return 0;
}

static inline int model_wake(struct model_sandbox *s)
{
    if (!s->exists || s->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    if (s->status == SANDBOX_SLEEPING) {
        s->status = SANDBOX_UNPLACED;
    }
    s->falls_asleep = false;
    return 0;
}

static inline int model_give_up(const struct model *m, const struct command *c,
                                struct model_sandbox *s)
{
    if (!s->exists) {
        return ERR_NOT_FOUND;
    }
    if (s->status != SANDBOX_UNPLACED || s->epoch != c->epoch || s->has_run ||
        (s->created_epoch <= m->raised_index && !s->never_ran)) {
        return ERR_STALE_EPOCH;
    }
    s->status = SANDBOX_FAILED;
    return 0;
}

static inline int model_serve(struct model *m, const struct command *c, int w)
{
    if (c->lease == 0 || m->workers[w].lease != c->lease) {
        return ERR_CLOSED;
    }
    m->workers[w].serves = c->agent.serves;
    return 0;
}

static inline int model_raise(struct model *m, const struct command *c)
{
    if (c->cluster.version <= 1U + m->is_2 + m->is_3 + m->is_4) {
        return ERR_STALE_VERSION;
    }
    m->raised_index = m->is_2 ? m->raised_index : m->index;
    m->is_2 = true;
    m->is_3 = c->cluster.version >= COMMAND_VERSION_3;
    m->is_4 = c->cluster.version >= COMMAND_VERSION_4;
    return 0;
}

static inline int model_move(const struct model *m, const struct command *c,
                             struct model_sandbox *s)
{
    if (!s->exists || (c->type == COMMAND_MOVE &&
                       s->created_epoch != c->replica_set.created_epoch)) {
        return ERR_NOT_FOUND;
    }
    if (c->type == COMMAND_MOVE) {
        if (m->index <= s->created_epoch || m->index <= s->replica_set ||
            m->index <= s->next) {
            return ERR_BUSY;
        }
        s->next = m->index;
        return 0;
    }
    if (s->next == 0 || s->next != c->replica_set.number) {
        return ERR_STALE_EPOCH;
    }
    s->replica_set = s->next;
    s->next = 0;
    return 0;
}

static inline int model_apply(struct model *m, uint64_t index,
                              const struct command *c)
{
    int w = model_find(c->worker, random_workers, RANDOM_WORKERS);
    struct model_sandbox *s =
        &m->sandboxes[model_find(c->id, random_ids, RANDOM_IDS)];
    struct model_name *n =
        &m->names[c->type == COMMAND_REGISTER || c->type == COMMAND_UNREGISTER
                      ? model_find(c->name.key, random_names, RANDOM_NAMES)
                      : 0];

    m->is_burnt = m->is_burnt && index == m->index;
    m->index = index;
    if ((!m->is_2 && c->type > COMMAND_RAISE) ||
        (!m->is_3 && c->type > COMMAND_DISCARD_ALL)) {
        return ERR_UNSUPPORTED;
    }
    switch (c->type) {
    case COMMAND_ATTACH:
    case COMMAND_ATTACH_PROCESS:
        return model_attach(m, c, w);
    case COMMAND_RENEW:
    case COMMAND_EXTEND:
    case COMMAND_EXPIRE:
    case COMMAND_RELEASE:
        return model_lease(m, c, w);
    case COMMAND_CLAIM:
        return model_claim(m, c, w, s);
    case COMMAND_PLACE:
        return model_place(m, c, w, s);
    case COMMAND_STARTED:
    case COMMAND_FAILED:
    case COMMAND_STOPPED:
    case COMMAND_RETURN:
        return model_report(m, c, s);
    case COMMAND_RETRY:
        return model_retry(s);
    case COMMAND_GIVE_UP:
        return model_give_up(m, c, s);
    case COMMAND_SERVE:
        return model_serve(m, c, w);
    case COMMAND_RAISE:
        return model_raise(m, c);
    case COMMAND_MOVE:
    case COMMAND_MOVED:
        return model_move(m, c, s);
    case COMMAND_CORDON:
        return model_cordon(m, c, w);
    case COMMAND_LABEL:
        return m->workers[w].is_known ? 0 : ERR_NOT_FOUND;
    case COMMAND_PIN:
        s->is_pinned = s->exists && c->sandbox.is_pinned != 0;
        return s->exists ? 0 : ERR_NOT_FOUND;
    case COMMAND_CHANGE:
        return model_change(m, c, s);
    case COMMAND_PAUSE:
        return 0;
    case COMMAND_RELOCATE:
        return model_relocate(m, c, w, s);
    case COMMAND_SLEEP:
        return model_sleep(c, s);
    case COMMAND_WAKE:
        return model_wake(s);
    case COMMAND_STOP:
        return model_stop(m, s);
    case COMMAND_REGISTER:
        return model_register(m, c, w, n);
    case COMMAND_UNREGISTER:
        return model_unregister(m, c, n);
    case COMMAND_PUT_MEMBER:
    case COMMAND_DROP_MEMBER:
    case COMMAND_OPEN_SESSION:
    case COMMAND_RECOVER:
    case COMMAND_RESUME:
    case COMMAND_RESUME_LOCKS:
    case COMMAND_KEEP:
    case COMMAND_DISCARD:
    case COMMAND_DISCARD_ALL:
    case COMMAND_RESTORE:
    case COMMAND_RESTORED:
    case COMMAND_RECEIVE:
    case COMMAND_BRING:
    case COMMAND_ADMIT:
    case COMMAND_DISMISS:
    case COMMAND_SUSPEND:
    case COMMAND_DEPART:
    case COMMAND_REMAIN:
    case COMMAND_GROW:
    case COMMAND_AWAIT:
    case COMMAND_FOUND:
    case COMMAND_AGREE:
    case COMMAND_BEGIN:
    case COMMAND_STAY:
    case COMMAND_QUARANTINE:
    case COMMAND_TRIAL:
    case COMMAND_ORDERED:
    case COMMAND_REVOKE:
    case COMMAND_BACKUP_NOTE:
    case COMMAND_NOTE_REPOSITORY:
    case COMMAND_BACKUP_STOP:
    case COMMAND_BACKUP_RESUME:
    case COMMAND_IMPORT_BEGIN:
    case COMMAND_IMPORT:
    case COMMAND_IMPORTED:
    case COMMAND_IMPORT_END:
    case COMMAND_DATABASE:
    case COMMAND_ADOPT_BEGIN:
    case COMMAND_SUCCEED:
    case COMMAND_LEASE_RULE:
    case COMMAND_ADOPT_OPEN:
    case COMMAND_IMPORT_WORKERS:
    case COMMAND_LOCK:
    case COMMAND_LOCK_EPHEMERAL:
    case COMMAND_UNLOCK:
    case COMMAND_ADOPT:
    case COMMAND_CONFIGURE: /* command_configure_test.c has its model */
    case COMMAND_TAKE_OVER:
    case COMMAND_UPDATE_META:
    case COMMAND_MARK:
    case COMMAND_EVICT:
    case COMMAND_LOAD:
    case COMMAND_BURY:
    case COMMAND_MOVE_EVICTED:
    case COMMAND_BUCKET:
    case COMMAND_VOID_ENTRIES:
    case COMMAND_SAVED:
    case COMMAND_KEPT_STATES:
    case COMMAND_OFFER:
    case COMMAND_DEPLOY:
    case COMMAND_DEPLOY_STEP:
    case COMMAND_DEPLOY_SETTLE:
    case COMMAND_DEPLOY_IMPORT:
    case COMMAND_REMOVE_POLICY:
    case COMMAND_IMPORT_POLICIES:
    case COMMAND_SET_ALARM:
    case COMMAND_SET_LABEL:
    case COMMAND_TYPES_END:
        break; /* not of its world */
    }
    return ERR_UNDEF;
}

static inline void model_compare_worker(const struct model_worker *want,
                                        const struct worker *worker)
{
    assert_int_equal(worker != NULL, want->is_known);
    if (worker != NULL) {
        assert_int_equal(worker->incarnation[15], want->incarnation);
        assert_int_equal(worker->lease, want->lease);
        assert_int_equal(worker->renewed_index, want->renewed_index);
        assert_int_equal(worker->renewed_clock, want->renewed_clock);
        assert_int_equal(worker->extension_ms, want->extension_ms);
        assert_int_equal(worker->standing, want->standing);
        assert_int_equal(worker->standing_since, want->standing_since);
    }
}

static inline void model_compare_sandbox(const struct model_sandbox *want,
                                         const struct sandbox *sandbox)
{
    assert_int_equal(sandbox != NULL, want->exists);
    if (sandbox == NULL) {
        return;
    }
    assert_int_equal(sandbox->status, want->status);
    assert_int_equal(sandbox->created_epoch, want->created_epoch);
    assert_int_equal(sandbox->epoch, want->epoch);
    assert_int_equal(sandbox->failures, want->failures);
    assert_int_equal(sandbox->is_moving, want->is_moving);
    assert_int_equal(sandbox->falls_asleep, want->falls_asleep);
    assert_int_equal(sandbox->is_pinned, want->is_pinned);
    assert_int_equal(sandbox->need.cpu, want->need.cpu);
    assert_int_equal(sandbox->need.memory, want->need.memory);
    assert_int_equal(sandbox->replica_set, want->replica_set);
    assert_int_equal(sandbox->next == NULL ? 0 : sandbox->next->number,
                     want->next);
    assert_int_equal(sandbox->worker == NULL, want->worker < 0);
    if (sandbox->worker != NULL) {
        assert_true(
            bytes_is(sandbox->worker->name, random_workers[want->worker]));
    }
    assert_true(bytes_equal(sandbox->pid, want->pid));
    assert_true(bytes_equal(sandbox->reason, want->reason));
}

static inline void model_compare(const struct model *m,
                                 const struct registry *registry)
{
    for (int i = 0; i < RANDOM_WORKERS; i++) {
        model_compare_worker(
            &m->workers[i],
            registry_worker(registry, bytes_of_string(random_workers[i])));
    }
    for (int i = 0; i < RANDOM_IDS; i++) {
        model_compare_sandbox(
            &m->sandboxes[i],
            registry_sandbox(registry, bytes_of_string(random_ids[i])));
    }
    for (int i = 0; i < RANDOM_NAMES; i++) {
        const struct registered_name *name =
            registry_name(registry, bytes_of_string(random_names[i]));

        assert_int_equal(name != NULL, m->names[i].exists);
        if (name != NULL) {
            assert_int_equal(name->epoch, m->names[i].epoch);
            assert_true(bytes_equal(name->pid, m->names[i].pid));
            assert_true(bytes_is(name->worker->name,
                                 random_workers[m->names[i].worker]));
        }
    }
}

#endif
