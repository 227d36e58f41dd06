/* SPDX-License-Identifier: Apache-2.0
 * Reads from a stored value when its sleeping sandbox has to wake. After a
 * restore or a recovery the value may have other timers than the log knows of.
 * Only a chain has timers, in each of its records (versions). The alarm is the
 * earliest timer of the newest record, but it is "at once" if
 *
 *   - the chain can't be read, so that an owner has to find out,
 *   - a rollback affects the newest record (may_go_back()), or
 *   - the outbox has work, and no owner has seen the restore or recovery yet.
 *
 * To fold a record is to compute its state and timers from the chain's patches.
 * That runs in the event loop here, so big chains are not folded. */
#include "base/ensure.h"
#include "base/err.h"
#include "etf/reader.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/outbox.h"
#include "registry/releases.h"
#include "state/timers.h"

enum { WORK_MAX = 512 * 1024 }; /* bytes that a fold may copy */

/* Returns whether a deployment wrote the newest record, and a rollback has
 * dropped or may drop its writes, which brings back the timers of an earlier
 * record. A rollback wakes only the sandboxes that the registry has under that
 * deployment. Any other sandbox has to get an owner now. */
static bool may_go_back(const struct node *node, const struct sandbox *sandbox,
                        const struct chain_record *newest)
{
    const struct deployment *deployment =
        releases_deployment(&node->machine.registry, newest->deployment);

    return deployment != NULL && sandbox->deployment != newest->deployment &&
           (deployment->phase == DEPLOYMENT_OPEN ||
            deployment->phase == DEPLOYMENT_REVERTED);
}

/* Returns the time from which a restored server's `delete_after` counts again:
 * the end of the restore. During the restore it is the present, so the alarm
 * may be early; the owner knows the right time. A takeover is no restore. */
static uint64_t restored_ms(const struct node *node)
{
    return mode_is_restoring(&node->machine) &&
                   !(mode_is_adopting(&node->machine) &&
                     mode_is_successor(&node->machine))
               ? sys_wall_ms()
               : node->machine.backups.restored_ms;
}

static bool is_small(const struct chain *chain)
{
    ensure(chain->count > 0);
    return chain_work(chain, chain->count - 1) <= WORK_MAX;
}

/* Reads the timers, with `delete_after` corrected for a restore. If the chain
 * is too big or that fails, takes the time in the record's head, which is not
 * corrected, and too early at worst. */
static uint64_t earliest_timer_ms(const struct node *node,
                                  const struct chain *chain)
{
    const struct chain_record *newest = &chain->records[chain->count - 1];
    struct returned_timers read;
    struct bytes timers;
    struct buf single;
    int rv = ERR_LIMIT;

    buf_init(&single, CHAIN_SINGLE_SIZE_MAX);
    if (is_small(chain)) {
        rv = timers_read_newest(chain, restored_ms(node), &single, &timers,
                                &read);
    }
    buf_close(&single);
    if (rv == 0) {
        return read.earliest_ms;
    }
    return newest->timer_ms <= INT64_MAX ? newest->timer_ms
                                         : STATES_ALARM_AT_ONCE;
}

/* Returns the newest state as a raw term in `single`; empty if it can't be
 * read. */
static struct bytes fold_state(const struct chain *chain, struct buf *single)
{
    const struct chain_record *newest = &chain->records[chain->count - 1];
    const struct etf_limits limits = etf_limits_default(newest->state_size);
    struct bytes state;
    size_t size = 0;

    ensure(newest->state_size > 0);
    if (!is_small(chain) ||
        chain_extract(chain, chain->count - 1, single) != 0) {
        return bytes_of(NULL, 0);
    }
    /* `single` ends with the state and the timers. The state's version byte is
     * skipped. */
    state = bytes_of(single->data + single->size - newest->timers_size -
                         newest->state_size + 1,
                     newest->state_size - 1);
    return etf_validate(state, &limits, &size) == 0 && size == state.size
               ? state
               : bytes_of(NULL, 0);
}

static struct states_alarm read_chain(const struct node *node,
                                      const struct sandbox *sandbox,
                                      const struct chain *chain)
{
    const struct chain_record *newest = &chain->records[chain->count - 1];
    struct states_alarm alarm = {.at_ms = earliest_timer_ms(node, chain)};

    if (may_go_back(node, sandbox, newest)) {
        alarm.at_ms = STATES_ALARM_AT_ONCE;
    }
    if (options_have_outbox(sandbox->options) && newest->state_size > 0) {
        struct buf single;
        struct bytes state;

        buf_init(&single, CHAIN_SINGLE_SIZE_MAX);
        state = fold_state(chain, &single);
        /* A state that can't be read counts as having work. The outbox awaits
         * an owner if the options name a restore or a recovery that the stored
         * outbox has not recorded yet. */
        alarm.has_outbox_work = !outbox_is_idle(state);
        if (alarm.has_outbox_work &&
            outbox_awaits_owner(sandbox->options, state)) {
            alarm.at_ms = STATES_ALARM_AT_ONCE;
        }
        buf_close(&single);
    }
    return alarm;
}

struct states_alarm states_read_alarm(const struct node *node,
                                      const struct sandbox *sandbox,
                                      struct bytes value)
{
    struct states_alarm alarm = {.at_ms = STATES_ALARM_AT_ONCE,
                                 .has_outbox_work = true};
    struct chain chain = {0};

    if (!chain_is(value)) {
        return (struct states_alarm){.at_ms = 0};
    }
    if (chain_read(value, &chain) == 0) {
        alarm = read_chain(node, sandbox, &chain);
    }
    chain_close(&chain);
    return alarm;
}

bool states_alarm_is_earlier(struct states_alarm read, uint64_t known_ms)
{
    return read.at_ms != 0 && (known_ms == 0 || read.at_ms < known_ms);
}
