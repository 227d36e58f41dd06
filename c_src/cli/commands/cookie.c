/* SPDX-License-Identifier: Apache-2.0
 * `quorate cookie new`: creates a random cookie of 256 bits: a letter, and 52
 * lower-case letters and digits. It needs no quotes in a shell or an Erlang
 * term. */
#include "base/err.h"
#include "cli/commands/local.h"
#include "io/sys.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum {
    RANDOM_SIZE = 52,              /* bytes; 5 bits of each are used */
    COOKIE_SIZE = 1 + RANDOM_SIZE, /* bytes */
};

/* Creates a cookie with a line end. */
static void make_cookie(char ret_cookie[COOKIE_SIZE + 1])
{
    static const char digits[] = "abcdefghijklmnopqrstuvwxyz234567";
    uint8_t random[RANDOM_SIZE];

    sys_random(random, sizeof(random));
    ret_cookie[0] = 'q';
    for (size_t i = 0; i < RANDOM_SIZE; i++) {
        ret_cookie[1 + i] = digits[random[i] & 31];
    }
    ret_cookie[COOKIE_SIZE] = '\n';
    explicit_bzero(random, sizeof(random));
}

/* `reason`: errno. */
static void tell_failure(const char *path, int err, int reason)
{
    if (err == ERR_EXISTS) {
        (void)fprintf(stderr,
                      "quorate: %s exists already, and is not overwritten; "
                      "give another --file\n",
                      path);
    } else {
        (void)fprintf(
            stderr, "quorate: cannot write the cookie file %s: %s\n", path,
            err == ERR_IO && reason != 0 ? strerror(reason) : err_text(err));
    }
}

/* Creates the directory of the file and its parents, if needed. A new host has
 * no /etc/quorate, for example. */
static int make_directory_of(const char *path)
{
    char dir[PATH_MAX];
    const char *slash = strrchr(path, '/');
    int size =
        slash == NULL || slash == path
            ? 0
            : snprintf(dir, sizeof(dir), "%.*s", (int)(slash - path), path);

    return size > 0 && (size_t)size < sizeof(dir) ? sys_make_dirs(dir) : 0;
}

int cookie_new_run(const struct options *options)
{
    const char *path = options->local.file;
    char cookie[COOKIE_SIZE + 1];
    int rv = 0;

    make_cookie(cookie);
    if (path != NULL) {
        errno = 0;
        rv = make_directory_of(path);
        rv = rv != 0 ? rv
                     : sys_create_file(path, bytes_of(cookie, sizeof(cookie)));
        if (rv != 0) {
            tell_failure(path, rv, errno);
        }
    } else {
        /* Unbuffered, since a buffer would keep a copy. */
        (void)setvbuf(stdout, NULL, _IONBF, 0);
        if (fwrite(cookie, 1, sizeof(cookie), stdout) != sizeof(cookie)) {
            rv = ERR_IO; /* closed pipe: nobody reads the output */
        }
    }
    explicit_bzero(cookie, sizeof(cookie));
    return local_exit_code(rv);
}
