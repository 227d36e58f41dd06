/* SPDX-License-Identifier: Apache-2.0
 * Encodes answers. The keys of maps are in the order of the documentation. */
#include "api/results.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "registry/conflict_copies.h"
#include "registry/locks.h"

/* --- Parts ---------------------------------------------------------------- */

static void put_silence(struct term_map *map, uint64_t silent_ms)
{
    pair_u64_if(map, "silent_ms", silent_ms != RESULTS_NEVER_HEARD, silent_ms);
}

/* Appends a raw term, or `undefined` if it is empty. */
static void put_raw_or_undefined(struct buf *buf, struct bytes raw)
{
    if (raw.size > 0) {
        etf_put_raw(buf, raw);
    } else {
        etf_put_atom(buf, "undefined");
    }
}

/* --- ok and errors -------------------------------------------------------- */

void results_put_ok(struct buf *buf)
{
    etf_put_atom(buf, "ok");
}

void results_put_ok_tuple(struct buf *buf, uint32_t arity)
{
    ensure(arity > 1);
    etf_put_tuple(buf, arity);
    etf_put_atom(buf, "ok");
}

void results_put_error(struct buf *buf, const char *atom)
{
    TERM_PUT_TUPLE(buf, OF_ATOM("error"), OF_ATOM(atom));
}

void results_put_error_code(struct buf *buf, int err)
{
    ensure(err != 0);
    if (err == ERR_NOT_A_SANDBOX) {
        results_put_advice(
            buf, err_atom(err),
            "this id has the state of a lock or of replicate_state/2; use "
            "another id, or delete that state with quorate:stop_sandbox/1");
    } else {
        results_put_error(buf, err_atom(err));
    }
}

void results_put_advice(struct buf *buf, const char *cause, const char *remedy)
{
    TERM_PUT_TUPLE(results_begin_error(buf, "badarg"), OF_ATOM(cause),
                   OF_STRING(remedy));
}

struct buf *results_begin_error(struct buf *buf, const char *atom)
{
    return term_tagged(term_tagged(buf, "error"), atom);
}

void results_put_error_raw(struct buf *buf, const char *atom, struct bytes raw)
{
    put_raw_or_undefined(results_begin_error(buf, atom), raw);
}

void results_put_error_number(struct buf *buf, const char *atom,
                              uint64_t number)
{
    etf_put_u64(results_begin_error(buf, atom), number);
}

void results_put_error_atoms(struct buf *buf, const char *atom,
                             const char *detail)
{
    etf_put_atom(results_begin_error(buf, atom), detail);
}

void results_put_badarg(struct buf *buf, struct bytes what)
{
    results_put_error_raw(buf, "badarg", what);
}

void results_put_badarg_atom(struct buf *buf, const char *what)
{
    etf_put_atom(results_begin_error(buf, "badarg"), what);
}

void results_put_sandbox_exists(struct buf *buf, const struct sandbox *sandbox)
{
    results_put_sandbox(results_begin_error(buf, "already_exists"), sandbox);
}

void results_put_name_exists(struct buf *buf,
                             const struct registered_name *name)
{
    results_put_error_raw(buf, "already_exists", name->pid);
}

void results_put_locked(struct buf *buf, const struct sandbox *sandbox)
{
    struct term_map map = term_map_begin(results_begin_error(buf, "locked"));

    pair_u64(&map, "epoch", sandbox->epoch);
    pair_optional_raw(&map, "holder", lock_option_of(sandbox->options).holder);
}

void results_put_stale_epoch(struct buf *buf, uint64_t current)
{
    results_put_error_number(buf, "stale_epoch", current);
}

void results_put_stale_version(struct buf *buf, uint64_t epoch, uint64_t seq)
{
    TERM_PUT_TUPLE(results_begin_error(buf, "stale_version"), OF_U64(epoch),
                   OF_U64(seq));
}

/* --- Sandboxes ------------------------------------------------------------ */

static void put_sandbox_status(struct buf *buf, const struct sandbox *sandbox)
{
    switch (sandbox->status) {
    case SANDBOX_STARTING:
        etf_put_atom(buf, "starting");
        break;
    case SANDBOX_RUNNING:
        etf_put_atom(buf, sandbox->epoch == 0 ? "provisional" : "running");
        break;
    case SANDBOX_UNPLACED:
        etf_put_atom(buf, "unplaced");
        break;
    case SANDBOX_STOPPING:
        etf_put_atom(buf, "stopping");
        break;
    case SANDBOX_FAILED:
        put_raw_or_undefined(term_tagged(buf, "failed"), sandbox->reason);
        break;
    case SANDBOX_SLEEPING:
        etf_put_atom(buf, "sleeping");
        break;
    case SANDBOX_LOCKED:
        etf_put_atom(buf, "locked");
        break;
    }
}

/* Returns the map, for further pairs. */
static struct term_map put_sandbox_map(struct buf *buf,
                                       const struct sandbox *sandbox)
{
    const struct worker *worker = sandbox->worker;
    struct term_map map = term_map_begin(buf);

    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    put_sandbox_status(pair_key(&map, "status"), sandbox);
    pair_optional_atom(&map, "worker",
                       worker != NULL ? worker->name : bytes_of(NULL, 0));
    pair_optional_raw(&map, "pid", sandbox->pid);
    if (sandbox->is_moving) {
        pair_bool(&map, "moving", true);
    }
    if (sandbox->is_pinned) {
        pair_bool(&map, "pinned", true);
    }
    return map;
}

void results_put_sandbox(struct buf *buf, const struct sandbox *sandbox)
{
    put_sandbox_map(buf, sandbox);
}

void results_put_ok_sandbox(struct buf *buf, const struct sandbox *sandbox)
{
    if (sandbox->is_lock) {
        results_put_listed_lock(term_tagged(buf, "ok"), sandbox,
                                NULL); /* restored */
    } else {
        results_put_sandbox(term_tagged(buf, "ok"), sandbox);
    }
}

void results_put_local_sandbox(struct buf *buf, const struct sandbox *sandbox,
                               uint64_t applied_index, uint64_t silent_ms)
{
    struct term_map map = put_sandbox_map(term_tagged(buf, "ok"), sandbox);

    pair_atom(&map, "consistency", "local");
    pair_u64(&map, "applied_index", applied_index);
    put_silence(&map, silent_ms);
}

void results_put_listed_sandbox(struct buf *buf, const struct sandbox *sandbox,
                                uint64_t silent_ms)
{
    struct term_map map = put_sandbox_map(buf, sandbox);

    /* Such a server may sleep without a state, and is then no key. */
    if (term_has(sandbox->options, "long_request_ids")) {
        pair_bool(&map, "long_request_ids", true);
    }
    put_silence(&map, silent_ms);
}

void results_put_listed_lock(struct buf *buf, const struct sandbox *lock,
                             const struct lock_use *use)
{
    results_put_lock_with(buf, lock, lock_option_of(lock->options).holder, use);
}

void results_put_lock_with(struct buf *buf, const struct sandbox *lock,
                           struct bytes holder, const struct lock_use *use)
{
    const struct lock_option option = lock_option_of(lock->options);
    bool is_held = lock->status == SANDBOX_LOCKED;
    struct term_map map = term_map_begin(buf);

    pair_binary(&map, "id", lock->id);
    if (lock->status == SANDBOX_FAILED) {
        pair_atom(&map, "status", "failed");
        pair_optional_raw(&map, "reason", lock->reason);
    } else {
        pair_atom(&map, "status", is_held ? "locked" : "unlocked");
    }
    pair_u64(&map, "epoch", lock->epoch);
    pair_optional_raw(&map, "holder", is_held ? holder : bytes_of(NULL, 0));
    pair_u64(&map, "ttl", option.ttl_ms);
    pair_bool(&map, "was_acquired", option.was_acquired);
    if (is_held && option.is_ephemeral) {
        pair_bool(&map, "ephemeral", true);
    }
    if (is_held && use != NULL) {
        pair_u64(&map, "age", use->age_ms);
    }
    if (is_held && use != NULL && use->knows_waiters) {
        pair_u64(&map, "waiters", use->waiter_count);
    }
}

void results_put_conflict(struct buf *buf, const struct copy *copy)
{
    struct term_map map = term_map_begin(buf);

    pair_u64(&map, "copy", copy->number);
    pair_binary(&map, "id", copy->id);
    pair_u64(&map, "epoch", copy->epoch);
    pair_u64(&map, "time", copy->time_s);
    pair_u64(&map, "size", copy->size);
    pair_atom(&map, "status", copy->restore_epoch != 0 ? "restoring" : "kept");
    pair_optional_raw(&map, "about", copy->about);
    pair_optional_raw(&map, "outcome", copy->outcome);
}

/* --- Members and workers -------------------------------------------------- */

void results_put_node(struct buf *buf, struct bytes name)
{
    if (name.size > 0) {
        etf_put_atom_bytes(buf, name);
    } else {
        etf_put_atom(buf, "undefined");
    }
}

void results_put_nodes(struct buf *buf, const struct bytes *names, size_t count)
{
    ensure(count <= UINT32_MAX);
    etf_put_list(buf, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        results_put_node(buf, names[i]);
    }
    etf_put_nil(buf);
}

static void put_location(struct term_map *map, const char *key,
                         const char *name)
{
    if (name == NULL || name[0] == '\0') {
        pair_atom(map, key, "undefined");
    } else {
        pair_string(map, key, name);
    }
}

void results_put_member(struct buf *buf, const struct results_member *member)
{
    struct term_map map = term_map_begin(buf);

    pair_optional_atom(&map, "name", member->name);
    pair_bool(&map, "up", member->is_up);
    pair_atom(&map, "role", member->role);
    pair_atom(&map, "standing", member->standing);
    pair_bool(&map, "outdated", member->is_outdated);
    pair_string(&map, "address", member->address);
    pair_optional_u64(&map, "version", member->version);
    put_silence(&map, member->silent_ms);
    pair_bool(&map, "lost", member->is_lost);
    pair_bool(&map, "left", member->has_left);
    put_location(&map, "zone", member->zone);
    put_location(&map, "host", member->host);
}

void results_put_worker(struct buf *buf, const struct results_worker *worker)
{
    const struct worker *record = worker->worker;
    struct term_map map = term_map_begin(buf);
    struct term_map inner;

    pair_optional_atom(&map, "name", record->name);
    pair_u64(&map, "lease", record->lease);
    pair_u64(&map, "stop_extension_ms", record->extension_ms);
    pair_optional_atom(&map, "member", worker->member);
    pair_bool(&map, "up", worker->is_up);
    pair_atom(&map, "serves", registry_serves_name(record->serves));
    pair_u64(&map, "sandboxes", record->sandbox_count);
    inner = pair_map(&map, "capacity");
    pair_u64(&inner, "cpu", record->capacity.cpu);
    pair_u64(&inner, "memory", record->capacity.memory);
    pair_u64(&inner, "sandboxes", record->sandboxes_max);
    inner = pair_map(&map, "committed");
    pair_u64(&inner, "cpu", record->committed.cpu);
    pair_u64(&inner, "memory", record->committed.memory);
    inner = pair_map(&map, "load");
    for (size_t i = 0; i < LOAD_FIGURES; i++) {
        pair_u64(&inner, load_figure_name((enum load_figure)i),
                 worker->load.figures[i] / 10);
    }
    pair_u64(&inner, "age_ms", worker->load_age_ms);
    put_silence(&map, worker->silent_ms);
    pair_atom(&map, "standing",
              record->standing == WORKER_DRAINING && record->sandbox_count == 0
                  ? "drained"
                  : registry_standing_name(record->standing));
    pair_key(&map, "labels");
    if (record->labels.size > 0) {
        etf_put_raw(buf, record->labels);
    } else {
        term_map_begin(buf);
    }
}

/* --- Names and states ----------------------------------------------------- */

void results_put_whereis(struct buf *buf, const struct registered_name *name)
{
    results_put_ok_tuple(buf, 3);
    etf_put_raw(buf, name->pid);
    etf_put_u64(buf, name->epoch);
}

void results_put_name(struct buf *buf, const struct registered_name *name)
{
    struct term_map map = term_map_begin(buf);

    pair_raw(&map, "name", name->name);
    pair_raw(&map, "pid", name->pid);
    pair_u64(&map, "epoch", name->epoch);
    pair_raw(&map, "meta", name->meta);
}

void results_put_ok_name(struct buf *buf, const struct registered_name *name)
{
    results_put_name(term_tagged(buf, "ok"), name);
}

void results_put_replicated(struct buf *buf, uint64_t epoch, uint64_t seq,
                            uint32_t replicas)
{
    struct term_map map = term_map_begin(term_tagged(buf, "ok"));

    TERM_PUT_TUPLE(pair_key(&map, "version"), OF_U64(epoch), OF_U64(seq));
    pair_u64(&map, "replicas", replicas);
    pair_atom(&map, "durability", "majority_disk");
}

void results_put_state(struct buf *buf, struct bytes state, uint64_t epoch,
                       uint64_t seq)
{
    results_begin_state(buf);
    etf_put_raw(buf, state);
    results_end_state(buf, epoch, seq);
}

void results_begin_state(struct buf *buf)
{
    results_put_ok_tuple(buf, 3);
}

void results_end_state(struct buf *buf, uint64_t epoch, uint64_t seq)
{
    TERM_PUT_TUPLE(buf, OF_U64(epoch), OF_U64(seq));
}

/* --- Selection ------------------------------------------------------------ */

void results_put_selected(struct buf *buf,
                          const struct placement_candidate *candidates,
                          const struct bytes *names, size_t count,
                          size_t chosen)
{
    struct term_map map;

    ensure(chosen < count);
    ensure(count <= UINT32_MAX);
    map = term_map_begin(term_tagged(buf, "ok"));
    pair_optional_atom(&map, "node", names[chosen]);
    pair_double(&map, "score", candidates[chosen].score_milli / 1000.0);
    etf_put_list(pair_key(&map, "candidates"), (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        struct term_map inner = term_map_begin(buf);

        pair_optional_atom(&inner, "node", names[i]);
        pair_double(&inner, "score", candidates[i].score_milli / 1000.0);
        pair_atom(&inner, "verdict",
                  placement_verdict_name(candidates[i].verdict));
    }
    etf_put_nil(buf);
}

void results_put_no_capacity(struct buf *buf,
                             const struct placement_candidate *candidates,
                             size_t count)
{
    uint64_t counts[PLACEMENT_VERDICTS] = {0};
    struct term_map map;

    for (size_t i = 0; i < count; i++) {
        ensure(candidates[i].verdict < PLACEMENT_VERDICTS);
        counts[candidates[i].verdict]++;
    }
    map = term_map_begin(results_begin_error(buf, "no_capacity"));
    for (int verdict = 0; verdict < PLACEMENT_VERDICTS; verdict++) {
        if (counts[verdict] > 0) {
            pair_u64(&map,
                     placement_verdict_name((enum placement_verdict)verdict),
                     counts[verdict]);
        }
    }
}
