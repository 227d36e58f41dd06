/* SPDX-License-Identifier: Apache-2.0
 * What must hold. Promises are compared with the moment at which the first
 * member applies the end of a lock, since anybody could acquire it from then
 * on. States are judged only by the answers that callers get. */
#include "base/ensure.h"
#include "base/numbers.h"
#include "registry/registry.h"
#include "sim/linear.h"
#include "sim/locks/world.h"

#include <inttypes.h>

enum { LOCKS_MAX = 4096, ACCESSES_MAX = 16384 };

struct holding {
    uint64_t epoch;
    uint64_t promised_ms;
    uint64_t ended_ms; /* 0: not yet */
    bool is_released;  /* somebody has asked for that */
};

static struct {
    struct holding all[LOCKS_MAX];
    size_t count;
    uint64_t locked; /* the epoch, by the newest log; 0: none */
} locks[IDS];
static uint64_t applied_epoch;
static struct access accesses[ACCESSES_MAX];
static size_t access_count;
static uint64_t moments;
static uint64_t restoring_moment; /* the last one of a restore */

/* --- Promised times ------------------------------------------------------- */

static struct holding *holding_of(enum id id, uint64_t epoch)
{
    for (size_t i = locks[id].count; i-- > 0;) {
        if (locks[id].all[i].epoch == epoch) {
            return &locks[id].all[i];
        }
    }
    ensure(locks[id].count < LOCKS_MAX);
    locks[id].all[locks[id].count].epoch = epoch;
    return &locks[id].all[locks[id].count++];
}

static void check_promise(enum id id, const struct holding *holding)
{
    if (holding->ended_ms != 0 && !holding->is_released &&
        holding->ended_ms < holding->promised_ms) {
        world_fail("'%s' is free %" PRIu64 " ms before the time that was "
                   "promised to epoch %" PRIu64,
                   id_names[id], holding->promised_ms - holding->ended_ms,
                   holding->epoch);
    }
}

/* Ends the locks of all epochs up to this one. */
static void end_locks(enum id id, uint64_t last_epoch)
{
    for (size_t i = 0; i < locks[id].count; i++) {
        struct holding *holding = &locks[id].all[i];

        if (holding->ended_ms == 0 && holding->epoch <= last_epoch) {
            holding->ended_ms = world.now_ms;
            tally->expiries +=
                holding->promised_ms != 0 && !holding->is_released;
            check_promise(id, holding);
        }
    }
}

void oracle_promise(enum id id, uint64_t epoch, uint64_t until_ms)
{
    struct holding *holding = holding_of(id, epoch);

    holding->promised_ms = u64_max(holding->promised_ms, until_ms);
    check_promise(id, holding);
    end_locks(id, epoch - 1);
}

void oracle_release_sent(enum id id, uint64_t epoch)
{
    holding_of(id, epoch)->is_released = true;
}

uint64_t oracle_last_expired(enum id id)
{
    uint64_t epoch = 0;

    for (size_t i = 0; i < locks[id].count; i++) {
        const struct holding *holding = &locks[id].all[i];

        if (holding->ended_ms != 0 && !holding->is_released) {
            epoch = u64_max(epoch, holding->epoch);
        }
    }
    return epoch;
}

void oracle_awaited(enum id id, uint64_t epoch)
{
    const struct holding *holding = holding_of(id, epoch);

    if (locks[id].locked == epoch && holding->ended_ms == 0) {
        world_fail("await_unlock returns while epoch %" PRIu64 " holds '%s'",
                   epoch, id_names[id]);
    }
}

/* A restored record is locked for nobody, which continues the promise of the
 * earlier cluster. So its release also releases that. */
static void end_held(enum id id, uint64_t epoch)
{
    const bool is_released = holding_of(id, epoch)->is_released;

    for (size_t i = 0; is_released && i < locks[id].count; i++) {
        struct holding *holding = &locks[id].all[i];

        holding->is_released |=
            holding->ended_ms == 0 && holding->epoch < epoch;
    }
    end_locks(id, epoch);
}

uint64_t oracle_end_cluster(void)
{
    const uint64_t epoch = applied_epoch;

    applied_epoch = 0;
    for (int id = 0; id < IDS; id++) {
        locks[id].locked = 0;
    }
    return epoch;
}

void oracle_watch(const struct node *node)
{
    uint64_t epoch = command_epoch(&node->machine, node->machine.applied_index);

    restoring_moment = world.is_restoring ? moments : restoring_moment;
    if (epoch <= applied_epoch) {
        return;
    }
    applied_epoch = epoch;
    for (int id = 0; id < IDS; id++) {
        const struct sandbox *record = registry_sandbox(
            &node->machine.registry, bytes_of_string(id_names[id]));
        bool is_locked = record != NULL && record->status == SANDBOX_LOCKED;
        uint64_t locked = is_locked ? record->epoch : 0;

        if (record != NULL && record->worker != NULL) {
            world_fail("'%s' is on a worker", id_names[id]);
        }
        if (locked != locks[id].locked && locks[id].locked != 0) {
            end_held((enum id)id, locks[id].locked);
        }
        if (!is_locked && !world.is_restoring) {
            end_locks((enum id)id, epoch);
        }
        locks[id].locked = locked;
        if (is_locked) {
            (void)holding_of((enum id)id, locked);
        }
    }
}

/* --- States --------------------------------------------------------------- */

struct access *oracle_begin(enum access_kind kind, enum id id)
{
    ensure(access_count < ACCESSES_MAX);
    accesses[access_count] = (struct access){.number = access_count + 1,
                                             .kind = kind,
                                             .id = id,
                                             .begin = ++moments,
                                             .end = UINT64_MAX};
    return &accesses[access_count++];
}

/* During a restore, a read finds only what was imported so far. */
void oracle_end(struct access *access, enum access_outcome outcome)
{
    if (access->kind == ACCESS_READ && access->found == 0 &&
        (world.is_restoring || access->begin <= restoring_moment)) {
        outcome = ACCESS_UNKNOWN;
    }
    access->outcome = outcome;
    access->end = outcome == ACCESS_UNKNOWN ? UINT64_MAX : ++moments;
}

#define FOREACH_ACCESS(each) \
    for (struct access *each = accesses; each < accesses + access_count; each++)

static bool is_done(const struct access *access, enum access_kind kind)
{
    return access->kind == kind && access->outcome == ACCESS_DONE;
}

static bool has_seen(const struct access *access)
{
    return is_done(access, ACCESS_READ) || is_done(access, ACCESS_ACQUIRE);
}

/* Returns the write whose value a reader or a holder has found, or NULL. */
static const struct access *source_of(const struct access *reader)
{
    return reader->found == 0 ? NULL : &accesses[reader->found - 1];
}

/* The epoch of a write without an epoch is known only from its answer. */
static bool is_older(const struct access *a, const struct access *b)
{
    if (a->is_unowned != b->is_unowned) {
        return a->is_unowned;
    }
    return a->epoch != 0 && b->epoch != 0 &&
           (a->epoch != b->epoch ? a->epoch < b->epoch : a->seq < b->seq);
}

/* A lagging member may acknowledge a write even after the deletion. */
static bool may_be_deleted(const struct access *write,
                           const struct access *reader)
{
    uint64_t granted = 0;

    FOREACH_ACCESS(each)
    {
        if (is_done(each, ACCESS_ACQUIRE) && each->id == write->id &&
            each->epoch == write->epoch) {
            granted = each->begin;
        }
    }
    FOREACH_ACCESS(each)
    {
        if (each->kind == ACCESS_DELETE && each->id == write->id &&
            each->outcome != ACCESS_REFUSED && each->begin < reader->end &&
            each->end > granted) {
            return true;
        }
    }
    return false;
}

static void require_write(const struct access *reader,
                          const struct access *write)
{
    const struct access *source = source_of(reader);

    if (write != NULL && (source != NULL ? is_older(source, write)
                                         : !may_be_deleted(write, reader))) {
        world_fail("a %s of '%s' finds %" PRIu64 ", and misses %" PRIu64,
                   reader->kind == ACCESS_READ ? "reader" : "holder",
                   id_names[reader->id], reader->found, write->number);
    }
}

static void check_against(const struct access *reader,
                          const struct access *other)
{
    const struct access *source = source_of(reader);
    bool is_former = reader->kind == ACCESS_ACQUIRE &&
                     (other->is_unowned || other->epoch < reader->epoch);

    if (is_done(other, ACCESS_WRITE) &&
        (other->end < reader->begin || is_former)) {
        require_write(reader, other);
    }
    if (!has_seen(other) || other->end > reader->begin) {
        return;
    }
    require_write(reader, source_of(other));
    if (other->kind == ACCESS_ACQUIRE && source != NULL &&
        source != source_of(other) &&
        (source->is_unowned || source->epoch < other->epoch)) {
        world_fail("%" PRIu64 " changes '%s' after the acquisition of epoch "
                   "%" PRIu64,
                   source->number, id_names[reader->id], other->epoch);
    }
}

static void check_reader(const struct access *reader)
{
    const struct access *source =
        reader->found <= access_count ? source_of(reader) : reader;

    if (source != NULL &&
        (source->kind != ACCESS_WRITE || source->id != reader->id ||
         source->outcome == ACCESS_REFUSED)) {
        world_fail("'%s' has %" PRIu64 ", which was refused or never sent",
                   id_names[reader->id], reader->found);
    }
    FOREACH_ACCESS(other)
    {
        if (other->id == reader->id) {
            check_against(reader, other);
        }
    }
}

/* A write in doubt that nobody has seen is left out, which shortens the search.
 */
static void check_linearizable(void)
{
    static struct linear_call calls[ACCESSES_MAX];
    static bool is_seen[ACCESSES_MAX + 1];
    size_t count = 0;
    size_t stuck = 0;

    FOREACH_ACCESS(each)
    {
        is_seen[each->found] = true;
    }
    FOREACH_ACCESS(each)
    {
        bool is_write = each->kind == ACCESS_WRITE;

        if (each->id != ID_DELETED &&
            (each->outcome == ACCESS_DONE || is_seen[each->number])) {
            calls[count++] = (struct linear_call){
                .kind = is_write ? LINEAR_WRITE : LINEAR_READ,
                .reg = each->id,
                .value = is_write ? each->number : each->found,
                .is_unknown = each->outcome == ACCESS_UNKNOWN,
                .begin = each->begin,
                .end = each->end};
        }
    }
    if (linear_check(calls, count, &stuck) != LINEAR_RIGHT) {
        world_fail("the history of '%s' is not linearizable at %" PRIu64,
                   id_names[calls[stuck].reg], calls[stuck].value);
    }
}

void oracle_check_history(void)
{
    FOREACH_ACCESS(each)
    {
        if (has_seen(each)) {
            check_reader(each);
        }
    }
    check_linearizable();
}
