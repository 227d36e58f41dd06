/* SPDX-License-Identifier: Apache-2.0
 * The only member of another cluster, which uses the same database. It has no
 * workers and no faults of its own, and only the operator calls it. */
#include "base/ensure.h"
#include "io/sys.h"
#include "node/internal.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/system/system.h"

static struct host *const stranger = &world.hosts[STRANGER];
static bool in_release;

static void set(const char *name, const char *value)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    ensure(settings_set(&stranger->settings, SETTINGS_FLAG,
                        bytes_of_string(name), bytes_of_string(value),
                        &error) == 0);
    buf_close(&error);
}

static void turn(void *arg)
{
    member_turn((struct node *)arg);
}

static void open_member(void)
{
    struct buf error;

    world.current = stranger;
    stranger->due_ms = 0;
    stranger->has_ended = false;
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    /* Only an embedded member may have `postgres_failover`. */
    stranger->settings.supervised = stranger->settings.postgres_failover;
    ensure(settings_check(&stranger->settings, &error) == 0);
    stranger->settings.supervised = false;
    stranger->node = member_new(&stranger->settings);
    ensure(stranger->node != NULL);
    if (member_open(stranger->node, turn, &error) != 0) {
        world_fail("refused start", "%s doesn't start: %.*s", stranger->name,
                   (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
    stranger->node->in_release = in_release;
}

static void close_member(void)
{
    world.current = stranger;
    member_close(stranger->node);
    disk_release(stranger->disk);
    stranger->node = NULL;
}

/* The id of a cluster can follow from its founder's name, so each has its own.
 */
void stranger_start(const struct stranger *setup)
{
    static unsigned count;
    const char *url = setup->url != NULL ? setup->url : DATABASE_URL;
    char text[NAME_SIZE];

    (void)snprintf(stranger->name, NAME_SIZE, "s%u@sim", ++count);
    trace("%s starts as `%s`, at %s", stranger->name, setup->cluster, url);
    world.current = &world.observer;
    (void)snprintf(text, sizeof(text), "url%u", count);
    ensure(sys_create_file(text, bytes_of_string(url)) == 0);
    in_release = setup->in_release;
    settings_init(&stranger->settings);
    set("name", stranger->name);
    set("data_dir", stranger->name);
    set("cookie_file", "cookie");
    set("listen", "127.0.0.1:9000");
    set("epmd", "false");
    set("found", "true");
    set("state_map_size", "16MiB");
    set("ownership_journal_size", "0");
    set("postgres_url_file", text);
    set("state_store", "postgres");
    set("postgres_cluster", setup->cluster);
    set("postgres_durability",
        world.shape.db_standby == STANDBY_OF_SERVICE ? "service" : "server");
    if (setup->takes_over) {
        (void)snprintf(text, sizeof(text), "%u", world.shape.adopt_after_ms);
        set("adopt_after_ms", text);
    }
    if (setup->takes_over && world_has_failover()) {
        set("postgres_failover", "true");
        set("voters", "3");
    }
    open_member();
}

void stranger_step(void)
{
    if (stranger->node == NULL) {
        return;
    }
    world.current = stranger;
    loop_step(stranger->node->loop);
    ensure(disk_step(stranger->disk));
    if (stranger->has_ended) {
        if (!stranger->node->begins_anew) {
            world_fail("exit", "%s exits with %d, although nobody stops it",
                       stranger->name, stranger->node->exit_code);
        }
        close_member();
        open_member();
    }
}

void stranger_stop(void)
{
    trace("%s is gone, with its disk", stranger->name);
    disk_crash(stranger->disk, 0);
    close_member();
    disk_wipe(stranger->disk);
    disk_close_files(stranger->disk);
}

const struct caller *stranger_ask(const char *function, const char *arguments,
                                  uint64_t patience_ms)
{
    const uint64_t until_ms = world.now_ms + patience_ms;
    const struct caller *caller = operator_ask(stranger, function, arguments);

    while (caller_is_unclear(caller) && world.now_ms < until_ms) {
        operator_pause("another cluster");
        caller = operator_ask(stranger, function, arguments);
    }
    return caller;
}
