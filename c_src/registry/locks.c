/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/locks.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "etf/term.h"
#include "etf/utf8.h"
#include "registry/iterator.h"
#include "registry/options.h"
#include "registry/records.h"

/* A restore or a merge may bring more than LOCKS_HELD_MAX. */
void locks_init(struct registry *registry, uint64_t seed)
{
    map_init(&registry->locks, REGISTRY_SANDBOXES_MAX, seed);
    heap_init(&registry->lock_checks, REGISTRY_SANDBOXES_MAX);
}

void locks_close(struct registry *registry)
{
    size_t position = 0;
    struct lock *lock;

    while ((lock = map_next(&registry->locks, &position)) != NULL) {
        mem_free(lock);
    }
    map_close(&registry->locks);
    heap_close(&registry->lock_checks);
    registry->lock_record_count = 0;
    registry->unlocked_count = 0;
}

void locks_check(const struct registry *registry)
{
    const struct sandbox *sandbox;
    size_t position = 0;
    size_t record_count = 0;
    size_t locked_count = 0;
    size_t unlocked_count = 0;

    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        const struct lock *lock = registry_lock(registry, sandbox->id);

        ensure((lock != NULL) == (sandbox->status == SANDBOX_LOCKED));
        ensure(lock == NULL || (lock->sandbox == sandbox && sandbox->is_lock));
        ensure(!sandbox->is_lock || registry_status_is_idle(sandbox->status));
        record_count += sandbox->is_lock;
        locked_count += lock != NULL;
        unlocked_count +=
            sandbox->is_lock && sandbox->status == SANDBOX_SLEEPING;
    }
    ensure(record_count == registry->lock_record_count);
    ensure(unlocked_count == registry->unlocked_count);
    ensure(locked_count == registry->locks.count);
    ensure(locked_count == registry->lock_checks.count);
}

struct bytes lock_spec(void)
{
    return bytes_of_string("w\014quorate_lock");
}

/* Records come from backups and other clusters too, so `ttl` is limited. */
struct lock_option lock_option_of(struct bytes options)
{
    struct bytes lock = term_get(options, "lock");
    uint64_t ttl_ms = u64_min(term_get_u64(lock, "ttl"), LOCK_TTL_MS_MAX);

    return (struct lock_option){
        .ttl_ms = (uint32_t)u64_max(ttl_ms, LOCK_TTL_MS_MIN),
        .holder = term_get(lock, "holder"),
        .was_acquired = term_get_bool(lock, "was_acquired"),
        .is_ephemeral = term_get_bool(lock, "ephemeral")};
}

int lock_put_options(struct bytes present, const struct lock_option *option,
                     uint8_t rf, struct buf *out)
{
    struct buf changes;
    struct term_map map;
    struct term_map lock;
    int rv;

    buf_init(&changes, REGISTRY_OPTIONS_SIZE_MAX);
    map = term_map_begin(&changes);
    if (rf != 0) {
        pair_u64(&map, "rf", rf);
    }
    lock = pair_map(&map, "lock");
    pair_u64(&lock, "ttl", option->ttl_ms);
    pair_optional_raw(&lock, "holder", option->holder);
    pair_bool(&lock, "was_acquired", option->was_acquired);
    if (option->is_ephemeral) {
        pair_bool(&lock, "ephemeral", true);
    }
    rv = buf_error(&changes);
    rv = rv == 0 ? options_merge(present, buf_bytes(&changes), out) : rv;
    buf_close(&changes);
    return rv;
}

struct bytes lock_stand_in(bool is_held)
{
    return bytes_of_string(is_held ? "w\006nobody" : "w\007restore");
}

bool lock_only_restores(const struct sandbox *sandbox)
{
    return sandbox->is_restoring &&
           bytes_equal(lock_option_of(sandbox->options).holder,
                       lock_stand_in(false));
}

bool lock_is_held(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_LOCKED && !lock_only_restores(sandbox) &&
           lock_option_of(sandbox->options).was_acquired;
}

bool lock_is_ephemeral(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_LOCKED &&
           lock_option_of(sandbox->options).is_ephemeral;
}

/* A list with a control character is more likely a list of numbers. */
static bool is_printable(uint64_t c)
{
    return (c >= 0x20 && c < 0x7f) || c >= 0xa0;
}

struct bytes lock_readable_holder(struct bytes holder, struct buf *ret_room)
{
    struct term_iterator characters = term_elements(holder);
    uint8_t text[2 * LOCK_HOLDER_SIZE_MAX + UTF8_SIZE_MAX];
    size_t size = 0;

    buf_init(ret_room, 2 * sizeof(text));
    while (term_next(&characters)) {
        uint64_t c = term_u64(characters.value);
        size_t count = is_printable(c) && size + UTF8_SIZE_MAX <= sizeof(text)
                           ? utf8_encode(c, text + size)
                           : 0;

        if (count == 0) {
            return holder;
        }
        size += count;
    }
    if (characters.error != 0 || size == 0) {
        return holder;
    }
    etf_put_binary(ret_room, bytes_of(text, size));
    return buf_error(ret_room) == 0 ? buf_bytes(ret_room) : holder;
}

struct lock *registry_lock(const struct registry *registry, struct bytes id)
{
    return map_get(&registry->locks, id);
}

struct lock *registry_lock_at(const struct registry *registry, struct bytes id,
                              uint64_t epoch)
{
    struct lock *lock = registry_lock(registry, id);

    return lock != NULL && lock->sandbox->epoch == epoch ? lock : NULL;
}

int locks_add(struct registry *registry, struct sandbox *sandbox)
{
    struct lock *lock = mem_alloc(sizeof(*lock));

    ensure(sandbox->is_lock);
    if (lock == NULL) {
        return ERR_NOMEM;
    }
    lock->sandbox = sandbox;
    lock->ttl_ms = lock_option_of(sandbox->options).ttl_ms;
    if (heap_put(&registry->lock_checks, &lock->check) != 0 ||
        map_put(&registry->locks, sandbox->id, lock) != 0) {
        heap_remove(&registry->lock_checks, &lock->check);
        mem_free(lock);
        return ERR_NOMEM;
    }
    return 0;
}

void locks_forget(struct registry *registry, const struct sandbox *sandbox)
{
    if (sandbox->status == SANDBOX_LOCKED) {
        struct lock *lock = map_remove(&registry->locks, sandbox->id);

        ensure(lock != NULL);
        heap_remove(&registry->lock_checks, &lock->check);
        mem_free(lock);
    }
}

int registry_take_lock(struct registry *registry, struct sandbox *sandbox,
                       uint64_t epoch)
{
    int rv;

    ensure(sandbox->status == SANDBOX_SLEEPING ||
           sandbox->status == SANDBOX_FAILED);
    ensure(epoch >= sandbox->epoch);
    rv = locks_add(registry, sandbox);
    if (rv != 0) {
        return rv;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    records_uncount_sleeper(registry, sandbox);
    list_remove(&sandbox->worker_link);
    sandbox->status = SANDBOX_LOCKED;
    sandbox->epoch = epoch;
    return 0;
}

void registry_end_lock(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->status == SANDBOX_LOCKED);
    registry_iterator_before_change(registry, &sandbox->item);
    locks_forget(registry, sandbox);
    sandbox->status = SANDBOX_FAILED;
}
