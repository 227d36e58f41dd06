/* SPDX-License-Identifier: Apache-2.0
 * The connection string: from the file `postgres_url_file`, or else from the
 * environment. It may have a password, so it is no setting, and no message
 * quotes any part of it but the name of an unknown parameter. */
#ifndef QUORATE_STORE_POSTGRES_PG_URL_H
#define QUORATE_STORE_POSTGRES_PG_URL_H

#include "base/buf.h"

#define PG_URL_VARIABLE "QUORATE_POSTGRES_URL"

/* `file` is empty if the setting is not given. */
bool pg_url_is_given(const char *file);

/* Loads libpq, and reads and checks the string. `ret_url` gets it with a
 * terminating zero; the caller wipes it, also after an error. On error appends
 * a sentence. */
[[nodiscard]] int pg_url_read(const char *file, struct buf *ret_url,
                              struct buf *error);

/* Returns the file with the system's root certificates, if the string of
 * pg_url_read() verifies the server's name and has no roots of its own; else
 * NULL. Before version 16, libpq has no way to use them. */
const char *pg_url_roots(const char *url);

/* Returns the `sslmode` that `sslrootcert=system` implies since libpq 16, or
 * NULL. */
const char *pg_url_mode(const char *url);

bool pg_url_has_one_host(const char *url);

/* Returns a hash of the hosts with their ports, in any order, and of the name
 * of the database; never 0. It is stored, so it must not change. */
uint64_t pg_url_address(const char *url);

#endif
