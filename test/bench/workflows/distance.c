/* SPDX-License-Identifier: Apache-2.0
 * Preloaded (LD_PRELOAD) into PostgreSQL: each answer leaves DATABASE_US later,
 * as if that were the round trip to the database. */
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

ssize_t send(int fd, const void *bytes, size_t size, int flags)
{
    const char *delay_us = getenv("DATABASE_US");

    if (delay_us != NULL) {
        usleep((useconds_t)strtoul(delay_us, NULL, 10));
    }
    return sendto(fd, bytes, size, flags, NULL, 0);
}
