/* SPDX-License-Identifier: Apache-2.0
 * Logs failed starts. The id is quoted, so quotes in it are replaced. */
#include "node/sandboxes/internal.h"

#include <stdio.h>

void failures_log(const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;
    struct bytes worker =
        event->worker == NULL ? bytes_of(NULL, 0) : event->worker->name;
    char id[REGISTRY_ID_SIZE_MAX] = {0};
    char about[REGISTRY_ID_SIZE_MAX + REGISTRY_NODE_SIZE_MAX + 80];

    for (size_t i = 0; i < sandbox->id.size; i++) {
        id[i] = (char)(sandbox->id.data[i] == '"' ? '?' : sandbox->id.data[i]);
    }
    (void)snprintf(about, sizeof(about),
                   "id=\"%.*s\" epoch=%llu worker=%.*s failures=%u",
                   (int)sandbox->id.size, id,
                   (unsigned long long)sandbox->epoch, (int)worker.size,
                   (const char *)worker.data, (unsigned)sandbox->failures);
    if (sandbox->status == SANDBOX_FAILED) {
        log_line(LOG_ERROR, "sandbox_failed", "%s", about);
    } else {
        log_line(LOG_WARN, "sandbox_start_failed", "%s", about);
    }
}
