/* SPDX-License-Identifier: Apache-2.0
 * Erlang processes as coroutines, so that their steps read as in Erlang. */
#include "base/ensure.h"
#include "etf/build.h"
#include "sim/cluster/nodes/internal.h"
#include "unit/node/terms.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum {
    STACK_SIZE = 256 * 1024,
    TERM_SIZE_MAX = 2 * 1024 * 1024,
    AGAIN_MS = 50
};

struct kept_term {
    struct list link;
    uint8_t bytes[];
};

static struct process *running;
static ucontext_t main_context;

/* --- Terms ---------------------------------------------------------------- */

static struct bytes keep(struct bytes term)
{
    struct kept_term *kept = malloc(sizeof(*kept) + term.size);

    ensure(kept != NULL);
    if (term.size > 0) {
        memcpy(kept->bytes, term.data, term.size);
    }
    list_append(&running->terms, &kept->link);
    return bytes_of(kept->bytes, term.size);
}

static struct bytes keep_and_close(struct buf *buf)
{
    const struct bytes term = keep(buf_bytes(buf));

    ensure(buf_error(buf) == 0);
    buf_close(buf);
    return term;
}

struct bytes make_term(const char *format, ...)
{
    char text[TEXT_MAX];
    struct buf buf;
    va_list args;

    va_start(args, format);
    ensure(vsnprintf(text, sizeof(text), format, args) < TEXT_MAX);
    va_end(args);
    buf_init(&buf, TERM_SIZE_MAX);
    terms_put(&buf, text, bytes_of(NULL, 0));
    return keep_and_close(&buf);
}

static struct bytes make_sequence(const struct bytes *terms, size_t count,
                                  bool is_list)
{
    struct buf buf;

    buf_init(&buf, TERM_SIZE_MAX);
    (is_list ? etf_put_list : etf_put_tuple)(&buf, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        etf_put_raw(&buf, terms[i]);
    }
    if (is_list) {
        etf_put_nil(&buf);
    }
    return keep_and_close(&buf);
}

struct bytes make_list(const struct bytes *terms, size_t count)
{
    return make_sequence(terms, count, true);
}

struct bytes make_tuple(const struct bytes *terms, size_t count)
{
    return make_sequence(terms, count, false);
}

struct bytes make_map(const struct bytes *keys_and_values, size_t count)
{
    struct buf buf;

    buf_init(&buf, TERM_SIZE_MAX);
    etf_put_map(&buf, (uint32_t)count / 2);
    for (size_t i = 0; i < count; i++) {
        etf_put_raw(&buf, keys_and_values[i]);
    }
    return keep_and_close(&buf);
}

static void free_terms(struct process *process)
{
    struct list *link;

    while ((link = list_take_first(&process->terms)) != NULL) {
        free(LIST_ENTRY(link, struct kept_term, link));
    }
}

void process_collect_garbage(void)
{
    free_terms(running);
}

/* --- Processes ------------------------------------------------------------ */

void process_init(struct process *process, struct erlang_node *node)
{
    process->node = node;
    list_init(&process->terms);
    caller_init(&process->caller, node->worker);
}

static void enter(void)
{
    running->run(running->node);
    process_kill(running);
}

void process_spawn(struct process *process, process_fn *run)
{
    if (process->stack == NULL) {
        process->stack = malloc(STACK_SIZE);
    }
    ensure(process->stack != NULL && getcontext(&process->context) == 0);
    process->context.uc_stack.ss_sp = process->stack;
    process->context.uc_stack.ss_size = STACK_SIZE;
    process->context.uc_link = &main_context;
    makecontext(&process->context, enter, 0);
    process->run = run;
    process->due_ms = 0;
}

void process_step(struct process *process)
{
    if (process->run != NULL && world.now_ms >= process->due_ms &&
        !process->caller.is_waiting) {
        running = process;
        ensure(swapcontext(&main_context, &process->context) == 0);
        running = NULL;
    }
}

void process_kill(struct process *process)
{
    process->run = NULL;
    free_terms(process);
}

void process_sleep_until(uint64_t until_ms)
{
    running->due_ms = until_ms;
    ensure(swapcontext(&running->context, &main_context) == 0);
}

/* --- Calls ---------------------------------------------------------------- */

bool call_got(const char *beginning)
{
    return caller_got(&running->caller, beginning);
}

bool call_once(struct host *member, const char *function,
               struct bytes arguments, uint32_t timeout_ms,
               struct bytes *ret_answer)
{
    struct caller *caller = &running->caller;

    caller->member = member;
    caller->is_direct = true;
    caller_send(caller, timeout_ms, function, arguments);
    process_sleep_until(0);
    caller_require(caller,
                   !call_got("{error,{badarg") && !call_got("{error,{undef"));
    if (ret_answer != NULL) {
        *ret_answer = keep(buf_bytes(&caller->answer));
    }
    return !call_got("{error,") && !call_got("no answer");
}

/* A merge asks one certain member, so it ends when that member is gone. */
bool call_settled(struct host *member, const char *function,
                  struct bytes arguments, uint32_t patience_ms,
                  struct bytes *ret_answer)
{
    const uint64_t until_ms = world.now_ms + patience_ms;

    while (!call_once(member, function, arguments, CALL_MS, ret_answer)) {
        if (!(caller_is_unclear(&running->caller) ||
              call_got("{error,in_use}")) ||
            member->node == NULL || world.now_ms + AGAIN_MS >= until_ms) {
            return false;
        }
        process_sleep_until(world.now_ms + AGAIN_MS);
    }
    return true;
}
