/* SPDX-License-Identifier: Apache-2.0
 * Converts terms to JSON (RFC 8259). Atoms and binaries become strings; true
 * and false stay; `undefined` becomes null; lists and tuples become arrays, and
 * maps objects; pids become "<NODE.ID.SERIAL>". Other terms are only named,
 * such as "<reference>". */
#ifndef QUORATE_JSON_JSON_H
#define QUORATE_JSON_JSON_H

#include "base/buf.h"
#include "base/bytes.h"
#include "etf/reader.h"

/* Appends a validated raw term. Returns 0, or an error of the reader or the
 * buffer; `text` is then incomplete. */
[[nodiscard]] int json_put_term(struct buf *text, struct bytes raw);

/* As json_put_term(), for the reason of a failure. Only Elixir knows which
 * fields of a struct are secret, so just its name appears, and the message of
 * an exception. Elixir's own exceptions are whole, apart from the structs in
 * them. json_put_term() does that within {failed | start_failed, _}. */
[[nodiscard]] int json_put_reason(struct buf *text, struct bytes raw);

/* As json_put_term(), with only these fields of maps, at any depth: `fields`
 * are atoms, separated by blanks. Keys that are data stay: node names, and
 * terms other than atoms. */
[[nodiscard]] int json_put_fields(struct buf *text, struct bytes raw,
                                  const char *fields);

/* As json_put_fields(); NULL selects all fields. A string can't tell UTF-8 from
 * Latin-1, so each map with a binary under `id_field` also gets "key": that
 * binary, percent-encoded. */
[[nodiscard]] int json_put_with_keys(struct buf *text, struct bytes raw,
                                     const char *fields, const char *id_field);

/* As json_put_term(), for the data of an application: Elixir's `nil` becomes
 * null, too, and numbers keep all their digits. A tape shows only its size.
 * json_exact.h tells whether anything is lost. */
[[nodiscard]] int json_put_data(struct buf *text, struct bytes raw);

/* As json_put_data(), but tapes are whole, and binaries that are not UTF-8 are
 * in Base64. */
[[nodiscard]] int json_put_exact(struct buf *text, struct bytes raw);

/* Appends a string with quotes. Invalid UTF-8 is read as Latin-1. Characters
 * that control a terminal are escaped. */
void json_put_string(struct buf *text, struct bytes bytes);

/* Appends bytes percent-encoded, without quotes. */
void json_put_percent(struct buf *text, struct bytes bytes);

/* Appends a term as readable text without quotes, and skips it. ERR_BADARG: a
 * list, tuple, map or native record. */
[[nodiscard]] int json_put_plain(struct buf *text, struct etf_reader *reader);

#endif
