/* SPDX-License-Identifier: Apache-2.0
 * `quorate top`: prints a page every second, or once. */
#include "cli/commands/top.h"

#include "base/ascii.h"
#include "base/err.h"
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/terminal.h"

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
    bool has_quit;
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
    }
    cells_fail(&text, rv);
    rv = print_and_close(&text); /* a closed pipe can't be reported */
    return rv == 0 ? CLI_EXIT_OK : CLI_EXIT_SOFTWARE;
}

/* --- The member ----------------------------------------------------------- */

static void put_call(struct member_call *call, int answer)
{
    static const char *const functions[] = {
        [TOP_STATUS] = "status",     [TOP_MEMBERS] = "members",
        [TOP_HEAVIEST] = "heaviest", [TOP_SERVERS] = "server_modules",
        [TOP_HISTORY] = "history",
    };

    call_begin(call, "quorate", functions[answer]);
    if (answer == TOP_STATUS) {
        struct term_map options = term_map_begin(call_argument(call));

        /* Answered at once, also without a majority. */
        pair_atom(&options, "consistency", "local");
    }
}

/* Waits for keys, and returns whether the user has quit. */
static bool read_keys(struct top *top, int timeout_ms)
{
    static const char letters[] = {
        [HEAVIEST_MEMORY] = 'm',   [HEAVIEST_REDUCTIONS] = 'r',
        [HEAVIEST_MESSAGES] = 'l', [HEAVIEST_STATE] = 's',
        [HEAVIEST_CPU] = 'c',
    };
    uint8_t keys[16];
    size_t count = terminal_wait(timeout_ms, keys, sizeof(keys));

    for (size_t i = 0; i < count; i++) {
        top->has_quit |= keys[i] == 'q';
        for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
            if (keys[i] == (uint8_t)letters[kind]) {
                top->order = (enum heaviest_kind)kind;
            }
        }
    }
    if (count > 0 && top->has_page && !top->has_quit) {
        draw(top);
    }
    return top->has_quit;
}

static bool is_cancelled(void *arg)
{
    return read_keys((struct top *)arg, 0);
}

static enum cli_exit ask_page(struct top *top, struct client *client)
{
    for (int i = 0; i < TOP_ANSWERS; i++) {
        enum cli_exit code;

        put_call(&client->call, i);
        code = ask_call(client);
        if (code != CLI_EXIT_OK || top->has_quit) {
            return code;
        }
        buf_clear(&top->answers[i]);
        buf_put_bytes(&top->answers[i], buf_bytes(&client->answer));
    }
    top->has_page = true;
    top->trouble[0] = '\0';
    return CLI_EXIT_OK;
}

/* Runs until the user quits. A member that stops answering may come back,
 * but one that never answered is an error. */
static enum cli_exit watch(struct top *top, struct client *client)
{
    client->is_cancelled = is_cancelled;
    client->arg = top;
    while (!top->has_quit) {
        enum cli_exit code = ask_page(top, client);

        if (!top->has_page || top->has_quit) {
            return code;
        }
        if (code == CLI_EXIT_OK) {
            draw(top);
            code = ask_pause(client, REFRESH_MS);
        }
        if (code != CLI_EXIT_OK) {
            ascii_copy(top->trouble, sizeof(top->trouble),
                       buf_bytes(&client->why));
            draw(top);
            (void)read_keys(top, REFRESH_MS);
        }
    }
    return CLI_EXIT_OK;
}

/* The calls have the order of put_call(). */
const struct question top_question = {.name = "top"};

int top_run(const struct options *options)
{
    struct top top = {.options = options,
                      .order = order_of(options->local.sort)};
    struct client client;
    enum cli_exit code;

    top.is_once = options->local.once != 0 || options->output == OPTIONS_JSON ||
                  !terminal_is_there();
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_init(&top.answers[i], ANSWER_SIZE_MAX);
    }
    ask_init(&client, options);
    if (top.is_once) {
        code = ask_page(&top, &client);
    } else {
        terminal_begin();
        code = watch(&top, &client);
        terminal_end();
    }
    if (client_tell_failure(&client, code) == CLI_EXIT_OK && top.is_once) {
        code = print_once(&top);
    }
    ask_close(&client);
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_close(&top.answers[i]);
    }
    return (int)code;
}
