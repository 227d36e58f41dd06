/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/report.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { HEAD_SIZE = 5 };

bool report(enum report_type type, const void *body, size_t size)
{
    uint8_t frame[HEAD_SIZE + REPORT_SIZE_MAX];

    size = size < REPORT_SIZE_MAX ? size : REPORT_SIZE_MAX;
    big_endian_put(frame, (uint32_t)size + 1, 4);
    frame[HEAD_SIZE - 1] = (uint8_t)type;
    memcpy(frame + HEAD_SIZE, body, size);
    return write(STDOUT_FILENO, frame, HEAD_SIZE + size) > 0;
}

bool report_failure(const char *step, const char *object)
{
    char text[REPORT_SIZE_MAX];

    snprintf(text, sizeof(text), "%.200s%s%.1000s: %s", step,
             object[0] == '\0' ? "" : " ", object, strerror(errno));
    (void)report(REPORT_FAILURE, text, strlen(text)); /* the exit follows */
    return false;
}

bool write_setting(const char *directory, const char *name, const char *text)
{
    char path[PATH_MAX];
    bool is_written;
    int error;
    int file;

    if (snprintf(path, sizeof(path), "%s/%s", directory, name) >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    file = open(path, O_WRONLY | O_CLOEXEC);
    if (file < 0) {
        return false;
    }
    is_written = write(file, text, strlen(text)) == (ssize_t)strlen(text);
    error = errno;
    close(file);
    errno = error;
    return is_written;
}
