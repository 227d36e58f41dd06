/* SPDX-License-Identifier: Apache-2.0
 * The cookies of this member, read at the start and again at SIGHUP. A new set
 * replaces the old one only if all of it can be read. Existing links stay,
 * since the cookie is only used in the handshake. */
#include "node/links/secrets.h"

#include "base/err.h"
#include "base/mem.h"
#include "node/links/internal.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { COOKIE_LINE_MAX = 300 };

static_assert((int)COOKIES_MAX == (int)SETTINGS_PEER_COOKIES_MAX,
              "there is a row for each setting");
static_assert((int)COOKIES_NAME_MAX == (int)SETTINGS_NAME_SIZE_MAX,
              "a row has room for each pattern");

/* Reads the first line of a supervised member's standard input: cookie VALUE.
 * It reads byte by byte, to leave the rest of the input alone. */
static int read_cookie_line(struct buf *cookie, struct buf *error)
{
    static const char prefix[] = "cookie ";
    struct buf line;
    uint8_t byte;
    int rv = 0;

    buf_init(&line, COOKIE_LINE_MAX);
    /* Reserved at once, since a growing buffer leaves copies behind. */
    if (buf_reserve(&line, COOKIE_LINE_MAX) == NULL) {
        buf_printf(error, "%s", err_text(ERR_NOMEM));
        return ERR_NOMEM;
    }
    while (buf_error(&line) == 0 && read(STDIN_FILENO, &byte, 1) == 1 &&
           byte != '\n') {
        buf_put_u8(&line, byte);
    }
    if (line.size < sizeof(prefix) ||
        memcmp(line.data, prefix, sizeof(prefix) - 1) != 0) {
        buf_printf(error, "standard input must begin with a line: "
                          "cookie VALUE (that is what --supervised means)");
        rv = ERR_BADARG;
    } else if (line.size - (sizeof(prefix) - 1) > COOKIES_SIZE_MAX) {
        buf_printf(error, "a cookie has at most %d characters",
                   (int)COOKIES_SIZE_MAX);
        rv = ERR_BADARG;
    } else {
        buf_put(cookie, line.data + sizeof(prefix) - 1,
                line.size - (sizeof(prefix) - 1));
        rv = buf_error(cookie);
    }
    buf_wipe(&line);
    return rv;
}

/* Erlang nodes include a blank at the end of the file in the cookie, but people
 * who type it elsewhere omit it. */
static void warn_of_blank(const char *path, const struct buf *cookie)
{
    if (cookie->data[cookie->size - 1] == ' ') {
        log_line(LOG_WARN, "cookie_ends_in_blank", "file=%s", path);
    }
}

/* Reads the alternate of the cookie that was just added. */
static int read_alternate(const char *path, struct cookies *cookies,
                          struct buf *error)
{
    struct buf cookie;
    int rv;

    buf_init(&cookie, COOKIE_LINE_MAX);
    rv = sys_read_alternate_cookie(path, &cookie, error);
    rv = rv != 0 ? rv : cookies_set_alternate(cookies, buf_bytes(&cookie));
    buf_wipe(&cookie);
    return rv;
}

static int read_default(const struct settings *settings,
                        const struct cookies *old, struct cookies *cookies,
                        struct buf *error)
{
    struct buf cookie;
    int rv = 0;

    if (settings->supervised && old != NULL) {
        cookies->rest = old->rest; /* from standard input */
        return 0;
    }
    buf_init(&cookie, COOKIE_LINE_MAX);
    rv = settings->supervised
             ? read_cookie_line(&cookie, error)
             : sys_read_cookie(settings->cookie_file, &cookie, error);
    if (rv == 0 && !settings->supervised) {
        warn_of_blank(settings->cookie_file, &cookie);
    }
    if (rv == 0) {
        rv = cookies_set_default(cookies, buf_bytes(&cookie));
    }
    buf_wipe(&cookie);
    return rv != 0 || settings->supervised
               ? rv
               : read_alternate(settings->cookie_file, cookies, error);
}

static int read_row(const struct settings_peer_cookie *setting,
                    struct cookies *cookies, struct buf *error)
{
    struct buf cookie;
    int rv;

    buf_init(&cookie, COOKIE_LINE_MAX);
    rv = sys_read_cookie(setting->file, &cookie, error);
    if (rv == 0) {
        warn_of_blank(setting->file, &cookie);
        rv = cookies_add(cookies, bytes_of_string(setting->pattern),
                         buf_bytes(&cookie));
    }
    buf_wipe(&cookie);
    return rv != 0 ? rv : read_alternate(setting->file, cookies, error);
}

static void free_cookies(struct cookies *cookies)
{
    if (cookies != NULL) {
        cookies_wipe(cookies);
    }
    mem_free(cookies);
}

/* Reads all cookies. On error nothing changes. */
static int read_all(struct node *node, struct buf *error)
{
    const struct settings *settings = node->settings;
    struct cookies *cookies = mem_alloc(sizeof(*cookies));
    int rv;

    if (cookies == NULL) {
        buf_printf(error, "%s", err_text(ERR_NOMEM));
        return ERR_NOMEM;
    }
    cookies_init(cookies);
    rv = read_default(settings, node->links->cookies, cookies, error);
    for (uint32_t i = 0; rv == 0 && i < settings->peer_cookie_count; i++) {
        rv = read_row(&settings->peer_cookies[i], cookies, error);
    }
    if (rv != 0) {
        free_cookies(cookies);
        return rv;
    }
    free_cookies(node->links->cookies);
    node->links->cookies = cookies;
    return 0;
}

int secrets_open(struct node *node, struct buf *error)
{
    return read_all(node, error);
}

void secrets_reload(struct node *node)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (read_all(node, &error) == 0) {
        log_line(LOG_INFO, "cookies_reloaded", "peer_cookies=%zu",
                 node->links->cookies->count);
    } else {
        log_line(LOG_ERROR, "cookies_reload_failed", "why=\"%.*s\"",
                 (int)error.size, (const char *)error.data);
    }
    (void)snprintf(node->links->cookies_error, RELOAD_ERROR_SIZE, "%.*s",
                   (int)error.size, error.size > 0 ? (char *)error.data : "");
    buf_close(&error);
}

void secrets_set_default(struct node *node, struct bytes cookie,
                         struct bytes alternate)
{
    struct cookies_row *row = &node->links->cookies->rest;

    if (cookie.size == 0 || cookie.size > COOKIES_SIZE_MAX ||
        alternate.size > COOKIES_SIZE_MAX ||
        (bytes_equal(cookie, bytes_of(row->cookie, row->cookie_size)) &&
         bytes_equal(alternate,
                     bytes_of(row->alternate, row->alternate_size)))) {
        return;
    }
    explicit_bzero(row, sizeof(*row));
    row->cookie_size = cookie.size;
    memcpy(row->cookie, cookie.data, cookie.size);
    row->alternate_size = alternate.size;
    if (alternate.size > 0) {
        memcpy(row->alternate, alternate.data, alternate.size);
    }
    log_line(LOG_INFO, "cookies_reloaded", "peer_cookies=%zu",
             node->links->cookies->count);
}

const struct cookies *secrets_cookies(const struct node *node)
{
    return node->links->cookies;
}

void secrets_close(struct node *node)
{
    free_cookies(node->links->cookies);
    node->links->cookies = NULL;
}

struct bytes secrets_find_cookie(void *arg, struct bytes peer_name)
{
    const struct node *node = (const struct node *)arg;

    return cookies_find(node->links->cookies, peer_name);
}

struct bytes secrets_find_alternate(void *arg, struct bytes peer_name)
{
    const struct node *node = (const struct node *)arg;

    return cookies_find_alternate(node->links->cookies, peer_name);
}
