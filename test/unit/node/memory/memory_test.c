/* SPDX-License-Identifier: Apache-2.0
 * What follows from a member's memory. The members read files that the test
 * writes in place of /proc and /sys. */
#include "node/consensus/consensus.h"
#include "node/memory/internal.h"
#include "unit/node/fixture.h"

#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MIB(count) ((uint64_t)(count) << 20)

enum { DEFAULT_SLEEPING = 50000, SMALL = 2 };

static char root[PATH_MAX / 2];

static void put_file(const char *name, const char *text)
{
    char path[PATH_MAX];
    char *end;
    FILE *file;

    (void)snprintf(path, sizeof(path), "%s/%s", root, name);
    end = strrchr(path, '/');
    *end = '\0';
    assert_ok(sys_make_dirs(path));
    *end = '/';
    file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void put_machine(unsigned total_mib, unsigned available_mib)
{
    char text[128];

    (void)snprintf(text, sizeof(text),
                   "MemTotal: %u kB\nMemFree: 1 kB\nMemAvailable: %u kB\n",
                   total_mib * 1024, available_mib * 1024);
    put_file("proc/meminfo", text);
}

/* Lets a member measure such a machine while it has more sleeping sandboxes. */
static void measure(struct node *node, unsigned total_mib,
                    unsigned available_mib, uint32_t sleeping)
{
    put_machine(total_mib, available_mib);
    node->memory->root = root;
    node->memory->due_ms = 0;
    node->machine.registry.sleeping_count += sleeping;
    memory_part.tick(node);
    node->machine.registry.sleeping_count -= sleeping;
}

static void assert_memory(uint64_t limit, uint64_t available)
{
    struct host_memory memory = host_memory_read(root);

    assert_int_equal(memory.limit, limit);
    assert_int_equal(memory.available, available);
}

static void the_lowest_limit_counts(void **state)
{
    (void)state;
    assert_memory(0, 0);
    put_machine(1024, 600);
    put_file("proc/self/cgroup", "0::/a/b/c\n");
    put_file("sys/fs/cgroup/a/b/c/memory.max", "max\n");
    assert_memory(MIB(1024), MIB(600));
    put_file("sys/fs/cgroup/a/memory.max", "9000\n");
    put_file("sys/fs/cgroup/a/b/memory.high", "4000\n");
    put_file("sys/fs/cgroup/a/b/memory.current", "3000\n");
    put_file("sys/fs/cgroup/a/b/memory.stat",
             "anon 1\ninactive_file 900\nactive_file 90\nslab_reclaimable 9\n");
    assert_memory(4000, 1999);
}

/* A container has its own group as the root, whatever its path is. */
static void a_container_with_version_1(void **state)
{
    (void)state;
    put_machine(1024, 600);
    put_file("proc/self/cgroup", "5:cpu:/x\n4:memory:/docker/1\n0::/\n");
    put_file("sys/fs/cgroup/memory/memory.limit_in_bytes",
             "9223372036854771712\n");
    assert_memory(MIB(1024), MIB(600));
    put_file("sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n");
    put_file("sys/fs/cgroup/memory/memory.usage_in_bytes", "4100\n");
    assert_memory(4000, 0);
    put_file("sys/fs/cgroup/memory/memory.kmem.usage_in_bytes", "200\n");
    put_file("sys/fs/cgroup/memory/memory.stat",
             "cache 1\nactive_file 7\ntotal_active_file 30\n");
    assert_memory(4000, 130);
}

static void the_log_follows_a_small_limit(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    measure(f->node, 256, 200, 0);
    assert_int_equal(node_snapshot_log_size(f->node), MIB(8));
    measure(f->node, 16, 8, 0);
    assert_int_equal(node_snapshot_log_size(f->node), MIB(1));
    measure(f->node, 384, 200, 0);
    assert_int_equal(node_snapshot_log_size(f->node), MIB(64));
}

static void only_a_shortage_evicts_early(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    await(f, f->node->self->is_expected);
    measure(f->node, 384, 1, 30000);
    assert_int_equal(node_sleeping_max(f->node), DEFAULT_SLEEPING);
    measure(f->node, 160, 33, 30000);
    assert_true(node_sleeping_max(f->node) > 30000);
    assert_false(memory_is_short(f->node));
    measure(f->node, 160, 28, 30000);
    assert_in_range(node_sleeping_max(f->node), 20000, 29999);
    assert_true(memory_is_short(f->node));
    measure(f->node, 160, 0, 10000);
    assert_int_equal(node_sleeping_max(f->node), 2000);
    measure(f->node, 160, 100, 2000);
    assert_int_equal(node_sleeping_max(f->node), DEFAULT_SLEEPING);
}

static void given_settings_win(void **state)
{
    struct fixture *f = *state;

    fixture_set(f, 0, "sleeping_max", "50000");
    fixture_set(f, 0, "snapshot_log_size", "64MiB");
    fixture_start(f, 0);
    await(f, f->node->self->is_expected);
    measure(f->node, 160, 0, 10000);
    assert_int_equal(node_sleeping_max(f->node), DEFAULT_SLEEPING);
    assert_int_equal(f->node->self->sleepers_fitting, DEFAULT_SLEEPING);
    assert_int_equal(node_snapshot_log_size(f->node), MIB(64));
}

static void the_smallest_member_counts_also_while_down(void **state)
{
    struct fixture *f = *state;
    const struct member *small;

    fixture_set(f, 1, "sleeping_max", "40000");
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    small = members_by_id(&f->node->members, f->members[SMALL].node->self->id);
    measure(f->members[SMALL].node, 160, 0, 0);
    await(f, node_sleeping_max(f->node) == 2000);
    await(f, members_by_id(&f->members[1].node->members, small->id)
                     ->sleepers_fitting == 2000);
    assert_int_equal(node_sleeping_max(f->members[1].node), 40000);
    assert_int_equal(node_snapshot_log_size(f->node), MIB(64));

    fixture_stop(f, SMALL);
    await(f, !small->is_up);
    f->node->memory->due_ms = 0;
    memory_part.tick(f->node);
    assert_int_equal(node_sleeping_max(f->node), 2000);
    fixture_start(f, SMALL);
    await(f, node_sleeping_max(f->node) == DEFAULT_SLEEPING);
}

static int remove_one(const char *path, const struct stat *status, int type,
                      struct FTW *position)
{
    (void)status;
    (void)type;
    (void)position;
    return remove(path);
}

static void make_root(void)
{
    const char *parent = getenv("TMPDIR");

    (void)snprintf(root, sizeof(root), "%s/quorate-memory-XXXXXX",
                   parent == NULL ? "/tmp" : parent);
    assert_non_null(mkdtemp(root));
}

static int one(void **state)
{
    make_root();
    return fixture_idle(state);
}

static int three(void **state)
{
    make_root();
    return fixture_three(state);
}

static int end(void **state)
{
    assert_int_equal(nftw(root, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
    return fixture_close(state);
}

int main(void)
{
#define TEST(name, set_up) cmocka_unit_test_setup_teardown(name, set_up, end)
    const struct CMUnitTest tests[] = {
        TEST(the_lowest_limit_counts, one),
        TEST(a_container_with_version_1, one),
        TEST(the_log_follows_a_small_limit, one),
        TEST(only_a_shortage_evicts_early, one),
        TEST(given_settings_win, one),
        TEST(the_smallest_member_counts_also_while_down, three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
