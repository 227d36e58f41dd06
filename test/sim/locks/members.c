/* SPDX-License-Identifier: Apache-2.0
 * Members as `quorate start` runs them, on real files. A crash loses their
 * memory and their links, but no write that has reached a thread. */
#include "base/ensure.h"
#include "io/sys.h"
#include "node/internal.h"
#include "sim/locks/world.h"

#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static void set(struct host *host, const char *name, const char *format, ...)
    PRINTF_LIKE(3, 4);

static void set(struct host *host, const char *name, const char *format, ...)
{
    char value[PATH_MAX];
    struct buf error;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(value, sizeof(value), format, args);
    va_end(args);
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (settings_set(&host->settings, SETTINGS_FLAG, bytes_of_string(name),
                     bytes_of_string(value), &error) != 0) {
        world_fail("%.*s", (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
}

static void configure(struct host *host, const char *dir)
{
    settings_init(&host->settings);
    set(host, "name", "%s", host->name);
    set(host, "data_dir", "%s/%s", dir, host->name);
    set(host, "cookie_file", "%s/cookie", dir);
    set(host, "listen", "127.0.0.1:9000");
    set(host, "epmd", "false");
    set(host, "log_level", "%s", world.is_traced ? "info" : "error");
    set(host, "state_map_size", "16MiB");
    set(host, "snapshot_log_size", "1MiB");
    set(host, "ownership_journal_size", "0");
    set(host, "election_timeout_ms", "200");
    set(host, "heartbeat_interval_ms", "40");
    if (world.seed % 3 == 2) {
        set(host, "sleeping_max", "0"); /* unlocked ids are evicted at once */
    }
    for (size_t i = 0; i < MEMBERS; i++) {
        set(host, "member", "%s=127.0.0.1:9000", world.hosts[i].name);
    }
}

static void turn(void *arg)
{
    member_turn((struct node *)arg);
}

static void start(struct host *host)
{
    struct buf error;

    trace("%s starts", host->name);
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (settings_check(&host->settings, &error) != 0 ||
        (host->node = member_new(&host->settings)) == NULL ||
        member_open(host->node, turn, &error) != 0) {
        world_fail("%s doesn't start: %.*s", host->name, (int)error.size,
                   (const char *)error.data);
    }
    buf_close(&error);
}

void members_begin(const char *dir)
{
    char path[PATH_MAX];
    int fd;

    ensure(mkdir(dir, 0700) == 0);
    (void)snprintf(path, sizeof(path), "%s/cookie", dir);
    fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    ensure(write(fd, "secret\n", 7) == 7 && close(fd) == 0);
    for (size_t i = 0; i < MEMBERS; i++) {
        member_crash(&world.hosts[i], 0);
        configure(&world.hosts[i], dir);
    }
}

void member_crash(struct host *host, uint64_t down_ms)
{
    if (host->node != NULL) {
        trace("%s crashes", host->name);
        world.current = host;
        member_close(host->node);
        host->node = NULL;
    }
    host->down_until_ms = world.now_ms + down_ms;
    host->frozen_until_ms = 0;
}

void members_step(void)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        struct host *host = &world.hosts[i];

        world.current = host;
        if (host->node == NULL && world.now_ms >= host->down_until_ms) {
            start(host);
        }
        if (host->node != NULL && world.now_ms >= host->frozen_until_ms) {
            loop_step(host->node->loop);
        }
    }
}

struct host *members_leader(void)
{
    struct host *leader = NULL;

    for (size_t i = 0; i < MEMBERS; i++) {
        const struct node *node = world.hosts[i].node;

        if (node != NULL && consensus_is_leader(node) &&
            (leader == NULL ||
             consensus_term(node) > consensus_term(leader->node))) {
            leader = &world.hosts[i];
        }
    }
    return leader;
}

struct host *members_doubtful_leader(void)
{
    const struct host *newest = members_leader();

    for (size_t i = 0; i < MEMBERS; i++) {
        struct host *host = &world.hosts[i];

        if (host->node != NULL && consensus_is_leader(host->node) &&
            (host != newest || world.now_ms < host->frozen_until_ms)) {
            return host;
        }
    }
    return NULL;
}
