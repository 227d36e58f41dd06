/* SPDX-License-Identifier: Apache-2.0
 * Members tell each other which replicas may be stale, so that any of them can
 * report whether all states are complete. Each pair of members compares the
 * numbers in a `struct lag_report`, which is sent whenever it changes:
 *
 *   doubt     "you may lack anything"   heard     its pass is due, as `lag`
 *                                                 in the same report shows
 *   a batch   "you may lack these ids"  checked   they are current, or count
 *                                                 in `lag`
 *   question  "is anything missing?"    answered  all earlier writes are
 *                                                 confirmed, or in the rows
 *
 * A member also sends these to itself, since its own disk can miss a write.
 * A member of 0.13 sends only `lag`, and ignores the rest of a report. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"

enum {
    TELL_MS = 5000,
    BATCH_AGAIN_MS = 250,
    STALE_MS = 3000, /* after which a missed write is worth a finding */
    REPORT_SIZE_MAX = 64 + MEMBERS_MAX * 24,
    BLIND_REPAIRS_MAX = 16, /* in a tick, for a member of 0.13 */
};

static const struct states_lag all = {.count = UINT64_MAX};

static const struct field lag_fields[] = {
    FIELD_U64(states_lag, count), FIELD_BOOL(states_lag, has_stale), {0}};
static const struct field row_fields[] = {FIELD_U64(lag_row, member),
                                          FIELD_U64(lag_row, lag.count),
                                          FIELD_BOOL(lag_row, lag.has_stale),
                                          FIELD_U32(lag_row, missed),
                                          {0}};
/* These follow `lag_fields`. */
static const struct field report_fields[] = {
    FIELD_U64(lag_report, doubt),
    FIELD_U64(lag_report, heard),
    FIELD_U64(lag_report, checked),
    FIELD_U64(lag_report, question.number),
    FIELD_U64(lag_report, question.epoch),
    FIELD_U64(lag_report, answered),
    FIELD_LIST(lag_report, rows, row_count, 0, row_fields),
    {0}};

/* --- The lag of a member -------------------------------------------------- */

/* Returns what this member itself knows about a peer. */
static struct lag_row row_of(const struct node *node,
                             const struct peer_lag *peer)
{
    const struct missed *missed = &peer->missed;
    const uint64_t since_ms = unconfirmed_first_missed(peer).ended_ms;
    struct lag_row row = {.member = peer->id,
                          .lag = peer->id == node->self->id ? catch_up_lag(node)
                                                            : peer->report.lag,
                          .missed = (uint32_t)missed->ids.count +
                                    missed->batch.count};

    if (!peer->is_known || (peer->tracks && missed->heard != missed->doubt)) {
        row.lag.count = all.count;
    }
    row.lag.has_stale |=
        missed->has_overflowed || u64_minus(node->now_ms, since_ms) >= STALE_MS;
    return row;
}

static void add_row(struct states_lag *lag, const struct lag_row *row,
                    enum lag_view view)
{
    lag->count = u64_max(lag->count, row->lag.count);
    if (view == LAG_SO_FAR) {
        lag->count = u64_max(lag->count, row->missed);
    }
    lag->has_stale |= row->lag.has_stale;
}

/* A coordinator has no row for a member that it can't reach, and to which it
 * therefore sends no writes. */
static struct lag_row find_row(const struct lag_report *report, uint64_t member)
{
    for (size_t i = 0; i < report->row_count; i++) {
        if (report->rows[i].member == member) {
            return report->rows[i];
        }
    }
    return (struct lag_row){.lag = all};
}

struct states_lag states_lag(const struct node *node,
                             const struct member *member)
{
    const struct lags *lags = &node->states->lags;
    const struct peer_lag *peer;
    struct states_lag lag = {0};
    struct lag_row row;

    if (member == NULL || !member->is_up) {
        return lag;
    }
    peer = unconfirmed_peer(node, member->id);
    if (peer == NULL || lags->view == LAG_UNANSWERED) {
        return all;
    }
    row = row_of(node, peer);
    add_row(&lag, &row, lags->view);
    for (size_t i = 1; i < MEMBERS_MAX; i++) {
        if (lags->peers[i].tracks) {
            row = find_row(&lags->peers[i].report, member->id);
            add_row(&lag, &row, lags->view);
        }
    }
    return lag;
}

bool lags_are_tracked_by(const struct node *node, uint64_t member)
{
    const struct peer_lag *peer = unconfirmed_peer(node, member);

    return member == node->self->id || (peer != NULL && peer->tracks);
}

bool lags_are_tracked_by_all(const struct node *node)
{
    for (size_t i = 1; i < MEMBERS_MAX; i++) {
        const struct peer_lag *peer = &node->states->lags.peers[i];

        if (peer->id != 0 && !peer->tracks) {
            return false;
        }
    }
    return true;
}

/* --- Questions ------------------------------------------------------------ */

uint64_t lags_ask(struct node *node)
{
    struct lags *lags = &node->states->lags;

    lags->question = (struct lag_question){
        .number = ++lags->last_number, .epoch = consensus_applied_epoch(node)};
    lags_wake(node);
    return lags->question.number;
}

/* A later question waits for the answer to the one before. Otherwise frequent
 * questions would never be answered under load. */
static void answer(struct node *node, struct peer_lag *peer,
                   uint64_t first_order)
{
    struct lags *lags = &node->states->lags;
    const struct lag_question *asked = &peer->report.question;

    if (peer->order < first_order) {
        peer->answered = peer->question;
    }
    if (peer->answered == peer->question && asked->number != peer->question &&
        consensus_applied_epoch(node) >= asked->epoch) {
        peer->question = asked->number;
        peer->order = node->states->unconfirmed.last_order;
    }
    if (peer->order < first_order) {
        peer->answered = peer->question;
    } else if (lags->awaited_order == 0 || peer->order < lags->awaited_order) {
        lags->awaited_order = peer->order;
    }
}

/* --- Input ---------------------------------------------------------------- */

static int take_report(struct node *node, struct peer_lag *peer,
                       struct bytes message)
{
    struct fields fields = fields_of(message);
    struct lag_report report = {0};
    struct missed *missed = &peer->missed;
    const bool tracks =
        fields_take(&fields, lag_fields, &report.lag) && fields_more(&fields);

    if (tracks ? !fields_take(&fields, report_fields, &report)
               : fields.rv != 0) {
        return ERR_MALFORMED;
    }
    if (report.doubt != peer->report.doubt) {
        catch_up_again(node);
    }
    /* The rest can wait for a tick. A lag changes all the time during a pass,
     * so that reports would otherwise answer each other without a pause. */
    if (report.doubt != peer->report.doubt ||
        report.checked != peer->report.checked ||
        report.question.number != peer->report.question.number ||
        report.answered != peer->report.answered) {
        lags_wake(node);
    }
    peer->is_known = true;
    peer->tracks = tracks;
    peer->report = report;
    missed->heard = report.heard;
    if (report.checked == missed->batch.number) {
        missed->batch.count = 0;
    }
    if (!tracks || (missed->heard == missed->doubt && report.lag.count == 0)) {
        missed->has_overflowed = false;
    }
    return 0;
}

/* The sender repeats a batch that can't be taken yet. */
static int take_batch(struct node *node, struct peer_lag *peer,
                      struct bytes message)
{
    struct fields fields = fields_of(message);
    const uint64_t number = take_u64(&fields);
    const uint64_t epoch = take_u64(&fields);

    if (fields.rv == 0 && (number == peer->batch || peer->checks > 0 ||
                           consensus_applied_epoch(node) < epoch)) {
        return 0;
    }
    peer->batch = number;
    for (size_t i = 0; fields_more(&fields); i++) {
        const struct bytes id = take_block(&fields, 1, STATE_ID_SIZE_MAX);

        if (fields_require(&fields, i < MISSED_BATCH_MAX)) {
            catch_up_missed(node, id, &peer->checks);
        }
    }
    lags_wake(node);
    return fields.rv != 0 ? ERR_MALFORMED : 0;
}

int lags_receive(struct node *node, struct link *link, struct bytes message,
                 struct blob *shared)
{
    struct peer_lag *peer = unconfirmed_peer(node, link->member->id);

    (void)shared;
    return peer != NULL ? take_report(node, peer, message) : 0;
}

int lags_receive_batch(struct node *node, struct link *link,
                       struct bytes message, struct blob *shared)
{
    struct peer_lag *peer = unconfirmed_peer(node, link->member->id);

    (void)shared;
    return peer != NULL ? take_batch(node, peer, message) : 0;
}

/* --- Output --------------------------------------------------------------- */

static void send_batch(struct node *node, struct peer_lag *peer)
{
    struct missed_batch *batch = &peer->missed.batch;

    unconfirmed_fill_batch(node, peer);
    if (batch->count == 0 || node->now_ms < batch->send_ms) {
        return;
    }
    batch->send_ms = node->now_ms + BATCH_AGAIN_MS;
    if (peer->id == node->self->id) {
        ensure(take_batch(node, peer, buf_bytes(&batch->message)) == 0);
    } else {
        links_send_member(node, peer->id, "missed", buf_bytes(&batch->message));
    }
}

static void send_report(struct node *node, struct peer_lag *peer,
                        const struct lag_report *report)
{
    static const uint64_t seed[2] = {0};
    struct buf message;
    uint64_t hash;

    buf_init(&message, REPORT_SIZE_MAX);
    fields_put(&message, lag_fields, &report->lag);
    fields_put(&message, report_fields, report);
    hash = map_hash(seed, buf_bytes(&message));
    if (buf_error(&message) == 0 &&
        (hash != peer->told || node->now_ms >= peer->tell_ms)) {
        peer->told = hash;
        peer->tell_ms = node->now_ms + TELL_MS;
        if (peer->id == node->self->id) {
            ensure(take_report(node, peer, buf_bytes(&message)) == 0);
        } else {
            links_send_member(node, peer->id, "lag", buf_bytes(&message));
        }
    }
    buf_close(&message);
}

/* This member comes last, so that the others' reports are of one moment. */
static void tell(struct node *node)
{
    struct lags *lags = &node->states->lags;
    struct lag_report report = {.lag = catch_up_lag(node),
                                .question = lags->question};
    const uint64_t first_order = unconfirmed_first_order(node);

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (lags->peers[i].id != 0) {
            report.rows[report.row_count++] = row_of(node, &lags->peers[i]);
        }
    }
    for (size_t i = MEMBERS_MAX; i-- > 0;) {
        struct peer_lag *peer = &lags->peers[i];

        if (peer->id == 0) {
            continue;
        }
        answer(node, peer, first_order);
        peer->checked = peer->checks == 0 ? peer->batch : peer->checked;
        report.doubt = peer->missed.doubt;
        report.heard = peer->report.doubt;
        report.checked = peer->checked;
        report.answered = peer->answered;
        send_report(node, peer, &report);
    }
}

/* --- Events --------------------------------------------------------------- */

void lags_wake(struct node *node)
{
    if (!node->states->lags.has_news) {
        node->states->lags.has_news = true;
        loop_wake(node->loop);
    }
}

void lags_turn(struct node *node)
{
    struct lags *lags = &node->states->lags;

    if (!lags->has_news &&
        (lags->awaited_order == 0 ||
         lags->awaited_order >= unconfirmed_first_order(node))) {
        return;
    }
    lags->has_news = false;
    lags->awaited_order = 0;
    /* A member that is still replaying its log may not know all of its states,
     * and would report too little lag. */
    if (node->is_ready) {
        for (size_t i = 0; i < MEMBERS_MAX; i++) {
            if (lags->peers[i].tracks) {
                send_batch(node, &lags->peers[i]);
            }
        }
        tell(node);
    }
    gates_turn(node);
}

/* A member of 0.13 can't check ids, so a read writes each state back to it. */
void lags_tick(struct node *node)
{
    for (size_t i = 1; i < MEMBERS_MAX; i++) {
        struct peer_lag *peer = &node->states->lags.peers[i];
        struct id_buf id;

        for (int n = 0; peer->is_known && !peer->tracks &&
                        n < BLIND_REPAIRS_MAX && unconfirmed_take_id(peer, &id);
             n++) {
            states_repair(node, id_buf_bytes(&id));
        }
    }
    node->states->lags.has_news = true;
    lags_turn(node);
}

void lags_member_up(struct node *node, const struct member *member)
{
    struct peer_lag *peer = unconfirmed_peer(node, member->id);

    peer = peer != NULL ? peer : unconfirmed_peer(node, 0);
    ensure(peer != NULL);
    unconfirmed_reset(node, peer, member->id);
}

/* What that member knew is lost. It may have coordinated writes that any other
 * member has missed, even one that has lost its own link to it earlier. */
void lags_member_down(struct node *node, const struct member *member)
{
    struct peer_lag *peer = unconfirmed_peer(node, member->id);

    if (peer != NULL && member != node->self) {
        unconfirmed_reset(node, peer, 0);
    }
    unconfirmed_doubt_all(node);
}
