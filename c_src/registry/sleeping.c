/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/sleeping.h"

#include "base/ensure.h"
#include "base/err.h"
#include "registry/alarms.h"
#include "registry/iterator.h"
#include "registry/records.h"
#include "registry/relocations.h"
#include "registry/servers.h"
#include "registry/tables.h"
#include "registry/troubles.h"

int registry_fall_asleep(struct registry *registry, struct sandbox *sandbox)
{
    int rv = registry->relocation_count < REGISTRY_FALLING_ASLEEP_MAX
                 ? registry_relocate(registry, sandbox, NULL)
                 : ERR_LIMIT;

    sandbox->falls_asleep = rv == 0;
    return rv;
}

void registry_stay_awake(struct registry *registry, struct sandbox *sandbox)
{
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->falls_asleep = false;
}

void registry_queue_sleeper(struct registry *registry, struct sandbox *sandbox)
{
    list_remove(&sandbox->worker_link);
    list_append(&registry->sleepers, &sandbox->worker_link);
    sandbox->sleep_number = ++registry->sleep_number_last;
}

void registry_sleep(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->worker != NULL);
    registry_fail_sandbox(registry, sandbox);
    troubles_fall_asleep(registry, sandbox);
    sandbox->status = SANDBOX_SLEEPING;
    records_count_sleeper(registry, sandbox);
    registry_queue_sleeper(registry, sandbox);
    registry_recount_server(registry, sandbox);
}

void registry_sleep_imported(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->status == SANDBOX_FAILED);
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->status = SANDBOX_SLEEPING;
    records_count_sleeper(registry, sandbox);
    registry_queue_sleeper(registry, sandbox);
    registry_recount_server(registry, sandbox);
}

void registry_wake(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->status == SANDBOX_SLEEPING);
    registry_iterator_before_change(registry, &sandbox->item);
    alarms_forget(registry, sandbox);
    records_uncount_sleeper(registry, sandbox);
    list_remove(&sandbox->worker_link);
    sandbox->status = SANDBOX_FAILED;
    registry_recount_server(registry, sandbox);
    registry_revive_sandbox(registry, sandbox);
}
