/* SPDX-License-Identifier: Apache-2.0
 * The layout of the control tuple for each operation. Private to dist/. */
#ifndef QUORATE_DIST_CONTROL_FORM_H
#define QUORATE_DIST_CONTROL_FORM_H

#include "base/bytes.h"
#include "dist/control.h"

#include <stdint.h>

enum {
    CONTROL_FIELDS_MAX = 6, /* after the operation */
    /* Bytes up to and including the operation and its flags: pass-through byte,
     * version, tuple head, and twice an integer's tag and value. */
    CONTROL_HEAD_MAX = 8,
};

enum field : uint8_t {
    FIELD_END,
    FIELD_SKIP,  /* unused places: any term */
    FIELD_TOKEN, /* of seq_trace: any term */
    FIELD_FROM,
    FIELD_FROM_OR_NAME,
    FIELD_TO,
    FIELD_TO_OR_NAME,
    FIELD_REFERENCE,
    FIELD_ID,
    FIELD_REASON,
    FIELD_RESULT,
    FIELD_LEADER,
    /* These fields need more checks than their type. */
    FIELD_NAME,
    FIELD_FLAGS,
    FIELD_FUNCTION,
    FIELD_OPTIONS,
};

enum payload : uint8_t { PAYLOAD_NONE, PAYLOAD_TERM, PAYLOAD_REASON };

struct control_form {
    enum control_op op; /* the plain operation; 0: unknown */
    enum payload payload;
    enum field fields[CONTROL_FIELDS_MAX];
    uint64_t flag;     /* distribution flag that the operation needs */
    bool has_any_term; /* one of the fields is a reason or a token */
};

/* The layout of one frame, from the head of its control tuple. */
struct control_outline {
    const struct control_form *form;
    uint8_t head_size; /* bytes before the fields */
    bool has_token;    /* a trace token follows the fields */
    bool has_payload;
    bool has_any_term; /* the tuple has a reason or a token, of any size */
};

/* Finds the layout of a frame by the head of its tuple. 0, or an error as in
 * control_decode(). */
[[nodiscard]] int control_find_form(struct bytes tuple, uint64_t flags,
                                    struct control_outline *ret_outline,
                                    const char **ret_cause);

#endif
