/* SPDX-License-Identifier: Apache-2.0
 * A socket that listens at an address. */
#ifndef QUORATE_IO_TCP_LISTEN_H
#define QUORATE_IO_TCP_LISTEN_H

#include <stdint.h>
#include <uv.h>

/* `tcp` is initialized, and stays so on error. `address` is numeric, IPv4 or
 * IPv6; port 0 takes a free one, and `ret_port` tells which. ERR_IN_USE,
 * ERR_BADARG (not an address, or none of this host), ERR_IO. */
[[nodiscard]] int tcp_listen(uv_tcp_t *tcp, const char *address, uint16_t port,
                             int backlog, uv_connection_cb on_connection,
                             uint16_t *ret_port);

#endif
