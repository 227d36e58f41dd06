/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/pg_link.h"

#include "base/ensure.h"
#include "base/err.h"
#include "io/loop.h"
#include "store/postgres/pg_schema.h"
#include "store/postgres/pg_url.h"

#include <poll.h>
#include <stdio.h>

enum {
    OID_BYTEA = 17,
    OID_BIGINT = 20,
    PARAMETER_SIZE_MAX = 128 * 1024 * 1024,
    STATEMENT_MS = 5000,
    BYTES_PER_MS = 1024, /* a big statement has this much more time */
    POLL_MS = 100,
    SQLSTATE_SIZE = 5,
};

/* --- Parameters ----------------------------------------------------------- */

void pg_parameters_init(struct pg_parameters *parameters)
{
    parameters->count = 0;
}

void pg_parameters_close(struct pg_parameters *parameters)
{
    while (parameters->count > 0) {
        buf_close(&parameters->values[--parameters->count]);
    }
}

static struct buf *add(struct pg_parameters *parameters)
{
    ensure(parameters->count < PG_PARAMETERS_MAX);
    buf_init(&parameters->values[parameters->count], PARAMETER_SIZE_MAX);
    return &parameters->values[parameters->count++];
}

static struct buf *add_array(struct pg_parameters *parameters, uint32_t type,
                             size_t count)
{
    struct buf *array = add(parameters);

    buf_put_u32(array, 1); /* dimensions */
    buf_put_u32(array, 0); /* has NULLs */
    buf_put_u32(array, type);
    buf_put_u32(array, (uint32_t)count);
    buf_put_u32(array, 1); /* the first index */
    return array;
}

void pg_add_number(struct pg_parameters *parameters, uint64_t number)
{
    buf_put_u64(add(parameters), number);
}

struct buf *pg_add_bytes(struct pg_parameters *parameters, struct bytes bytes)
{
    struct buf *string = add(parameters);

    buf_put_bytes(string, bytes);
    return string;
}

struct buf *pg_add_numbers(struct pg_parameters *parameters, size_t count)
{
    return add_array(parameters, OID_BIGINT, count);
}

struct buf *pg_add_byte_strings(struct pg_parameters *parameters, size_t count)
{
    return add_array(parameters, OID_BYTEA, count);
}

void pg_put_number(struct buf *array, uint64_t number)
{
    buf_put_u32(array, sizeof(number));
    buf_put_u64(array, number);
}

uint64_t pg_known_version(const struct pg_binding *binding)
{
    return PG_SCHEMA_VERSION +
           (binding->trusts_service ? PG_TRUSTS_SERVICE : 0);
}

/* In the order that quorate.enter() expects. */
void pg_add_binding(struct pg_parameters *parameters,
                    const struct pg_binding *binding)
{
    const uint64_t numbers[] = {pg_known_version(binding),
                                binding->key,
                                binding->owner,
                                binding->generation,
                                binding->server.system,
                                binding->server.timeline,
                                binding->server.is_synchronous,
                                binding->beat};
    const size_t count = sizeof(numbers) / sizeof(numbers[0]);
    struct buf *array = pg_add_numbers(parameters, count);

    for (size_t i = 0; i < count; i++) {
        pg_put_number(array, numbers[i]);
    }
}

struct bytes pg_bytes(const struct pg_result *result, int row, int column)
{
    if (row >= libpq.rows(result) || column >= libpq.columns(result)) {
        return bytes_of(NULL, 0);
    }
    return bytes_of(libpq.value(result, row, column),
                    (size_t)libpq.size(result, row, column));
}

uint64_t pg_number(const struct pg_result *result, int row, int column)
{
    struct bytes cell = pg_bytes(result, row, column);
    uint64_t number = 0;

    for (size_t i = 0; i < cell.size; i++) {
        number = number << 8 | cell.data[i];
    }
    return number;
}

/* --- Errors --------------------------------------------------------------- */

void pg_copy_line(struct bytes text, char *ret_line, size_t capacity)
{
    size_t size = 0;

    while (size < text.size && size + 1 < capacity && text.data[size] != '\n') {
        uint8_t byte = text.data[size];

        ret_line[size++] =
            (char)(byte == '"' ? '\''
                               : (byte < ' ' || byte > '~' ? '?' : byte));
    }
    ret_line[size] = '\0';
}

static int fail(struct pg_link *link, int rv, struct bytes text)
{
    pg_copy_line(text, link->why, sizeof(link->why));
    return rv;
}

void pg_disconnect(struct pg_link *link)
{
    if (link->conn != NULL) {
        libpq.finish(link->conn);
        link->conn = NULL;
    }
    link->may_not_create = false;
    link->lacks_short_write = false;
}

/* The first read may get the server's last message, and only the second one the
 * end of the stream. */
bool pg_was_closed(struct pg_link *link)
{
    for (int i = 0; i < 2 && link->conn != NULL; i++) {
        if (libpq.consume_input(link->conn) == 0) {
            return true;
        }
    }
    return false;
}

/* Skips "FATAL:  28P01: " and all before it. */
static const char *reason_in(const char *text)
{
    const char *reason = strstr(text, "FATAL:  ");
    const char *end;

    if (reason == NULL) {
        return text;
    }
    reason += strlen("FATAL:  ");
    end = strstr(reason, ": ");
    return end != NULL && end - reason == SQLSTATE_SIZE ? end + strlen(": ")
                                                        : reason;
}

/* `text` NULL: libpq's own message. */
static int lose(struct pg_link *link, const char *text)
{
    text = text != NULL ? text : libpq.error_message(link->conn);
    (void)fail(link, 0, bytes_of_string(reason_in(text)));
    pg_disconnect(link);
    return ERR_CLOSED;
}

static int error_of(const char *code)
{
    if (strcmp(code, "53100") == 0) {
        return ERR_NO_SPACE;
    }
    /* Connection errors, and interventions such as a shutdown. */
    if (code[0] == '\0' || strncmp(code, "08", 2) == 0 ||
        strncmp(code, "57", 2) == 0) {
        return ERR_CLOSED;
    }
    return strncmp(code, "40", 2) == 0 || strcmp(code, PG_LOCK_TIMEOUT) == 0 ||
                   strcmp(code, PG_OUTDATED_BINDING) == 0
               ? ERR_BUSY
               : ERR_STORE;
}

static int refuse(struct pg_link *link, const struct pg_result *result)
{
    const char *code = libpq.error_field(result, LIBPQ_DIAG_SQLSTATE);
    const char *text = libpq.error_field(result, LIBPQ_DIAG_MESSAGE);

    (void)snprintf(link->code, sizeof(link->code), "%s",
                   code == NULL ? "" : code);
    if (strcmp(link->code, PG_READ_ONLY) == 0 ||
        (strcmp(link->code, PG_UNSAFE_SERVER) == 0 && text != NULL &&
         strstr(text, "read-only") != NULL)) {
        text = "the server is read-only; connect to the primary, or list each "
               "server as a host in the URL, since only the first address of a "
               "name that answers is used";
    }
    return fail(
        link, error_of(link->code),
        bytes_of_string(text != NULL ? text : libpq.error_message(link->conn)));
}

/* A commit whose wait for the standby is cancelled succeeds with a warning. Its
 * code is that of any warning, and its text is translated, so only its source
 * tells. A proxy may leave that out. */
static void receive_notice(void *arg, const struct pg_result *notice)
{
    struct pg_link *link = arg;
    const char *severity = libpq.error_field(notice, LIBPQ_DIAG_SEVERITY);
    const char *code = libpq.error_field(notice, LIBPQ_DIAG_SQLSTATE);
    const char *file = libpq.error_field(notice, LIBPQ_DIAG_SOURCE_FILE);
    const char *text = libpq.error_field(notice, LIBPQ_DIAG_MESSAGE);

    if (severity == NULL || strcmp(severity, "WARNING") != 0 || code == NULL) {
        return;
    }
    link->is_unconfirmed |= strncmp(code, "57", 2) == 0 ||
                            (file != NULL ? strstr(file, "syncrep") != NULL
                                          : strcmp(code, "01000") == 0);
    if (text != NULL) {
        pg_copy_line(bytes_of_string(text), link->warning,
                     sizeof(link->warning));
    }
}

/* --- Statements ----------------------------------------------------------- */

static bool has_any(const char *text, const char *const *parts)
{
    while (*parts != NULL && strstr(text, *parts) == NULL) {
        parts++;
    }
    return *parts != NULL;
}

/* The server may translate its texts, and poolers have one code for all. */
static enum pg_login login_of(const char *text)
{
    static const char *const of_logins[] = {
        ":  28000: ",   ":  28P01: ",           "authentication failed",
        "no such user", "no password supplied", NULL};
    static const char *const of_limits[] = {
        ":  53300: ", "too many", "connection slots", "max_client_conn", NULL};

    if (has_any(text, of_logins)) {
        return PG_LOGIN_REJECTED;
    }
    return has_any(text, of_limits) ? PG_LOGIN_OVER_LIMIT : PG_LOGIN_NONE;
}

/* Adds the remedy. libpq has no code for these errors, so only their texts
 * tell them apart. */
static int fail_to_connect(struct pg_link *link)
{
    static const char *const of_certificates[] = {
        "certificate verify failed", "server certificate for",
        "root certificate file", NULL};
    const char *text = libpq.error_message(link->conn);
    const char *cause = strstr(text, "failed: ");
    char why[PG_WHY_SIZE_MAX];

    if (cause != NULL && has_any(cause, of_certificates)) {
        (void)snprintf(
            why, sizeof(why),
            "ssl=true and sslmode=verify-full verify the server; give "
            "its CA as sslrootcert=FILE, or else sslmode=require: %s",
            cause + strlen("failed: "));
        return lose(link, why);
    }
    link->login = login_of(text);
    (void)lose(link, NULL);
    (void)snprintf(why, sizeof(why), "%.170s; %s", link->why,
                   link->login == PG_LOGIN_OVER_LIMIT
                       ? "shrink other pools, to leave four connections for "
                         "each node"
                       : "check the server, the network and the URL");
    return fail(link, ERR_CLOSED, bytes_of_string(why));
}

/* PgBouncer remembers that its server was once read-only, and libpq would then
 * refuse it forever. So with one host, quorate.server() checks that instead.
 * Asking would not help: after a read-only server, libpq tries the next host,
 * but no further address of the same name. */
static const char *target_of(const char *url)
{
    return pg_url_has_one_host(url) ? "any" : "read-write";
}

/* The URL is read each time, since its password may have been rotated. Its own
 * parameters replace the defaults before it. Keepalives stop a firewall from
 * dropping an idle connection. */
static int connect_link(struct pg_link *link)
{
    static const char *const keys[] = {"connect_timeout",
                                       "keepalives_idle",
                                       "target_session_attrs",
                                       "fallback_application_name",
                                       "dbname",
                                       "sslrootcert",
                                       "sslmode",
                                       NULL};
    struct buf error;
    struct buf url;
    int rv;

    buf_init(&error, PG_WHY_SIZE_MAX);
    rv = pg_url_read(link->url_file, &url, &error);
    if (rv == 0) {
        const char *const values[] = {"3",
                                      "30",
                                      target_of((const char *)url.data),
                                      "quorate",
                                      (const char *)url.data,
                                      pg_url_roots((const char *)url.data),
                                      pg_url_mode((const char *)url.data),
                                      NULL};

        link->address = pg_url_address((const char *)url.data);
        link->conn = libpq.connect_start(keys, values, 1);
    }
    buf_wipe(&url);
    /* libpq prints the warnings of a login unless it has a receiver by then.
     * Only its blocking calls go to the next host after `connect_timeout`, so
     * the attempt that has just begun is replaced. */
    if (link->conn != NULL &&
        libpq.status(link->conn) != LIBPQ_CONNECTION_BAD) {
        (void)libpq.set_notice_receiver(link->conn, receive_notice, link);
        /* Only then does the error of a login have its SQLSTATE. */
        (void)libpq.set_verbosity(link->conn, LIBPQ_ERRORS_VERBOSE);
        libpq.reset(link->conn);
    }
    if (link->conn == NULL) {
        rv = fail(link, ERR_CLOSED, buf_bytes(&error));
    } else if (libpq.status(link->conn) != LIBPQ_CONNECTION_OK ||
               libpq.set_nonblocking(link->conn, 1) != 0) {
        rv = fail_to_connect(link);
    } else {
        link->login = PG_LOGIN_ACCEPTED;
    }
    buf_close(&error);
    return rv;
}

/* Counts a pause of this process as one step, so that it fails no statement. */
static int await_result(struct pg_link *link, uint64_t *left_us)
{
    for (;;) {
        int unsent = libpq.flush(link->conn);
        struct pollfd socket = {.fd = libpq.socket(link->conn),
                                .events =
                                    unsent > 0 ? POLLIN | POLLOUT : POLLIN};
        uint64_t began_us = loop_clock_us();

        if (unsent == 0 && libpq.is_busy(link->conn) == 0) {
            return 0;
        }
        if (unsent >= 0 && (*left_us == 0 || atomic_load(link->is_closing))) {
            return lose(link,
                        "the server does not answer; check its load, its locks "
                        "and the network");
        }
        if (unsent < 0 || (poll(&socket, 1, POLL_MS) > 0 &&
                           libpq.consume_input(link->conn) == 0)) {
            return lose(link, NULL);
        }
        *left_us -= size_min(*left_us, size_min(loop_clock_us() - began_us,
                                                (size_t)2000 * POLL_MS));
    }
}

static int send_statement(struct pg_link *link, const char *sql,
                          const struct pg_parameters *parameters, size_t *size)
{
    const char *values[PG_PARAMETERS_MAX] = {NULL};
    int sizes[PG_PARAMETERS_MAX] = {0};
    int formats[PG_PARAMETERS_MAX] = {0};
    int count = parameters == NULL ? 0 : parameters->count;

    for (int i = 0; i < count; i++) {
        const struct buf *value = &parameters->values[i];

        if (buf_error(value) != 0) {
            return fail(link, ERR_NOMEM, bytes_of_string(err_text(ERR_NOMEM)));
        }
        values[i] = value->size == 0 ? "" : (const char *)value->data;
        sizes[i] = (int)value->size;
        formats[i] = 1;
        *size += value->size;
    }
    return libpq.send(link->conn, sql, count, NULL, values, sizes, formats,
                      1) == 1
               ? 0
               : lose(link, NULL);
}

/* Takes all results: the commit follows the first one, and may fail. */
static int receive(struct pg_link *link, uint64_t *left_us,
                   struct pg_result **kept)
{
    int rv = 0;

    while (await_result(link, left_us) == 0) {
        struct pg_result *result = libpq.get_result(link->conn);
        int status;

        if (result == NULL) {
            return rv == 0 && (link->is_unconfirmed || *kept == NULL)
                       ? lose(link, "the server has not confirmed the commit")
                       : rv;
        }
        status = libpq.result_status(result);
        if (status != LIBPQ_COMMAND_OK && status != LIBPQ_TUPLES_OK) {
            rv = rv != 0 ? rv : refuse(link, result);
        }
        libpq.clear(*kept);
        *kept = result;
    }
    return ERR_CLOSED;
}

int pg_run(struct pg_link *link, const char *sql,
           const struct pg_parameters *parameters, size_t size,
           struct pg_result **ret_result)
{
    struct pg_result *result = NULL;
    int rv = link->conn == NULL ? connect_link(link) : 0;

    link->code[0] = '\0';
    link->is_unconfirmed = false;
    rv = rv != 0 ? rv : send_statement(link, sql, parameters, &size);
    if (rv == 0) {
        uint64_t left_us =
            1000 * (STATEMENT_MS + (uint64_t)size / BYTES_PER_MS);

        rv = receive(link, &left_us, &result);
        link->waited_ms += STATEMENT_MS - u64_min(left_us / 1000, STATEMENT_MS);
    }
    if (rv == 0 && ret_result != NULL) {
        *ret_result = result;
    } else if (result != NULL) {
        libpq.clear(result);
    }
    /* After a failover, the next connection may reach another server. */
    if (rv == ERR_CLOSED || strcmp(link->code, PG_UNSAFE_SERVER) == 0 ||
        strcmp(link->code, PG_READ_ONLY) == 0 ||
        strcmp(link->code, PG_OUTDATED_BINDING) == 0) {
        pg_disconnect(link);
    }
    return rv;
}
