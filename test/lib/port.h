/* SPDX-License-Identifier: Apache-2.0
 * Ports of the loopback for programs that a test starts later. */
#ifndef QUORATE_TEST_LIB_PORT_H
#define QUORATE_TEST_LIB_PORT_H

#include "lib/test.h"

#include <arpa/inet.h>
#include <sys/socket.h>

/* Returns a socket that keeps the kernel from giving the port to anybody else.
 * It doesn't listen, so a program that sets SO_REUSEADDR can listen there. */
static inline int port_hold(uint16_t *ret_port)
{
    struct sockaddr_in address = {.sin_family = AF_INET};
    struct sockaddr *any = (struct sockaddr *)(void *)&address;
    socklen_t size = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int one = 1;

    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    assert_int_equal(
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)), 0);
    assert_int_equal(bind(fd, any, size), 0);
    assert_int_equal(getsockname(fd, any, &size), 0);
    *ret_port = ntohs(address.sin_port);
    return fd;
}

#endif
