/* SPDX-License-Identifier: Apache-2.0 */
#include "node/secret_files.h"

#include "base/crc32c.h"
#include "node/links/links.h"
#include "node/links/trust.h"
#include "node/monitoring/monitoring.h"

#include <stdio.h>
#include <sys/stat.h>

enum { POLL_MS = 1000, RETRY_MS = 60000 };

void secret_files_reload(struct node *node)
{
    links_reload_secrets(node);
    monitoring_reload_token(node);
    monitoring_reload_receivers(node);
}

/* Follows symbolic links, by which Kubernetes replaces the files of a secret.
 */
static uint32_t add_file(uint32_t sum, const char *path)
{
    struct stat file;

    if (path[0] != '\0' && stat(path, &file) == 0) {
        const uint64_t facts[] = {file.st_ino, (uint64_t)file.st_size,
                                  (uint64_t)file.st_ctim.tv_sec,
                                  (uint64_t)file.st_ctim.tv_nsec};

        return crc32c(sum, bytes_of(facts, sizeof(facts)));
    }
    return sum;
}

static uint32_t sum_of(const struct settings *settings)
{
    uint32_t sum = add_file(0, settings->tls_cert_file);

    sum = add_file(sum, settings->tls_key_file);
    sum = add_file(sum, settings->tls_ca_file);
    if (!settings->supervised) {
        return sum; /* the other files wait for SIGHUP */
    }
    sum = add_file(sum, settings->http_token_file);
    sum = add_file(sum, settings->alertmanager_url_file);
    sum = add_file(sum, settings->alert_webhook_url_file);
    sum = add_file(sum, settings->alert_slack_url_file);
    sum = add_file(sum, settings->alert_heartbeat_url_file);
    for (uint32_t i = 0; i < settings->peer_cookie_count; i++) {
        const char *file = settings->peer_cookies[i].file;
        char alternate[SETTINGS_PATH_SIZE_MAX + sizeof(SYS_ALTERNATE_SUFFIX)];

        (void)snprintf(alternate, sizeof(alternate), "%s" SYS_ALTERNATE_SUFFIX,
                       file);
        sum = add_file(add_file(sum, file), alternate);
    }
    return sum;
}

void secret_files_tick(struct node *node, struct secret_files *files)
{
    uint32_t sum;

    if (node->now_ms < files->due_ms) {
        return;
    }
    sum = sum_of(node->settings);
    if (files->due_ms == 0) {
        files->read = sum;
    } else if (sum != files->read && sum == files->seen) {
        /* Unchanged for a second, so that a key and its certificate fit. */
        files->read = sum;
        if (node->settings->supervised) {
            secret_files_reload(node);
        } else {
            links_reload_tls(node);
        }
    }
    if (!trust_has_refused_tls(node) || sum != files->seen) {
        files->retry_ms = node->now_ms + RETRY_MS;
    } else if (node->now_ms >= files->retry_ms) {
        /* A certificate may not have been valid yet. */
        files->retry_ms = node->now_ms + RETRY_MS;
        links_reload_tls(node);
    }
    files->seen = sum;
    files->due_ms = node->now_ms + POLL_MS;
}
