/* SPDX-License-Identifier: Apache-2.0
 * Answers the requests of the module `sys`, which every process of OTP
 * understands:
 *
 *     {system, {Pid, Tag}, Request}       answered by {Tag, Answer}
 *
 * Process 1 can't be suspended or ended by others, and answers so, since the
 * callers would wait for ever. */
#include "dist/delivery.h"
#include "dist/message.h"
#include "dist/signal.h"
#include "etf/build.h"
#include "etf/reader.h"

enum { STATUS_SIZE_MAX = 4096 /* bytes */ };

/* {status, Pid, {module, quorate}, [Dictionary, running, Parent, Debug, Misc]}
 * (stdlib: sys:get_status/1). */
static void put_status(const struct delivery *delivery, struct buf *out)
{
    static const char header[] = "Status for a member of Quorate";

    etf_put_tuple(out, 4);
    etf_put_atom(out, "status");
    signal_put_self(delivery->inbox, out);
    TERM_PUT_TUPLE(out, OF_ATOM("module"), OF_ATOM("quorate"));
    etf_put_list(out, 5);
    etf_put_nil(out);
    etf_put_atom(out, "running");
    signal_put_self(delivery->inbox, out);
    etf_put_nil(out);
    term_tagged(term_cons(out), "header");
    etf_put_list(out, sizeof(header) - 1);
    for (size_t i = 0; i < sizeof(header) - 1; i++) {
        etf_put_u64(out, (uint8_t)header[i]);
    }
    etf_put_nil(out);
    etf_put_nil(out);
    etf_put_nil(out);
}

bool system_receive(struct delivery *delivery)
{
    struct etf_reader reader = etf_reader_of(delivery->control->payload);
    struct call_result result = {.type = CALL_VALUE};
    struct call call = {.kind = CALL_GEN};
    struct buf value;

    if (etf_read_tuple_of(&reader, 3) != 0 ||
        !etf_take_atom(&reader, "system") ||
        message_read_from(&reader, &call) != 0) {
        return false;
    }
    buf_init(&value, STATUS_SIZE_MAX);
    if (etf_take_atom(&reader, "get_status")) {
        put_status(delivery, &value);
    } else {
        TERM_PUT_TUPLE(&value, OF_ATOM("error"), OF_ATOM("notsup"));
    }
    result.value =
        buf_error(&value) == 0 ? buf_bytes(&value) : SIGNAL_SYSTEM_LIMIT;
    call_reply(delivery->inbox, delivery->peer, &call, &result, delivery->out);
    buf_close(&value);
    return true;
}
