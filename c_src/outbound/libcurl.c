/* SPDX-License-Identifier: Apache-2.0 */
#include "outbound/libcurl.h"

#include "base/err.h"
#include "base/version.h"
#include "io/library.h"

#include <stdio.h>
#include <strings.h>

struct libcurl libcurl;

static const struct library_function functions[] = {
#define X(name) {"curl_" #name, &libcurl.name},
    LIBCURL_FUNCTIONS(X)
#undef X
        {NULL, NULL},
};

static bool init(void)
{
    return libcurl.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
}

static bool begins_with(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

static bool is_loopback(const char *host)
{
    const char *dot = strrchr(host, '.');

    return strcasecmp(dot == NULL ? host : dot + 1, "localhost") == 0 ||
           strcmp(host, "[::1]") == 0 ||
           (begins_with(host, "127.") &&
            host[strspn(host, "0123456789.")] == '\0');
}

/* Returns what is wrong with a URL, or NULL. */
static const char *parse(const char *url, bool *ret_is_loopback)
{
    const char *problem = "the URL has an invalid host or port";
    char *host = NULL;
    CURLU *parts;

    if (!begins_with(url, "http://") && !begins_with(url, "https://")) {
        return "the URL must begin with http:// or https://";
    }
    for (const char *next = url; *next != '\0'; next++) {
        if ((uint8_t)*next <= ' ' || *next == 0x7f) {
            return "the URL contains a blank or a control character";
        }
    }
    parts = libcurl.url();
    if (parts != NULL &&
        libcurl.url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK &&
        libcurl.url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK) {
        *ret_is_loopback = is_loopback(host);
        problem = NULL;
    }
    libcurl.free(host);
    libcurl.url_cleanup(parts);
    return problem;
}

int libcurl_set_url(CURL *easy, const char *url, struct buf *error)
{
    bool is_local = false;
    const char *problem = parse(url, &is_local);
    char agent[64];

    (void)snprintf(agent, sizeof(agent), "quorate/%s", version_release);
    if (problem != NULL) {
        buf_printf(error, "%s", problem);
        return ERR_BADARG;
    }
#if LIBCURL_VERSION_NUM >= 0x075700
    /* Otherwise the end of a transfer waits for getaddrinfo(). An older library
     * doesn't know the option. */
    (void)libcurl.easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
#endif
    /* The scheme was checked, and without redirects it can't change. */
    if (libcurl.easy_setopt(easy, CURLOPT_URL, url) != CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_FOLLOWLOCATION, 0L) != CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_NOSIGNAL, 1L) != CURLE_OK ||
        libcurl.easy_setopt(easy, CURLOPT_PROXY, is_local ? "" : NULL) ==
            CURLE_OUT_OF_MEMORY ||
        libcurl.easy_setopt(easy, CURLOPT_USERAGENT, agent) != CURLE_OK) {
        return ERR_NOMEM;
    }
    return 0;
}

int libcurl_load(struct buf *error)
{
    static struct library library = {
        .name = "libcurl",
        .package = "libcurl4",
        .files = {"libcurl.so.4", "libcurl-gnutls.so.4"},
        .functions = functions,
        .init = init,
    };

    return library_load(&library, error);
}
