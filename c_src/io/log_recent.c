/* SPDX-License-Identifier: Apache-2.0 */
#include "io/log_recent.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static const char *_Atomic kept_fields;

static struct {
    struct log_event slots[LOG_RECENT_MAX];
    uint16_t order[LOG_RECENT_MAX]; /* the slots in use, the oldest first */
    size_t count;
    uint64_t last_number;
    uint64_t since_ms;
} recent;

void log_recent_start(const char *fields)
{
    (void)pthread_mutex_lock(&mutex);
    if (atomic_exchange(&kept_fields, fields) == NULL) {
        recent.since_ms = sys_wall_ms();
    }
    (void)pthread_mutex_unlock(&mutex);
}

const char *log_recent_fields(void)
{
    return atomic_load(&kept_fields);
}

/* Returns the position of the event that a new event replaces; the number of
 * events: none. */
static size_t find_replaced(const char *name)
{
    size_t oldest = 0;
    size_t found = 0;

    for (size_t i = recent.count; i > 0; i--) {
        if (strcmp(recent.slots[recent.order[i - 1]].name, name) == 0) {
            oldest = i - 1;
            found++;
        }
    }
    if (found >= LOG_RECENT_OF_NAME_MAX) {
        return oldest;
    }
    if (recent.count < LOG_RECENT_MAX) {
        return recent.count;
    }
    recent.since_ms = recent.slots[recent.order[1]].time_ms;
    return 0;
}

void log_recent_add(const struct log_event *event)
{
    size_t position;
    uint16_t slot;

    (void)pthread_mutex_lock(&mutex);
    position = find_replaced(event->name);
    if (position == recent.count) {
        slot = (uint16_t)recent.count++;
    } else {
        slot = recent.order[position];
        memmove(&recent.order[position], &recent.order[position + 1],
                (recent.count - position - 1) * sizeof(recent.order[0]));
    }
    recent.order[recent.count - 1] = slot;
    recent.slots[slot] = *event;
    recent.slots[slot].number = ++recent.last_number;
    (void)pthread_mutex_unlock(&mutex);
}

uint64_t log_recent_each(uint64_t after, log_recent_cb *visit, void *arg)
{
    uint64_t since_ms;

    (void)pthread_mutex_lock(&mutex);
    for (size_t i = 0; i < recent.count; i++) {
        if (recent.slots[recent.order[i]].number > after) {
            visit(arg, &recent.slots[recent.order[i]]);
        }
    }
    since_ms = recent.since_ms;
    (void)pthread_mutex_unlock(&mutex);
    return since_ms;
}
