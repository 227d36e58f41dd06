/* SPDX-License-Identifier: Apache-2.0 */
#include "store/file.h"

#include "base/err.h"
#include "store/disk_calls.h"

#include <errno.h>
#include <sys/statfs.h>
#include <unistd.h>

int file_read_at(int fd, uint8_t *data, size_t size, uint64_t offset)
{
    size_t done = 0;

    while (done < size) {
        ssize_t count =
            pread(fd, data + done, size - done, (off_t)(offset + done));

        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count <= 0) {
            return count < 0 ? ERR_IO : ERR_TRUNCATED;
        }
        done += (size_t)count;
    }
    return 0;
}

bool file_write_at(int fd, struct bytes bytes, uint64_t offset)
{
    size_t done = 0;

    while (done < bytes.size) {
        ssize_t count = disk_pwrite(fd, bytes.data + done, bytes.size - done,
                                    (off_t)(offset + done));

        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count <= 0) {
            errno = count < 0 ? errno : EIO;
            return false;
        }
        done += (size_t)count;
    }
    return true;
}

bool file_system_is_one_of(const char *path, const uint32_t *types)
{
    struct statfs system;

    if (statfs(path, &system) != 0) {
        return false;
    }
    while (*types != 0 && *types != (uint32_t)system.f_type) {
        types++;
    }
    return *types != 0;
}
