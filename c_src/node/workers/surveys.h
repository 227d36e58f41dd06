/* SPDX-License-Identifier: Apache-2.0
 * Puts a question to workers or members, and collects their answers. */
#ifndef QUORATE_NODE_WORKERS_SURVEYS_H
#define QUORATE_NODE_WORKERS_SURVEYS_H

#include "etf/build.h"

#include <stdint.h>

struct link;
struct member;
struct node;
struct request;
struct survey;
struct worker;

/* How members are asked. */
struct survey_members {
    const char *kind; /* of the message */
    /* Returns NULL for a member that can't answer, or no longer can. */
    struct link *(*link_to)(const struct node *node,
                            const struct member *member, void *user);
};

/* Terms are borrowed until the survey has started. Callbacks may come before
 * that. */
struct survey_config {
    struct term_value question;  /* for workers */
    const struct worker *worker; /* NULL: all that have a lease */
    bool omits_workers;
    const struct survey_members *members; /* NULL: none is asked */
    /* A tuple, sent with the survey's number before its elements. */
    struct term_value member_question;
    const struct buf *own_answer; /* of this member, or NULL */
    uint64_t deadline_ms;
    size_t answer_size_max; /* a longer answer counts as none; 0: no limit */
    /* Counts surveys that their caller limits; NULL: the common limit applies.
     */
    size_t *count;

    /* For surveys_start(). Called once for each node, with a raw term, or with
     * nothing if there is no answer; may be NULL. Then done() is called. */
    void (*answered)(struct node *node, void *user, struct bytes name,
                     struct bytes answer);
    void (*done)(struct node *node, void *user);
    /* In place of done() when the member exits; may be NULL. */
    void (*discard)(void *user);
    void *user;

    /* For surveys_answer(). Returns whether the rows so far are enough; may be
     * NULL. */
    bool (*is_enough)(struct node *node, const struct request *request,
                      const struct survey *survey);
    /* Called once, unless the request has ended. */
    void (*report)(struct node *node, struct request *request,
                   const struct survey *survey);
};

/* After an error no callback is called. */
[[nodiscard]] int surveys_start(struct node *node,
                                const struct survey_config *config);

/* Starts a survey that keeps the answers as rows for a request. Fails the
 * request after an error. */
void surveys_answer(struct node *node, struct request *request,
                    const struct survey_config *config);

/* Takes the answer that a member has sent for the survey with this number. */
void surveys_member_answer(struct node *node, const struct survey_members *kind,
                           const struct link *link, uint64_t number,
                           struct bytes answer);

/* The answer of one node. */
struct survey_row {
    bool is_member;
    struct bytes name;
    struct bytes term; /* raw and untrusted; empty: no answer */
};

/* Iterates over the rows; `position` begins with 0. */
bool survey_next(const struct survey *survey, size_t *position,
                 struct survey_row *ret_row);
/* Returns this member's Raft term at the start. */
uint64_t survey_term(const struct survey *survey);

#endif
