/* SPDX-License-Identifier: Apache-2.0
 * Signs of life to the service manager that started this process, as
 * sd_notify(3) has them: datagrams to the socket that NOTIFY_SOCKET names. If
 * WATCHDOG_USEC asks for it, a sign comes twice in that time, as long as
 * service_manager_tick() is called. Without the variables nothing is sent. */
#ifndef QUORATE_IO_SERVICE_MANAGER_H
#define QUORATE_IO_SERVICE_MANAGER_H

#include <stdint.h>

struct service_manager {
    bool is_there;
    int fd;
    uint64_t interval_ms; /* between two signs; 0: none are wanted */
    uint64_t due_ms;
};

/* Reads the environment. A socket that cannot be reached is as none. */
void service_manager_open(struct service_manager *manager);
void service_manager_close(struct service_manager *manager);

/* Says "READY=1" for instance. Never waits; whether it was taken. */
bool service_manager_tell(const struct service_manager *manager,
                          const char *state);

/* Once in a turn of what is watched. */
void service_manager_tick(struct service_manager *manager, uint64_t now_ms);

#endif
