/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "node/postgres/internal.h"
#include "takeover/verdict.h"

#include <stdio.h>

enum { QUIET_MS = 5000, PROOF_SIZE = 20 };

static struct witness *witness_of(struct node *node)
{
    struct witness *witness = &node->postgres->switchover.witness;

    witness_follow_log(witness, &node->machine.database);
    return witness;
}

void switchover_tick(struct node *node)
{
    struct witness *witness = witness_of(node);

    witness_follow_members(witness, consensus_membership(node), node->now_ms,
                           node->settings->ttl_leader_ms);
    if (!witness_can_prove(witness)) {
        node->postgres->switchover.quiet_ms = 0;
    } else if (!node->machine.database.is_suspect) {
        node->postgres->switchover.quiet_ms = node->now_ms + QUIET_MS;
    }
}

/* --- What this member has seen -------------------------------------------- */

void switchover_plan(struct node *node)
{
    node->postgres->switchover.sent_us = loop_clock_us();
    witness_send_probe(witness_of(node));
}

static void note_probe(struct node *node, const struct pg_job *job)
{
    const struct postgres *postgres = node->postgres;
    const struct pg_probe *look = job->probe;
    /* The turn may be older than the answer. */
    uint64_t now_ms =
        u64_max(node->now_ms,
                postgres->rule.sent_ms +
                    (loop_clock_us() - postgres->switchover.sent_us) / 1000);

    if (look->has_acted && look->action != PG_ACTION_BEAT &&
        look->action != PG_ACTION_OBJECT) {
        witness_note_gap(witness_of(node));
    }
    if (job->rv == 0) {
        witness_see_server(witness_of(node), &node->machine.database,
                           &node->lease_limit, &look->server, now_ms);
    }
}

/* These only compare the database with the log, or bring back what was stored
 * before a beat that the log or the leader knows. A new generation repeats the
 * comparisons. */
static bool needs_no_note(enum pg_job_type type)
{
    return type == PG_LIST || type == PG_FIND_EVICTED || type == PG_FIND_ROWS ||
           type == PG_SCAN_EVICTED || type == PG_READ_CARRYOVER ||
           type == PG_LOSSES;
}

void switchover_note(struct node *node, struct pg_job *job)
{
    struct witness *witness = witness_of(node);
    uint64_t generation = job->binding.generation;

    /* It counts the rows of a suspect server, for the operator. */
    if (job->user == &node->postgres->census) {
        return;
    }
    if (job->type == PG_PROBE) {
        note_probe(node, job);
    } else if (job->type == PG_CHECK_ROWS) {
        witness_end_check(witness, generation, &job->binding.server, job->rv);
        if (job->rv == 0) {
            node->postgres->watch.wait_ticks = 0;
        }
    } else if (!witness_takes_answer(witness, generation)) {
        job->rv = ERR_CLOSED;
    } else if (generation != witness->generation) {
        return; /* it precedes the claim of this generation */
    } else if (job->type == PG_REQUEST || job->type == PG_ENTRY) {
        if (job->has_progress) {
            witness_note_row(witness, job->id, &job->progress);
        }
    } else if (job->type == PG_PUT_EVICTED) {
        witness_note_beat(witness, job->beat);
    } else if (job->rv == 0 && !needs_no_note(job->type)) {
        witness_note_gap(witness);
    }
}

void switchover_see_current(struct node *node, const struct pg_cluster *row)
{
    const struct pg_probe *look = &node->postgres->watch.look;
    const struct row_sighting seen = {.row = *row,
                                      .sent_ms = node->postgres->rule.sent_ms};

    witness_see_current(witness_of(node), &seen,
                        look->action == PG_ACTION_BEAT && look->has_acted);
}

void switchover_see_loss(struct node *node)
{
    witness_note_loss(witness_of(node));
}

/* --- The proof ------------------------------------------------------------ */

static void check_rows(struct node *node, struct witness *witness)
{
    struct pg_job *job = pg_job_new(PG_CHECK_ROWS, bytes_of(NULL, 0), NULL);

    if (job != NULL) {
        witness_begin_check(witness, &job->entry);
        job->binding = watch_binding(node);
        job->binding.server = witness->promoted;
        job->binding.server.is_synchronous = false;
        pg_store_submit(node->postgres->store, job);
    }
}

/* generation:64 system:64 timeline:32 */
static void tell_leader(struct node *node, const struct witness *witness)
{
    struct buf proof;

    buf_init(&proof, PROOF_SIZE);
    buf_put_u64(&proof, witness->generation);
    buf_put_u64(&proof, witness->promoted.system);
    buf_put_u32(&proof, witness->promoted.timeline);
    if (buf_error(&proof) == 0 && !consensus_is_leader(node)) {
        links_send_member(node, consensus_leader(node), "postgres_proof",
                          buf_bytes(&proof));
    }
    buf_close(&proof);
}

int switchover_receive(struct node *node, struct link *link,
                       struct bytes message, struct blob *shared)
{
    struct fields proof = fields_of(message);
    uint64_t generation = take_u64(&proof);
    struct database_server server = {.system = take_u64(&proof)};

    (void)shared;
    server.timeline = take_u32(&proof);
    if (!fields_end(&proof)) {
        return ERR_MALFORMED;
    }
    witness_take_proof(witness_of(node), link->member->id, generation, &server);
    return 0;
}

static void explain(struct node *node, enum witness_step step)
{
    struct switchover *switchover = &node->postgres->switchover;
    const struct member *silent =
        members_by_id(&node->members, witness_find_silent(&switchover->witness,
                                                          node->self->id));
    const char *text = "the members have not proven that it has all commits";
    const char *name = "";

    if (step == WITNESS_LACKS_ROWS) {
        text = "this member has found that commits are missing";
    } else if (step == WITNESS_HAS_GAP) {
        text = "the last commits can't be checked, as right after the start or "
               "removal of a member";
    } else if (step == WITNESS_TOO_LATE) {
        text = "it answered so late that another cluster may have taken over "
               "on the old server";
    } else if (step == WITNESS_NEW_LEADER) {
        text = "the leader changed at the same time, and has no heartbeat on "
               "the old server to prove that no other cluster took over there";
    } else if (postgres_leads(node) && silent != NULL) {
        text = "there is no proof that it has the commits of ";
        name = (const char *)silent->name.data;
    }
    (void)snprintf(switchover->why, sizeof(switchover->why), "%.60s; %s%.90s",
                   verdict_why(DATABASE_MAY_LACK_COMMITS), text, name);
}

enum witness_step switchover_continue(struct node *node)
{
    struct witness *witness = witness_of(node);
    enum witness_step step;

    switchover_tick(node);
    step = witness_next(witness, &node->machine.database, watch_own_row(node),
                        postgres_leads(node) ? node->self->id : 0);
    if (step == WITNESS_CHECK) {
        check_rows(node, witness);
    } else if (step == WITNESS_TELL) {
        tell_leader(node, witness);
    } else if (step != WITNESS_WAIT && step != WITNESS_CONTINUE) {
        node->postgres->switchover.quiet_ms = 0;
    }
    explain(node, step);
    return step;
}
