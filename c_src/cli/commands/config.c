/* SPDX-License-Identifier: Apache-2.0
 * `quorate config ...`: makes the call of config_sync from the command line.
 * config_values.c reads the values, and config_show.c has the questions. */
#include "base/err.h"
#include "cli/arguments/config_values.h"
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "cli/tables.h"
#include "registry/config_store.h"
#include "settings/cluster_settings.h"
#include "settings/text.h"
#include "settings/value.h"

#include <errno.h>
#include <stdio.h>

enum {
    READ_SIZE = 64 * 1024,
    WATCH_PAUSE_MS = 200, /* after an error */
};

struct config_call {
    const struct options *options;
    struct config_values input;
    struct client client;
    bool has_revision;
    uint64_t revision; /* --expect; for `watch` the last one */
    struct buf shown;  /* `watch`: the last value, raw */
};

static struct bytes word(const struct config_call *call, size_t i)
{
    return text_trimmed(bytes_of_string(call->options->local.words[i]));
}

static struct buf *argument(struct config_call *call)
{
    return call_argument(&call->client.call);
}

/* --- Values --------------------------------------------------------------- */

/* Also from a pipe. */
static int read_all(FILE *file, struct buf *content)
{
    while (feof(file) == 0 && content->size <= CONFIG_FILE_SIZE_MAX) {
        uint8_t *room = buf_reserve(content, READ_SIZE);

        if (room == NULL) {
            return ERR_NOMEM;
        }
        buf_commit(content, fread(room, 1, READ_SIZE, file));
        if (ferror(file) != 0) {
            return ERR_IO;
        }
    }
    return content->size > CONFIG_FILE_SIZE_MAX ? ERR_LIMIT : 0;
}

static enum cli_exit read_file(struct config_values *input, const char *path)
{
    bool is_stdin = strcmp(path, "-") == 0;
    FILE *file = is_stdin ? stdin : fopen(path, "re");
    struct buf content;
    int rv;

    buf_init(&content, CONFIG_FILE_SIZE_MAX + READ_SIZE);
    rv = file == NULL ? ERR_IO : read_all(file, &content);
    if (rv == 0) {
        rv = config_values_add_file(input, is_stdin ? "standard input" : path,
                                    buf_bytes(&content));
    } else {
        buf_printf(&input->error, "cannot read '%s': %s", path,
                   rv == ERR_LIMIT ? "it is larger than 4 MiB"
                                   : strerror(errno));
    }
    if (file != NULL && !is_stdin) {
        (void)fclose(file); /* only used for reading */
    }
    buf_close(&content);
    if (rv == 0) {
        return CLI_EXIT_OK;
    }
    return rv == ERR_IO ? CLI_EXIT_IOERR : CLI_EXIT_DATAERR;
}

/* Reads KEY=VALUE...; or one pair as KEY VALUE or KEY = VALUE. */
static int read_pairs(struct config_call *call)
{
    size_t count = call->options->local.word_count;
    int rv = 0;

    if (count > 1 && strchr(call->options->local.words[0], '=') == NULL &&
        (count == 2 || (count == 3 && bytes_is(word(call, 1), "=")))) {
        return config_values_add(&call->input, word(call, 0),
                                 word(call, count - 1));
    }
    for (size_t i = 0; rv == 0 && i < count; i++) {
        const char *pair = call->options->local.words[i];
        size_t size = strcspn(pair, "=");

        if (pair[size] == '\0') {
            value_put_quoted(&call->input.error, bytes_of_string(pair));
            buf_printf(&call->input.error,
                       " has no '='; give KEY=VALUE, or --file PATH");
            return ERR_BADARG;
        }
        rv = config_values_add(&call->input, bytes_of(pair, size),
                               bytes_of_string(pair + size + 1));
    }
    return rv;
}

static void note_local_setting(struct bytes key)
{
    const struct setting *setting = settings_find(key);

    if (setting != NULL && !cluster_setting_exists(key) &&
        !cluster_setting_is_lease_time(key)) {
        (void)fprintf(stderr,
                      "quorate: note: the key %.*s doesn't change the members' "
                      "setting %s\n",
                      (int)key.size, key.data, setting->name);
    }
}

static enum cli_exit put_values(struct config_call *call)
{
    const struct options_local *local = &call->options->local;
    enum cli_exit code = local->file == NULL
                             ? CLI_EXIT_OK
                             : read_file(&call->input, local->file);

    if (code != CLI_EXIT_OK) {
        return code;
    }
    if (local->file == NULL && local->word_count == 0) {
        buf_printf(&call->input.error, "give KEY=VALUE, or --file PATH");
        return CLI_EXIT_USAGE;
    }
    if (read_pairs(call) != 0) {
        return CLI_EXIT_USAGE;
    }
    config_values_each_key(&call->input, note_local_setting);
    buf_put_bytes(argument(call), buf_bytes(&call->input.pairs));
    etf_put_nil(&call->client.call.arguments);
    return CLI_EXIT_OK;
}

/* --- Other arguments ------------------------------------------------------ */

static int check_keys(struct config_call *call)
{
    for (size_t i = 0; i < call->options->local.word_count; i++) {
        if (!config_key_is_valid(word(call, i))) {
            value_put_quoted(&call->input.error, word(call, i));
            buf_printf(&call->input.error,
                       " is not a key; a key has 1 to 255 ASCII characters, "
                       "without blanks and '='");
            return ERR_BADARG;
        }
    }
    return 0;
}

static int put_revisions(struct config_call *call)
{
    size_t count = call->options->command == OPTIONS_CONFIG_DIFF ? 2 : 1;

    for (size_t i = 0; i < count; i++) {
        uint64_t revision;

        if (i >= call->options->local.word_count ||
            text_is(word(call, i), "current")) {
            etf_put_atom(argument(call), "current");
        } else if (value_number(word(call, i), 0, INT64_MAX, &revision,
                                &call->input.error) == 0) {
            etf_put_u64(argument(call), revision);
        } else {
            return ERR_BADARG;
        }
    }
    return 0;
}

static int check_options(struct config_call *call)
{
    const struct options_local *local = &call->options->local;
    struct bytes name;
    struct bytes value;

    if (local->label != NULL &&
        !config_label_split(bytes_of_string(local->label), &name, &value)) {
        buf_printf(&call->input.error, "--label: give NAME=VALUE, as in "
                                       "`quorate worker label`");
        return ERR_BADARG;
    }
    call->has_revision = local->expect != NULL;
    return local->expect == NULL
               ? 0
               : value_number(bytes_of_string(local->expect), 0, INT64_MAX,
                              &call->revision, &call->input.error);
}

static enum cli_exit put_arguments(struct config_call *call)
{
    enum options_command command = call->options->command;

    call_of_question(&call->client.call, cli_command(command)->question,
                     call->options);
    if (command == OPTIONS_CONFIG_SET) {
        return put_values(call);
    }
    if (command == OPTIONS_CONFIG_DIFF || command == OPTIONS_CONFIG_REVERT) {
        return put_revisions(call) == 0 ? CLI_EXIT_OK : CLI_EXIT_USAGE;
    }
    if (command == OPTIONS_CONFIG_DELETE) {
        struct buf *keys = argument(call);

        for (size_t i = 0; i < call->options->local.word_count; i++) {
            etf_put_binary(term_cons(keys), word(call, i));
        }
        etf_put_nil(keys);
    } else if (command == OPTIONS_CONFIG_GET ||
               command == OPTIONS_CONFIG_WATCH) {
        etf_put_binary(argument(call), word(call, 0));
    }
    return check_keys(call) == 0 ? CLI_EXIT_OK : CLI_EXIT_USAGE;
}

/* --- The call ------------------------------------------------------------- */

/* Begins an element of a list of options; its value follows. */
static struct buf *option(struct buf *out, const char *name)
{
    return term_tagged(term_cons(out), name);
}

static void put_options(struct buf *out, const struct config_call *call)
{
    const struct options *options = call->options;
    const struct options_local *local = &options->local;
    bool is_watch = options->command == OPTIONS_CONFIG_WATCH;

    etf_put_u64(option(out, "timeout"), call_shorter_timeout_ms(options));
    if (call->has_revision) {
        etf_put_u64(option(out, is_watch ? "after" : "expect"), call->revision);
    }
    if (local->label != NULL) {
        etf_put_string_binary(option(out, "label"), local->label);
    }
    if (local->prefix != NULL) {
        etf_put_string_binary(option(out, "prefix"), local->prefix);
    }
    if (local->hidden != 0) {
        etf_put_bool(option(out, "hidden"), true);
    }
    if (local->force != 0) {
        etf_put_bool(option(out, "validate"), false);
    }
    if (local->limit != 0) {
        etf_put_u64(option(out, "limit"),
                    size_min(local->limit, CONFIG_HISTORY_MAX));
    }
    if (options->command == OPTIONS_CONFIG_HISTORY && local->word_count > 0) {
        etf_put_binary(option(out, "key"), word(call, 0));
    }
    etf_put_nil(out);
}

/* Asks with the arguments of put_arguments(), and the options. */
static enum cli_exit ask_member(struct config_call *call)
{
    if (call->options->command != OPTIONS_CONFIG_DIFF) {
        put_options(argument(call), call);
    }
    return ask_call(&call->client);
}

static enum cli_exit ask_once(struct config_call *call)
{
    enum cli_exit code = client_check(&call->client, ask_member(call));

    return code != CLI_EXIT_OK
               ? code
               : client_print(call->options, buf_bytes(&call->client.answer));
}

/* The member answers at each revision, and otherwise with `timeout`. */
static enum cli_exit watch_once(struct config_call *call)
{
    struct client *client = &call->client;
    enum cli_exit code = ask_member(call);
    struct bytes answer = buf_bytes(&client->answer);
    struct bytes value = term_get(answer, "value");

    if (call->has_revision && (bytes_is(refusal_reason(answer), "timeout") ||
                               bytes_is(refusal_reason(answer), "no_quorum"))) {
        return client_tell_failure(client, ask_pause(client, WATCH_PAUSE_MS));
    }
    code = client_check(client, code);
    if (code == CLI_EXIT_OK &&
        (!call->has_revision || !bytes_equal(value, buf_bytes(&call->shown)))) {
        code = client_print(call->options, answer);
        buf_clear(&call->shown);
        buf_put_bytes(&call->shown, value);
    }
    call->has_revision = true;
    call->revision = term_get_u64(answer, "revision");
    return code;
}

int config_run(const struct options *options)
{
    struct config_call call = {.options = options};
    enum cli_exit code;

    config_values_init(&call.input);
    ask_init(&call.client, options);
    buf_init(&call.shown, CONFIG_VALUE_SIZE_MAX);
    code = check_options(&call) == 0 ? put_arguments(&call) : CLI_EXIT_USAGE;
    if (code != CLI_EXIT_OK) {
        print_sentence(&call.input.error);
    } else if (options->command != OPTIONS_CONFIG_WATCH) {
        code = ask_once(&call);
    } else {
        while ((code = watch_once(&call)) == CLI_EXIT_OK) {
            (void)put_arguments(&call); /* they were valid before */
        }
    }
    config_values_close(&call.input);
    ask_close(&call.client);
    buf_close(&call.shown);
    return (int)code;
}
