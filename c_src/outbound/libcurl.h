/* SPDX-License-Identifier: Apache-2.0
 * libcurl, which is loaded on demand (io/library.h). After libcurl_load() has
 * succeeded, curl_NAME() is called as libcurl.NAME().
 *
 * libcurl's macros don't check the values of options through these pointers:
 * pass a long as 1L, and a size as curl_off_t. */
#ifndef QUORATE_OUTBOUND_LIBCURL_H
#define QUORATE_OUTBOUND_LIBCURL_H

#include "base/buf.h"

#include <curl/curl.h>

/* Loads and initializes libcurl, once. 0; or ERR_UNSUPPORTED, and `error` gets
 * a sentence with the package to install. */
[[nodiscard]] int libcurl_load(struct buf *error);

#define LIBCURL_FUNCTIONS(X) \
    X(global_init)           \
    X(version_info)          \
    X(free)                  \
    X(easy_init)             \
    X(easy_setopt)           \
    X(easy_getinfo)          \
    X(easy_perform)          \
    X(easy_pause)            \
    X(easy_reset)            \
    X(easy_cleanup)          \
    X(easy_strerror)         \
    X(multi_init)            \
    X(multi_setopt)          \
    X(multi_add_handle)      \
    X(multi_remove_handle)   \
    X(multi_perform)         \
    X(multi_poll)            \
    X(multi_wakeup)          \
    X(multi_info_read)       \
    X(multi_cleanup)         \
    X(multi_strerror)        \
    X(slist_append)          \
    X(slist_free_all)        \
    X(url)                   \
    X(url_set)               \
    X(url_get)               \
    X(url_cleanup)

struct libcurl {
/* NOLINTNEXTLINE(bugprone-macro-parentheses): it is a declarator */
#define X(name) typeof(curl_##name) *name;
    LIBCURL_FUNCTIONS(X)
#undef X
};

extern struct libcurl libcurl;

/* Sets the URL of a handle, and what all of our requests have in common: only
 * http and https, no redirects, no signals, no proxy for the loopback, no wait
 * for a name lookup that has timed out, and our user agent. 0, ERR_NOMEM, or
 * ERR_BADARG with a sentence in `error` that doesn't contain the URL. */
[[nodiscard]] int libcurl_set_url(CURL *easy, const char *url,
                                  struct buf *error);

#endif
