/* SPDX-License-Identifier: Apache-2.0
 * What counts as a missing data directory. failed_disk_SUITE has the effects.
 */
#include "base/err.h"
#include "node/monitoring/internal.h"
#include "store/wal/wal_mark.h"
#include "unit/node/fixture.h"

#include <fcntl.h>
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
    hide_and_return(f, dir, "0000000000000001.wal");
}

static bool has_mark(struct node *node, int dir_fd)
{
    uint64_t newest = 0;

    return is_missing(node, "") && wal_mark_get(dir_fd, &newest) == 0 &&
           newest == 1;
}

static void the_file_log_is_rewritten(void **state)
{
    static const char *const texts[] = {"", "\n",
                                        "a line that is longer than a mark\n"};
    struct fixture *f = *state;
    const char *dir = f->node->settings->data_dir;
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char path[PATH_SIZE];

    (void)snprintf(path, sizeof(path), "%s/log", dir);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_ok(sys_write_file(path, bytes_of_string(texts[i])));
        await(f, has_mark(f->node, dir_fd));
    }
    assert_int_equal(unlink(path), 0);
    await(f, has_mark(f->node, dir_fd));
    assert_int_equal(close(dir_fd), 0);
    fixture_stop(f, 0);
    fixture_start(f, 0);
}

static void it_is_not_rewritten_beside_a_missing_segment(void **state)
{
    struct fixture *f = *state;
    int dir_fd = open(f->node->settings->data_dir, O_RDONLY | O_CLOEXEC);
    uint64_t newest;

    assert_int_equal(unlinkat(dir_fd, "0000000000000001.wal", 0), 0);
    await(f, is_missing(f->node, "0000000000000001.wal"));
    assert_int_equal(unlinkat(dir_fd, "log", 0), 0);
    await(f, is_missing(f->node, "log"));
    assert_int_equal(wal_mark_get(dir_fd, &newest), ERR_NOT_FOUND);
    assert_int_equal(close(dir_fd), 0);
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
        cmocka_unit_test_setup_teardown(the_file_log_is_rewritten,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(
            it_is_not_rewritten_beside_a_missing_segment, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(
            a_changed_link_and_a_rewritten_identity_are_no_loss, fixture_idle,
            fixture_close),
    };

    return cmocka_run_group_tests_name("node/disk_watch", tests, NULL, NULL);
}
