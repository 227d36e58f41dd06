/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/pg_url.h"

#include "base/err.h"
#include "config/text.h"
#include "io/sys.h"
#include "store/postgres/libpq.h"

#include <stdlib.h>

enum { URL_SIZE_MAX = 8192 };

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

/* Returns what is wrong, or NULL. */
static const char *put_url(struct bytes text, struct buf *url)
{
    bool is_url;
    void *options;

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
    buf_printf(url, "%s", is_url ? "postgresql://" : "");
    buf_put_bytes(url, text);
    buf_put_u8(url, 0);
    if (text.size == 0 || buf_error(url) != 0) {
        return "it is empty, or longer than 8 KiB";
    }
    options = libpq.parse_url((const char *)url->data, NULL);
    if (options == NULL) {
        return "the form is postgres://USER:PASSWORD@HOST:PORT/DATABASE, "
               "without quotes, with `%` written as %25, and only with "
               "parameters that libpq knows";
    }
    libpq.free_url(options);
    return NULL;
}

int pg_url_read(const char *file, struct buf *ret_url, struct buf *error)
{
    const char *problem = NULL;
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
                      : put_url(text, ret_url);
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
