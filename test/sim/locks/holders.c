/* SPDX-License-Identifier: Apache-2.0
 * What the callers do. They are as careless as the promise allows: holders
 * renew at the last moment or too late, fall silent, and keep writing until
 * they are refused. Others wait for each lock, and take it at once. */
#include "sim/locks/world.h"

#include <inttypes.h>

enum { HOLDERS = CALLERS - 1, PATIENCE_MS = 3000, FINISH_MS = 20000 };

struct holder;
typedef void answer_fn(struct holder *holder);

struct holder {
    struct caller *caller;
    answer_fn *on_answer; /* NULL: it has no call */
    struct access *access;
    uint64_t sent_ms;
    uint64_t next_ms; /* of its next call */
    enum id id;
    uint32_t ttl_ms;
    uint64_t epoch;   /* of its lock; 0: it has none */
    uint64_t awaited; /* the epoch of another holder */
    uint64_t seq;
    uint64_t renew_ms;
    bool is_last_renewal; /* then it falls silent */
    uint64_t expired;     /* the last such epoch before its read */
};

const char *const id_names[IDS] = {"held", "deleted", "unowned"};

static struct holder holders[HOLDERS];
static uint64_t unowned_until_ms;

/* A timeout of the member, or of the caller alone, which leaves the call on its
 * way. */
#define ask(holder, answered, ...)                                   \
    do {                                                             \
        (holder)->on_answer = (answered);                            \
        (holder)->sent_ms = world.now_ms;                            \
        caller_ask((holder)->caller,                                 \
                   chance(70) ? PATIENCE_MS : draw_between(20, 400), \
                   __VA_ARGS__);                                     \
    } while (0)

static bool got(const struct holder *holder, const char *beginning)
{
    return caller_got(holder->caller, beginning);
}

static void require(const struct holder *holder, bool is_expected)
{
    if (!is_expected && !caller_is_unclear(holder->caller)) {
        world_fail("%s gets the unexpected answer %s",
                   holder->caller->host->name, holder->caller->text.data);
    }
}

/* --- With a lock ---------------------------------------------------------- */

static void take_promise(struct holder *holder)
{
    uint32_t ttl_ms = holder->ttl_ms;

    oracle_promise(holder->id, holder->epoch,
                   holder->sent_ms +
                       (uint64_t)ttl_ms * PPM / holder->caller->host->rate_ppm);
    holder->renew_ms =
        holder->sent_ms + (chance(60) ? draw(ttl_ms * 3 / 4)
                                      : draw_between(ttl_ms, ttl_ms * 9 / 8));
}

static void renewed(struct holder *holder)
{
    if (got(holder, "ok")) {
        tally->renewals++;
        take_promise(holder);
        holder->epoch = holder->is_last_renewal ? 0 : holder->epoch;
    } else if (got(holder, "{error,expired}")) {
        holder->epoch = 0;
    } else {
        require(holder, false);
    }
}

static void written(struct holder *holder)
{
    bool is_over = got(holder, "{error,expired}") ||
                   got(holder, "{error,{stale_epoch,") ||
                   got(holder, "{error,not_found}");

    require(holder, got(holder, "{ok,") || is_over ||
                        got(holder, "{error,{stale_version,"));
    oracle_end(holder->access,
               got(holder, "{ok,") ? ACCESS_DONE : ACCESS_UNKNOWN);
    tally->writes += got(holder, "{ok,");
    holder->epoch = is_over && chance(50) ? 0 : holder->epoch;
}

static void refused_without_seq(struct holder *holder)
{
    require(holder, got(holder, "{error,"));
}

static void released(struct holder *holder)
{
    require(holder, got(holder, "ok"));
}

static void release(struct holder *holder, uint64_t epoch)
{
    oracle_release_sent(holder->id, epoch);
    ask(holder, released, "quorum_manager:release_lock",
        "[\"%s\", %" PRIu64 "]", id_names[holder->id], epoch);
}

static void write_state(struct holder *holder)
{
    holder->access = oracle_begin(ACCESS_WRITE, holder->id);
    holder->access->epoch = holder->epoch;
    holder->access->seq = ++holder->seq;
    ask(holder, written, "state_replicator:replicate_state",
        "[\"%s\", %" PRIu64 ", %" PRIu64 ", #{seq => %" PRIu64 "}]",
        id_names[holder->id], holder->epoch, holder->access->number,
        holder->seq);
}

static void act_as_holder(struct holder *holder)
{
    uint32_t choice = draw(100);

    if (holder->caller->member == NULL && members_doubtful_leader() != NULL) {
        /* Renewals there are the most dangerous ones. */
        holder->caller->member = members_doubtful_leader();
        holder->renew_ms = world.now_ms + draw(600);
        holder->next_ms = holder->renew_ms;
    } else if (world.now_ms >= holder->renew_ms) {
        holder->is_last_renewal =
            chance(holder->caller->member != NULL ? 70 : 30);
        ask(holder, renewed, "quorum_manager:renew_lock",
            "[\"%s\", %" PRIu64 "]", id_names[holder->id], holder->epoch);
    } else if (world.now_ms + 200 >= holder->renew_ms) {
        holder->next_ms = holder->renew_ms;
    } else if (choice < 4) {
        release(holder, holder->epoch);
        holder->epoch = 0;
    } else if (choice < 6) {
        ask(holder, refused_without_seq, "state_replicator:replicate_state",
            "[\"%s\", %" PRIu64 ", 0]", id_names[holder->id], holder->epoch);
    } else {
        write_state(holder);
    }
}

/* --- Without a lock ------------------------------------------------------- */

static void acquired(struct holder *holder)
{
    uint64_t epoch = caller_number(holder->caller, "epoch=>");

    if (got(holder, "{ok,")) {
        tally->grants++;
        holder->epoch = epoch;
        holder->seq = 0;
        holder->access->epoch = epoch;
        holder->access->found = caller_number(holder->caller, "state=>");
        take_promise(holder);
    } else {
        require(holder, got(holder, "{error,{locked,"));
        holder->awaited = epoch;
    }
    oracle_end(holder->access,
               got(holder, "{ok,") ? ACCESS_DONE : ACCESS_UNKNOWN);
}

static void acquire(struct holder *holder)
{
    holder->ttl_ms = chance(70) ? 1000 : draw_between(1000, 4000);
    holder->access = oracle_begin(ACCESS_ACQUIRE, holder->id);
    ask(holder, acquired, "quorum_manager:acquire_lock",
        "[\"%s\", #{ttl => %u}]", id_names[holder->id], holder->ttl_ms);
}

static void awaited(struct holder *holder)
{
    uint64_t epoch = holder->awaited;

    require(holder, got(holder, "ok"));
    holder->awaited = 0;
    if (got(holder, "ok")) {
        oracle_awaited(holder->id, epoch);
        acquire(holder);
    }
}

static void act_as_standby(struct holder *holder)
{
    if (chance(2)) {
        release(holder, holder->awaited); /* as an operator may */
        holder->awaited = 0;
    } else {
        ask(holder, awaited, "quorum_manager:await_unlock",
            "[\"%s\", %" PRIu64 "]", id_names[holder->id], holder->awaited);
    }
}

static void written_unowned(struct holder *holder)
{
    bool is_refused = got(holder, "{error,{badarg,needs_epoch}}") ||
                      got(holder, "{error,no_quorum}") ||
                      got(holder, "{error,busy}");

    require(holder, got(holder, "{ok,") || is_refused);
    tally->unowned_writes += got(holder, "{ok,");
    holder->access->epoch = caller_number(holder->caller, "version=>{");
    holder->access->seq = 1;
    oracle_end(holder->access, got(holder, "{ok,") ? ACCESS_DONE
                               : is_refused        ? ACCESS_REFUSED
                                                   : ACCESS_UNKNOWN);
}

static void write_unowned(struct holder *holder)
{
    holder->access = oracle_begin(ACCESS_WRITE, holder->id);
    holder->access->is_unowned = true;
    ask(holder, written_unowned, "state_replicator:replicate_state",
        "[\"%s\", %" PRIu64 "]", id_names[holder->id], holder->access->number);
}

/* The promises of an interrupted seal could block reads, so no lock may expire
 * before its epoch is in the version of the state. */
static void was_read(struct holder *holder)
{
    if (got(holder, "{ok,") &&
        caller_number(holder->caller, ",{") < holder->expired) {
        world_fail("epoch %" PRIu64 " of '%s' has expired without its seal",
                   holder->expired, id_names[holder->id]);
    }
    require(holder, got(holder, "{ok,") || got(holder, "{error,not_found}"));
    holder->access->found = caller_number(holder->caller, "{ok,");
    oracle_end(holder->access, caller_is_unclear(holder->caller)
                                   ? ACCESS_UNKNOWN
                                   : ACCESS_DONE);
}

static void read_state(struct holder *holder)
{
    holder->access = oracle_begin(ACCESS_READ, holder->id);
    holder->expired = oracle_last_expired(holder->id);
    ask(holder, was_read, "state_replicator:recover_state", "[\"%s\"]",
        id_names[holder->id]);
}

static void deleted(struct holder *holder)
{
    bool is_refused =
        got(holder, "{error,{locked,") || got(holder, "{error,not_found}");

    require(holder, got(holder, "ok") || is_refused);
    tally->deletions += got(holder, "ok");
    oracle_end(holder->access, got(holder, "ok") ? ACCESS_DONE
                               : is_refused      ? ACCESS_REFUSED
                                                 : ACCESS_UNKNOWN);
}

static void act_as_stranger(struct holder *holder)
{
    uint32_t choice = draw(100);

    holder->id = (enum id)draw(IDS);
    if (choice < 35) {
        read_state(holder);
    } else if (holder->id == ID_UNOWNED &&
               (world.now_ms < unowned_until_ms || choice < 70)) {
        write_unowned(holder);
    } else if (holder->id == ID_DELETED && choice < 80 && !world.is_restoring) {
        holder->access = oracle_begin(ACCESS_DELETE, holder->id);
        ask(holder, deleted, "quorate:stop_sandbox", "[\"%s\"]",
            id_names[holder->id]);
    } else {
        acquire(holder);
    }
}

/* --- Steps ---------------------------------------------------------------- */

void holders_begin(uint64_t duration_ms)
{
    unowned_until_ms = world.now_ms + duration_ms * 2 / 3;
    for (size_t i = 0; i < HOLDERS; i++) {
        holders[i].caller = caller_of(MEMBERS + i);
    }
}

static void step(struct holder *holder)
{
    answer_fn *on_answer = holder->on_answer;

    if (on_answer != NULL) {
        holder->on_answer = NULL;
        holder->next_ms = world.now_ms + draw(chance(50) ? 10 : 200);
        on_answer(holder);
    } else if (world.is_calm || world.now_ms < holder->next_ms) {
        return;
    } else if (holder->epoch != 0) {
        act_as_holder(holder);
    } else if (holder->awaited != 0) {
        act_as_standby(holder);
    } else {
        act_as_stranger(holder);
    }
}

void holders_step(void)
{
    for (size_t i = 0; i < HOLDERS; i++) {
        const struct caller *caller = holders[i].caller;

        if (caller != NULL && !caller->is_waiting &&
            world.now_ms >= caller->host->frozen_until_ms) {
            step(&holders[i]);
        }
    }
}

static void repeat_until_done(struct holder *holder,
                              void (*call)(struct holder *holder))
{
    uint64_t until_ms = world.now_ms + FINISH_MS;

    do {
        if (world.now_ms > until_ms) {
            world_fail("without faults, a call for '%s' still gets %s",
                       id_names[holder->id], holder->caller->text.data);
        }
        world_pass(100);
        call(holder);
        while (holder->on_answer != NULL) {
            world_tick();
        }
    } while (holder->access->outcome != ACCESS_DONE);
}

/* The read comes first, since an acquisition would repair a blocked state. */
void holders_finish(void)
{
    struct holder *holder = &holders[0];

    world.is_calm = true;
    while (holder->on_answer != NULL) {
        world_tick();
    }
    for (int id = 0; id < IDS; id++) {
        holder->id = (enum id)id;
        repeat_until_done(holder, read_state);
        repeat_until_done(holder, acquire);
    }
}
