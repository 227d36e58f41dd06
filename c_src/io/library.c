/* SPDX-License-Identifier: Apache-2.0 */
#include "io/library.h"

#include "base/ensure.h"
#include "base/err.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>

static_assert(sizeof(void *) == sizeof(void (*)(void)),
              "dlsym() returns functions as data pointers");

static pthread_mutex_t loading = PTHREAD_MUTEX_INITIALIZER;

/* Returns NULL with the loader's reason for the first file. */
static void *open_file(const struct library *library, char *reason)
{
    for (size_t i = 0; i < LIBRARY_FILES_MAX && library->files[i] != NULL;
         i++) {
        void *handle = dlopen(library->files[i], RTLD_NOW | RTLD_LOCAL);

        if (handle != NULL) {
            return handle;
        }
        if (i == 0) {
            (void)snprintf(reason, LIBRARY_REASON_SIZE_MAX, "%s", dlerror());
        }
    }
    return NULL;
}

static bool load(const struct library *library, char *reason)
{
    void *handle = open_file(library, reason);

    if (handle == NULL) {
        return false;
    }
    for (const struct library_function *function = library->functions;
         function->name != NULL; function++) {
        void *address = dlsym(handle, function->name);

        if (address == NULL) {
            (void)snprintf(reason, LIBRARY_REASON_SIZE_MAX,
                           "it is too old to have %s", function->name);
            (void)dlclose(handle); /* the handle is valid */
            return false;
        }
        memcpy(function->pointer, &address, sizeof(address));
    }
    (void)snprintf(reason, LIBRARY_REASON_SIZE_MAX, "it failed to initialize");
    return library->init == NULL || library->init();
}

int library_load(struct library *library, struct buf *error)
{
    char reason[LIBRARY_REASON_SIZE_MAX] = "";
    bool is_loaded;

    ensure(pthread_mutex_lock(&loading) == 0);
    if (!library->is_loaded) {
        library->is_loaded = load(library, reason);
    }
    is_loaded = library->is_loaded;
    ensure(pthread_mutex_unlock(&loading) == 0);
    if (!is_loaded) {
        buf_printf(error, "%s can't be loaded (%s); install the package %s",
                   library->name, reason, library->package);
        return ERR_UNSUPPORTED;
    }
    return 0;
}
