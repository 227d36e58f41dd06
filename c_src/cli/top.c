/* SPDX-License-Identifier: Apache-2.0
 * `quorate top`: prints a page every second, or once. */
#include "cli/top.h"

#include "base/err.h"
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/terminal.h"
#include "etf/writer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ANSWER_SIZE_MAX = 16 * 1024 * 1024, /* bytes */
    PAGE_SIZE_MAX = 1024 * 1024,
    JSON_SIZE_MAX = 64 * 1024 * 1024,
    REFRESH_MS = 1000,
    ONCE_WIDTH = 100,
    TROUBLE_SIZE = 160,
};

struct top {
    const struct options *options;
    bool is_once;
    enum heaviest_kind order;
    struct buf answers[TOP_ANSWERS];
    enum top_answer next;       /* requested calls */
    bool has_page;              /* every call was answered once */
    char trouble[TROUBLE_SIZE]; /* error since the last page; "": none */
};

static enum heaviest_kind order_of(const char *name)
{
    enum heaviest_kind order = HEAVIEST_MEMORY;

    for (int kind = 0; name != NULL && kind < HEAVIEST_KINDS; kind++) {
        if (strcmp(name, heaviest_kind_name((enum heaviest_kind)kind)) == 0) {
            order = (enum heaviest_kind)kind;
        }
    }
    return order;
}

/* --- The page ------------------------------------------------------------- */

static struct top_page page_of(const struct top *top)
{
    struct top_page page = {.target = top->options->target.name,
                            .order = top->order,
                            .is_unicode = terminal_is_unicode()};

    for (int i = 0; i < TOP_ANSWERS; i++) {
        page.answers[i] = buf_bytes(&top->answers[i]);
    }
    return page;
}

static void draw(const struct top *top)
{
    struct top_page page = page_of(top);
    struct buf text;

    page.trouble = top->trouble[0] == '\0' ? NULL : top->trouble;
    terminal_size(&page.width, &page.height);
    buf_init(&text, PAGE_SIZE_MAX);
    top_put_page(&page, &text);
    if (buf_error(&text) == 0) {
        terminal_show(buf_bytes(&text));
    }
    buf_close(&text);
}

static enum cli_exit print_once(const struct top *top)
{
    struct top_page page = page_of(top);
    struct buf text;
    int rv = 0;

    page.width = ONCE_WIDTH;
    buf_init(&text, JSON_SIZE_MAX);
    if (top->options->output == OPTIONS_JSON) {
        rv = top_put_json(&page, &text);
    } else {
        top_put_page(&page, &text);
        rv = buf_error(&text);
    }
    if (rv != 0) {
        (void)fprintf(stderr,
                      "quorate: the answers of %s are not understood (%s); "
                      "does it run the same release?\n",
                      page.target, err_text(rv));
    } else if (fwrite(text.data, 1, text.size, stdout) != text.size ||
               fflush(stdout) != 0) {
        rv = ERR_IO; /* a closed pipe can't be reported */
    }
    buf_close(&text);
    return rv == 0 ? CLI_EXIT_OK : CLI_EXIT_SOFTWARE;
}

/* --- The member ----------------------------------------------------------- */

static void put_call(void *arg, struct buf *out)
{
    static const char *const functions[] = {
        [TOP_STATUS] = "status",
        [TOP_MEMBERS] = "members",
        [TOP_HEAVIEST] = "heaviest",
        [TOP_HISTORY] = "history",
    };
    const struct top *top = (const struct top *)arg;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, functions[top->next]);
    if (top->next == TOP_STATUS) {
        /* Answered at once, also without a majority. */
        etf_put_list(out, 1);
        etf_put_map(out, 1);
        etf_put_atom(out, "consistency");
        etf_put_atom(out, "local");
    }
    etf_put_nil(out);
}

static uint32_t take(void *arg, struct bytes answer)
{
    struct top *top = (struct top *)arg;

    buf_clear(&top->answers[top->next]);
    buf_put_bytes(&top->answers[top->next], answer);
    top->next = (enum top_answer)((top->next + 1) % TOP_ANSWERS);
    if (top->next != TOP_STATUS) {
        return 0;
    }
    top->has_page = true;
    top->trouble[0] = '\0';
    if (top->is_once) {
        return ASK_TALK_ENDS;
    }
    draw(top);
    return REFRESH_MS;
}

static bool typed(void *arg, struct bytes keys)
{
    static const char letters[] = {
        [HEAVIEST_MEMORY] = 'm',   [HEAVIEST_REDUCTIONS] = 'r',
        [HEAVIEST_MESSAGES] = 'l', [HEAVIEST_STATE] = 's',
        [HEAVIEST_CPU] = 'c',
    };
    struct top *top = (struct top *)arg;

    for (size_t i = 0; i < keys.size; i++) {
        if (keys.data[i] == 'q') {
            return true;
        }
        for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
            if (keys.data[i] == (uint8_t)letters[kind]) {
                top->order = (enum heaviest_kind)kind;
            }
        }
    }
    if (top->has_page) {
        draw(top);
    }
    return false;
}

/* Runs until the user quits. A member that stops answering may come back,
 * but one that never answered is an error. */
static enum cli_exit watch(struct top *top, struct ask_reply *reply)
{
    const struct ask_talk talk = {
        .put_call = put_call,
        .take = take,
        .typed = top->is_once || !terminal_has_keys() ? NULL : typed,
        .arg = top};
    enum cli_exit code;

    for (;;) {
        uint8_t keys[16];

        top->next = TOP_STATUS;
        buf_clear(&reply->why);
        code = ask_talk(top->options, &talk, reply);
        if (code == CLI_EXIT_OK || !top->has_page || top->is_once) {
            return code;
        }
        (void)snprintf(top->trouble, sizeof(top->trouble), "%.*s",
                       (int)reply->why.size, (const char *)reply->why.data);
        draw(top);
        if (typed(top, bytes_of(keys, terminal_wait(REFRESH_MS, keys,
                                                    sizeof(keys))))) {
            return CLI_EXIT_OK;
        }
    }
}

/* The calls have the order of put_call(). */
const struct question top_question = {.name = "top"};

int top_run(const struct options *options)
{
    struct top top = {.options = options,
                      .order = order_of(options->local.sort)};
    struct ask_reply reply;
    enum cli_exit code;

    top.is_once = options->local.once != 0 || options->output == OPTIONS_JSON ||
                  !terminal_is_there();
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_init(&top.answers[i], ANSWER_SIZE_MAX);
    }
    ask_reply_init(&reply);
    if (!top.is_once) {
        terminal_begin();
    }
    code = watch(&top, &reply);
    if (!top.is_once) {
        terminal_end();
    }
    if (code != CLI_EXIT_OK) {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    } else if (top.is_once) {
        code = print_once(&top);
    }
    ask_reply_close(&reply);
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_close(&top.answers[i]);
    }
    return (int)code;
}
