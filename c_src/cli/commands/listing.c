/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandboxes`, `quorate locks` and `quorate names`, which print each
 * page as it arrives. */
#include "base/numbers.h"
#include "cli/client/client.h"
#include "cli/client/pages.h"
#include "cli/commands.h"
#include "cli/output/cells.h"
#include "cli/tables.h"
#include "store/clock.h"

#include <stdio.h>

static enum cli_exit cut_off(const struct client *client,
                             struct long_list *list)
{
    int rv = print_rows(list, bytes_of(NULL, 0), true);

    (void)fprintf(stderr,
                  "quorate: the list is cut off after %llu rows: %.*s; try "
                  "again with a longer --timeout\n",
                  (unsigned long long)list->count, (int)client->why.size,
                  (const char *)client->why.data);
    return rv == 0 ? CLI_EXIT_TEMPFAIL : CLI_EXIT_SOFTWARE;
}

/* The timeout is for all pages, without the time that their reader takes. */
static enum cli_exit print_page(struct client *client, struct pages *pages,
                                struct long_list *list, bool *ret_has_more)
{
    uint64_t until_ms = clock_now_ms() + client->timeout_ms;
    enum cli_exit code = pages_ask(pages, client);
    struct bytes rows = buf_bytes(&client->answer);
    int rv;

    if (code != CLI_EXIT_OK && list->count > 0) {
        return cut_off(client, list);
    }
    code = client_check(client, code);
    if (code != CLI_EXIT_OK) {
        return code;
    }
    client->timeout_ms = (uint32_t)u64_minus(until_ms, pages->answered_ms);
    rv = pages_take(pages, rows, ret_has_more);
    if (!*ret_has_more) {
        ask_disconnect(client);
    }
    return client_check_output(
        client->options, rv != 0 ? rv : print_rows(list, rows, !*ret_has_more));
}

/* A member lists its own copy of the locks, and no column shows its age. */
static enum cli_exit warn_without_quorum(struct client *client)
{
    enum cli_exit code = client_check(client, ask(client, &status_question));

    if (code == CLI_EXIT_OK &&
        !term_get_bool(render_unwrap(buf_bytes(&client->answer)), "quorum")) {
        (void)fputs("quorate: warning: this member reaches no majority, so "
                    "its list may be out of date; ask another member\n",
                    stderr);
    }
    return code;
}

/* The first column is the key by which a member sorts the rows. */
int listing_run(const struct options *options)
{
    const struct question *question = cli_command(options->command)->question;
    struct long_list list = {.question = question, .output = options->output};
    enum cli_exit code = CLI_EXIT_OK;
    struct client client;
    struct pages pages;
    bool has_more = true;

    ask_init(&client, options);
    pages_init(&pages);
    pages.module = question->module;
    pages.function = question->function;
    pages.key = question->columns[0].path;
    pages.prefix = options->local.prefix;
    if (question == &locks_question) {
        code = warn_without_quorum(&client);
    }
    while (code == CLI_EXIT_OK && has_more) {
        code = print_page(&client, &pages, &list, &has_more);
    }
    pages_close(&pages);
    ask_close(&client);
    return (int)code;
}
