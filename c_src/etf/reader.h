/* SPDX-License-Identifier: Apache-2.0
 * Reads the External Term Format (erts: erl_ext_dist).
 *
 * Bytes from a peer first pass etf_validate(), which is iterative and bounded,
 * and must end exactly at the end of a term. The reader then walks through
 * validated bytes. It still checks every length, so that a bug is an error code
 * and never an invalid read.
 *
 * A *raw* term is an encoded term without the leading version byte 131. Raw
 * terms are borrowed from the input. When an etf_read_* function fails, it
 * leaves the reader and the out-parameters unchanged: ERR_BADARG (the next term
 * has another type), ERR_TRUNCATED. */
#ifndef QUORATE_ETF_READER_H
#define QUORATE_ETF_READER_H

#include "base/bytes.h"
#include "etf/limits.h"
#include "etf/spans.h"

#include <stdint.h>

/* Returns the defaults of etf/limits.h with `size_max` bytes. */
struct etf_limits etf_limits_default(size_t size_max);

/* Checks the raw term at the start of `bytes`: 0 and its size, or
 * ERR_TRUNCATED, ERR_MALFORMED (unknown or refused tag, invalid UTF-8, invalid
 * length), ERR_LIMIT. Bytes after the term are not checked. Refused are
 * compressed terms, atom cache references and local terms. */
[[nodiscard]] int etf_validate(struct bytes bytes,
                               const struct etf_limits *limits,
                               size_t *ret_size);

/* As etf_validate(), for a version byte and one term that must fill `bytes`.
 * Returns the raw term. */
[[nodiscard]] int etf_validate_external(struct bytes bytes,
                                        const struct etf_limits *limits,
                                        struct bytes *ret_raw);

enum etf_type {
    ETF_INTEGER, /* any size */
    ETF_FLOAT,
    ETF_ATOM,
    ETF_REFERENCE,
    ETF_PORT,
    ETF_PID,
    ETF_TUPLE,
    ETF_MAP,
    ETF_NIL,    /* the empty list */
    ETF_STRING, /* STRING_EXT: a list of bytes */
    ETF_LIST,
    ETF_BINARY,
    ETF_BIT_BINARY,
    ETF_FUN,    /* NEW_FUN_EXT and EXPORT_EXT */
    ETF_RECORD, /* a native record, of OTP 29 and later */
};

struct etf_reader {
    struct cursor cursor; /* the rest */
};

struct etf_reader etf_reader_of(struct bytes raw);

/* Returns whether all bytes were read. */
bool etf_at_end(const struct etf_reader *reader);

/* Returns the type of a raw term. ERR_TRUNCATED, ERR_BADARG. */
[[nodiscard]] int etf_type_of(struct bytes raw, enum etf_type *ret_type);

/* Returns the type of the next term. */
[[nodiscard]] int etf_peek(const struct etf_reader *reader,
                           enum etf_type *ret_type);

/* Skip the next term; etf_read_raw() returns its bytes. */
[[nodiscard]] int etf_skip(struct etf_reader *reader);
[[nodiscard]] int etf_read_raw(struct etf_reader *reader,
                               struct bytes *ret_raw);

/* Skips at most `*left` terms, up to the first one with elements or the first
 * fun, and subtracts their number from `*left`, also after an error.
 * ERR_TRUNCATED, ERR_BADARG. */
[[nodiscard]] int etf_skip_leaves(struct etf_reader *reader, uint32_t *left);

/* As etf_read_raw(), for a term that is known to fill the rest, without walking
 * through it. ERR_TRUNCATED if nothing is left. */
[[nodiscard]] int etf_read_rest(struct etf_reader *reader,
                                struct bytes *ret_raw);

/* Reads an atom's name as UTF-8. Refuses Latin-1 atoms beyond ASCII
 * (ERR_BADARG). */
[[nodiscard]] int etf_read_atom(struct etf_reader *reader,
                                struct bytes *ret_name);

/* Returns whether the next term is this atom, and skips it if so. */
bool etf_take_atom(struct etf_reader *reader, const char *name);

/* Reads true or false. */
[[nodiscard]] int etf_read_bool(struct etf_reader *reader, bool *ret_value);

/* Read an integer. ERR_BADARG also if it doesn't fit. */
[[nodiscard]] int etf_read_u64(struct etf_reader *reader, uint64_t *ret_value);
[[nodiscard]] int etf_read_i64(struct etf_reader *reader, int64_t *ret_value);

/* Reads a float, or an integer whose magnitude fits into 64 bits. */
[[nodiscard]] int etf_read_double(struct etf_reader *reader, double *ret_value);

[[nodiscard]] int etf_read_binary(struct etf_reader *reader, struct bytes *ret);

/* Read the header of a tuple or a map. The elements (key, value, ...)
 * follow. */
[[nodiscard]] int etf_read_tuple(struct etf_reader *reader,
                                 uint32_t *ret_arity);
[[nodiscard]] int etf_read_map(struct etf_reader *reader, uint32_t *ret_pairs);

/* Reads the header of a native record. The atoms of its module and its name
 * follow, then the names of all fields, and then their values. */
[[nodiscard]] int etf_read_record(struct etf_reader *reader,
                                  uint32_t *ret_fields);

/* Reads the header of a tuple with exactly this arity. */
[[nodiscard]] int etf_read_tuple_of(struct etf_reader *reader, uint32_t arity);

/* Iterates over a proper list in any of its three forms (NIL, LIST, STRING):
 * etf_list_begin(), then etf_list_next() until `*ret_more` is false. The caller
 * reads each element from `list->element`. An improper list is ERR_BADARG at
 * its end. */
struct etf_list {
    struct etf_reader *reader;     /* moves along the list */
    struct etf_reader element;     /* the current element */
    struct bytes string;           /* STRING_EXT: remaining bytes */
    uint32_t left;                 /* remaining elements */
    const struct etf_spans *spans; /* NULL; or set after etf_list_begin() to
                                      skip long elements at once */
    bool is_string;
    uint8_t small[2]; /* the current byte of a string as a raw integer */
};
[[nodiscard]] int etf_list_begin(struct etf_reader *reader,
                                 struct etf_list *list);
[[nodiscard]] int etf_list_next(struct etf_list *list, bool *ret_more);

/* A pid's node name and numbers. */
struct etf_pid {
    struct bytes node; /* borrowed */
    uint32_t id;
    uint32_t serial;
    uint32_t creation;
};
[[nodiscard]] int etf_read_pid(struct etf_reader *reader,
                               struct etf_pid *ret_pid);

#endif
