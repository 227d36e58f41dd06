/* SPDX-License-Identifier: Apache-2.0
 * The table of operations: the types of the fields that follow each
 * operation. */
#include "dist/control_form.h"

#include "base/ensure.h"
#include "base/err.h"
#include "dist/control.h"
#include "dist/flags.h"

enum {
    TUPLE_HEAD_SIZE = 4, /* tag, arity, tag of an integer, operation */
    TAG_SMALL_TUPLE = 104,
    TAG_SMALL_INTEGER = 97,
    ALTACT_HEAD_SIZE = TUPLE_HEAD_SIZE + 2, /* and the flags */
};

#define FROM   FIELD_FROM
#define TO     FIELD_TO
#define SKIP   FIELD_SKIP
#define TOKEN  FIELD_TOKEN
#define REF    FIELD_REFERENCE
#define REASON FIELD_REASON

static const struct control_form forms[] = {
    [1] = {CONTROL_LINK, PAYLOAD_NONE, {FROM, TO}, 0, false},
    [2] = {CONTROL_SEND, PAYLOAD_TERM, {SKIP, TO}, 0, false},
    [3] = {CONTROL_EXIT, PAYLOAD_NONE, {FROM, TO, REASON}, 0, true},
    [4] = {CONTROL_UNLINK, PAYLOAD_NONE, {FROM, TO}, 0, false},
    [6] = {CONTROL_REG_SEND, PAYLOAD_TERM, {FROM, SKIP, FIELD_NAME}, 0, false},
    [7] = {CONTROL_GROUP_LEADER, PAYLOAD_NONE, {FROM, TO}, 0, false},
    [8] = {CONTROL_EXIT2, PAYLOAD_NONE, {FROM, TO, REASON}, 0, true},
    /* With a trace token. */
    [12] = {CONTROL_SEND, PAYLOAD_TERM, {SKIP, TO, TOKEN}, 0, true},
    [13] = {CONTROL_EXIT, PAYLOAD_NONE, {FROM, TO, TOKEN, REASON}, 0, true},
    [16] = {CONTROL_REG_SEND,
            PAYLOAD_TERM,
            {FROM, SKIP, FIELD_NAME, TOKEN},
            0,
            true},
    [18] = {CONTROL_EXIT2, PAYLOAD_NONE, {FROM, TO, TOKEN, REASON}, 0, true},
    [19] = {CONTROL_MONITOR_P,
            PAYLOAD_NONE,
            {FROM, FIELD_TO_OR_NAME, REF},
            DIST_FLAG_DIST_MONITOR,
            false},
    [20] = {CONTROL_DEMONITOR_P,
            PAYLOAD_NONE,
            {FROM, FIELD_TO_OR_NAME, REF},
            DIST_FLAG_DIST_MONITOR,
            false},
    [21] = {CONTROL_MONITOR_P_EXIT,
            PAYLOAD_NONE,
            {FIELD_FROM_OR_NAME, TO, REF, REASON},
            DIST_FLAG_DIST_MONITOR,
            true},
    [22] =
        {CONTROL_SEND, PAYLOAD_TERM, {FROM, TO}, DIST_FLAG_SEND_SENDER, false},
    [23] = {CONTROL_SEND,
            PAYLOAD_TERM,
            {FROM, TO, TOKEN},
            DIST_FLAG_SEND_SENDER,
            true},
    [24] = {CONTROL_EXIT,
            PAYLOAD_REASON,
            {FROM, TO},
            DIST_FLAG_EXIT_PAYLOAD,
            false},
    [25] = {CONTROL_EXIT,
            PAYLOAD_REASON,
            {FROM, TO, TOKEN},
            DIST_FLAG_EXIT_PAYLOAD,
            true},
    [26] = {CONTROL_EXIT2,
            PAYLOAD_REASON,
            {FROM, TO},
            DIST_FLAG_EXIT_PAYLOAD,
            false},
    [27] = {CONTROL_EXIT2,
            PAYLOAD_REASON,
            {FROM, TO, TOKEN},
            DIST_FLAG_EXIT_PAYLOAD,
            true},
    [28] = {CONTROL_MONITOR_P_EXIT,
            PAYLOAD_REASON,
            {FIELD_FROM_OR_NAME, TO, REF},
            DIST_FLAG_EXIT_PAYLOAD,
            false},
    [29] = {CONTROL_SPAWN_REQUEST,
            PAYLOAD_TERM,
            {REF, FROM, FIELD_LEADER, FIELD_FUNCTION, FIELD_OPTIONS},
            DIST_FLAG_SPAWN,
            false},
    [30] = {CONTROL_SPAWN_REQUEST,
            PAYLOAD_TERM,
            {REF, FROM, FIELD_LEADER, FIELD_FUNCTION, FIELD_OPTIONS, TOKEN},
            DIST_FLAG_SPAWN,
            true},
    [31] = {CONTROL_SPAWN_REPLY,
            PAYLOAD_NONE,
            {REF, TO, FIELD_FLAGS, FIELD_RESULT},
            DIST_FLAG_SPAWN,
            false},
    [32] = {CONTROL_SPAWN_REPLY,
            PAYLOAD_NONE,
            {REF, TO, FIELD_FLAGS, FIELD_RESULT, TOKEN},
            DIST_FLAG_SPAWN,
            true},
    [33] =
        {CONTROL_ALIAS_SEND, PAYLOAD_TERM, {FROM, REF}, DIST_FLAG_ALIAS, false},
    [34] = {CONTROL_ALIAS_SEND,
            PAYLOAD_TERM,
            {FROM, REF, TOKEN},
            DIST_FLAG_ALIAS,
            true},
    [35] = {CONTROL_UNLINK_ID,
            PAYLOAD_NONE,
            {FIELD_ID, FROM, TO},
            DIST_FLAG_UNLINK_ID,
            false},
    [36] = {CONTROL_UNLINK_ID_ACK,
            PAYLOAD_NONE,
            {FIELD_ID, FROM, TO},
            DIST_FLAG_UNLINK_ID,
            false},
};

/* The operation with flags, by its kind (message or exit signal) and its target
 * (pid, alias or name). */
enum { ALTACT_TO_PID, ALTACT_TO_ALIAS, ALTACT_TO_NAME, ALTACT_TARGETS };

static const struct control_form altact_forms[2][ALTACT_TARGETS] = {
    {{CONTROL_SEND, PAYLOAD_TERM, {FROM, TO}, 0, false},
     {CONTROL_ALIAS_SEND, PAYLOAD_TERM, {FROM, REF}, 0, false},
     {CONTROL_REG_SEND, PAYLOAD_TERM, {FROM, FIELD_NAME}, 0, false}},
    {{CONTROL_EXIT2, PAYLOAD_REASON, {FROM, TO}, 0, false},
     {CONTROL_EXIT2, PAYLOAD_REASON, {FROM, REF}, 0, false},
     {CONTROL_EXIT2, PAYLOAD_REASON, {FROM, FIELD_NAME}, 0, false}},
};

#undef FROM
#undef TO
#undef SKIP
#undef TOKEN
#undef REF
#undef REASON

static uint32_t count_fields(const struct control_form *form)
{
    uint32_t count = 0;

    while (count < CONTROL_FIELDS_MAX && form->fields[count] != FIELD_END) {
        count++;
    }
    return count;
}

static int fail(int err, const char *cause, const char **ret_cause)
{
    *ret_cause = cause;
    return err;
}

static struct control_outline outline_of(const struct control_form *form,
                                         uint8_t head_size, bool has_token)
{
    bool has_payload = form->payload != PAYLOAD_NONE;

    return (struct control_outline){.form = form,
                                    .head_size = head_size,
                                    .has_token = has_token,
                                    .has_payload = has_payload,
                                    .has_any_term =
                                        has_token || form->has_any_term};
}

/* {37, Flags, Sender, To} or {37, Flags, Sender, To, Token} */
static int find_altact(struct bytes bytes, struct control_outline *ret_outline,
                       const char **ret_cause)
{
    uint32_t target = ALTACT_TO_PID;
    bool has_token;
    uint8_t flags;

    if (bytes.size < ALTACT_HEAD_SIZE ||
        bytes.data[TUPLE_HEAD_SIZE] != TAG_SMALL_INTEGER) {
        return fail(ERR_MALFORMED, "the signal's flags are not known",
                    ret_cause);
    }
    flags = bytes.data[TUPLE_HEAD_SIZE + 1];
    if ((flags & ~CONTROL_ALTACT_ALL) != 0 ||
        (flags & (CONTROL_ALTACT_ALIAS | CONTROL_ALTACT_NAME)) ==
            (CONTROL_ALTACT_ALIAS | CONTROL_ALTACT_NAME)) {
        return fail(ERR_MALFORMED, "the signal's flags are not known",
                    ret_cause);
    }
    if ((flags & CONTROL_ALTACT_ALIAS) != 0) {
        target = ALTACT_TO_ALIAS;
    } else if ((flags & CONTROL_ALTACT_NAME) != 0) {
        target = ALTACT_TO_NAME;
    }
    has_token = (flags & CONTROL_ALTACT_TOKEN) != 0;
    if (bytes.data[1] != (has_token ? 5 : 4)) {
        return fail(ERR_MALFORMED, "the control tuple has a wrong size",
                    ret_cause);
    }
    *ret_outline =
        outline_of(&altact_forms[(flags & CONTROL_ALTACT_EXIT) != 0][target],
                   ALTACT_HEAD_SIZE, has_token);
    return 0;
}

bool control_is_allowed(uint64_t flags, uint8_t op)
{
    uint64_t needed = DIST_FLAG_ALTACT_SIG;

    if (op != CONTROL_ALTACT_SIG_SEND) {
        ensure(op < sizeof(forms) / sizeof(forms[0]) && forms[op].op != 0);
        needed = forms[op].flag;
    }
    /* erl_interface has the flag for monitors, since its processes may be
     * monitored, but treats an incoming one as an error. Only virtual machines
     * with monitors of names handle any monitor. */
    if (op == CONTROL_MONITOR_P || op == CONTROL_DEMONITOR_P) {
        needed |= DIST_FLAG_DIST_MONITOR_NAME;
    }
    return (flags & needed) == needed;
}

int control_find_form(struct bytes tuple, uint64_t flags,
                      struct control_outline *ret_outline,
                      const char **ret_cause)
{
    const struct control_form *form;
    uint8_t op;

    if (tuple.size < TUPLE_HEAD_SIZE || tuple.data[0] != TAG_SMALL_TUPLE ||
        tuple.data[2] != TAG_SMALL_INTEGER) {
        return fail(ERR_MALFORMED, "the control message is not a tuple",
                    ret_cause);
    }
    op = tuple.data[3];
    if (op == CONTROL_ALTACT_SIG_SEND) {
        return (flags & DIST_FLAG_ALTACT_SIG) != 0
                   ? find_altact(tuple, ret_outline, ret_cause)
                   : fail(ERR_UNSUPPORTED,
                          "the control operation was not agreed", ret_cause);
    }
    if (op >= sizeof(forms) / sizeof(forms[0]) || forms[op].op == 0) {
        return fail(ERR_MALFORMED, "the control operation is not known",
                    ret_cause);
    }
    form = &forms[op];
    if ((flags & form->flag) != form->flag) {
        return fail(ERR_UNSUPPORTED, "the control operation was not agreed",
                    ret_cause);
    }
    if (tuple.data[1] != 1 + count_fields(form)) {
        return fail(ERR_MALFORMED, "the control tuple has a wrong size",
                    ret_cause);
    }
    *ret_outline = outline_of(form, TUPLE_HEAD_SIZE, false);
    return 0;
}
