/* SPDX-License-Identifier: Apache-2.0
 * `quorate violations`: what sandboxes were denied, and exceeded budgets. */
#include "base/err.h"
#include "cli/commands.h"
#include "etf/writer.h"
#include "registry/registry.h"

static const struct ask_column columns[] = {
    {"LAST", "last", NULL, NULL},     {"SANDBOX", "sandbox", NULL, NULL},
    {"KIND", "kind", NULL, NULL},     {"COUNT", "count", NULL, NULL},
    {"OBJECT", "object", NULL, NULL},
};

static int read_words(struct options *options, struct buf *error)
{
    const struct options_local *local = &options->local;

    if (local->word_count > 0 &&
        (local->words[0][0] == '\0' ||
         strlen(local->words[0]) > REGISTRY_ID_SIZE_MAX)) {
        buf_printf(error, "give a sandbox id of 1 to 255 bytes, or none");
        return ERR_BADARG;
    }
    return 0;
}

static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "isolation_enforcer");
    etf_put_atom(out, "violations");
    if (options->local.word_count > 0) {
        etf_put_list(out, 1);
        etf_put_string_binary(out, options->local.words[0]);
    }
    etf_put_nil(out);
}

const struct question violations_question = {
    .put_call = put_call,
    .read_words = read_words,
    .may_lack_words = true,
    .name = "violations",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};
