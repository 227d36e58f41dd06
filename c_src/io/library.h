/* SPDX-License-Identifier: Apache-2.0
 * Shared libraries that the program is not linked with. Each of them is
 * loaded at its first use, so that members and commands that don't need it
 * start without it and without the libraries that it needs in turn. */
#ifndef QUORATE_IO_LIBRARY_H
#define QUORATE_IO_LIBRARY_H

#include "base/buf.h"

#include <stddef.h>

enum { LIBRARY_FILES_MAX = 2, LIBRARY_REASON_SIZE_MAX = 256 };

struct library_function {
    const char *name; /* NULL: the end of the list */
    void *pointer;    /* address of the function pointer to set */
};

struct library {
    const char *name;    /* "libcurl" */
    const char *package; /* Debian's package of the library */
    /* Sonames, tried in this order. */
    const char *files[LIBRARY_FILES_MAX];
    const struct library_function *functions;
    /* Called once after loading; may be NULL. Returns whether it succeeded. */
    bool (*init)(void);
    bool is_loaded; /* private */
};

/* Loads the library and sets its function pointers, unless that was done
 * before. Any thread may call it. The library is never unloaded. 0; or
 * ERR_UNSUPPORTED, and `error` gets a sentence with the package to install. */
[[nodiscard]] int library_load(struct library *library, struct buf *error);

#endif
