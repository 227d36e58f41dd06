/* SPDX-License-Identifier: Apache-2.0
 * The history has only the ids of the reigning cluster. So one further lock is
 * held and written in two clusters before they merge, and judged by
 * docs/operations/merging.md: "What a merge does". Or only a new node has it,
 * and writes it during its merge. The operator makes the calls. */
#include "etf/term.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>
#include <stdarg.h>

enum { TTL_MS = 12000, TEXT_SIZE = 128 };

/* Each cluster writes its place in this table, plus one. */
static struct twin {
    uint64_t cluster;
    uint64_t epoch;
    uint64_t promised_ms;
    bool is_written;
} twins[2];
static bool is_used;
static uint64_t acknowledged; /* the last write of a source that is alone */

static const struct caller *ask(struct host *member, const char *function,
                                const char *format, ...) PRINTF_LIKE(3, 4);

/* The format gives the arguments after the id. */
static const struct caller *ask(struct host *member, const char *function,
                                const char *format, ...)
{
    char rest[TEXT_SIZE];
    char text[2 * TEXT_SIZE];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(rest, sizeof(rest), format, args);
    va_end(args);
    (void)snprintf(text, sizeof(text), "[\"" TWIN_ID "\"%s]", rest);
    return operator_ask(member, function, text);
}

/* Repeats a call until it succeeds. */
static struct bytes insist(const char *function, const char *arguments)
{
    const struct caller *caller;

    while (caller = ask(members_leader(), function, "%s", arguments),
           caller_got(caller, "{error,") || caller_got(caller, "no answer")) {
        caller_require(caller, caller_got(caller, "{error,{locked,"));
        operator_pause(function);
    }
    return buf_bytes(&caller->answer);
}

/* --- Before the merge ----------------------------------------------------- */

static void hold_and_write(struct host *member, size_t place)
{
    struct twin *twin = &twins[place];
    const struct caller *caller;

    twin->cluster = member_cluster(member);
    caller =
        ask(member, "quorum_manager:acquire_lock", ", #{ttl => %d}", TTL_MS);
    if (!caller_got(caller, "{ok,")) {
        return;
    }
    twin->epoch = caller_number(caller, "epoch=>");
    twin->promised_ms =
        caller->sent_ms + (uint64_t)TTL_MS * PPM / caller->host->rate_ppm;
    caller = ask(member, "state_replicator:replicate_state",
                 ", %" PRIu64 ", %zu, #{seq => 1}", twin->epoch, place + 1);
    twin->is_written =
        caller_got(caller, "{ok,") && member_cluster(member) == twin->cluster;
}

void twins_begin(struct host *reigning, struct host *other)
{
    if (twins[0].cluster == 0) {
        is_used = true;
        hold_and_write(reigning, 0);
        hold_and_write(other, 1);
    }
}

/* --- After it ------------------------------------------------------------- */

static void check_grant(uint64_t winner)
{
    const struct bytes grant =
        term_at(insist("quorum_manager:acquire_lock", ", #{ttl => 1000}"), 1);

    for (size_t i = 0; i < 2; i++) {
        if (world.now_ms < twins[i].promised_ms) {
            world_fail("broken promise",
                       "a merge frees a lock %" PRIu64 " ms early",
                       twins[i].promised_ms - world.now_ms);
        }
        if (term_get_u64(grant, "epoch") <= twins[i].epoch) {
            world_fail("epoch goes back", "a merge has lowered a lock's epoch");
        }
    }
    if (term_u64(term_get(grant, "state")) != winner) {
        world_fail("lost write", "the target's state has lost in a merge");
    }
}

static void check_copy(uint64_t loser)
{
    const struct bytes copies = insist("conflict_resolver:copies", "");
    struct record record = {.number = 0};
    char text[TEXT_SIZE];

    if (term_count(copies) != 1) {
        world_fail("lost write", "a merge has made %u copies of a state",
                   term_count(copies));
    }
    TERM_FOREACH (copy, copies) {
        (void)snprintf(text, sizeof(text), ", %" PRIu64 ", #{}",
                       term_get_u64(copy, "copy"));
    }
    (void)values_read(
        values_opaque(term_at(
            term_at(insist("state_replicator:stored_value", text), 1), 1)),
        &record, 1);
    if (record.number != loser) {
        world_fail("lost write",
                   "the copy of a merge lacks the source's state");
    }
}

void twins_end(void)
{
    const bool has_moved = reign_has_had(twins[1].cluster);

    if (is_used && twins[0].is_written && twins[1].is_written) {
        check_grant(has_moved ? 2 : 1);
        check_copy(has_moved ? 1 : 2);
        tally(TALLY_OF_TWINS);
    }
    is_used = false;
}

/* --- Only in the source --------------------------------------------------- */

/* Returns its epoch, or 0. */
static uint64_t acquire_briefly(struct host *member)
{
    const struct caller *caller =
        ask(member, "quorum_manager:acquire_lock", ", #{ttl => 1000}");

    return caller_got(caller, "{ok,") ? caller_number(caller, "epoch=>") : 0;
}

/* The first write without a clear answer is the last, so the numbers grow. */
static bool write_next(struct host *member, uint64_t epoch)
{
    const uint64_t number = acknowledged + 1;

    if (epoch != 0 &&
        caller_got(ask(member, "state_replicator:replicate_state",
                       ", %" PRIu64 ", %" PRIu64 ", #{seq => %" PRIu64 "}",
                       epoch, number, number),
                   "{ok,")) {
        acknowledged = number;
    }
    return acknowledged == number;
}

bool twins_begin_alone(struct host *source)
{
    uint64_t epoch;

    if (twins[0].cluster != 0 || member_cluster(source) == 0) {
        return false;
    }
    twins[0].cluster = member_cluster(source);
    epoch = acquire_briefly(source);
    if (!write_next(source, epoch)) {
        return false;
    }
    (void)ask(source, "quorum_manager:release_lock", ", %" PRIu64, epoch);
    return true;
}

void twins_write_until_refused(struct host *source)
{
    const uint64_t epoch = acquire_briefly(source);
    const uint64_t until_ms = world.now_ms + TTL_MS;

    while (write_next(source, epoch) && world.now_ms < until_ms) {
        continue;
    }
}

void twins_end_alone(void)
{
    const uint64_t found = term_u64(term_get(
        term_at(insist("quorum_manager:acquire_lock", ", #{ttl => 1000}"), 1),
        "state"));

    if (found < acknowledged) {
        world_fail("lost write",
                   "a merge brings write %" PRIu64 " in place of %" PRIu64,
                   found, acknowledged);
    }
}
