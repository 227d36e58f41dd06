/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/workers/record.h"

#include <inttypes.h>
#include <stdarg.h>

static void print_names(const struct names *names)
{
    printf("[");
    for (size_t i = 0; i < names->count; i++) {
        printf("%s%u", i > 0 ? "," : "", names->at[i]);
    }
    printf("]");
}

void record_lease_begin(const struct lease *lease, const struct names *others,
                        uint64_t now)
{
    if (world.shown == SHOW_RECORD) {
        printf("{%u, {new, %u, ", lease->worker, lease->own);
        print_names(others);
        printf(", %" PRIu64 ", %" PRIu64 "}}.\n", now, lease->incarnation);
    }
}

static void print_event(const struct lease_event *event)
{
    static const char *const kinds[] = {
        "tick",    "down", "member_ready", "attached", "renewed",
        "members", "know", "lease_lost",   "leave",    "probe",
        "refused", "bind", "merged"};

    printf("{%s, #{member => %u, incarnation => %" PRIu64 ", lease => %" PRIu64
           ", clock => %" PRIu64 ", ttl_owner => %" PRIu64
           ", keepalive_interval => %" PRIu64 ", cluster => %" PRIu64
           ", members => ",
           kinds[event->kind], event->member, event->incarnation, event->id,
           event->clock, event->ttl, event->interval, event->cluster);
    print_names(&event->members);
    printf("}}");
}

void record_lease_step(const struct lease *lease,
                       const struct lease_event *event, uint64_t now,
                       const struct lease_effects *effects)
{
    static const char *const kinds[] = {"monitor", "attach", "keepalive",
                                        "detach",  "left",   "kill_all",
                                        "attached"};

    if (world.shown != SHOW_RECORD) {
        return;
    }
    printf("{%u, {step, ", lease->worker);
    print_event(event);
    printf(", %" PRIu64 ", [", now);
    for (size_t i = 0; i < effects->count; i++) {
        printf("%s{%s, %u, %" PRIu64 "}", i > 0 ? ", " : "",
               kinds[effects->at[i].kind], effects->at[i].member,
               effects->at[i].incarnation);
    }
    printf("], {%" PRIu64 ", %" PRIu64 ", %" PRIu64 ", %" PRIu64 ", %u, ",
           lease_deadline(lease), lease->until, lease->floor, lease->cluster,
           lease_member(lease));
    print_names(&lease->members);
    printf("}}}.\n");
}

enum decision record_decision(const struct row *row, enum decision decision,
                              const char *format, ...)
{
    static const char *const names[] = {
        "nothing", "start",   "replace", "surrender", "take_over", "stop",
        "kill",    "started", "ended",   "absent",    "busy",      "exists"};
    va_list args;

    if (world.shown != SHOW_RECORD) {
        return decision;
    }
    printf("{%u, {decide, %zu, [", row->worker, row->id);
    va_start(args, format);
    (void)vprintf(format, args);
    va_end(args);
    if (decision == DECIDE_REPORT_END) {
        printf("], {%s, %s}}}.\n", ending_name(row->last_end.ending),
               row->last_end.reason);
    } else {
        printf("], %s}}.\n", names[decision]);
    }
    return decision;
}

void record_change(const struct row *row, const char *format, ...)
{
    va_list args;

    if (world.shown == SHOW_RECORD) {
        printf("{%u, {change, %zu, [", row->worker, row->id);
        va_start(args, format);
        (void)vprintf(format, args);
        va_end(args);
        printf("]}}.\n");
    }
}
