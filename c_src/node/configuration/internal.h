/* SPDX-License-Identifier: Apache-2.0
 * Private to node/configuration/. */
#ifndef QUORATE_NODE_CONFIGURATION_INTERNAL_H
#define QUORATE_NODE_CONFIGURATION_INTERNAL_H

#include "etf/build.h"
#include "node/calls/requests.h"
#include "node/configuration/configuration.h"

struct configuration_part {
    uint64_t followed;    /* the revision of node->cluster_settings */
    struct list watchers; /* struct request, by queue */
    uint64_t refused;     /* changes, by validation on workers */
};

extern const struct handler config_read_handlers[];
extern const struct handler config_change_handlers[];
extern const struct handler config_report_handlers[];

/* --- input.c: after ERR_BADARG `answer` has the whole {error, Reason} ------
 */

/* A key or a label; it must not be copied. */
struct config_text {
    struct bytes bytes;
    uint8_t room[CONFIG_KEY_SIZE_MAX];
};

[[nodiscard]] int config_input_key(struct bytes raw,
                                   struct config_text *ret_key,
                                   struct buf *answer);
/* The label is empty if `raw` is. */
[[nodiscard]] int config_input_label(struct bytes raw,
                                     struct config_text *ret_label,
                                     struct buf *answer);

/* Sets `ret_table`, which the caller closes, to the table of a revision, or of
 * `current`. */
[[nodiscard]] int config_input_revision(const struct node *node,
                                        struct bytes raw, struct buf *ret_table,
                                        struct buf *answer);

/* Appends the patch of `set` or `delete`. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int config_input_patch(struct node *node,
                                     const struct api_request *api,
                                     struct buf *patch, struct buf *answer);

/* Appends the table of another cluster, after checking its terms. */
[[nodiscard]] int config_input_table(struct node *node, struct bytes raw,
                                     struct buf *table, struct buf *answer);

/* --- reads.c -------------------------------------------------------------- */

void config_answer_watchers(struct node *node);

/* --- inquiries.c ---------------------------------------------------------- */

enum config_status {
    CONFIG_APPLIED,
    CONFIG_REFUSED,
    CONFIG_APPLYING,
    CONFIG_SILENT,
};

struct config_reply {
    uint8_t name[REGISTRY_NODE_SIZE_MAX];
    size_t name_size;
    enum config_status status;
    uint64_t revision;    /* that the worker has applied */
    struct bytes reasons; /* raw [{Module, Reason}]; owned; or empty */
};

struct config_inquiry {
    uint64_t request; /* its number; it may be gone */
    /* Called if the request still exists; the inquiry is freed afterwards. */
    void (*done)(struct node *node, struct request *request,
                 const struct config_inquiry *inquiry);
    uint64_t revision; /* that the question is about */
    bool is_changed;   /* the request has made that revision */
    struct buf items;  /* of the change that is being validated; owned */
    size_t count;
    struct config_reply *replies; /* sorted by name for done() */
};

/* Puts a question to all workers. Takes `inquiry.items`. After an error the
 * request has failed. */
void config_inquire(struct node *node, struct request *request,
                    struct config_inquiry inquiry, struct term_value question,
                    uint64_t wait_ms);

/* Returns how long a request may wait for workers, and still answer in time. */
uint64_t config_time_left_ms(const struct node *node,
                             const struct request *request);

size_t config_count_replies(const struct config_inquiry *inquiry,
                            enum config_status status);

/* Appends [#{worker, module, reason}]. */
void config_put_reasons(struct buf *answer,
                        const struct config_inquiry *inquiry);

/* --- reports.c ------------------------------------------------------------ */

/* Waits until the workers have applied a revision, and answers the request. */
void config_report(struct node *node, struct request *request,
                   uint64_t revision, bool is_changed);

#endif
