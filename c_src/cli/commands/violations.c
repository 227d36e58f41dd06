/* SPDX-License-Identifier: Apache-2.0
 * `quorate violations`: what sandboxes were denied, and exceeded budgets. */
#include "base/err.h"
#include "cli/commands.h"
#include "registry/registry.h"

static const struct column columns[] = {
    {"LAST", "last", cell_time_ms},   {"SANDBOX", "sandbox", cell_value},
    {"KIND", "kind", cell_value},     {"COUNT", "count", cell_value},
    {"OBJECT", "object", cell_value}, {0},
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

const struct question violations_question = {
    .module = "isolation_enforcer",
    .function = "violations",
    .put_call = call_put_words,
    .read_words = read_words,
    .may_lack_words = true,
    .name = "violations",
    .columns = columns,
};
