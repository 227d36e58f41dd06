/* SPDX-License-Identifier: Apache-2.0
 * Recognizes a disk that ends with its container or with a reboot. Others may
 * do so too, such as that of an autoscaled machine, but look like any disk. */
#ifndef QUORATE_STORE_VOLATILE_DISK_H
#define QUORATE_STORE_VOLATILE_DISK_H

#include <stdio.h>

/* Returns whether this existing directory is in memory, in a container's own
 * file system, or on an `emptyDir` of Kubernetes. */
bool volatile_disk_has(const char *dir);

/* Returns whether an absolute path without links is on an `emptyDir`, by a file
 * in the format of /proc/self/mountinfo. */
bool volatile_disk_is_empty_dir(FILE *mounts, const char *path);

#endif
