/* SPDX-License-Identifier: Apache-2.0
 * Changes the cluster's configuration (registry/config_store.h). A command that
 * changes no value makes no revision. The result's `epoch` is the revision. */
#include "base/err.h"
#include "command/apply.h"

int apply_configure(struct apply *apply)
{
    const struct command_config *given = &apply->command->config;
    enum config_action action = (enum config_action)given->action;
    struct config_store *store = &apply->machine->config;
    struct buf patch;
    int rv;

    if (given->expected != COMMAND_ANY_REVISION &&
        given->expected != store->revision) {
        return ERR_STALE_VERSION;
    }
    if (store->revision == apply->index) {
        return ERR_BUSY; /* both changes would get the same revision */
    }
    buf_init(&patch, CONFIG_PATCH_SIZE_MAX);
    rv = config_store_plan(store, action, given->items, &patch);
    if (rv == 0 && patch.size > 0) {
        rv = config_store_change(store, buf_bytes(&patch),
                                 (struct config_change){
                                     .revision = apply->index,
                                     .time_ms = given->time_ms,
                                     .action = action,
                                 });
    }
    buf_close(&patch);
    apply->result->epoch = store->revision;
    return rv;
}
