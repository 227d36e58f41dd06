/* SPDX-License-Identifier: Apache-2.0
 * Decodes messages. They have passed the validator, so the only possible error
 * is another term than the expected one. */
#include "dist/message.h"

#include "base/err.h"

/* Reads a proper list as raw bytes, with the number of its elements. */
static int read_args(struct etf_reader *reader, struct call *call)
{
    const uint8_t *begin = reader->cursor.next;
    struct etf_list list;
    uint32_t count = 0;
    bool has_more = false;
    int rv;

    rv = etf_list_begin(reader, &list);
    list.spans = call->spans;
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    while (rv == 0 && has_more) {
        count++;
        rv = etf_list_next(&list, &has_more);
    }
    if (rv == 0) {
        call->args = bytes_of(begin, (size_t)(reader->cursor.next - begin));
        call->arity = count;
    }
    return rv;
}

int message_read_mfa(struct etf_reader *reader, struct call *call)
{
    int rv = etf_read_atom(reader, &call->module);

    rv = rv != 0 ? rv : etf_read_atom(reader, &call->function);
    rv = rv != 0 ? rv : read_args(reader, call);
    return rv;
}

int message_read_request(struct etf_reader *reader, struct call *call)
{
    uint32_t arity = 0;
    int rv = etf_read_tuple(reader, &arity);

    rv = rv == 0 && arity != 3 && arity != 4 ? ERR_BADARG : rv;
    rv = rv != 0 ? rv : message_read_mfa(reader, call);
    if (rv == 0 && arity == 4) {
        struct etf_reader trace = *reader;

        rv = etf_read_tuple_of(&trace, 2) == 0 &&
                     etf_take_atom(&trace, "traceparent")
                 ? etf_read_raw(reader, &call->trace)
                 : ERR_BADARG;
    }
    return rv;
}

/* A token is {Flags, Label, Serial, From, LastCount}. */
void message_read_label(struct bytes token, struct call *call)
{
    struct etf_reader reader = etf_reader_of(token);
    struct bytes label;

    if (call->trace.size == 0 && etf_read_tuple_of(&reader, 5) == 0 &&
        etf_skip(&reader) == 0 && etf_read_raw(&reader, &label) == 0) {
        call->trace = label;
    }
}

int message_read_from(struct etf_reader *reader, struct call *call)
{
    enum etf_type type;
    int rv = etf_read_tuple_of(reader, 2);

    rv = rv != 0 ? rv : etf_peek(reader, &type);
    rv = rv == 0 && type != ETF_PID ? ERR_BADARG : rv;
    rv = rv != 0 ? rv : etf_read_raw(reader, &call->from);
    return rv != 0 ? rv : etf_read_raw(reader, &call->tag);
}

enum message_form message_read(struct bytes message, struct call *call,
                               struct etf_reader *request)
{
    struct etf_reader reader = etf_reader_of(message);
    uint32_t arity;

    *request = reader;
    if (etf_read_tuple(&reader, &arity) != 0) {
        return MESSAGE_PLAIN;
    }
    if (arity == 2 && etf_take_atom(&reader, "$gen_cast")) {
        *request = reader;
        return MESSAGE_CAST;
    }
    if (arity != 3 || !etf_take_atom(&reader, "$gen_call")) {
        return MESSAGE_PLAIN;
    }
    if (message_read_from(&reader, call) != 0) {
        return MESSAGE_BAD;
    }
    call->kind = CALL_GEN;
    *request = reader;
    return MESSAGE_CALL;
}

int message_read_apply(struct etf_reader reader, struct bytes *ret_terms)
{
    const uint8_t *begin = reader.cursor.next;
    int rv = 0;

    for (int i = 0; i < 3 && rv == 0; i++) {
        rv = etf_skip(&reader);
    }
    if (rv == 0) {
        *ret_terms = bytes_of(begin, (size_t)(reader.cursor.next - begin));
    }
    return rv;
}

/* Reads the group leader, the last element, which may also be the atom
 * `user`. */
static void read_leader(struct etf_reader *reader, struct call *call)
{
    enum etf_type type;

    if (etf_peek(reader, &type) == 0 && type == ETF_PID &&
        etf_read_raw(reader, &call->leader) != 0) {
        call->leader = bytes_of(NULL, 0);
    }
}

enum message_rex message_read_rex(struct etf_reader *reader, const char *verb,
                                  struct call *call, struct bytes *ret_terms)
{
    struct etf_reader copy = *reader;
    struct etf_reader function;

    if (etf_read_tuple_of(&copy, 5) != 0 || !etf_take_atom(&copy, verb)) {
        return MESSAGE_REX_OTHER;
    }
    function = copy;
    if (message_read_mfa(&copy, call) == 0) {
        read_leader(&copy, call);
        *reader = copy;
        return MESSAGE_REX_CALL;
    }
    return message_read_apply(function, ret_terms) == 0 ? MESSAGE_REX_BAD
                                                        : MESSAGE_REX_OTHER;
}

/* Moves to the next element of a list, which must exist. */
static int next_element(struct etf_list *list)
{
    bool has_more = false;
    int rv = etf_list_next(list, &has_more);

    return rv == 0 && !has_more ? ERR_BADARG : rv;
}

int message_read_spawn(struct bytes payload, bool has_result, struct call *call)
{
    struct etf_reader reader = etf_reader_of(payload);
    struct etf_list list;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &list);

    list.spans = call->spans;
    if (has_result) {
        rv = rv != 0 ? rv : next_element(&list);
        rv = rv != 0 ? rv : etf_read_raw(&list.element, &call->result);
    }
    rv = rv != 0 ? rv : next_element(&list);
    rv = rv != 0 ? rv : etf_read_atom(&list.element, &call->module);
    rv = rv != 0 ? rv : next_element(&list);
    rv = rv != 0 ? rv : etf_read_atom(&list.element, &call->function);
    rv = rv != 0 ? rv : next_element(&list);
    rv = rv != 0 ? rv : read_args(&list.element, call);
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    return rv == 0 && has_more ? ERR_BADARG : rv;
}

int message_read_spawn_apply(struct bytes payload, struct bytes *ret_terms)
{
    struct etf_reader reader = etf_reader_of(payload);
    struct etf_reader rest;
    struct etf_list list;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &list);

    /* Requires four elements, and not a string, which has no atoms. */
    if (rv == 0 && (list.is_string || list.left != 4)) {
        rv = ERR_BADARG;
    }
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    rest = reader;
    for (int i = 0; i < 3 && rv == 0; i++) {
        rv = etf_list_next(&list, &has_more);
    }
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    rv = rv == 0 && has_more ? ERR_BADARG : rv;
    return rv != 0 ? rv : message_read_apply(rest, ret_terms);
}

int message_read_args(struct bytes payload, uint64_t arity, struct call *call)
{
    struct etf_reader reader = etf_reader_of(payload);
    int rv = read_args(&reader, call);

    return rv == 0 && call->arity != arity ? ERR_BADARG : rv;
}
