/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/question.h"

#include "base/err.h"
#include "settings/value.h"

void call_begin(struct member_call *call, const char *module,
                const char *function)
{
    call->module = module;
    call->function = function;
    call->arity = 0;
    buf_clear(&call->arguments);
}

void call_of_question(struct member_call *call, const struct question *question,
                      const struct options *options)
{
    call_begin(call, question->module, question->function);
    if (question->put_call != NULL) {
        question->put_call(call, options);
    }
    if (question->timeout == TIMEOUT_WHOLE) {
        (void)call_options(call, options->timeout_ms);
    } else if (question->timeout == TIMEOUT_SHORTER) {
        (void)call_options(call, call_shorter_timeout_ms(options));
    }
}

struct buf *call_argument(struct member_call *call)
{
    call->arity++;
    return &call->arguments;
}

struct term_map call_options(struct member_call *call, uint32_t timeout_ms)
{
    struct term_map map = term_map_begin(call_argument(call));

    pair_u64(&map, "timeout", timeout_ms);
    return map;
}

uint32_t call_shorter_timeout_ms(const struct options *options)
{
    return options->timeout_ms - options->timeout_ms / 10;
}

void call_put_words(struct member_call *call, const struct options *options)
{
    for (size_t i = 0; i < options->local.word_count; i++) {
        etf_put_string_binary(call_argument(call), options->local.words[i]);
    }
}

int question_read_node(struct options *options, struct buf *error)
{
    return value_name(bytes_of_string(options->local.words[0]),
                      options->subject.name, error);
}

void call_put_node(struct member_call *call, const struct options *options)
{
    etf_put_string_binary(call_argument(call), options->subject.name);
}

int question_check(bool is_valid, struct buf *error, const char *sentence)
{
    buf_printf(error, "%s", is_valid ? "" : sentence);
    return is_valid ? 0 : ERR_BADARG;
}
