/* SPDX-License-Identifier: Apache-2.0
 * The acceptor sees the peer's digest before it sends its own, so it can answer
 * with whichever cookie the peer has. */
#include "dist/handshake_digest.h"

#include "base/ensure.h"

#include <stdio.h>

enum { CHALLENGE_DIGITS_MAX = 10 }; /* of a 32-bit number */

struct bytes handshake_cookie(const struct handshake *handshake,
                              bool is_alternate)
{
    const struct handshake_config *config = &handshake->config;
    handshake_cookie_fn *find =
        is_alternate ? config->alternate : config->cookie;

    ensure(handshake->peer_name[0] != '\0');
    return find == NULL ? bytes_of(NULL, 0)
                        : find(config->cookie_arg,
                               bytes_of_string(handshake->peer_name));
}

/* erl_dist_protocol: "a MD5 digest of the cookie concatenated with the
 * challenge as text". */
static void make_digest(const struct handshake *handshake, struct bytes cookie,
                        uint32_t challenge,
                        uint8_t ret_digest[HANDSHAKE_DIGEST_SIZE])
{
    uint8_t text[HANDSHAKE_COOKIE_MAX + CHALLENGE_DIGITS_MAX + 1];
    volatile uint8_t *wipe = text;
    int digits;

    ensure(cookie.size <= HANDSHAKE_COOKIE_MAX);
    if (cookie.size > 0) {
        memcpy(text, cookie.data, cookie.size);
    }
    digits = snprintf((char *)text + cookie.size, CHALLENGE_DIGITS_MAX + 1,
                      "%lu", (unsigned long)challenge);
    ensure(digits > 0);
    handshake->config.digest(bytes_of(text, cookie.size + (size_t)digits),
                             ret_digest);
    /* Overwrites the copy of the cookie on the stack. */
    for (size_t i = 0; i < sizeof(text); i++) {
        wipe[i] = 0;
    }
}

void handshake_prove(const struct handshake *handshake, uint32_t challenge,
                     uint8_t ret_digest[HANDSHAKE_DIGEST_SIZE])
{
    struct bytes cookie =
        handshake_cookie(handshake, handshake->uses_alternate);

    if (cookie.size == 0) {
        cookie = handshake_cookie(handshake, false); /* after a reload */
    }
    make_digest(handshake, cookie, challenge, ret_digest);
}

static bool fits(const struct handshake *handshake, bool is_alternate,
                 struct bytes digest)
{
    struct bytes cookie = handshake_cookie(handshake, is_alternate);
    uint8_t expected[HANDSHAKE_DIGEST_SIZE];

    if (is_alternate && cookie.size == 0) {
        return false;
    }
    make_digest(handshake, cookie, handshake->config.challenge, expected);
    return bytes_equal_secret(digest, bytes_of(expected, sizeof(expected)));
}

/* The initiator accepts both too: a reload may have swapped them. */
bool handshake_verify(struct handshake *handshake, struct bytes digest)
{
    bool is_first = fits(handshake, false, digest);
    bool is_second = fits(handshake, true, digest);

    handshake->uses_alternate = is_second && !is_first;
    return is_first || is_second;
}
