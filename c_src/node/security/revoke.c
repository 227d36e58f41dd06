/* SPDX-License-Identifier: Apache-2.0
 * security:revoke and security:disconnect_stale. Both cut links, so both first
 * ask the voters for the credentials that they have loaded, and go ahead only
 * if a majority could link again. The certificates on the open links would not
 * tell that: after a renewal they are the old ones. */
#include "api/results.h"
#include "api/serials.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "io/tls.h"
#include "node/links/trust.h"
#include "node/security/internal.h"

/* The answers must pass the stale links first. */
enum { DISCONNECT_DELAY_MS = 1000 };

/* --- The majority --------------------------------------------------------- */

/* Returns whether a member could not link to this member again. */
static bool is_shut_out(const struct node *node, const struct survey_row *row,
                        const struct revocations *revoked)
{
    const struct tls *tls = links_tls(node);
    struct bytes authority = facts_text(row->term, "authority");
    char text[TLS_AUTHORITY_SIZE] = "";

    if (facts_are_revoked(row->term, revoked) ||
        facts_cookie_differs(node, row)) {
        return true;
    }
    if (tls == NULL || authority.size != sizeof(text) - 1) {
        return false;
    }
    memcpy(text, authority.data, authority.size);
    return !tls_trusts(tls, text) ||
           !facts_trust(row->term,
                        bytes_of_string(tls_own_identity(tls)->authority)) ||
           term_get_u64(row->term, "expires") < sys_wall_s();
}

struct tally {
    uint32_t voters;     /* that remain */
    uint32_t old_voters; /* the same, during a change of the membership */
    uint32_t shut_out;
};

/* `lost` gets the other voters as the elements of a list; it may be NULL. */
static struct tally count_voters(const struct node *node,
                                 const struct survey *survey,
                                 const struct revocations *revoked,
                                 struct buf *lost)
{
    struct tally tally = {0};
    struct survey_row row;

    for (size_t position = 0; survey_next(survey, &position, &row);) {
        const struct member *member = members_by_name(&node->members, row.name);
        uint32_t roles =
            member == NULL || !row.is_member
                ? 0
                : membership_roles(consensus_membership(node), member->id);

        if ((roles & ROLES_VOTING) == 0) {
            continue;
        }
        if (row.term.size > 0 && !is_shut_out(node, &row, revoked)) {
            tally.voters += (roles & ROLE_VOTER) != 0;
            tally.old_voters += (roles & ROLE_VOTER_OLD) != 0;
            continue;
        }
        tally.shut_out += row.term.size > 0;
        if (lost != NULL) {
            results_put_node(term_cons(lost), row.name);
        }
    }
    return tally;
}

static bool is_majority(const struct node *node, struct tally tally)
{
    const struct membership *membership = consensus_membership(node);

    return tally.voters > membership->voter_count / 2 &&
           (!membership_is_joint(membership) ||
            tally.old_voters > membership->voter_old_count / 2);
}

/* Answers the request, unless a majority remains. */
static bool refuses(struct node *node, struct request *request,
                    const struct survey *survey,
                    const struct revocations *revoked)
{
    struct tally tally = count_voters(node, survey, revoked, NULL);
    struct buf *result;

    if (is_majority(node, tally)) {
        return false;
    }
    if (tally.shut_out == 0) {
        request_fail(node, request, ERR_NO_QUORUM);
        return true;
    }
    result = result_begin(node);
    results_begin_error(result, "would_lose_majority");
    (void)count_voters(node, survey, revoked, result);
    etf_put_nil(result);
    request_finish(node, request);
    return true;
}

/* --- Revoking ------------------------------------------------------------- */

/* Returns the entries of a call, and the list that would result. The caller
 * closes both, also after an error. */
static int plan(const struct node *node, const struct request *request,
                struct buf *entries, struct revocations *next,
                uint64_t *ret_time_s)
{
    int rv;

    *next = (struct revocations){0};
    buf_init(entries, REVOCATIONS_SIZE_MAX);
    rv = serials_read(request->api.meta, entries);
    rv = rv != 0 ? rv : buf_error(entries);
    rv = rv != 0 ? rv
                 : revocations_add(
                       next, revocations_bytes(&node->machine.revocations), 0);
    *ret_time_s = sys_wall_s();
    rv = rv != 0 ? rv : revocations_add(next, buf_bytes(entries), *ret_time_s);
    if (rv == ERR_LIMIT && next->count > 0) {
        /* In a full list, no entry outlasts its certificate. */
        *ret_time_s += REVOCATION_KEPT_S;
        rv = revocations_add(next, buf_bytes(entries), *ret_time_s);
    }
    return rv;
}

/* A frozen member must not delay a revocation. */
static bool keeps_majority(struct node *node, const struct request *request,
                           const struct survey *survey)
{
    struct revocations next;
    struct buf entries;
    uint64_t time_s;
    bool keeps = plan(node, request, &entries, &next, &time_s) == 0 &&
                 is_majority(node, count_voters(node, survey, &next, NULL));

    revocations_close(&next);
    buf_close(&entries);
    return keeps;
}

static void propose(struct node *node, struct request *request,
                    const struct survey *survey)
{
    struct security_part *part = node->security;
    struct revocations next;
    struct buf entries;
    uint64_t time_s;
    int rv;

    /* Two revocations may each leave a majority, and none together. */
    if (!consensus_is_leader(node) ||
        survey_term(survey) != consensus_term(node) ||
        (part->proposed_term == consensus_term(node) &&
         part->proposed_index > node->machine.applied_index)) {
        request_again(node, request);
        return;
    }
    rv = plan(node, request, &entries, &next, &time_s);
    if (rv != 0) {
        request_fail(node, request, rv);
    } else if (!refuses(node, request, survey, &next)) {
        request_propose(
            node, request,
            &(struct command){.type = COMMAND_REVOKE,
                              .revocation = {.time_s = time_s,
                                             .entries = buf_bytes(&entries)}},
            request_acknowledge);
        part->proposed_term = consensus_term(node);
        part->proposed_index = consensus_settle(node);
    }
    revocations_close(&next);
    buf_close(&entries);
}

/* After a read, the revocations of earlier leaders are applied. */
static void ask_voters(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {.question = "facts",
                                             .asks_members = true,
                                             .is_enough = keeps_majority,
                                             .done = propose};

    inquiry_start(node, request, &kind, bytes_of(NULL, 0));
}

static void put_revoked(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    (void)api;
    revoke_enforce(node);
    serials_put(result, revocations_bytes(trust_revoked(node)));
}

void revoke_enforce(struct node *node)
{
    const struct revocations *logged = &node->machine.revocations;
    struct security_part *part = node->security;

    if ((logged->sum != part->logged_sum ||
         logged->count != part->logged_count) &&
        trust_add(node, logged) == 0) {
        part->logged_sum = logged->sum;
        part->logged_count = logged->count;
        part->leave_ms =
            trust_is_own_revoked(node) ? node->now_ms + DISCONNECT_DELAY_MS : 0;
    }
    if (part->leave_ms != 0 && node->now_ms >= part->leave_ms) {
        part->leave_ms = 0;
        if (trust_is_own_revoked(node)) {
            trust_cut_all(node);
        }
    }
    if (part->disconnect_ms != 0 && node->now_ms >= part->disconnect_ms) {
        part->disconnect_ms = 0;
        trust_cut_stale(node);
    }
}

/* --- Stale links ---------------------------------------------------------- */

void revoke_plan_disconnect(struct node *node, struct buf *term)
{
    uint32_t count = trust_count_links(node).stale;

    if (node->security->disconnect_ms == 0) {
        node->security->disconnect_ms = node->now_ms + DISCONNECT_DELAY_MS;
    }
    log_line(LOG_INFO, "stale_links_cut", "links=%u", (unsigned)count);
    etf_put_u64(term, count);
}

static void report_cuts(struct node *node, struct request *request,
                        const struct survey *survey)
{
    struct buf *result = result_begin(node);
    struct survey_row row;
    uint64_t total = 0;
    struct term_map map = term_map_begin(result);

    pair_key(&map, "unchecked");
    for (size_t position = 0; survey_next(survey, &position, &row);) {
        uint64_t count;

        if (row.term.size > 0 && TERM_MATCH(row.term, AS_U64(&count)) == 0) {
            total += (uint32_t)count;
        } else {
            results_put_node(term_cons(result), row.name);
        }
    }
    etf_put_nil(result);
    pair_u64(&map, "stale_links", total);
    request_finish(node, request);
}

static void disconnect(struct node *node, struct request *request,
                       const struct survey *survey)
{
    static const struct inquiry_kind kind = {.question = "disconnect",
                                             .asks_members = true,
                                             .asks_workers = true,
                                             .done = report_cuts};

    if (!refuses(node, request, survey, trust_revoked(node))) {
        inquiry_start(node, request, &kind, bytes_of(NULL, 0));
    }
}

static void start_disconnect(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {
        .question = "facts", .asks_members = true, .done = disconnect};

    inquiry_start(node, request, &kind, bytes_of(NULL, 0));
}

const struct handler revoke_handlers[] = {
    {.type = API_SECURITY_REVOKE,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = ask_voters},
    {.type = API_SECURITY_REVOKED, .answer = put_revoked},
    {.type = API_SECURITY_DISCONNECT, .start = start_disconnect},
    {0},
};
