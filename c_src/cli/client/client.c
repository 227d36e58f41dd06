/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/client.h"

#include "base/err.h"
#include "cli/commands.h"
#include "cli/output/durations.h"
#include "cli/output/refusal.h"
#include "cli/tables.h"
#include "cluster/members.h"

#include <stdio.h>

enum cli_exit client_tell_failure(const struct client *client,
                                  enum cli_exit code)
{
    const struct options *options = client->options;
    struct bytes node = members_node_of(bytes_of_string(options->target.name));
    char advice[192 + SETTINGS_NAME_SIZE_MAX] =
        "is it running? see `quorate help start`";
    struct buf text;

    if (code == CLI_EXIT_TEMPFAIL) {
        (void)snprintf(advice, sizeof(advice),
                       "try again, or with a longer --timeout than %s",
                       duration_text(options->timeout_ms).text);
    } else if (node.size > 0) {
        (void)snprintf(advice, sizeof(advice),
                       "is it running? an embedded member starts with the "
                       "application on the node %.*s; if the members are "
                       "standalone, name one with --target or QUORATE_TARGET",
                       (int)node.size, (const char *)node.data);
    }
    if (code == CLI_EXIT_CONFIG) {
        print_sentence(&client->why);
    } else if (code != CLI_EXIT_OK) {
        buf_init(&text, RENDER_SIZE_MAX);
        refusal_put_silence(&text, &options->target, buf_bytes(&client->why),
                            advice);
        print_sentence(&text);
        buf_close(&text);
    }
    return code;
}

enum cli_exit client_check(const struct client *client, enum cli_exit code)
{
    const struct question *question =
        cli_command(client->options->command)->question;
    struct bytes answer = buf_bytes(&client->answer);
    const struct advice *own = refusal_find(question->advice, answer);
    struct buf text;

    if (code != CLI_EXIT_OK || refusal_reason(answer).size == 0) {
        return client_tell_failure(client, code);
    }
    buf_init(&text, RENDER_SIZE_MAX);
    if (own != NULL && question->put_advice != NULL) {
        question->put_advice(&text, own, refusal_detail(answer));
        code = own->exit;
    } else {
        code = refusal_put(&text, client->target.name, own, answer);
    }
    print_sentence(&text);
    buf_close(&text);
    return code;
}

enum cli_exit client_check_output(const struct options *options, int rv)
{
    /* ERR_IO is a closed pipe: nobody reads the output. */
    if (rv != 0 && rv != ERR_IO) {
        (void)fprintf(stderr,
                      "quorate: the answer of %s is not understood (%s); does "
                      "it run the same release?\n",
                      options->target.name, err_text(rv));
    }
    return rv == 0 ? CLI_EXIT_OK : CLI_EXIT_SOFTWARE;
}

enum cli_exit client_print(const struct options *options, struct bytes answer)
{
    const struct question *question = cli_command(options->command)->question;
    int rv = print_answer(question, options->output, answer);

    if (rv != 0) {
        return client_check_output(options, rv);
    }
    return question->judge == NULL
               ? CLI_EXIT_OK
               : question->judge(options, render_unwrap(answer));
}

int client_run_with(const struct options *options,
                    enum cli_exit (*command)(struct client *client))
{
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    code = command(&client);
    ask_close(&client);
    return (int)code;
}

static enum cli_exit ask_and_print(struct client *client)
{
    const struct options *options = client->options;
    enum cli_exit code = ask(client, cli_command(options->command)->question);

    ask_disconnect(client); /* the reader of the output may take long */
    code = client_check(client, code);
    return code == CLI_EXIT_OK
               ? client_print(options, buf_bytes(&client->answer))
               : code;
}

int client_run(const struct options *options)
{
    return client_run_with(options, ask_and_print);
}
