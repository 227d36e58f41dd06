/* SPDX-License-Identifier: Apache-2.0
 * Puts a question to workers, and collects their answers. */
#ifndef QUORATE_NODE_WORKERS_SURVEYS_H
#define QUORATE_NODE_WORKERS_SURVEYS_H

#include "base/attr.h"
#include "base/bytes.h"

#include <stdint.h>

struct node;
struct worker;

struct survey_config {
    const struct worker *worker; /* NULL: all that have a lease */
    struct bytes question;       /* raw; borrowed during surveys_start() */
    uint64_t deadline_ms;
    /* Called once for each worker, with a raw term, or with nothing if there is
     * no answer. Then done() is called. Both may come before surveys_start()
     * returns. */
    void (*answered)(struct node *node, void *user, struct bytes worker,
                     struct bytes answer);
    void (*done)(struct node *node, void *user);
    /* In place of done() when the member exits; may be NULL. */
    void (*discard)(void *user);
    void *user;
};

/* After an error no callback is called. */
int surveys_start(struct node *node,
                  const struct survey_config *config) MUST_USE;

#endif
