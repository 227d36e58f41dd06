/* SPDX-License-Identifier: Apache-2.0
 * Private to node/security/. */
#ifndef QUORATE_NODE_SECURITY_INTERNAL_H
#define QUORATE_NODE_SECURITY_INTERNAL_H

#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/workers/surveys.h"
#include "security/revocations.h"

struct security_part {
    size_t inquiry_count;
    uint32_t logged_sum; /* of the log's revocations, as last enforced */
    uint32_t logged_count;
    /* The last revocation that this member has proposed. */
    uint64_t proposed_index;
    uint64_t proposed_term;
    uint64_t disconnect_ms; /* when to cut the stale links; 0: never */
    uint64_t leave_ms;      /* when to cut all links; 0: never */
    bool had_updates; /* agents.c: there was something to tell at the last tick
                       */
};

/* --- inquiry.c ------------------------------------------------------------ */

struct inquiry_kind {
    const char *question;
    bool asks_members;
    bool asks_workers;
    /* Returns whether the answers so far are enough; may be NULL. */
    bool (*is_enough)(struct node *node, const struct request *request,
                      const struct survey *survey);
    /* Called once, unless the request has ended. */
    void (*done)(struct node *node, struct request *request,
                 const struct survey *survey);
};

/* Asks {Question, Argument}; the argument is a raw term, or empty. Fails the
 * request after an error. */
void inquiry_start(struct node *node, struct request *request,
                   const struct inquiry_kind *kind, struct bytes argument);

extern const struct member_message inquiry_messages[];

/* --- facts.c -------------------------------------------------------------- */

/* Appends this member's facts, a map. Its cookies are those for the member that
 * asks. */
void facts_put(struct node *node, struct bytes asker, struct buf *term);

/* Read a value of such a map. Anything unexpected counts as empty, 0 or false.
 * A text is a binary, or an atom other than `undefined`. */
struct bytes facts_text(struct bytes facts, const char *key);
/* Returns whether a raw list of binaries has this text. */
bool facts_list_has(struct bytes list, struct bytes text);
bool facts_are(struct bytes facts, const char *key);

bool facts_trust(struct bytes facts, struct bytes authority);
bool facts_are_revoked(struct bytes facts, const struct revocations *revoked);
/* Returns whether the node has no cookie that this member accepts from it. */
bool facts_cookie_differs(const struct node *node,
                          const struct survey_row *row);

extern const struct handler facts_handlers[];

/* --- The other files ------------------------------------------------------ */

extern const struct handler security_check_handlers[];

/* Appends what the node of that name has proved to this member. */
void proofs_put(const struct node *node, struct bytes name, struct buf *term);
extern const struct handler proofs_handlers[];

/* Appends the links to the nodes or serial numbers in a raw list. */
void certificates_put(const struct node *node, struct bytes wanted,
                      struct buf *term);
extern const struct handler certificates_handlers[];

/* Enforces new revocations of the log, and cuts stale links when it is due. */
void revoke_enforce(struct node *node);
/* Plans the cut of the stale links, and appends their number. */
void revoke_plan_disconnect(struct node *node, struct buf *term);
extern const struct handler revoke_handlers[];

/* Tells the attached agents what has changed. */
void security_tell_agents(struct node *node);
void security_event(struct node *node, const struct command_event *event);
extern const struct handler security_agent_handlers[];

#endif
