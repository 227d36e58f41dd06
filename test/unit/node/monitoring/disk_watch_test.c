/* SPDX-License-Identifier: Apache-2.0
 * What counts as a missing data directory. failed_disk_SUITE has the effects.
 */
#include "node/monitoring/internal.h"
#include "unit/node/fixture.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_SIZE = PATH_MAX + 64 };

/* Also begins the next round at once. */
static bool is_missing(struct node *node, const char *name)
{
    struct disk_watch *watch = &node->monitoring->watch;

    dir_probe_begin(watch->probe, false, (struct dir_probe_log){.segment = 1});
    return strcmp(watch->found.missing, name) == 0;
}

static void hide_and_return(struct fixture *f, const char *dir,
                            const char *name)
{
    char path[PATH_SIZE];
    char away[PATH_SIZE];

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    (void)snprintf(away, sizeof(away), "%s/away", dir);
    assert_int_equal(rename(path, away), 0);
    await(f, is_missing(f->node, name));
    assert_true(member_disk_has_failed(f->node->self));
    assert_int_equal(rename(away, path), 0);
    await(f, is_missing(f->node, ""));
    assert_false(member_disk_has_failed(f->node->self));
}

static void single_files_are_missed(void **state)
{
    struct fixture *f = *state;
    const char *dir = f->node->settings->data_dir;

    hide_and_return(f, dir, "state.mdb");
    hide_and_return(f, dir, "state.journal");
    hide_and_return(f, dir, "log");
    hide_and_return(f, dir, "0000000000000001.wal");
}

/* Either would be reported instead of the log's segment. */
static void a_changed_link_and_a_rewritten_identity_are_no_loss(void **state)
{
    struct fixture *f = *state;
    char dir[128];
    char link[128];
    char identity[PATH_SIZE];

    (void)snprintf(dir, sizeof(dir), "%s/real", f->dir);
    (void)snprintf(link, sizeof(link), "%s/link", f->dir);
    (void)snprintf(identity, sizeof(identity), "%s/identity", dir);
    assert_int_equal(mkdir(dir, 0700), 0);
    assert_int_equal(symlink("real", link), 0);
    memcpy(f->members[0].settings.data_dir, link, sizeof(link));
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    assert_int_equal(unlink(link), 0);
    assert_ok(sys_write_file(identity, bytes_of_string("new\n")));
    hide_and_return(f, dir, "0000000000000001.wal");
    hide_and_return(f, dir, "identity");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(single_files_are_missed, fixture_alone,
                                        fixture_close),
        cmocka_unit_test_setup_teardown(
            a_changed_link_and_a_rewritten_identity_are_no_loss, fixture_idle,
            fixture_close),
    };

    return cmocka_run_group_tests_name("node/disk_watch", tests, NULL, NULL);
}
