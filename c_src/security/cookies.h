/* SPDX-License-Identifier: Apache-2.0
 * The cookies for peers: rows of a name pattern and a cookie, of which the
 * first match counts, and a default for all other names. The cookies are
 * overwritten at the end, and never printed.
 *
 * During a rotation each has an alternate cookie, which is accepted too. */
#ifndef QUORATE_SECURITY_COOKIES_H
#define QUORATE_SECURITY_COOKIES_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    COOKIES_MAX = 16,       /* rows */
    COOKIES_SIZE_MAX = 255, /* bytes of a cookie */
    COOKIES_NAME_MAX = 255, /* bytes of a pattern */
};

struct cookies_row {
    size_t pattern_size;
    size_t cookie_size;
    uint8_t pattern[COOKIES_NAME_MAX];
    uint8_t cookie[COOKIES_SIZE_MAX];
    size_t alternate_size; /* 0: none */
    uint8_t alternate[COOKIES_SIZE_MAX];
};

struct cookies {
    struct cookies_row rows[COOKIES_MAX];
    size_t count;            /* rows in use */
    struct cookies_row rest; /* the default cookie */
};

void cookies_init(struct cookies *cookies);

/* Overwrites all cookies. */
void cookies_wipe(struct cookies *cookies);

/* Sets the default cookie. ERR_LIMIT: too long; nothing has changed. */
[[nodiscard]] int cookies_set_default(struct cookies *cookies,
                                      struct bytes cookie);

/* Appends a row. ERR_LIMIT: too many, or too long; nothing has changed. */
[[nodiscard]] int cookies_add(struct cookies *cookies, struct bytes pattern,
                              struct bytes cookie);

/* Returns the cookie for a peer, borrowed until the next change. */
struct bytes cookies_find(const struct cookies *cookies, struct bytes name);

/* Gives the last row its alternate cookie, or the default if there is no row
 * yet. ERR_LIMIT: too long; nothing has changed. */
[[nodiscard]] int cookies_set_alternate(struct cookies *cookies,
                                        struct bytes cookie);

/* As cookies_find(); empty if there is none. */
struct bytes cookies_find_alternate(const struct cookies *cookies,
                                    struct bytes name);

bool cookies_have_alternate(const struct cookies *cookies);

/* Returns whether one of the cookies is too short or too uniform to withstand
 * offline guessing. So are the 20 letters that Erlang generates. */
bool cookies_have_weak(const struct cookies *cookies);

#endif
