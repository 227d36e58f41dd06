/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/destructive.h"

#include "cli/arguments/variables.h"
#include "cli/client/ask.h"
#include "cli/commands.h"
#include "cli/output/render.h"
#include "cli/tables.h"
#include "settings/text.h"
#include "settings/value.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TEXT_SIZE_MAX = 4096, LOOKUP_MS = 2000 };

enum danger { HARMLESS, UNKNOWN, DESTROYS };

/* In the texts, '@' stands for the first word after the command. */
struct destruction {
    enum options_command command;
    enum danger (*danger)(const struct options *options); /* NULL: DESTROYS */
    const char *question; /* NULL: it runs unattended by design */
    const char *done;     /* after its success; or NULL */
};

static enum danger if_state_is_lost(const struct options *options)
{
    enum danger danger = UNKNOWN;
    struct client client;

    if (options->local.all > 0) {
        return HARMLESS; /* it skips lost states */
    }
    ask_init(&client, options);
    client.timeout_ms = (uint32_t)size_min(client.timeout_ms, LOOKUP_MS);
    if (ask(&client, &sandbox_show_question) == CLI_EXIT_OK) {
        struct bytes answer = buf_bytes(&client.answer);
        struct bytes status = term_get(term_untag(answer, "ok"), "status");

        if (term_is(term_untag(status, "failed"), "state_lost")) {
            danger = DESTROYS;
        } else if (status.size > 0 ||
                   term_is(term_untag(answer, "error"), "not_found")) {
            danger = HARMLESS;
        }
    }
    ask_close(&client);
    return danger;
}

static enum danger if_deletes_states(const struct options *options)
{
    return options->local.delete_states > 0 ? DESTROYS : HARMLESS;
}

static enum danger unless_dry(const struct options *options)
{
    return options->local.dry_run > 0 ? HARMLESS : DESTROYS;
}

static enum danger if_only_accepts(const struct options *options)
{
    return options->local.list > 0 || options->local.adopt > 0 ? HARMLESS
                                                               : UNKNOWN;
}

static enum danger if_replaces_by_force(const struct options *options)
{
    const struct options_local *local = &options->local;

    return local->force > 0 &&
                   (local->sandbox_count > 0 || local->prefix != NULL)
               ? DESTROYS
               : HARMLESS;
}

/* The first row that isn't harmless counts. */
static const struct destruction destructions[] = {
    {OPTIONS_SANDBOX_STOP, NULL, "delete the sandbox @ with its state",
     "deleted the sandbox @ with its state"},
    {OPTIONS_SANDBOX_DELETE, NULL, "delete the sandbox @ with its state",
     "deleted the sandbox @ with its state"},
    {OPTIONS_SANDBOX_ERASE, NULL,
     "delete the sandbox @ with its state and its conflict copies", NULL},
    {OPTIONS_SANDBOX_RETRY, if_state_is_lost,
     "start @ empty if its state is lost, instead of restoring it",
     "gave up the lost state of @, which starts empty"},
    {OPTIONS_LOCK_RELEASE, NULL,
     "release the lock @, although its holder may still be acting", NULL},
    {OPTIONS_LOCK_DELETE, NULL, "delete the lock @ with its state",
     "deleted the lock @ with its state"},
    {OPTIONS_STATE_REVERT, NULL, "replace the state of @ with an earlier one",
     "replaced the state of @, with its timers and unfinished work"},
    {OPTIONS_CONFLICT_DISCARD, NULL, "delete the selected conflict copies",
     NULL},
    {OPTIONS_DEPLOY_ROLLBACK, NULL, NULL,
     "if the rollback of @ reverts states, it drops the writes on the new "
     "release; `quorate deploy status` counts them"},
    {OPTIONS_DEPLOY_DISCARD, NULL,
     "delete the states that the rollback of @ has dropped",
     "deleted the states that the rollback of @ had dropped"},
    {OPTIONS_STORE_ACCEPT, unless_dry,
     "give up any commits that the database lacks",
     "gave up any commits that the database lacks"},
    {OPTIONS_STORE_START_EMPTY, NULL,
     "start without the states of the earlier cluster",
     "started without the earlier cluster's states, which stay in PostgreSQL"},
    {OPTIONS_BACKUP_RESTORE, if_replaces_by_force,
     "replace the selected states, even without room for conflict copies",
     "replaced the selected states; `quorate conflict list` shows the "
     "previous states that are kept"},
    {OPTIONS_RECOVER_APPLY, NULL,
     "recover from @, and give up what only the lost members stored",
     "gave up the changes that only the lost members stored"},
    {OPTIONS_RECOVER_STATES, NULL,
     "give up the writes that only the lost members stored",
     "gave up any writes that only the lost members stored"},
    {OPTIONS_RECOVER_EVICTED, if_deletes_states,
     "delete the selected states without an entry", NULL},
    {OPTIONS_RECOVER_EVICTED, if_only_accepts,
     "accept the loss of evicted sandboxes", NULL},
};

/* Each text is for a result whose key is true, or above 0. */
static const struct count {
    enum options_command command;
    const char *key;
    const char *text; /* for cells_fill() */
} counts[] = {
    {OPTIONS_SANDBOX_ERASE, "existed",
     "deleted the sandbox {sandbox} with its state"},
    {OPTIONS_SANDBOX_ERASE, "copies_discarded",
     "deleted conflict copies: {#copies_discarded}"},
    {OPTIONS_CONFLICT_DISCARD, "copies_discarded",
     "deleted conflict copies: {#copies_discarded}"},
    {OPTIONS_JOBS_DISCARD, "changed", "discarded jobs: {#changed}"},
    {OPTIONS_BACKUP_PRUNE, "objects_deleted",
     "deleted backups: {#backups_deleted}; objects: {#objects_deleted}"},
    {OPTIONS_RECOVER_EVICTED, "deleted", "deleted states: {#deleted}"},
};

/* --- Reports -------------------------------------------------------------- */

/* A script that parses JSON after `2>&1` must get nothing else. */
static bool would_spoil_json(const struct options *options)
{
    struct stat out;
    struct stat errors;

    return options->output == OPTIONS_JSON && isatty(STDERR_FILENO) == 0 &&
           fstat(STDOUT_FILENO, &out) == 0 &&
           fstat(STDERR_FILENO, &errors) == 0 && out.st_dev == errors.st_dev &&
           out.st_ino == errors.st_ino;
}

static void say(const struct options *options, const char *words,
                const char *end)
{
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    for (; *words != '\0'; words++) {
        if (*words == '@' && options->local.word_count > 0) {
            value_put_quoted(&text, bytes_of_string(options->local.words[0]));
        } else {
            buf_put_u8(&text, (uint8_t)*words);
        }
    }
    (void)fprintf(stderr, "quorate: %.*s%s", (int)text.size,
                  text.size > 0 ? (const char *)text.data : "", end);
    buf_close(&text);
}

void destructive_tell_counts(const struct options *options, struct bytes result)
{
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        const struct count *count = &counts[i];

        if (count->command == options->command && !would_spoil_json(options) &&
            (term_get_u64(result, count->key) > 0 ||
             term_get_bool(result, count->key))) {
            struct buf text;

            buf_init(&text, TEXT_SIZE_MAX);
            cells_fill(&text, result, count->text);
            print_sentence(&text);
            buf_close(&text);
        }
    }
}

/* --- Questions ------------------------------------------------------------ */

bool destructive_read_yes(void)
{
    char line[16];

    if (fgets(line, sizeof(line), stdin) != NULL &&
        (text_is(text_trimmed(bytes_of_string(line)), "y") ||
         text_is(text_trimmed(bytes_of_string(line)), "yes"))) {
        return true;
    }
    (void)fputs("quorate: nothing was changed\n", stderr);
    return false;
}

/* A misspelt value must not turn the question off. */
static enum cli_exit confirm(const struct options *options,
                             const char *question)
{
    const char *value =
        variables_find((const char *const *)environ, "QUORATE_CONFIRM");
    enum cli_exit code = CLI_EXIT_OK;
    struct buf error;
    bool asks = true;

    if (question == NULL || options->local.yes > 0) {
        return CLI_EXIT_OK;
    }
    buf_init(&error, TEXT_SIZE_MAX);
    buf_printf(&error, "QUORATE_CONFIRM: ");
    if (value != NULL &&
        value_bool(text_trimmed(bytes_of_string(value)), &asks, &error) != 0) {
        print_sentence(&error);
        code = CLI_EXIT_CONFIG;
    } else if (asks && isatty(STDIN_FILENO) == 0) {
        say(options, question,
            "? Without a terminal, confirm that with --yes. Nothing was "
            "changed\n");
        code = CLI_EXIT_USAGE;
    } else if (asks) {
        say(options, question, "? [y/N] ");
        code = destructive_read_yes() ? CLI_EXIT_OK : CLI_EXIT_USAGE;
    }
    buf_close(&error);
    return code;
}

static int run_guarded(const struct options *options,
                       const struct destruction *row, enum danger danger)
{
    int code = (int)confirm(options, row->question);

    if (code == CLI_EXIT_OK) {
        code = cli_command(options->command)->run(options);
    }
    if ((code == CLI_EXIT_OK || code == CLI_EXIT_WARNING) &&
        danger == DESTROYS && row->done != NULL && !would_spoil_json(options)) {
        say(options, row->done, "\n");
    }
    return code;
}

int destructive_run(const struct options *options)
{
    for (size_t i = 0; i < sizeof(destructions) / sizeof(destructions[0]);
         i++) {
        const struct destruction *row = &destructions[i];

        if (row->command == options->command) {
            enum danger danger =
                row->danger == NULL ? DESTROYS : row->danger(options);

            if (danger != HARMLESS) {
                return run_guarded(options, row, danger);
            }
        }
    }
    return cli_command(options->command)->run(options);
}
