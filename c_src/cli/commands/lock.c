/* SPDX-License-Identifier: Apache-2.0
 * `quorate locks` and the commands of `quorate lock`. */
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "registry/locks.h"
#include "settings/value.h"

#include <inttypes.h>

static const struct advice advice[] = {
    {"not_found", NULL, CLI_EXIT_CONFIG,
     "no lock has this id; see `quorate locks`"},
    {"badarg", "not_a_lock", CLI_EXIT_CONFIG, "see `quorate sandbox show`"},
    {"timeout", NULL, CLI_EXIT_TEMPFAIL,
     "the outcome is unknown; check `quorate lock show`, then try again"},
    {0},
};

/* A holder is any term, and cell_value() would show only a tuple's tag. */
static void cell_holder(struct buf *text, struct bytes row, const char *path)
{
    struct buf room;
    struct bytes holder = lock_readable_holder(cell_get(row, path), &room);

    if (term_has_type(holder, ETF_TUPLE)) {
        cell_json(text, holder, "");
    } else {
        cell_value(text, holder, "");
    }
    buf_close(&room);
}

static const struct column columns[] = {
    {"ID", "id", cell_value},          {"STATUS", "status", cell_value},
    {"EPOCH", "epoch", cell_value},    {"TTL_MS", "ttl", cell_value},
    {"AGE_MS", "age", cell_value},     {"WAITERS", "waiters", cell_value},
    {"HOLDER", "holder", cell_holder}, {0},
};

const struct question locks_question = {.module = "quorum_manager",
                                        .function = "locks",
                                        .name = "locks",
                                        .columns = columns};

static void describe(struct buf *text, struct bytes lock)
{
    struct columns lines;

    columns_init(&lines, 2);
    TERM_FOREACH_PAIR (pair, lock) {
        cell_plain(&lines.text, pair.key, "");
        columns_end_cell(&lines);
        cell_holder(&lines.text, pair.value, "");
        columns_end_cell(&lines);
    }
    columns_print(&lines, text);
    columns_close(&lines);
}

static void put_id(struct member_call *call, const struct options *options)
{
    etf_put_binary(call_argument(call),
                   bytes_of_string(options->local.words[0]));
}

const struct question lock_show_question = {.module = "quorum_manager",
                                            .function = "lock_info",
                                            .put_call = put_id,
                                            .name = "lock",
                                            .describe = describe,
                                            .advice = advice};

/* --- quorate lock release ------------------------------------------------- */

/* *ret_epoch is 0 if the command has none. */
static int read_epoch(const struct options *options, uint64_t *ret_epoch,
                      struct buf *error)
{
    *ret_epoch = 0;
    return options->local.word_count < 2
               ? 0
               : value_number(bytes_of_string(options->local.words[1]), 1,
                              INT64_MAX, ret_epoch, error);
}

static int read_release(struct options *options, struct buf *error)
{
    uint64_t epoch;

    return read_epoch(options, &epoch, error);
}

const struct question lock_release_question = {.read_words = read_release,
                                               .advice = advice};

static enum cli_exit release_epoch(struct client *client, uint64_t epoch)
{
    call_begin(&client->call, "quorum_manager", "release_lock");
    put_id(&client->call, client->options);
    etf_put_u64(call_argument(&client->call), epoch);
    return client_check(client, ask_call(client));
}

/* It releases only the epoch that it has read, so that a standby which has
 * acquired the lock meanwhile keeps it. */
static enum cli_exit release(struct client *client)
{
    enum cli_exit code = client_check(client, ask(client, &lock_show_question));
    struct bytes lock = render_unwrap(buf_bytes(&client->answer));
    uint64_t epoch = term_get_u64(lock, "epoch");
    uint64_t wanted;
    struct buf text;

    if (code != CLI_EXIT_OK) {
        return code;
    }
    buf_init(&text, RENDER_SIZE_MAX);
    if (read_epoch(client->options, &wanted, &text) != 0) {
        code = CLI_EXIT_USAGE;
    } else if (!term_is(term_get(lock, "status"), "locked")) {
        buf_printf(&text, "nobody holds this lock, so nothing was changed");
    } else if (wanted != 0 && wanted != epoch) {
        buf_printf(&text,
                   "the lock has the epoch %" PRIu64 ", not %" PRIu64
                   ", so nothing was changed; see `quorate lock show`",
                   epoch, wanted);
        code = CLI_EXIT_CONFIG;
    } else {
        cells_fill(&text, lock,
                   "released the epoch {epoch}; its holder may keep acting "
                   "until its next renewal, for up to {ttl} ms");
        code = release_epoch(client, epoch);
        if (code != CLI_EXIT_OK) {
            buf_close(&text);
            return code;
        }
    }
    print_sentence(&text);
    buf_close(&text);
    return code;
}

int lock_release_run(const struct options *options)
{
    return client_run_with(options, release);
}

/* --- quorate lock delete -------------------------------------------------- */

const struct question lock_delete_question = {.module = "quorate",
                                              .function = "stop_sandbox",
                                              .put_call = put_id,
                                              .advice = advice};

/* The same call deletes sandboxes, which a mistyped id must not do. */
static enum cli_exit delete_lock(struct client *client)
{
    enum cli_exit code = client_check(client, ask(client, &lock_show_question));

    return code == CLI_EXIT_OK
               ? client_check(client, ask(client, &lock_delete_question))
               : code;
}

int lock_delete_run(const struct options *options)
{
    return client_run_with(options, delete_lock);
}
