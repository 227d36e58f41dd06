/* SPDX-License-Identifier: Apache-2.0
 * The cookies of a rotation. */
#include "base/ensure.h"
#include "base/err.h"
#include "io/sys.h"

#include <limits.h>
#include <stdio.h>

enum { COOKIE_SIZE_MAX = 255 };

int sys_read_alternate_cookie(const char *path, struct buf *ret_cookie,
                              struct buf *error)
{
    char alternate[PATH_MAX];
    size_t error_size = error->size;
    int size =
        snprintf(alternate, sizeof(alternate), "%s" SYS_ALTERNATE_SUFFIX, path);
    int rv = size < (int)sizeof(alternate)
                 ? sys_read_cookie(alternate, ret_cookie, error)
                 : ERR_NOT_FOUND;

    if (rv == ERR_NOT_FOUND) {
        buf_truncate(error, error_size);
        return 0;
    }
    return rv;
}

uint32_t sys_cookie_id(struct bytes cookie)
{
    /* A handshake's digest never ends with a letter. */
    static const char suffix[] = " id";
    uint8_t text[COOKIE_SIZE_MAX + sizeof(suffix)];
    uint8_t digest[16];

    ensure(cookie.size <= COOKIE_SIZE_MAX);
    if (cookie.size == 0) {
        return 0;
    }
    memcpy(text, cookie.data, cookie.size);
    memcpy(text + cookie.size, suffix, sizeof(suffix));
    sys_md5(bytes_of(text, cookie.size + sizeof(suffix) - 1), digest);
    explicit_bzero(text, sizeof(text));
    return (uint32_t)digest[0] << 24 | (uint32_t)digest[1] << 16 |
           (uint32_t)digest[2] << 8 | digest[3] | 1;
}
