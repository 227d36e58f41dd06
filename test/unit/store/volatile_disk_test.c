/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "store/volatile_disk.h"

static bool is_empty_dir(const char *path)
{
    char text[] =
        "1 0 0:50 / / rw - overlay overlay rw\n"
        "2 1 8:1 /var/lib/kubelet/pods/7/volumes/kubernetes.io~empty-dir/data "
        "/data rw - ext4 /dev/sda1 rw\n"
        "3 2 8:16 / /data/claimed rw - ext4 /dev/sdb rw\n"
        "short line\n";
    FILE *mounts = fmemopen(text, sizeof(text) - 1, "r");
    bool answer = volatile_disk_is_empty_dir(mounts, path);

    assert_int_equal(fclose(mounts), 0);
    return answer;
}

static void the_deepest_mount_decides(void **state)
{
    (void)state;
    assert_true(is_empty_dir("/data"));
    assert_true(is_empty_dir("/data/quorate/app"));
    assert_false(is_empty_dir("/data/claimed/app"));
    assert_false(is_empty_dir("/database"));
}

static void memory_is_volatile(void **state)
{
    (void)state;
    assert_true(volatile_disk_has("/dev/shm"));
    assert_false(volatile_disk_has("/no/such/directory"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_deepest_mount_decides),
        cmocka_unit_test(memory_is_volatile),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
