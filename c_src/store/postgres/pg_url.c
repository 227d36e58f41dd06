/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/pg_url.h"

#include "base/ascii.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "io/sys.h"
#include "settings/text.h"
#include "store/postgres/libpq.h"

#include <ctype.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { URL_SIZE_MAX = 8192, KEY_SIZE_MAX = 40, PROBLEM_SIZE_MAX = 160 };

static struct bytes from_environment(void)
{
    const char *text = getenv(PG_URL_VARIABLE);

    return text_trimmed(bytes_of_string(text == NULL ? "" : text));
}

bool pg_url_is_given(const char *file)
{
    return file[0] != '\0' || from_environment().size > 0;
}

/* Removes a prefix, in any letter case. */
static bool take_prefix(struct bytes *text, const char *prefix)
{
    size_t size = strlen(prefix);

    if (text->size < size || !text_is(bytes_of(text->data, size), prefix)) {
        return false;
    }
    *text = bytes_of(text->data + size, text->size - size);
    return true;
}

/* libpq ends a password at the first `@` or `/`. It would take the rest for a
 * host or a port, and name it in its error messages. */
static bool has_stray_at(struct bytes rest)
{
    bool is_past_user = false;

    for (size_t i = 0; i < rest.size; i++) {
        if (rest.data[i] == '@' && is_past_user) {
            return true;
        }
        is_past_user |= rest.data[i] == '@' || rest.data[i] == '/';
    }
    return false;
}

/* In `USER:PASSWORD` without `@HOST`, as a shell leaves it at a `#` or a `$`,
 * libpq takes the password for a port, and names it in its error message. */
static bool lacks_host(struct bytes rest)
{
    bool is_port = false;

    if (memchr(rest.data, '@', rest.size) != NULL) {
        return false;
    }
    for (size_t i = 0; i < rest.size && strchr("/?[", rest.data[i]) == NULL;
         i++) {
        uint8_t byte = rest.data[i];

        if (is_port && byte != ',' && (byte < '0' || byte > '9')) {
            return true;
        }
        is_port = byte == ':' || (is_port && byte != ',');
    }
    return false;
}

/* Returns whether a parameter is about the pool of Ecto or of another client.
 * Other unknown parameters are refused: they may be misspelled ones of TLS. */
static bool is_for_others(struct bytes key)
{
    static const char *const keys[] = {"pool_size",
                                       "pool_count",
                                       "pool_timeout",
                                       "timeout",
                                       "idle_interval",
                                       "queue_target",
                                       "queue_interval",
                                       "handshake_timeout",
                                       "ping_timeout",
                                       "ownership_timeout",
                                       "prepare",
                                       "pgbouncer",
                                       "connection_limit",
                                       "statement_cache_size",
                                       "schema",
                                       "socket_timeout",
                                       "max_lifetime",
                                       "idle_limit",
                                       "backoff_min",
                                       "backoff_max",
                                       "supa"};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (bytes_is(key, keys[i])) {
            return true;
        }
    }
    return false;
}

/* Takes the text before the next `separator`, and that separator. */
static struct bytes take_until(struct bytes *text, uint8_t separator)
{
    struct bytes head = bytes_of(text->data, 0);
    size_t taken;

    while (head.size < text->size && text->data[head.size] != separator) {
        head.size++;
    }
    taken = size_min(head.size + 1, text->size);
    *text = bytes_of(text->data + taken, text->size - taken);
    return head;
}

/* Appends the parameters that are meant for libpq. `ssl` has Ecto's meaning,
 * unless there is an `sslmode`; for libpq `ssl=true` would verify nothing. */
static void put_query(struct bytes query, struct buf *url)
{
    const char *mode = NULL;
    bool has_mode = false;
    char separator = '?';

    while (query.size > 0) {
        struct bytes pair = take_until(&query, '&');
        struct bytes value = pair;
        struct bytes key = take_until(&value, '=');

        has_mode |= bytes_is(key, "sslmode");
        if (bytes_is(pair, "ssl=true") || bytes_is(pair, "ssl=false")) {
            mode = bytes_is(value, "true") ? "verify-full" : "disable";
        } else if (pair.size > 0 && !is_for_others(key)) {
            buf_put_u8(url, (uint8_t)separator);
            if (bytes_is(key, "socket_dir")) {
                buf_printf(url, "host=");
                pair = value;
            }
            buf_put_bytes(url, pair);
            separator = '&';
        }
    }
    if (mode != NULL && !has_mode) {
        buf_printf(url, "%csslmode=%s", separator, mode);
    }
}

/* A `?` before the `@` is a part of the password. */
static void put_rest(struct bytes rest, struct buf *url)
{
    if (memchr(rest.data, '@', rest.size) != NULL) {
        buf_put_bytes(url, take_until(&rest, '@'));
        buf_put_u8(url, '@');
    }
    buf_put_bytes(url, take_until(&rest, '?'));
    put_query(rest, url);
}

/* --- Parameters ----------------------------------------------------------- */

/* Returns the end of the list if libpq lacks this parameter. */
static const struct libpq_option *find(const struct libpq_option *option,
                                       struct bytes keyword)
{
    while (option->keyword != NULL && !bytes_is(keyword, option->keyword)) {
        option++;
    }
    return option;
}

/* Returns the value in the URL or else in the environment; "" if none. */
static const char *value_of(const struct libpq_option *options,
                            const char *keyword)
{
    const struct libpq_option *option = find(options, bytes_of_string(keyword));
    const char *value = option->value == NULL && option->variable != NULL
                            ? getenv(option->variable)
                            : option->value;

    return value == NULL ? "" : value;
}

static bool names_system_roots(const struct libpq_option *options)
{
    return strcmp(value_of(options, "sslrootcert"), "system") == 0;
}

/* libpq 16 refuses this. Older ones take `system` for a missing file, and then
 * verify nothing. */
static bool has_weak_mode(const struct libpq_option *options)
{
    const char *mode = find(options, bytes_of_string("sslmode"))->value;

    return names_system_roots(options) && mode != NULL &&
           strcmp(mode, "verify-full") != 0;
}

/* Skips a value of the form `key=value key='value'`. */
static void skip_value(struct bytes *text)
{
    const struct bytes rest = text_trimmed(*text);
    const uint8_t end = rest.size > 0 && rest.data[0] == '\'' ? '\'' : ' ';
    size_t size = end == ' ' ? 0 : 1;

    while (size < rest.size && rest.data[size] != end) {
        size += rest.data[size] == '\\' ? 2 : 1;
    }
    size = size_min(size + 1, rest.size);
    *text = bytes_of(rest.data + size, rest.size - size);
}

/* Takes a parameter, and returns its key; an empty one if it has no `=`. */
static struct bytes take_key(struct bytes *text, bool is_url)
{
    struct bytes pair = is_url ? take_until(text, '&') : *text;
    const size_t size = pair.size;
    const struct bytes key = take_until(&pair, '=');

    if (!is_url) {
        *text = pair;
        skip_value(text);
    }
    return key.size < size ? text_trimmed(key) : bytes_of(NULL, 0);
}

static bool is_word(struct bytes key)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyz0123456789_-.";

    for (size_t i = 0; i < key.size; i++) {
        if (strchr(allowed, ascii_lower(key.data[i])) == NULL) {
            return false;
        }
    }
    return key.size > 0 && key.size <= KEY_SIZE_MAX;
}

/* What follows a password may be the rest of it, so it isn't quoted. */
static const char *name_unknown(struct bytes key, struct bytes previous,
                                char ret_text[PROBLEM_SIZE_MAX])
{
    struct bytes rest = key;

    if ((bytes_is(previous, "password") || bytes_is(previous, "sslpassword")) &&
        !take_prefix(&rest, "ssl")) {
        return "libpq doesn't know the parameter after the password; remove "
               "it, or escape the password";
    }
    (void)snprintf(ret_text, PROBLEM_SIZE_MAX,
                   "the installed libpq doesn't know the parameter `%.*s`; "
                   "correct or remove it, or install a newer libpq",
                   (int)key.size, (const char *)key.data);
    return ret_text;
}

/* libpq's own message may quote the password. */
static const char *explain_refusal(struct bytes text, bool is_url,
                                   char ret_text[PROBLEM_SIZE_MAX])
{
    struct libpq_option *known = libpq.parse_url("", NULL);
    struct bytes previous = bytes_of(NULL, 0);
    const char *problem =
        "the form is postgres://USER:PASSWORD@HOST:PORT/DATABASE, without "
        "quotes, with `%` written as %25, and each parameter as KEY=VALUE";

    if (known == NULL) {
        return problem;
    }
    if (is_url) {
        if (memchr(text.data, '@', text.size) != NULL) {
            (void)take_until(&text, '@');
        }
        (void)take_until(&text, '?');
    }
    for (struct bytes key = take_key(&text, is_url); is_word(key);
         key = take_key(&text, is_url)) {
        if (find(known, key)->keyword == NULL) {
            problem = name_unknown(key, previous, ret_text);
            break;
        }
        previous = key;
    }
    libpq.free_url(known);
    return problem;
}

/* --- Reading -------------------------------------------------------------- */

/* Returns what is wrong, which may be in `ret_text`, or NULL. */
static const char *put_url(struct bytes text, struct buf *url,
                           char ret_text[PROBLEM_SIZE_MAX])
{
    bool is_url;
    bool is_weak;
    struct libpq_option *options;

    text = text_trimmed(text);
    is_url = take_prefix(&text, "postgres://") ||
             take_prefix(&text, "postgresql://") ||
             take_prefix(&text, "ecto://");
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < ' ') {
            return "it has several lines, or a control character";
        }
    }
    if (is_url && has_stray_at(text)) {
        return "write `@` as %40 and `/` as %2F in the user and the password";
    }
    if (is_url && lacks_host(text)) {
        return "its port is no number, or `@HOST` is missing";
    }
    if (is_url) {
        buf_printf(url, "postgresql://");
        put_rest(text, url);
    } else {
        buf_put_bytes(url, text);
    }
    buf_put_u8(url, 0);
    if (text.size == 0 || buf_error(url) != 0) {
        return "it is empty, or longer than 8 KiB";
    }
    options = libpq.parse_url((const char *)url->data, NULL);
    if (options == NULL) {
        return explain_refusal(bytes_of(url->data, url->size - 1), is_url,
                               ret_text);
    }
    is_weak = has_weak_mode(options);
    libpq.free_url(options);
    return is_weak ? "a weak sslmode may not be used with sslrootcert=system; "
                     "use sslmode=verify-full"
                   : NULL;
}

int pg_url_read(const char *file, struct buf *ret_url, struct buf *error)
{
    const char *problem = NULL;
    char problem_text[PROBLEM_SIZE_MAX];
    struct bytes text = from_environment();
    struct buf content;
    struct buf decoded;
    int rv = libpq_load(error);

    buf_init(ret_url, URL_SIZE_MAX);
    buf_init(&content, URL_SIZE_MAX);
    buf_init(&decoded, URL_SIZE_MAX);
    if (rv == 0 && file[0] != '\0') {
        rv = sys_read_secret("postgres_url_file", file, URL_SIZE_MAX, &content,
                             error);
        if (rv != 0 || text_decode(buf_bytes(&content), &decoded, &text) != 0) {
            text = bytes_of(NULL, 0);
        }
    }
    if (rv == 0) {
        /* All at once, so that growing leaves no copy in freed memory. */
        problem = buf_reserve(ret_url, URL_SIZE_MAX) == NULL
                      ? err_text(ERR_NOMEM)
                      : put_url(text, ret_url, problem_text);
    }
    if (problem != NULL) {
        buf_printf(error, "the PostgreSQL URL in %s is invalid: %s",
                   file[0] != '\0' ? file : PG_URL_VARIABLE, problem);
        rv = ERR_BADARG;
    }
    buf_wipe(&content);
    buf_wipe(&decoded);
    return rv;
}

/* --- Hosts and root certificates ------------------------------------------ */

static bool user_has_roots(void)
{
    const char *replica_set = getenv("HOME");
    char text[PATH_MAX];
    char path[PATH_MAX];
    struct passwd user;
    struct passwd *found = NULL;

    if ((replica_set == NULL || replica_set[0] == '\0') &&
        getpwuid_r(geteuid(), &user, text, sizeof(text), &found) == 0 &&
        found != NULL) {
        replica_set = found->pw_dir;
    }
    return replica_set != NULL &&
           snprintf(path, sizeof(path), "%s/.postgresql/root.crt",
                    replica_set) > 0 &&
           access(path, F_OK) == 0;
}

static const char *system_roots(void)
{
    const char *const files[] = {getenv("SSL_CERT_FILE"),
                                 "/etc/ssl/certs/ca-certificates.crt",
                                 "/etc/pki/tls/certs/ca-bundle.crt",
                                 "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"};

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        if (files[i] != NULL && access(files[i], R_OK) == 0) {
            return files[i];
        }
    }
    return NULL;
}

/* A service file may name hosts, too. */
bool pg_url_has_one_host(const char *url)
{
    struct libpq_option *options = libpq.parse_url(url, NULL);
    bool has_one;

    if (options == NULL) {
        return false;
    }
    has_one = strchr(value_of(options, "host"), ',') == NULL &&
              strchr(value_of(options, "hostaddr"), ',') == NULL &&
              value_of(options, "service")[0] == '\0';
    libpq.free_url(options);
    return has_one;
}

static uint32_t hash_host(struct bytes host, struct bytes port)
{
    uint32_t hash = crc32c(0, port.size > 0 ? port : bytes_of_string("5432"));

    for (size_t i = 0; i < host.size; i++) {
        hash = crc32c(hash,
                      bytes_of(&(uint8_t){(uint8_t)tolower(host.data[i])}, 1));
    }
    return hash;
}

static struct bytes either(const struct libpq_option *options,
                           const char *keyword, const char *otherwise)
{
    const char *value = value_of(options, keyword);

    return bytes_of_string(value[0] != '\0' ? value
                                            : value_of(options, otherwise));
}

/* A single port is that of all hosts, and the role names the database unless
 * the URL does. */
uint64_t pg_url_address(const char *url)
{
    struct libpq_option *options = libpq.parse_url(url, NULL);
    uint64_t address = UINT64_C(1) << 32;
    struct bytes hosts;
    struct bytes ports;
    uint32_t sum = 0;

    if (options == NULL) {
        return address;
    }
    hosts = either(options, "host", "hostaddr");
    ports = bytes_of_string(value_of(options, "port"));
    do {
        sum += hash_host(take_until(&hosts, ','),
                         strchr(value_of(options, "port"), ',') != NULL
                             ? take_until(&ports, ',')
                             : ports);
    } while (hosts.size > 0);
    sum = crc32c(sum, bytes_of_string(value_of(options, "service")));
    address |= crc32c(sum, either(options, "dbname", "user"));
    libpq.free_url(options);
    return address;
}

/* A service file may name roots, too. */
const char *pg_url_roots(const char *url)
{
    struct libpq_option *options = libpq.parse_url(url, NULL);
    bool is_needed;

    if (options == NULL) {
        return NULL;
    }
    is_needed = names_system_roots(options) ||
                (strcmp(value_of(options, "sslmode"), "verify-full") == 0 &&
                 value_of(options, "sslrootcert")[0] == '\0' &&
                 value_of(options, "service")[0] == '\0' && !user_has_roots());
    libpq.free_url(options);
    return is_needed ? system_roots() : NULL;
}

const char *pg_url_mode(const char *url)
{
    struct libpq_option *options = libpq.parse_url(url, NULL);
    bool must_verify;

    if (options == NULL) {
        return NULL;
    }
    must_verify = names_system_roots(options);
    libpq.free_url(options);
    return must_verify ? "verify-full" : NULL;
}
