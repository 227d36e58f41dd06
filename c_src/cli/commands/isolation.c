/* SPDX-License-Identifier: Apache-2.0
 * `quorate isolation`: the policies that operators have enforced. */
#include "base/err.h"
#include "cli/commands.h"
#include "registry/registry.h"

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"EXISTS", "exists", cell_value},
    {"POLICY", "isolation", cell_value},
    {0},
};

const struct question isolation_list_question = {.module = "isolation_enforcer",
                                                 .function =
                                                     "enforced_policies",
                                                 .name = "policies",
                                                 .columns = columns};

static int read_id(struct options *options, struct buf *error)
{
    const char *id = options->local.words[0];

    if (id[0] == '\0' || strlen(id) > REGISTRY_ID_SIZE_MAX) {
        buf_printf(error, "give a sandbox id of 1 to 255 bytes");
        return ERR_BADARG;
    }
    return 0;
}

const struct question isolation_remove_question = {
    .module = "isolation_enforcer",
    .function = "remove_enforced_policy",
    .put_call = call_put_words,
    .read_words = read_id};
