/* SPDX-License-Identifier: Apache-2.0
 * The state store on a small disk that something else fills to the last byte:
 * large values can still be read, deleted, and replaced. The disk is a tmpfs in
 * a mount namespace of this process. */
#include "unit/store/state/state_db_fixture.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/statvfs.h>

enum {
    VALUE_SIZE = 1000000,
    COUNT = 20,
    PROMISES = 10000,
    PATIENCE = 2000 /* times 10 ms */
};

static void write_file(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(close(fd), 0);
}

/* Everybody may do this in a user namespace of their own. */
static bool mount_small_disk(const char *dir)
{
    char map[64];
    uid_t user = getuid();
    gid_t group = getgid();

    if (unshare(user == 0 ? CLONE_NEWNS : CLONE_NEWNS | CLONE_NEWUSER) != 0) {
        return false;
    }
    if (user != 0) {
        (void)snprintf(map, sizeof(map), "0 %u 1", user);
        write_file("/proc/self/uid_map", map);
        write_file("/proc/self/setgroups", "deny");
        (void)snprintf(map, sizeof(map), "0 %u 1", group);
        write_file("/proc/self/gid_map", map);
    }
    return mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 &&
           mount("tmpfs", dir, "tmpfs", 0, "size=160m") == 0;
}

static void fill_disk(const struct fixture *fixture)
{
    static const uint8_t zeros[4096];
    char path[2 * PATH_MAX_SIZE];
    int fd;

    file_path(fixture, "others", path);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    while (write(fd, zeros, sizeof(zeros)) > 0) {
    }
    assert_int_equal(close(fd), 0);
}

static struct bytes value_of(uint8_t *room, int number)
{
    memset(room, number, VALUE_SIZE);
    return bytes_of(room, VALUE_SIZE);
}

static void a_full_disk_deletes_and_uses_the_room_again(void **state)
{
    struct fixture *fixture = *state;
    uint8_t *room = mem_alloc(VALUE_SIZE);
    char id[32];

    assert_non_null(room);
    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(id, sizeof(id), "old-%d", i);
        assert_int_equal(write_value(fixture, id, 1, 1, value_of(room, i)),
                         STATE_STATUS_OK);
    }
    fill_disk(fixture);
    /* More than the table has capacity for without the disk. */
    for (int i = 0; i < PROMISES; i++) {
        (void)snprintf(id, sizeof(id), "promise-%d", i);
        assert_int_equal(promise(fixture, id, 2), STATE_STATUS_OK);
    }
    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(id, sizeof(id), "old-%d", i);
        assert_stored(fixture, id, 1, 1, value_of(room, i));
        assert_int_equal(promise(fixture, id, 2), STATE_STATUS_OK);
        assert_ok(state_db_delete(fixture->db, bytes_of_string(id), 2));
        assert_nothing(fixture, id);
    }
    for (int i = 0; i < COUNT; i++) {
        int tries = 0;

        (void)snprintf(id, sizeof(id), "new-%d", i);
        while (write_value(fixture, id, 1, 1, value_of(room, 50 + i)) !=
               STATE_STATUS_OK) {
            assert_true(++tries < PATIENCE);
            (void)poll(NULL, 0, 10);
        }
    }
    reopen_db(fixture, MAP_SIZE);
    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(id, sizeof(id), "new-%d", i);
        assert_stored(fixture, id, 1, 1, value_of(room, 50 + i));
        (void)snprintf(id, sizeof(id), "old-%d", i);
        assert_nothing(fixture, id);
    }
    mem_free(room);
}

static int set_up_small(void **state)
{
    struct fixture *fixture = mem_alloc(sizeof(*fixture));

    assert_non_null(fixture);
    make_dir(fixture);
    if (!mount_small_disk(fixture->dir)) {
        print_message("no mount namespace here\n");
        return -1;
    }
    (void)pthread_mutex_init(&fixture->lock, NULL);
    (void)pthread_cond_init(&fixture->ready, NULL);
    buf_init(&fixture->last, STATE_MESSAGE_SIZE_MAX);
    fixture->may_place = true;
    open_db(fixture, MAP_SIZE);
    *state = fixture;
    return 0;
}

static int tear_down_small(void **state)
{
    struct fixture *fixture = *state;

    state_db_close(fixture->db);
    buf_close(&fixture->last);
    assert_int_equal(umount2(fixture->dir, MNT_DETACH), 0);
    assert_int_equal(rmdir(fixture->dir), 0);
    mem_free(fixture);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            a_full_disk_deletes_and_uses_the_room_again, set_up_small,
            tear_down_small),
    };

    return cmocka_run_group_tests_name("state_full", tests, NULL, NULL);
}
