/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/alarms.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "registry/iterator.h"

static struct heap *queue_of(struct registry *registry,
                             const struct alarm *alarm)
{
    return alarm->at_ms == ALARM_UNREAD ? &registry->unread_alarms
                                        : &registry->alarm_queue;
}

static struct alarm *first_of(const struct heap *queue)
{
    struct heap_node *first = heap_first(queue);

    return first == NULL ? NULL : LIST_ENTRY(first, struct alarm, attempt);
}

void alarms_init(struct registry *registry, uint64_t seed)
{
    map_init(&registry->alarms, REGISTRY_SANDBOXES_MAX, seed);
    heap_init(&registry->alarm_queue, REGISTRY_SANDBOXES_MAX);
    heap_init(&registry->unread_alarms, REGISTRY_SANDBOXES_MAX);
}

void alarms_close(struct registry *registry)
{
    size_t position = 0;
    struct alarm *alarm;

    while ((alarm = map_next(&registry->alarms, &position)) != NULL) {
        mem_free(alarm);
    }
    map_close(&registry->alarms);
    heap_close(&registry->alarm_queue);
    heap_close(&registry->unread_alarms);
}

int registry_set_alarm(struct registry *registry, struct sandbox *sandbox,
                       uint64_t at_ms)
{
    struct alarm *alarm = mem_alloc(sizeof(*alarm));

    ensure(sandbox->status == SANDBOX_SLEEPING);
    ensure(!sandbox->has_alarm);
    ensure(at_ms > 0);
    if (alarm == NULL) {
        return ERR_NOMEM;
    }
    *alarm = (struct alarm){.attempt.key = at_ms == ALARM_UNREAD ? 0 : at_ms,
                            .at_ms = at_ms,
                            .sandbox = sandbox};
    if (heap_put(queue_of(registry, alarm), &alarm->attempt) != 0 ||
        map_put(&registry->alarms, sandbox->id, alarm) != 0) {
        heap_remove(queue_of(registry, alarm), &alarm->attempt);
        mem_free(alarm);
        return ERR_NOMEM;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->has_alarm = true;
    return 0;
}

void alarms_forget(struct registry *registry, struct sandbox *sandbox)
{
    struct alarm *alarm =
        sandbox->has_alarm ? map_remove(&registry->alarms, sandbox->id) : NULL;

    if (alarm != NULL) {
        heap_remove(queue_of(registry, alarm), &alarm->attempt);
        mem_free(alarm);
        sandbox->has_alarm = false;
    }
}

uint64_t registry_alarm_ms(const struct registry *registry,
                           const struct sandbox *sandbox)
{
    const struct alarm *alarm =
        sandbox->has_alarm ? map_get(&registry->alarms, sandbox->id) : NULL;

    return alarm == NULL ? 0 : alarm->at_ms;
}

struct alarm *registry_next_alarm(const struct registry *registry)
{
    return first_of(&registry->alarm_queue);
}

struct alarm *registry_next_unread_alarm(const struct registry *registry)
{
    return first_of(&registry->unread_alarms);
}

void registry_postpone_alarm(struct registry *registry, struct alarm *alarm,
                             uint64_t attempt_ms)
{
    int rv;

    heap_remove(queue_of(registry, alarm), &alarm->attempt);
    alarm->attempt.key = attempt_ms;
    rv = heap_put(queue_of(registry, alarm), &alarm->attempt);
    ensure(rv == 0); /* its place has just become free */
}
