/* SPDX-License-Identifier: Apache-2.0
 * Finds the modules whose work too often fails permanently. Such work leaves
 * nothing behind that a check could see, so the finding lasts for a fixed time,
 * which is long enough for an alert. */
#include "etf/match.h"
#include "node/server_modules/internal.h"

enum { WARNED_WINDOWS = 10 }; /* of `health_window_ms` */

static const char *const kinds[WORK_KINDS] = {"job", "cast", "task", "message"};

void given_up_take(struct node *node, struct module_row *row,
                   struct bytes outcomes)
{
    uint64_t until_ms = node->now_ms + (uint64_t)WARNED_WINDOWS *
                                           node->settings->health_window_ms;

    for (size_t i = 0; i < WORK_KINDS; i++) {
        struct module_work *work = &row->work[i];
        uint64_t succeeded;
        uint64_t failed;

        if (TERM_MATCH_TUPLE(term_get(outcomes, kinds[i]),
                             AS_U64_IN(&succeeded, 0, UINT32_MAX),
                             AS_U64_IN(&failed, 0, UINT32_MAX)) != 0) {
            continue;
        }
        if (outcomes_add(&work->latest, (uint32_t)succeeded,
                         (uint32_t)failed)) {
            work->alarming = work->latest;
            work->warn_until_ms = until_ms;
            row->kept_until_ms = until_ms;
        }
    }
}

bool server_modules_next_given_up(const struct node *node, size_t *position,
                                  struct given_up *ret_found)
{
    while (*position / WORK_KINDS < node->server_modules->count) {
        const struct module_row *row =
            node->server_modules->rows[*position / WORK_KINDS];
        size_t kind = (*position)++ % WORK_KINDS;
        const struct module_work *work = &row->work[kind];

        if (node->now_ms < work->warn_until_ms) {
            *ret_found =
                (struct given_up){.module = row->name,
                                  .kind = kinds[kind],
                                  .failed = outcomes_failed(&work->alarming),
                                  .count = work->alarming.count};
            return true;
        }
    }
    return false;
}
