/* SPDX-License-Identifier: Apache-2.0
 * guarantees.md: a backup that has a change has all changes that were
 * acknowledged before that one began. So its moment is no earlier than the last
 * beginning among the writes and deletions that it shows. */
#include "sim/cluster/backups.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

/* What a backup has for an id. */
struct shown_state {
    const struct access *latest; /* of all its accesses */
    const struct access *write;  /* NULL: it has no state */
};

#define FOREACH_ACCESS(each, shown)                                 \
    for (const struct access *each = (shown)->latest; each != NULL; \
         each = each->earlier)

static struct shown_state find(const struct backup *checked, size_t id)
{
    const uint64_t number = backup_number(checked, id);
    struct access *read = history_begin(ACCESS_READ, id);
    struct shown_state shown = {.latest = read};

    history_end(read, ACCESS_REFUSED); /* it only leads to the others */
    FOREACH_ACCESS (each, &shown) {
        shown.write = each->number == number ? each : shown.write;
    }
    return shown;
}

/* Returns the first beginning of a deletion that may have removed a write, or
 * NEVER. As in history.c, it is compared with the write's acquisition. */
static uint64_t first_deletion(const struct shown_state *shown,
                               const struct access *write)
{
    uint64_t begin = NEVER;

    FOREACH_ACCESS (each, shown) {
        if (each->kind == ACCESS_DELETE && each->outcome != ACCESS_REFUSED &&
            each->end > write->granted) {
            begin = u64_min(begin, each->begin);
        }
    }
    return begin;
}

/* Returns the beginning of the last change that an id shows, given that the
 * backup's moment is no earlier than `moment`. */
static uint64_t last_beginning(const struct shown_state *shown, uint64_t moment)
{
    const struct access *write =
        history_newest_write(shown->latest->id, moment);

    if (shown->write != NULL) {
        return shown->write->begin;
    }
    return write == NULL || first_deletion(shown, write) == NEVER
               ? 0
               : first_deletion(shown, write);
}

static void check_id(const struct shown_state *shown, uint64_t moment,
                     const char *what)
{
    const size_t id = shown->latest->id;
    const struct access *has = shown->write;
    const struct access *write = history_newest_write(id, moment);

    if (write != NULL &&
        (has != NULL ? !history_covers(has->number, write)
                     : first_deletion(shown, write) == NEVER)) {
        world_fail("torn backup",
                   "the %s has a change that began at %" PRIu64
                   ", but lacks the write %" PRIu64 " of '%s'",
                   what, moment, write->number, id_name(id));
    }
    FOREACH_ACCESS (each, shown) {
        if (has != NULL && has->outcome == ACCESS_DONE &&
            !history_may_be_lost(has->number) && each->kind == ACCESS_DELETE &&
            each->outcome == ACCESS_DONE && has->end < each->begin &&
            each->end <= moment) {
            world_fail("torn backup",
                       "the %s has a change that began at %" PRIu64
                       ", but lacks the deletion %" PRIu64 " of '%s'",
                       what, moment, each->number, id_name(id));
        }
    }
}

void backup_check_moment(const struct backup *checked, const char *what)
{
    struct shown_state shown[IDS_MAX];
    const size_t count = id_count();
    uint64_t moment = checked->began;

    for (size_t id = 0; id < count; id++) {
        shown[id] = find(checked, id);
    }
    /* A later moment can reveal a further deletion. */
    for (uint64_t before = NEVER; before != moment;) {
        before = moment;
        for (size_t id = 0; id < count; id++) {
            moment = u64_max(moment, last_beginning(&shown[id], moment));
        }
    }
    for (size_t id = 0; id < count; id++) {
        check_id(&shown[id], moment, what);
    }
}
