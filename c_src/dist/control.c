/* SPDX-License-Identifier: Apache-2.0
 * Decodes a frame by the layout of its operation (control_form.c), which has
 * the place of each field. A complete frame is validated field by field; one
 * that arrived in pieces was validated by control_scan.c. */
#include "dist/control.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/inline.h"
#include "dist/control_scan.h"
#include "dist/frame.h"
#include "dist/options.h"
#include "dist/signal.h"
#include "etf/reader.h"
#include "etf/writer.h"

enum { TAG_SMALL_TUPLE = 104, TAG_SMALL_INTEGER = 97 };

/* --- Fields --------------------------------------------------------------- */

#define TYPE(type) (UINT32_C(1) << (type))

enum { NOWHERE = UINT16_MAX }; /* checked, not stored */

struct field_form {
    uint32_t types;  /* allowed types, as bits */
    uint16_t offset; /* in struct control, or NOWHERE */
};

static const struct field_form field_forms[] = {
    [FIELD_SKIP] = {UINT32_MAX, NOWHERE},
    [FIELD_TOKEN] = {UINT32_MAX, offsetof(struct control, token)},
    [FIELD_FROM] = {TYPE(ETF_PID), offsetof(struct control, from)},
    [FIELD_FROM_OR_NAME] = {TYPE(ETF_PID) | TYPE(ETF_ATOM),
                            offsetof(struct control, from)},
    [FIELD_TO] = {TYPE(ETF_PID), offsetof(struct control, to)},
    [FIELD_TO_OR_NAME] = {TYPE(ETF_PID) | TYPE(ETF_ATOM),
                          offsetof(struct control, to)},
    [FIELD_REFERENCE] = {TYPE(ETF_REFERENCE),
                         offsetof(struct control, reference)},
    [FIELD_ID] = {TYPE(ETF_INTEGER), offsetof(struct control, id)},
    [FIELD_REASON] = {UINT32_MAX, offsetof(struct control, reason)},
    [FIELD_RESULT] = {TYPE(ETF_PID) | TYPE(ETF_ATOM),
                      offsetof(struct control, result)},
    [FIELD_LEADER] = {TYPE(ETF_PID), offsetof(struct control, leader)},
};

/* --- Decoding ------------------------------------------------------------- */

/* {M, F, Arity} */
static int read_function(struct etf_reader reader, struct control *control)
{
    int rv = etf_read_tuple_of(&reader, 3);

    rv = rv != 0 ? rv : etf_read_atom(&reader, &control->module);
    rv = rv != 0 ? rv : etf_read_atom(&reader, &control->function);
    rv = rv != 0 ? rv : etf_read_u64(&reader, &control->arity);
    return rv;
}

static int read_options(struct etf_reader reader, struct control *control)
{
    struct spawn_options options;
    int rv = spawn_options_read(&reader, &options);

    if (rv == 0) {
        control->is_linked = options.is_linked;
        control->is_monitored = options.is_monitored;
        control->has_bad_option = options.is_bad;
    }
    return rv;
}

/* Decodes the fields that need more checks than their type. */
static int take_special_field(struct etf_reader reader, enum field field,
                              struct control *control)
{
    uint64_t number;

    if (field == FIELD_NAME) {
        return etf_read_atom(&reader, &control->name);
    }
    if (field == FIELD_FLAGS) {
        return etf_read_u64(&reader, &number);
    }
    ensure(field == FIELD_FUNCTION || field == FIELD_OPTIONS);
    return field == FIELD_FUNCTION ? read_function(reader, control)
                                   : read_options(reader, control);
}

/* Stores a field, a raw term. ERR_BADARG if it has another type. */
static int take_field(struct bytes raw, enum field field,
                      struct control *control)
{
    const struct field_form *form;
    enum etf_type type;

    if (field > FIELD_LEADER) {
        return take_special_field(etf_reader_of(raw), field, control);
    }
    form = &field_forms[field];
    if (etf_type_of(raw, &type) != 0 || (form->types & TYPE(type)) == 0) {
        return ERR_BADARG;
    }
    if (form->offset != NOWHERE) {
        memcpy((uint8_t *)control + form->offset, &raw, sizeof(raw));
    }
    return 0;
}

/* Checks that the id of an unlink request has at most 64 bits. */
static bool is_id_right(const struct control *control)
{
    struct etf_reader reader = etf_reader_of(control->id);
    uint64_t id;

    return control->id.size == 0 || etf_read_u64(&reader, &id) == 0;
}

static int fail(int err, const char *cause, const char **ret_cause)
{
    *ret_cause = cause;
    return err;
}

static int fail_type(const char **ret_cause)
{
    return fail(ERR_MALFORMED, "a field has a wrong type", ret_cause);
}

static void put_payload(const struct control_form *form, struct bytes raw,
                        struct control *control)
{
    if (form->payload != PAYLOAD_REASON) {
        control->payload = raw;
    } else if (control->excess == NULL) {
        control->reason = raw;
    } else {
        control->reason = SIGNAL_SYSTEM_LIMIT;
    }
}

/* Handles a field that exceeds a limit. Only the last fields may: a process may
 * die with any term as its reason, and the options of a spawn request are a
 * list. */
static bool take_excess(enum field field, const char *excess,
                        struct control *control)
{
    if (field == FIELD_OPTIONS) {
        control->has_bad_option = true;
    } else if (field == FIELD_REASON) {
        control->reason = SIGNAL_SYSTEM_LIMIT;
    } else {
        return false;
    }
    control->excess = excess;
    return true;
}

int control_decode_scanned(struct bytes frame, const struct control_scan *scan,
                           struct control *ret_control, const char **ret_cause)
{
    const struct control_form *form = scan->outline.form;
    size_t head_size = 2 + (size_t)scan->outline.head_size;
    struct control control = {.op = (enum control_op)form->op};
    struct etf_reader reader;
    struct bytes raw = {0};

    ensure(scan->stage == CONTROL_SCAN_DONE);
    ensure(scan->control_size >= head_size);
    ensure(scan->control_size <= frame.size);
    reader = etf_reader_of(
        bytes_of(frame.data + head_size, scan->control_size - head_size));
    for (size_t i = 0; i < CONTROL_FIELDS_MAX && form->fields[i] != FIELD_END;
         i++) {
        int rv = etf_read_raw(&reader, &raw);

        if (rv != 0) {
            ensure(scan->is_tuple_cut);
            if (!take_excess((enum field)form->fields[i], scan->excess,
                             &control)) {
                return control_fail_term(ERR_LIMIT, ret_cause);
            }
            *ret_control = control;
            return 0;
        }
        if (take_field(raw, (enum field)form->fields[i], &control) != 0) {
            return fail_type(ret_cause);
        }
    }
    if (scan->is_tuple_cut) {
        return control_fail_term(ERR_LIMIT, ret_cause);
    }
    if (scan->outline.has_token && etf_read_raw(&reader, &control.token) != 0) {
        return fail_type(ret_cause);
    }
    if (!is_id_right(&control)) {
        return fail(ERR_MALFORMED, "the unlink id is not valid", ret_cause);
    }
    control.excess = scan->excess;
    if (scan->outline.has_payload) {
        put_payload(
            form,
            bytes_of(frame.data + scan->control_size + 1, scan->payload_size),
            &control);
    }
    *ret_control = control;
    return 0;
}

/* A frame, or its beginning. */
struct decoding {
    struct cursor cursor; /* the rest */
    struct control_outline outline;
    bool is_beginning;
    struct control *control;
};

/* Validates the next term. ERR_LIMIT: `*ret_excess` is the limit and `*ret_raw`
 * the part before the excess; the following terms can't be found then. */
static int take_term(struct decoding *decoding, struct etf_limits limits,
                     struct bytes *ret_raw, const char **ret_excess)
{
    struct cursor *cursor = &decoding->cursor;
    struct bytes rest = bytes_of(cursor->next, cursor_left(cursor));
    struct etf_validator validator; /* the frames need no first value */
    bool is_done = false;
    int rv;

    if (decoding->is_beginning && limits.size_max > rest.size) {
        limits.size_max = rest.size;
    }
    etf_validator_init(&validator, &limits);
    rv = etf_validator_step(&validator, rest,
                            rest.size + (decoding->is_beginning ? 1 : 0),
                            SIZE_MAX, &is_done);
    if (rv == 0 || rv == ERR_LIMIT) {
        ensure(is_done == (rv == 0));
        *ret_raw = bytes_of(rest.data, validator.size);
        *ret_excess = validator.excess;
    }
    if (rv == 0) {
        cursor->next += validator.size;
    }
    return rv;
}

/* As take_term(), for a field. Short ones, which are most, are validated at
 * once. */
static int take_field_term(struct decoding *decoding,
                           const struct etf_limits *limits,
                           struct bytes *ret_raw, const char **ret_excess)
{
    struct cursor *cursor = &decoding->cursor;
    struct bytes rest = bytes_of(cursor->next, cursor_left(cursor));
    size_t size = 0;

    if (etf_validate(rest, limits, &size) != 0) {
        return take_term(decoding, *limits, ret_raw, ret_excess);
    }
    *ret_raw = bytes_of(rest.data, size);
    cursor->next += size;
    return 0;
}

/* Decodes the fields of a tuple, and its token. Each term is validated and
 * stored at once. */
static int take_fields(struct decoding *decoding, const char **ret_cause)
{
    const struct control_outline *outline = &decoding->outline;
    const struct control_form *form = outline->form;
    const uint8_t *begin = decoding->cursor.next;
    struct etf_limits limits = {.depth_max = CONTROL_DEPTH_MAX,
                                .count_max = CONTROL_COUNT_MAX,
                                .size_max = CONTROL_SIZE_MAX};
    const char *excess = NULL;
    struct bytes raw = {0};
    int rv = 0;

    if (outline->has_any_term) {
        limits = control_term_limits(cursor_left(&decoding->cursor));
    }
    limits.depth_max--; /* the tuple itself */
    for (size_t i = 0; i < CONTROL_FIELDS_MAX && form->fields[i] != FIELD_END;
         i++) {
        rv = take_field_term(decoding, &limits, &raw, &excess);
        if (rv == ERR_LIMIT && take_excess((enum field)form->fields[i], excess,
                                           decoding->control)) {
            return 0;
        }
        if (rv != 0) {
            return control_fail_term(rv, ret_cause);
        }
        if (take_field(raw, (enum field)form->fields[i], decoding->control) !=
            0) {
            return fail_type(ret_cause);
        }
    }
    if (outline->has_token) {
        rv = take_field_term(decoding, &limits, &decoding->control->token,
                             &excess);
    }
    if (rv == 0 && (size_t)(decoding->cursor.next - begin) > limits.size_max) {
        rv = ERR_LIMIT;
    }
    if (rv != 0) {
        return control_fail_term(rv, ret_cause);
    }
    return is_id_right(decoding->control)
               ? 0
               : fail(ERR_MALFORMED, "the unlink id is not valid", ret_cause);
}

/* Decodes the rest after the tuple: nothing, or a version byte and one term. */
static int take_payload(struct decoding *decoding, const char **ret_cause)
{
    struct cursor *cursor = &decoding->cursor;
    struct bytes raw = {0};
    uint8_t version;
    int rv = cursor_u8(cursor, &version);

    if (!decoding->outline.has_payload) {
        return rv != 0 && !decoding->is_beginning
                   ? 0
                   : fail(ERR_MALFORMED, "bytes follow the control message",
                          ret_cause);
    }
    if (rv != 0) {
        return fail(ERR_MALFORMED, "the payload is missing", ret_cause);
    }
    if (version != ETF_VERSION) {
        return control_fail_term(ERR_MALFORMED, ret_cause);
    }
    rv = take_term(decoding, control_term_limits(cursor_left(cursor)), &raw,
                   &decoding->control->excess);
    if (rv == 0 && (cursor_left(cursor) > 0 || decoding->is_beginning)) {
        rv = ERR_MALFORMED;
    }
    if (rv != 0 && rv != ERR_LIMIT) {
        return control_fail_term(rv, ret_cause);
    }
    put_payload(decoding->outline.form, raw, decoding->control);
    return 0;
}

static int decode(struct bytes frame, bool is_beginning, uint64_t flags,
                  struct control *ret_control, const char **ret_cause)
{
    struct decoding decoding = {.is_beginning = is_beginning,
                                .control = ret_control};
    int rv = control_check_begin(frame, ret_cause);

    if (rv != 0) {
        return rv;
    }
    decoding.cursor = cursor_of(bytes_of(frame.data + 2, frame.size - 2));
    rv = control_find_form(bytes_of(frame.data + 2, frame.size - 2), flags,
                           &decoding.outline, ret_cause);
    if (rv != 0) {
        return rv;
    }
    *ret_control =
        (struct control){.op = (enum control_op)decoding.outline.form->op};
    decoding.cursor.next += decoding.outline.head_size;
    rv = take_fields(&decoding, ret_cause);
    return rv != 0 || ret_control->excess != NULL
               ? rv
               : take_payload(&decoding, ret_cause);
}

int control_decode(struct bytes frame, uint64_t flags,
                   struct control *ret_control, const char **ret_cause)
{
    return decode(frame, false, flags, ret_control, ret_cause);
}

int control_decode_beginning(struct bytes beginning, uint64_t flags,
                             struct control *ret_control,
                             const char **ret_cause)
{
    return decode(beginning, true, flags, ret_control, ret_cause);
}

/* --- Encoding ------------------------------------------------------------- */

INLINES_ALL size_t control_begin(struct buf *out, uint64_t flags, uint8_t op,
                                 uint32_t arity)
{
    const uint8_t head[] = {CONTROL_PASS_THROUGH, ETF_VERSION,
                            TAG_SMALL_TUPLE,      (uint8_t)arity,
                            TAG_SMALL_INTEGER,    op};
    size_t begin = frame_begin(out);

    ensure(arity <= 1 + CONTROL_FIELDS_MAX);
    buf_put(out, head, sizeof(head));
    if (!control_is_allowed(flags, op)) {
        frame_drop(out, begin);
    }
    return begin;
}

void control_payload(struct buf *out)
{
    etf_put_version(out);
}
