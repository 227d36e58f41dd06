/* SPDX-License-Identifier: Apache-2.0
 * The versions of the libraries that this folder is linked with, as they run.
 */
#ifndef QUORATE_IO_LINKED_H
#define QUORATE_IO_LINKED_H

const char *linked_libuv(void);
const char *linked_openssl(void);

/* NULL with another C library. */
const char *linked_glibc(void);

#endif
