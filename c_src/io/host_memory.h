/* SPDX-License-Identifier: Apache-2.0
 * The memory that this process may use: that of its machine, or the limit of a
 * control group, in either version of the kernel's interface (cgroups(7)).
 * erl/base/quorate_cgroup.erl reads the same for a worker. */
#ifndef QUORATE_IO_HOST_MEMORY_H
#define QUORATE_IO_HOST_MEMORY_H

#include <stdint.h>

struct host_memory {
    uint64_t limit;     /* bytes; 0: unknown */
    uint64_t available; /* of them: unused, or caches that the kernel frees */
};

/* Returns the lowest limit. `root` comes before /proc and /sys; it is "" except
 * in tests. */
struct host_memory host_memory_read(const char *root);

#endif
