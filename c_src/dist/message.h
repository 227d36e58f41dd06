/* SPDX-License-Identifier: Apache-2.0
 * Decodes the requests of processes in a virtual machine: gen_server calls and
 * casts, requests to rex, the arguments of erpc's spawns. The results are
 * borrowed from the message. */
#ifndef QUORATE_DIST_MESSAGE_H
#define QUORATE_DIST_MESSAGE_H

#include "base/bytes.h"
#include "dist/inbox.h"
#include "etf/reader.h"

/* Functions with a `call` use its `spans`, which the caller has set. */

enum message_form {
    MESSAGE_PLAIN,
    MESSAGE_CALL, /* {'$gen_call', {Pid, Tag}, Request} */
    MESSAGE_CAST, /* {'$gen_cast', Request} */
    MESSAGE_BAD,  /* a call without a valid From: cannot be answered */
};

/* Returns the kind of a message. For calls and casts `request` is set to the
 * inner term; for calls, `call` gets the kind, the caller and the tag. */
enum message_form message_read(struct bytes message, struct call *call,
                               struct etf_reader *request);

/* Reads a module, a function and a proper list of arguments, one after the
 * other. 0, or an error with `call` partly filled. */
[[nodiscard]] int message_read_mfa(struct etf_reader *reader,
                                   struct call *call);

/* Reads {Pid, Tag}, the return address. */
[[nodiscard]] int message_read_from(struct etf_reader *reader,
                                    struct call *call);

/* Reads the next three terms, of any type. */
[[nodiscard]] int message_read_apply(struct etf_reader reader,
                                     struct bytes *ret_terms);

/* Reads {Verb, M, F, Args, GroupLeader}, a request to rex. */
enum message_rex {
    MESSAGE_REX_OTHER,
    MESSAGE_REX_CALL,
    MESSAGE_REX_BAD, /* M, F, Args, in `*ret_terms`, can't be applied */
};
enum message_rex message_read_rex(struct etf_reader *reader, const char *verb,
                                  struct call *call, struct bytes *ret_terms);

/* Reads the arguments [ResRef, M, F, Args] of erpc:execute_call/4
 * (`has_result`), or [M, F, Args] of erpc:execute_cast/3. */
[[nodiscard]] int message_read_spawn(struct bytes payload, bool has_result,
                                     struct call *call);

/* Reads the last three arguments of execute_call/4, of any type. ERR_BADARG if
 * there are fewer. */
[[nodiscard]] int message_read_spawn_apply(struct bytes payload,
                                           struct bytes *ret_terms);

/* Reads the arguments of any other function: a proper list of `arity`
 * elements. */
[[nodiscard]] int message_read_args(struct bytes payload, uint64_t arity,
                                    struct call *call);

/* Reads {M, F, Args} or {M, F, Args, {traceparent, Term}}. */
[[nodiscard]] int message_read_request(struct etf_reader *reader,
                                       struct call *call);

/* Sets `call->trace` to the label of a seq_trace token, unless it is set. */
void message_read_label(struct bytes token, struct call *call);

#endif
