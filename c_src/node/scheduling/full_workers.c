/* SPDX-License-Identifier: Apache-2.0
 * A worker refuses to start a sandbox if it has no memory, CPU or slot left at
 * that moment (quorate_admission.erl). That is not a failure: the sandbox goes
 * to the next worker at once. The refusing worker is skipped for a second,
 * since it would refuse other sandboxes too. */
#include "etf/reader.h"
#include "io/sys.h"
#include "node/scheduling/internal.h"

enum {
    FULL_MS = 1000,
    REFUSALS_MAX = 8, /* in a row; then the sandbox waits */
    WAIT_MS = 5000,
};

/* Returns what the worker lacked, by {refused, What}; NULL for any other
 * reason. */
static const char *lack_of(struct bytes reason)
{
    static const char *const lacks[] = {"memory", "cpu", "sandboxes"};
    struct etf_reader reader = etf_reader_of(reason);

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "refused")) {
        return NULL;
    }
    for (size_t i = 0; i < sizeof(lacks) / sizeof(lacks[0]); i++) {
        if (etf_take_atom(&reader, lacks[i])) {
            return lacks[i];
        }
    }
    return NULL;
}

bool full_workers_note(struct node *node, struct sandbox_note *note,
                       struct worker *worker)
{
    struct worker_note *owner = worker_note(node, worker);
    const char *lack = lack_of(note->sandbox->reason);

    if (owner == NULL || lack == NULL) {
        return false;
    }
    if (consensus_is_leader(node) && owner->full_until_ms <= node->now_ms) {
        log_line(LOG_WARN, "worker_refuses", "worker=%.*s lacks=%s",
                 (int)worker->name.size, worker->name.data, lack);
    }
    owner->full_until_ms = node->now_ms + FULL_MS;
    registry_worker_changed(&node->machine.registry, worker);
    node->scheduling->refusals += consensus_is_leader(node);
    note->refusal_count++;
    if (note->refusal_count >= REFUSALS_MAX) {
        note->refusal_count = 0;
        note->place_after_ms = node->now_ms + WAIT_MS;
    }
    return true;
}
