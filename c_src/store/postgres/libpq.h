/* SPDX-License-Identifier: Apache-2.0
 * libpq, which is optional (io/library.h). After libpq_load() has succeeded,
 * PQname() is called as libpq.name().
 *
 * The few functions and constants that we use have been the same in every
 * libpq.so.5, and so has its one open type. So they are declared here, and a
 * build needs no headers; libpq_test.c compares them with libpq's own. */
#ifndef QUORATE_STORE_POSTGRES_LIBPQ_H
#define QUORATE_STORE_POSTGRES_LIBPQ_H

#include "base/buf.h"

struct pg_conn;
struct pg_result;

enum {
    LIBPQ_CONNECTION_OK = 0,
    LIBPQ_CONNECTION_BAD = 1,
    LIBPQ_COMMAND_OK = 1,
    LIBPQ_TUPLES_OK = 2,
    LIBPQ_ERRORS_VERBOSE = 2,
    LIBPQ_DIAG_SEVERITY = 'V', /* not translated */
    LIBPQ_DIAG_SQLSTATE = 'C',
    LIBPQ_DIAG_MESSAGE = 'M',
    LIBPQ_DIAG_SOURCE_FILE = 'F',
};

/* A parameter of a connection; the last one of a list has no keyword. */
struct libpq_option {
    char *keyword;
    char *variable;
    char *compiled;
    char *value; /* NULL: not given */
    char *label;
    char *display;
    int display_size;
};

typedef void libpq_notice_fn(void *arg, const struct pg_result *notice);

struct libpq {
    struct libpq_option *(*parse_url)(const char *url, char **ret_error);
    void (*free_url)(struct libpq_option *options);
    struct pg_conn *(*connect_start)(const char *const *keys,
                                     const char *const *values, int expands);
    void (*reset)(struct pg_conn *conn);
    void (*finish)(struct pg_conn *conn);
    int (*status)(const struct pg_conn *conn);
    char *(*error_message)(const struct pg_conn *conn);
    int (*socket)(const struct pg_conn *conn);
    int (*set_nonblocking)(struct pg_conn *conn, int is_on);
    int (*set_verbosity)(struct pg_conn *conn, int verbosity);
    libpq_notice_fn *(*set_notice_receiver)(struct pg_conn *conn,
                                            libpq_notice_fn *receive,
                                            void *arg);
    int (*send)(struct pg_conn *conn, const char *sql, int count,
                const unsigned *types, const char *const *values,
                const int *sizes, const int *formats, int result_format);
    int (*flush)(struct pg_conn *conn);
    int (*consume_input)(struct pg_conn *conn);
    int (*is_busy)(struct pg_conn *conn);
    struct pg_result *(*get_result)(struct pg_conn *conn);
    int (*result_status)(const struct pg_result *result);
    char *(*error_field)(const struct pg_result *result, int field);
    int (*rows)(const struct pg_result *result);
    int (*columns)(const struct pg_result *result);
    char *(*value)(const struct pg_result *result, int row, int column);
    int (*size)(const struct pg_result *result, int row, int column);
    void (*clear)(struct pg_result *result);
};

extern struct libpq libpq;

/* Loads libpq, once. 0; or ERR_UNSUPPORTED, and `error` gets a sentence with
 * the package to install. */
[[nodiscard]] int libpq_load(struct buf *error);

#endif
