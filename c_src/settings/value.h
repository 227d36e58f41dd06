/* SPDX-License-Identifier: Apache-2.0
 * Parsers of the types of settings. Each returns 0, or ERR_BADARG with a
 * sentence appended to `error`; then nothing was stored. */
#ifndef QUORATE_SETTINGS_VALUE_H
#define QUORATE_SETTINGS_VALUE_H

#include "base/buf.h"
#include "base/bytes.h"
#include "settings/settings.h"

#include <stdint.h>

/* Appends a text in single quotes, as it may come from anywhere: at most about
 * 64 bytes, with unprintable characters replaced. A URL may be a secret, so it
 * is cut after its scheme. */
void value_put_quoted(struct buf *buf, struct bytes text);

/* Parses decimal digits; `min` <= value <= `max`. */
[[nodiscard]] int value_number(struct bytes text, uint64_t min, uint64_t max,
                               uint64_t *ret_number, struct buf *error);

/* Returns whether the text is a number without a unit. */
bool value_is_digits(struct bytes text);

/* Parses a duration such as "30s", "1.5h" or "1h30m". `unit` is that of `min`,
 * `max`, the result, and a number without a unit. Upper and lower case are
 * equal, here and in all words below. */
enum value_time_unit { VALUE_US, VALUE_MS };
[[nodiscard]] int value_duration(struct bytes text, enum value_time_unit unit,
                                 uint64_t min, uint64_t max,
                                 uint64_t *ret_count, struct buf *error);

/* Appends a duration in the largest unit that makes it a whole number. */
void value_put_duration(struct buf *buf, uint64_t us);

/* Parses a number of bytes, or a size such as "64GiB" or "1.5G". K, KB, Ki and
 * KiB all mean 1024, and so on. The result must be a multiple of 4096. */
[[nodiscard]] int value_size(struct bytes text, uint64_t min, uint64_t max,
                             uint64_t *ret_size, struct buf *error);

/* Parses true or false; also yes and no, on and off, 1 and 0. */
[[nodiscard]] int value_bool(struct bytes text, bool *ret_bool,
                             struct buf *error);

/* Finds a text among two or more words, and returns its index. `words` is
 * NULL-terminated. `refusal`: error text for other words, such as "is no log
 * level". */
[[nodiscard]] int value_word(struct bytes text, const char *const words[],
                             const char *refusal, uint32_t *ret_place,
                             struct buf *error);

/* Parses NAME@HOST into SETTINGS_NAME_SIZE_MAX + 1 bytes. */
[[nodiscard]] int value_name(struct bytes text, char *ret_name,
                             struct buf *error);

/* Parses a path into SETTINGS_PATH_SIZE_MAX + 1 bytes. Refuses `~` at the
 * beginning, which would be the name of a directory. */
[[nodiscard]] int value_path(struct bytes text, char *ret_path,
                             struct buf *error);

/* Parses HOST:PORT, with a port from `port_min` to 65535. */
[[nodiscard]] int value_address(struct bytes text, uint16_t port_min,
                                struct settings_address *ret_address,
                                struct buf *error);

/* Parses PATTERN=PATH. */
[[nodiscard]] int value_peer_cookie(struct bytes text,
                                    struct settings_peer_cookie *ret_cookie,
                                    struct buf *error);

/* Parses PATTERN=ROLE. */
[[nodiscard]] int value_role(struct bytes text,
                             struct settings_role_rule *ret_rule,
                             struct buf *error);

/* Parses NAME@HOST=ADDR:PORT. */
[[nodiscard]] int value_member(struct bytes text,
                               struct settings_member *ret_member,
                               struct buf *error);

#endif
